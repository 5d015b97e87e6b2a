/** What the tests of replicas, loggers and standbys in a major upgrade share. */
import { expect, onTestFinished } from 'vitest';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { amcheck, dumpOf, SAMPLE } from './major-upgrade.ts';
import { quorumManifest } from './manifest.ts';
import { runProgram } from './program.ts';
import { knownUri } from './known-uris.ts';

export const LONG = { timeout: 600_000 };
export const settings = { shared_buffers: '16MB' };
const run = ([file, ...args]: string[]) => runProgram(file!, args);

/** A standby's sequences are ahead of the primary's, and an upgrade may drop `pg_attver`. */
export const sampleAt = async (uri: string): Promise<string> =>
  (await dumpOf(run, uri)).replaceAll(/^.*(setval\(|pg_attver=).*\n/gm, '');

export async function open(manifest: (cluster: TestCluster) => string): Promise<TestCluster> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  await fill(cluster, manifest(cluster));
  return cluster;
}

export async function fill(cluster: TestCluster, manifest: string): Promise<void> {
  await cluster.up(manifest);
  await askMember(cluster, `${SAMPLE} alter table shop.cache set logged`);
}

export const quorum = ({ firstPort }: TestCluster): string =>
  quorumManifest({ version: 15, firstPort, settings });

export const standby = ({ firstPort }: TestCluster, number: number, rest: string): string =>
  `      s${number}: { role: standby, port: ${firstPort + 25 + number}, ${rest} }\n`;

export const membersWith = async (
  cluster: TestCluster,
  wanted: string,
): Promise<(string | null)[]> =>
  (await cluster.events())
    .filter(({ kind }) => kind === wanted)
    .map(({ member }) => member ?? null)
    .sort();

/** Every member with data runs this version, has the sample, and receives new rows. */
export async function expectWhole(
  cluster: TestCluster,
  major: number,
  dump: string,
): Promise<void> {
  await cluster.waitHealthy();
  const mark = `mark_${Date.now()}`;
  await askMember(cluster, `create table ${mark} ()`);
  for (const { name, role } of (await cluster.group()).members) {
    if (role === 'logger') continue;
    await expect.poll(() => askMember(cluster, `select to_regclass('${mark}')`, name)).toBe(mark);
    expect(await askMember(cluster, 'show server_version', name)).toMatch(`${major}.`);
    const uri = await knownUri(cluster, '--member', name);
    expect(await sampleAt(uri)).toBe(dump);
    await amcheck(run, uri);
  }
}
