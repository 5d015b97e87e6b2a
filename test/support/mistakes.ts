/** The cluster of a file that tests `pgorbit undo`, and mistakes that are made in it. */
import { expect, vi } from 'vitest';
import type { Mistake, MistakeList, Undone } from '../../src/model/mistake.ts';
import { WITH_SERVERS } from '../runs/files.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';

export let cluster: TestCluster;

export const ask = (sql: string) => askMember(cluster, sql);
export const listed = async (...args: string[]): Promise<Mistake[]> =>
  (await cluster.must<MistakeList>('undo', 'ls', ...args)).mistakes;
export const undo = ({ id }: Mistake, ...args: string[]) =>
  cluster.must<Undone>('undo', id, '--yes', ...args);
export const ending = (code: number, said: string | RegExp) => ({
  code,
  stderr: expect.stringMatching(said),
});

/** Runs each statement in its own transaction, and returns the newest mistake. */
export async function make(...statements: string[]): Promise<Mistake> {
  for (const sql of statements) await ask(sql);
  return (await listed('--rows', '1'))[0]!;
}

export const dropped = (name: string) =>
  make(`create table ${name} as select 7 n`, `drop table ${name}`);

export async function upPair({ withBackup = false } = {}): Promise<void> {
  cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  const backup = `\n    backup: { to: ${cluster.folder}/backups, full: "0 0 29 2 *" }`;
  await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local${withBackup ? backup : ''}
    settings: { max_prepared_transactions: 2 }
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      n2: { role: replica, port: ${cluster.firstPort + 21} }
`);
  if (!withBackup) return;
  const isBackedUp = async () =>
    expect((await cluster.group()).backups).toMatchObject({
      last: { kind: 'full' },
      running: null,
    });
  // `expect.poll()` does not work in hooks.
  await vi.waitFor(isBackedUp, WITH_SERVERS.expect.poll);
}
