/** The cluster of a file that tests restores in place, and its table of notes. */
import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, vi } from 'vitest';
import type { GroupStatus, StatusDocument } from '../../src/model/api.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import { memberDir } from '../../src/system/home.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { quorumManifest } from './manifest.ts';
import { upInVain } from './up-in-vain.ts';

interface Restored {
  backup: string | null;
  timeline: number;
  status: StatusDocument;
}

export const SETTINGS = { shared_buffers: '16MB', wal_keep_size: 0 };
export const SOON = { timeout: 90_000, interval: 50 };

export let cluster: TestCluster;

export const ask = (sql: string, member?: string): Promise<string | null> =>
  askMember(cluster, sql, member);
export const notes = (member?: string): Promise<string | null> =>
  ask("select string_agg(note, ' ' order by id) from notes", member);
export const group = async (): Promise<GroupStatus> =>
  (await cluster.call('GET /v1/status', {})).groups[0]!;
export const keptPaths = ({ members }: GroupStatus): (string | null)[] =>
  members.flatMap(({ keptData = [] }) => keptData.map(({ path }) => path));
export const restore = (...args: string[]): Promise<Restored> =>
  cluster.must<Restored>('restore', '--yes', ...args);
export const backUp = async (): Promise<string> =>
  (await cluster.must<{ backup: { label: string } }>('backup')).backup.label;

/** Commits a row, and waits until it is archived. @returns a time after the commit */
export async function note(text: string): Promise<string> {
  await ask(`create table if not exists notes (id serial, note text)`);
  await ask(`insert into notes (note) values ('${text}')`);
  const time = (await ask('select clock_timestamp()::text'))!;
  await ask("select pg_logical_emit_message(true, 'a later commit', '')");
  const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
  await vi.waitUntil(async () => {
    const { archive, members } = await group();
    const { timeline } = members.find(({ role }) => role === 'primary')!;
    return archive?.timeline === timeline && parseLsn(archive.lsn ?? '0/0') >= end;
  }, SOON);
  return time;
}

/** The folders beside a member's own in which a restore is prepared. */
export const prepared = (dir: string): string[] =>
  readdirSync(dirname(dir)).filter((name) => name.includes(`${basename(dir)}.aside-restoring-`));

export async function expectWhole(wanted: string): Promise<void> {
  const { members, archive } = (await cluster.waitHealthy({ timeoutMs: 120_000 })).groups[0]!;
  for (const { name, role } of members)
    if (role !== 'logger') await expect.poll(() => notes(name), SOON).toBe(wanted);
  expect(archive).toMatchObject({ gap: null });
}

/** Runs `up` until it has started the agents, and waits for members that can't start. */
export function startAgents(): Promise<void> {
  const isStopped = async () => (await cluster.call('GET /v1/cluster', {})).document?.stopped;
  return upInVain(cluster, () => expect.poll(isStopped).toBe(false));
}

export async function openCluster(): Promise<void> {
  cluster = await TestCluster.open();
}

/** The hosts of the members, by their names. */
let hosts: Record<string, string>;

export const dirOf = (name: string): string =>
  join(memberDir(cluster.home, 'test', hosts[name]!, 'main', name), 'storage');

/** Starts a quorum group with an archive. */
export async function upQuorum(
  version: number,
  { router = false, oneHost = false } = {},
): Promise<void> {
  await openCluster();
  const { firstPort, folder } = cluster;
  const archive = `{ to: ${join(folder, 'backups')} }`;
  let manifest = quorumManifest({ version, firstPort, archive, settings: SETTINGS });
  if (router)
    manifest = manifest.replace('    members:', `    router: { rw: ${firstPort + 35} }\n$&`);
  if (oneHost)
    manifest = manifest.replaceAll(/, h[23]: \{.*?\}/g, '').replaceAll(/host: h[23]/g, 'host: h1');
  const { members } = (await cluster.up(manifest)).groups[0]!;
  hosts = Object.fromEntries(members.map(({ name, host }) => [name, host]));
}
