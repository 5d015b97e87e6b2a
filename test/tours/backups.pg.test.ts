/** A tour of an encrypted repository: backups, branches, restores, a schedule and retention. */
import { readdir } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { PlainBackup } from '../../src/jobs/stored.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import { isRoot } from '../../src/system/paths/trust.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { targetsOf, type Target } from '../support/connect.ts';
import { queryAt } from '../support/old-servers.ts';
import type { Writer } from '../support/writer.ts';
import { healthy, Tour, WAIT } from './tour.ts';
import { asOwner, withEdits } from './tripwire.ts';
import type { Envelope } from '../../src/model/operation.ts';
import type { MistakeList } from '../../src/model/mistake.ts';

const tour = new Tour();
const { step } = tour;

const RARELY = 'full: "0 0 29 2 *"';
const POINT = 'before the mistake';
const NOTE = 'table notes';

let cluster: TestCluster;
let writer: Writer;
let branch: Target;
/** The backup that the cluster takes at once. */
let first: string;
/** How many commits were acknowledged before the restore point. */
let beforePoint: number;

const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
const listed = async (): Promise<PlainBackup[]> =>
  (await cluster.must<{ backups: PlainBackup[] }>('backup', 'ls')).backups;
const operations = async (...args: string[]): Promise<Envelope[]> =>
  (await cluster.must<{ operations: Envelope[] }>('operations', ...args)).operations;
const HERE: unknown = expect.stringContaining(`@${hostname()}`);
const lastBackup = async () => (await cluster.group()).backups?.last?.label;

const up = (schedule: string): Promise<unknown> =>
  cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${cluster.folder}/backups, key_file: ${cluster.folder}/key, ${schedule} }
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      n2: { role: replica, port: ${cluster.firstPort + 21} }
`);

async function expectNote(note: string): Promise<void> {
  await healthy(cluster);
  expect(await ask(NOTE)).toBe(note);
  for (const name of ['n1', 'n2']) await expect.poll(() => ask(NOTE, name), WAIT).toBe(note);
}

step('`backup keygen` makes the key with which a new cluster backs itself up', async () => {
  cluster = await tour.open({ PGORBIT_CLUSTER: 'test' });
  // A distribution's Node has other builds of libuv, OpenSSL and zstd than that of nodejs.org.
  if (isRoot()) cluster.node = process.env['PGORBIT_SHARED_NODE'] || cluster.node;
  await cluster.must('backup', 'keygen', join(cluster.folder, 'key'));
  await up(RARELY);
  writer = await tour.startWriter(() => targetsIn(cluster));
  await expect
    .poll(async () => (await cluster.group()).backups, WAIT)
    .toMatchObject({ last: { kind: 'full' }, running: null });
  first = (await lastBackup())!;
});

step('`backup` takes another, which `backup ls` lists and `backup verify` reads', async () => {
  await ask("create table notes as select 'right' note");
  const { label } = (await cluster.must<{ backup: PlainBackup }>('backup')).backup;
  expect(await listed()).toMatchObject([{ label: first }, { label, bundled: { encrypted: true } }]);
  expect(await cluster.must('backup', 'verify')).toMatchObject({ backup: { label }, sound: true });
});

step('`operations --cancel` ends the backup of another command', async () => {
  const slow = cluster.start(['backup', '--rate', '64kB', '--repo', join(cluster.folder, 'slow')]);
  await expect
    .poll(async () => (await cluster.status()).operations, WAIT)
    .toMatchObject([
      { kind: 'backup', by: HERE, cancellable: true, detail: expect.stringMatching(/./) },
    ]);
  const { id } = (await operations())[0]!;
  expect(await operations(id, '--cancel')).toMatchObject([{ id, state: 'failed' }]);
  const canceled = { code: 1, stderr: expect.stringContaining('canceled by') };
  expect(await slow.ended).toMatchObject(canceled);
  expect(await cluster.cli('operations', id, '--follow')).toMatchObject(canceled);
  expect(await cluster.cli('operations', id, '--cancel')).toMatchObject({ code: 1 });
  expect(await cluster.cli('operations', 'none')).toMatchObject({ code: 2 });
  await expect
    .poll(async () => (await cluster.events()).filter(({ operation }) => operation === id), WAIT)
    .toMatchObject([{ kind: 'operation-begun' }, { kind: 'operation-failed' }]);
});

step('`undo ls` finds dropped tables at once, and `undo` brings them back', async () => {
  const owner = asOwner({
    ...(await targetsIn(cluster))[0]!,
    port: (await cluster.primary()).port,
  });
  await queryAt(owner, 'drop table wired.plain, wired.parted cascade');
  const { mistakes } = await cluster.must<MistakeList>('undo', 'ls');
  expect(mistakes).toMatchObject([
    { kind: 'drop-table', tables: expect.arrayContaining(['wired.plain']) },
  ]);
  await cluster.must('undo', mistakes[0]!.id, '--yes');
  expect(await queryAt(owner, 'select from wired.plain join wired.parted using (id)')).toHaveLength(
    4,
  );
});

step('`undo --merge` reverses a transaction in two tables, and keeps a later write', async () => {
  const superuser = { ...(await targetsIn(cluster))[0]!, port: (await cluster.primary()).port };
  const owner = asOwner(superuser);
  await queryAt(
    owner,
    'delete from wired.parted where id > 1; update wired.plain set filled = 9 where id = 1',
  );
  await queryAt(owner, 'update wired.plain set one = 5');
  const { mistakes } = await cluster.must<MistakeList>('undo', 'ls', '--table', 'parted');
  await withEdits(
    superuser,
    () => cluster.must('undo', mistakes[0]!.id, '--yes'),
    () => cluster.must('undo', mistakes[0]!.id, '--merge', '--always-triggers', 'fire', '--yes'),
  );
  expect(
    await queryAt(owner, 'select filled, one from wired.plain join wired.parted using (id)'),
  ).toEqual(Array.from({ length: 4 }, () => ({ filled: 0, one: 5 })));
});

step('a mistake is made after a restore point, and is archived', async () => {
  beforePoint = writer.acknowledgements.count;
  await ask(`select pg_create_restore_point('${POINT}')`);
  await ask("update notes set note = 'wrong'");
  const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
  await expect
    .poll(async () => parseLsn((await cluster.group()).archive!.lsn!), WAIT)
    .toBeGreaterThanOrEqual(end);
});

step('`branch create --at` has the former row, at the address of `branch uri`', async () => {
  const port = cluster.firstPort + 30;
  await cluster.must('branch', 'create', 'past', '--at', POINT, '--port', String(port));
  branch = targetsOf((await cluster.must<{ uri: string }>('branch', 'uri', 'past')).uri)[0]!;
  expect((await cluster.cli('branch', 'uri', 'past', '--format', 'env')).stdout).toContain(
    `PGPORT=${port}\n`,
  );
  expect(await queryAt(branch, NOTE)).toEqual([{ note: 'right' }]);
  await queryAt(branch, 'delete from notes');
  expect(await ask(NOTE)).toBe('wrong');
});

step('`branch reset` discards its changes, and `branch rm` takes it off `branch ls`', async () => {
  await cluster.must('branch', 'reset', 'past');
  expect(await queryAt(branch, NOTE)).toEqual([{ note: 'right' }]);
  expect(await cluster.must('branch', 'ls')).toMatchObject({
    branches: [{ name: 'past', state: 'running' }],
  });
  await cluster.must('branch', 'rm', 'past');
  expect(await cluster.must('branch', 'ls')).toMatchObject({ branches: [] });
  await expect(queryAt(branch, NOTE)).rejects.toThrow('ECONNREFUSED');
});

step('`restore --as` makes another cluster with the former row', async () => {
  await cluster.must('restore', '--as', 'copy', '--at', POINT);
  expect(await cluster.must('sql', '--cluster', 'copy', '-c', NOTE)).toMatchObject({
    results: [{ rows: [['right']] }],
  });
  await cluster.must('destroy', '--cluster', 'copy', '--yes');
  expect(await ask(NOTE)).toBe('wrong');
});

step('`restore --in-place` gives up the commits after the restore point', async () => {
  await tour.stopWriter();
  await cluster.must('restore', '--in-place', '--at', POINT, '--yes');
  await expectNote('right');
  expect((await writer.verify()).missing[0]).toBeGreaterThan(beforePoint);
});

step('`operations` says who has begun each, and `operations --follow` gives a result', async () => {
  const all = await operations();
  for (const [kind, by] of [
    ['change', HERE],
    ['backup', 'the schedule'],
    ['backup', HERE],
    ['branch', HERE],
    ['restore', HERE],
    ['undo', HERE],
  ])
    expect(all).toContainEqual(expect.objectContaining({ kind, by, state: 'done' }));
  const restore = all.find(({ kind }) => kind === 'restore')!;
  expect(await operations(restore.id, '--follow')).toEqual([restore]);
});

step('`restore --undo` brings them back, and `restore --discard` frees the rest', async () => {
  await cluster.must('restore', '--undo', '--yes');
  await expectNote('wrong');
  expect((await writer.verify()).missing).toEqual([]);
  await tour.startWriter(() => targetsIn(cluster));
  const kept = async () => (await cluster.group()).members.flatMap((one) => one.keptData ?? []);
  await expect.poll(kept, WAIT).not.toEqual([]);
  await cluster.must('restore', '--discard', '--yes');
  await expect.poll(kept, WAIT).toEqual([]);
});

step('`restore --in-place --delta` to the latest moment loses no commit', async () => {
  writer = await tour.stopWriter();
  await cluster.must('restore', '--in-place', '--delta', '--yes');
  await expectNote('wrong');
  expect((await writer.verify()).missing).toEqual([]);
  expect((await cluster.group()).members.flatMap((one) => one.keptData ?? [])).toEqual([]);
  await expect.poll(async () => (await listed()).some(({ pinned }) => pinned), WAIT).toBe(false);
  await tour.startWriter(() => targetsIn(cluster));
});

step('`backup archive` fills a second repository until `backup archive --forget`', async () => {
  const second = join(cluster.folder, 'second');
  const slot = () => ask("select active from pg_replication_slots where slot_name ~ '^backup_'");
  const segment = (await ask('select pg_walfile_name(pg_current_wal_lsn())'))!;
  const archiving = cluster.start(['backup', 'archive', '--repo', second]);
  try {
    await expect
      .poll(async () => (await readdir(second, { recursive: true })).join(), WAIT)
      .toContain(`/wal/${segment.slice(0, 16)}`);
  } finally {
    await archiving.stop('SIGINT');
  }
  await expect.poll(slot, WAIT).toBe('false');
  await cluster.must('backup', 'archive', '--repo', second, '--forget');
  expect(await slot()).toBeNull();
});

step('the schedule takes backups, and retention spares only what `backup pin` keeps', async () => {
  await cluster.must('backup', 'pin', first);
  const keep = 'keep: { monthly: 1 }';
  await up(`full: every 5s, ${keep}`);
  // The restore may have caused one backup. Only the schedule explains another.
  const since = Date.now();
  await expect
    .poll(async () => Date.parse((await cluster.group()).backups!.last!.stoppedAt), WAIT)
    .toBeGreaterThan(since);
  const one = await lastBackup();
  await expect.poll(async () => (await lastBackup()) ?? one, WAIT).not.toBe(one);
  await up(`${RARELY}, ${keep}`);
  await expect
    .poll(async () => (await cluster.group()).backups, WAIT)
    .toMatchObject({ running: null, next: { at: expect.stringContaining('-02-29T') } });
  await expect
    .poll(listed, { ...WAIT, interval: 1000 })
    .toMatchObject([{ label: first, pinned: true, walPruned: true }, { walMissing: [] }]);
});

step('after `backup unpin`, `backup rm` deletes that backup too', async () => {
  // Otherwise retention could be the one that deletes it.
  await up(RARELY);
  await cluster.must('backup', 'unpin', first);
  await cluster.must('backup', 'rm', first);
  expect(await listed()).toMatchObject([{ label: await lastBackup() }]);
});

step('`add backup` gives a schedule to a repository that has none', async () => {
  await up('full: never');
  await cluster.must('add', 'backup', join(cluster.folder, 'backups'));
  await expect
    .poll(async () => (await cluster.group()).backups?.next?.at, WAIT)
    .toContain('T02:30');
});
