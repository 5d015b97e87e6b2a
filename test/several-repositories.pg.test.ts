/** What the tour of two repositories leaves out: gaps, changes of the list, upgrades and take-overs. */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { readOwner } from '../src/backup/owner.ts';
import { openRepository, SystemFolder } from '../src/backup/repository.ts';
import type { RepositoryStatus, StatusDocument } from '../src/model/api.ts';
import { repositoriesOf } from '../src/contract/repositories.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import { askCluster } from './support/ask-cluster.ts';
import { TestCluster } from './support/cluster.ts';
import { signal } from './support/host.ts';
import { loseAll } from './support/lose-all.ts';
import { NEW_BIN, OLD_BIN, UPGRADE } from './support/major-upgrade.ts';
import { lose } from './support/majority-lost.ts';
import { quorumManifest } from './support/manifest.ts';

const WAIT = { timeout: 150_000, interval: 200 };

let cluster: TestCluster;
let other: TestCluster | undefined;
let [a, b, c] = ['', '', ''];

beforeEach(async () => {
  cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  [a, b, c] = ['a', 'b', 'c'].map((name) => join(cluster.folder, name)) as [string, string, string];
});
afterEach(async () => {
  await other?.destroy();
  other = undefined;
  await cluster.destroy();
});

const listOf = (places: string[]): string =>
  `[${places.map((to) => `{ to: ${to}, full: "0 0 29 2 *" }`).join(', ')}]`;

const manifestOf = (places: string[], engine = 'version: 18'): string => `cluster: test
engine: { ${engine} }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    settings: { max_slot_wal_keep_size: 32MB, wal_keep_size: 0 }
    backup: ${listOf(places)}
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`;

const ask = (sql: string) => askMember(cluster, sql);
const takeAway = (place: string): Promise<void> => rename(place, `${place}.away`);
const putBack = (place: string): Promise<void> => rename(`${place}.away`, place);
const stateOf = async (to: string): Promise<RepositoryStatus | undefined> =>
  repositoriesOf(await cluster.group()).find(({ archive }) => archive.to === to);

/** Waits until these repositories can be restored to what is committed by now. */
async function restorable(...places: string[]): Promise<void> {
  const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
  for (const to of places) {
    await expect
      .poll(() => stateOf(to), WAIT)
      .toMatchObject({ restorable: true, backups: { running: null } });
    await expect
      .poll(async () => parseLsn((await stateOf(to))!.archive.lsn ?? '0/0'), WAIT)
      .toBeGreaterThanOrEqual(end);
  }
}

async function restored(name: string, ...args: string[]): Promise<[string, string | null]> {
  const { repository } = await cluster.must<{ repository: string }>(
    'restore',
    '--as',
    name,
    ...args,
  );
  const rows = await askCluster(cluster, name, 'select count(*) from t');
  await cluster.must('destroy', '--cluster', name, '--yes');
  return [repository, rows];
}

async function ownerOf(place: string, name: string) {
  const all = await SystemFolder.all(await openRepository(place, { make: false, key: null }));
  return readOwner(all.find((one) => one.name.startsWith(`${name}-`))!);
}

test('a repository that outlasts its slot costs the other no WAL, and its gap is passed over', async () => {
  await cluster.up(manifestOf([a]));
  await ask('create table t (n int)');
  await cluster.up(manifestOf([a, b]));
  await restorable(a, b);
  await takeAway(a);
  await expect.poll(async () => (await stateOf(a))!.archive.error, WAIT).not.toBeNull();
  for (let i = 0; i < 8; i += 1) {
    await ask('insert into t values (1)');
    await ask('select pg_switch_wal()');
    await restorable(b);
    await ask('checkpoint');
  }
  const inGap = (await ask('select clock_timestamp()::text'))!;
  await ask('insert into t values (2)');
  expect(await cluster.cli('up')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(`WAL is not archived to ${a}`),
  });
  await putBack(a);
  await expect
    .poll(async () => (await cluster.events()).map(({ kind }) => kind), WAIT)
    .toContain('archive-gap');
  await restorable(a, b);
  expect(await restored('gap', '--at', inGap)).toEqual([b, '8']);
  expect((await restored('now'))[1]).toBe('9');
  await cluster.must('branch', 'create', 'past', '--at', inGap);

  await cluster.up(manifestOf([b]));
  expect(await cluster.group()).not.toHaveProperty('repositories');
  await expect
    .poll(() => ask("select string_agg(slot_name, ' ') from pg_replication_slots"), WAIT)
    .toBe('pgorbit__archive_1');
  await ask('insert into t values (3)');
  await restorable(b);
}, 400_000);

test('`latest` does without a repository that is away only if the source vouches for the other', async () => {
  await cluster.up(manifestOf([a, b]));
  await ask('create table t as select 1 n');
  await restorable(a, b);
  await takeAway(a);
  expect(await restored('vouched')).toEqual([b, '1']);
  const inPlace = ['restore', '--in-place', '--delta', '--yes'];
  expect(await cluster.must(...inPlace)).toMatchObject({ repository: b });
  await restorable(b);
  await cluster.must('stop', 'n1', '--force');
  const refusal = {
    code: 3,
    stderr: expect.stringContaining(`may leave later commits behind: ${a} is left out`),
  };
  expect(await cluster.cli('branch', 'create', 'doubted', '--at', 'latest')).toMatchObject(refusal);
  expect(await cluster.cli(...inPlace)).toMatchObject(refusal);
  expect(await cluster.must(...inPlace, '--accept-loss')).toMatchObject({ repository: b });
  await restorable(b);
  await cluster.must('down');
  expect(await cluster.cli('restore', '--as', 'doubted')).toMatchObject(refusal);
  expect(await restored('accepted', '--accept-loss')).toEqual([b, '1']);
}, 400_000);

test('a repository that is behind is passed over, and a delta restore from it loses no commit', async () => {
  await cluster.up(manifestOf([a, b]));
  await ask('create table t (n int)');
  await restorable(a, b);
  const archiver = [(await stateOf(a))!.archive.pid!];
  signal(archiver, 'SIGSTOP');
  await ask('insert into t values (1)');
  const time = (await ask('select clock_timestamp()::text'))!;
  await ask('insert into t values (2)');
  await restorable(b);
  expect(await restored('then', '--at', time)).toEqual([b, '1']);
  signal(archiver, 'SIGCONT');
  await restorable(a, b);

  signal(archiver, 'SIGSTOP');
  await ask('insert into t values (3)');
  const delta = await cluster.cli('restore', '--in-place', '--delta', '--yes', '--repo', a);
  signal(archiver, 'SIGCONT');
  expect(delta).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("may have commits that can't be restored"),
  });
  await cluster.waitHealthy();
  expect(await ask('select count(*) from t')).toBe('3');
}, 400_000);

test('a repository that lacks the end of an abandoned timeline is not used for that time', async () => {
  await cluster.up(manifestOf([a, b]));
  await ask('create table t (n int)');
  await restorable(a, b);
  const early = (await ask('select clock_timestamp()::text'))!;
  await ask('insert into t values (1)');
  await restorable(a, b);
  await takeAway(a);
  await expect.poll(async () => (await stateOf(a))!.archive.error, WAIT).not.toBeNull();
  await ask('insert into t values (2)');
  const late = (await ask('select clock_timestamp()::text'))!;
  await ask('insert into t values (3)');
  const delta = ['restore', '--in-place', '--delta', '--yes', '--at'];
  await cluster.must(...delta, early);
  await putBack(a);
  await ask('create table later ()');
  await restorable(a, b);

  const { term } = await cluster.group();
  const refused = await cluster.cli(...delta, late, '--repo', a);
  expect(refused.stderr).toContain('which a restore has abandoned');
  expect(await cluster.group()).toMatchObject({ term, primary: 'n1' });
  expect(await cluster.must(...delta, late)).toMatchObject({ repository: b });
  expect(await ask('select count(*) from t')).toBe('2');
}, 400_000);

test('`restore --take-over` takes the last commits from the second repository, and continues both', async () => {
  await cluster.up(manifestOf([a, b]));
  await ask('create table t (n int)');
  await restorable(a, b);
  await takeAway(a);
  await expect.poll(async () => (await stateOf(a))!.archive.error, WAIT).not.toBeNull();
  await ask('insert into t values (1)');
  await restorable(b);
  const file = join(cluster.folder, 'kept.yaml');
  await writeFile(file, manifestOf([a, b]));
  await loseAll(cluster);
  await putBack(a);
  const before = await ownerOf(a, 'test');

  [other, cluster] = [cluster, await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } })];
  const result = await cluster.must('restore', '--manifest', file, '--take-over');
  expect(result).toMatchObject({ repository: b });
  expect(result).not.toHaveProperty('notTakenOver');
  expect(await ask('select count(*) from t')).toBe('1');
  const { clusterId } = (await ownerOf(b, 'test'))!;
  expect(clusterId).not.toBe(before!.clusterId);
  expect(await ownerOf(a, 'test')).toMatchObject({ clusterId });
  await restorable(a, b);
  expect(await restored('first', '--repo', a)).toEqual([a, '1']);
  // Its archivers write below the first folder.
  await loseAll(cluster);
}, 400_000);

test('`promote --take-over` locks the lost cluster out of those that it reaches, and names the other', async () => {
  await cluster.up(
    quorumManifest({
      cluster: 'test',
      version: 18,
      firstPort: cluster.firstPort,
      backup: listOf([a, b, c]),
    }),
  );
  await restorable(a, b, c);
  await lose(cluster, 'h1', 'h3');
  await takeAway(a);
  const takeOver = ['promote', 'n2', '--as', 'saved', '--force', '--take-over', '--yes'];
  expect(await cluster.cli(...takeOver)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining(`${a} may have later transactions than n2`),
  });
  const { status, ...result } = await cluster.must<{ status: StatusDocument }>(
    ...takeOver,
    '--accept-loss',
  );
  expect(result).toMatchObject({ notLockedOut: [a] });
  for (const place of [b, c])
    expect(await ownerOf(place, 'test')).toMatchObject({ successor: 'saved' });
  expect(await ownerOf(`${a}.away`, 'test')).not.toHaveProperty('successor');
  expect(status.groups[0]!.repositories!.map(({ archive }) => archive.to)).toEqual([a, b, c]);

  // The repository that was away lacks the lock-out, but the manifest names the others.
  await cluster.must('down', '--cluster', 'saved');
  await rm(a, { recursive: true, force: true });
  await putBack(a);
  const file = join(cluster.folder, 'kept.yaml');
  await writeFile(file, manifestOf([a, b, c]));
  [other, cluster] = [cluster, await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } })];
  const restore = ['restore', '--manifest', file, '--take-over', '--yes'];
  const stderr = expect.stringContaining('cluster test was replaced by saved at');
  expect(await cluster.cli(...restore, '--repo', a)).toMatchObject({ code: 3, stderr });
  const refused = await cluster.cli(...restore);
  expect(refused).toMatchObject({ code: 3, stderr });
  const end = /`--at (\S+)` is its end/.exec(refused.stderr)![1]!;
  const chosen = await cluster.cli(...restore, '--at', end);
  expect(chosen, chosen.stderr).toMatchObject({ code: 0, stderr });
  await loseAll(cluster);
}, 400_000);

const canUpgrade = OLD_BIN !== '' && NEW_BIN !== '';
test.skipIf(!canUpgrade)(
  `both continue after a major upgrade${canUpgrade ? '' : ' (needs full builds of 15 and 18)'}`,
  async () => {
    await cluster.up(manifestOf([a, b], `version: 15, bin: ${OLD_BIN}`));
    await ask('create table t as select 1 n');
    await restorable(a, b);
    await cluster.must(...UPGRADE, '--yes');
    await ask('insert into t values (2)');
    await restorable(a, b);
    expect((await restored('either'))[1]).toBe('2');
    expect(await restored('second', '--repo', b)).toEqual([b, '2']);
  },
  400_000,
);
