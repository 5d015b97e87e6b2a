/**
 * Each host records the build that it has found for a cluster, and keeps it. Otherwise a build that
 * is installed later would take over the data at the next start, without a check.
 */
import { join } from 'node:path';
import { readdir } from '../../system/paths/fs.ts';
import { decodeText } from '../../contract/format.ts';
import { CHOSEN_BUILDS, type ChosenBuilds } from '../../contract/home.ts';
import type { EngineSpec } from '../../model/spec.ts';
import { NEWEST_BY_DEFAULT } from '../../model/versions.ts';
import { exists, readText, writeDurably } from '../../system/durable.ts';
import { errnoOf, isFull } from '../../system/errors.ts';
import { agentDir, clusterDir, hostDir } from '../../system/home.ts';
import { findEngine, type Engine } from '../find.ts';

export interface Chooser {
  home: string;
  cluster: string;
  /** If it is absent or has not chosen yet, the cluster's other hosts on this machine count. */
  host?: string | undefined;
}

const fileOf = (home: string, cluster: string, host: string): string =>
  join(agentDir(home, cluster, host), 'builds.json');

async function read(file: string): Promise<ChosenBuilds | null> {
  const text = await readText(file).catch((error: unknown) => {
    if (errnoOf(error) === 'ENOTDIR') return null;
    throw error;
  });
  return text === null ? null : decodeText(CHOSEN_BUILDS, text, file);
}

/** Like findEngine(), for the data of a cluster that may exist on this machine already. */
export async function engineOfCluster(
  spec: EngineSpec,
  { home, cluster, host }: Chooser,
): Promise<Engine> {
  if (spec.bin !== null) return findEngine(spec, home);
  const folders = await readdir(clusterDir(home, cluster), { withFileTypes: true }).catch(() => []);
  const hosts = folders.filter((one) => one.isDirectory()).map(({ name }) => name);
  // An agent records its choice before it creates a member, so the members are looked for first.
  const members = await Promise.all(
    hosts.map((one) => exists(join(hostDir(home, cluster, one), 'members'))),
  );
  for (const one of host === undefined ? hosts : [host, ...hosts]) {
    const file = await read(fileOf(home, cluster, one));
    if (file === null) continue;
    const chosen = file.builds.findLast(({ major }) => major === (spec.version ?? major));
    return findEngine(spec, home, chosen);
  }
  return findEngine(spec, home, members.includes(true) ? 'unrecorded' : undefined);
}

/** Why a new cluster gets `engine`; null if the manifest leaves no choice. */
export function reasonFor(
  { source }: Engine,
  { bin, version, needsCitus }: EngineSpec,
): string | null {
  if (bin !== null || needsCitus) return null;
  if (source === 'embedded')
    return `included in pgorbit, because ${version === null ? 'none is installed' : `the manifest asks for ${version}, which is not installed`}`;
  return version === null
    ? `the newest installed one up to ${NEWEST_BY_DEFAULT}, because the manifest has no \`engine.version\``
    : `the manifest asks for ${version}`;
}

/** Records that the host uses `engine`. One that the manifest names ends the earlier choice. */
export async function recordEngine(
  { major, bin, source }: Engine,
  { home, cluster, host }: Chooser & { host: string },
): Promise<void> {
  const file = fileOf(home, cluster, host);
  const before = await read(file);
  const builds = (before?.builds ?? []).filter((one) => one.major !== major);
  if (source !== 'folder') builds.push({ major, bin, source });
  const text = JSON.stringify({ builds });
  if (text === JSON.stringify(before)) return;
  await writeDurably(file, text).catch((error: unknown) => {
    // A full disk must not keep the members from running. The agent's next start tries again.
    if (!isFull(error)) throw error;
  });
}
