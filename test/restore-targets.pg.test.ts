/** The targets of a restore as people type them, and what a repository says about itself. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { SystemHistory } from '../src/control/backup/histories.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { archivedIn, restoredRows } from './support/restored.ts';

let cluster: TestCluster;
let repository: string;
let [first, second, xid] = ['', '', ''];
let moment: Date;

const ask = async (sql: string): Promise<string> => (await askMember(cluster, sql))!;
const write = (note: string): Promise<string> =>
  ask(`insert into t (note) values ('${note}') returning pg_current_xact_id()`);
const backUp = async (): Promise<string> =>
  (await cluster.must<{ backup: { label: string } }>('backup')).backup.label;
const restored = (...args: string[]): Promise<unknown> => restoredRows(cluster, ...args);

const manifest = (more = ''): string => `cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
volumes: { main: { path: ${cluster.volume} } }
groups:
  main:
    storage: shared
    volume: main
    backup: { to: ${repository}, compression: zstd, full: never${more} }
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`;

beforeAll(async () => {
  cluster = await TestCluster.open({ env: { TZ: 'Asia/Kolkata' } });
  repository = join(cluster.folder, 'backups');
  await cluster.up(manifest().replace(/backup: .*/, `archive: ${repository}`));
  await ask('create table t (n serial, note text)');
});
afterAll(() => cluster?.destroy());

test('an archive without a schedule is degraded until its first backup', async () => {
  await expect.poll(async () => (await cluster.group()).restorable).toBe(false);
  const { code, stdout } = await cluster.cli('status', '--check');
  expect([code, stdout]).toEqual([1, expect.stringContaining('nothing can be restored')]);
  await write('first');
  first = await backUp();
  await expect.poll(() => cluster.group()).toMatchObject({ state: 'healthy', restorable: true });
  expect((await cluster.cli('status')).stdout).toMatch(/restorable from [\d :.-]+\+05:30/);
});

test('a new schedule refuses an ambiguous time zone', async () => {
  await expect(cluster.up(manifest(', timezone: BST'))).rejects.toThrow('read as Asia/Dhaka');
  await cluster.up(manifest());
});

test('backup ls shows the timelines and the restore points', async () => {
  await write('one');
  await ask("select pg_create_restore_point('before the migration')");
  xid = await write('two');
  await ask("select pg_create_restore_point('25:61')");
  await write('three');
  moment = new Date(Math.ceil(Date.now() / 1000) * 1000);
  await sleep(moment.getTime() + 50 - Date.now());
  await write('four');
  second = await backUp();
  await write('five');
  await archivedIn(cluster);
  expect(await cluster.must<{ histories: SystemHistory[] }>('backup', 'ls')).toMatchObject({
    histories: [
      {
        timelines: [{ timeline: 1, cause: 'creation', clusterId: expect.any(String) }],
        restorePoints: [{ name: 'before the migration' }, { name: '25:61' }],
      },
    ],
  });
  expect((await cluster.cli('backup', 'ls')).stdout).toMatch(
    /STORED[^]*\(owner\)[^]*before the migration +[\d :.-]+\+05:30/,
  );
});

test('a restore point finds the backup before it, also if it looks like a time', async () => {
  expect(await restored('--to', 'before the migration')).toEqual(['first', 'one']);
  expect(await restored('--to', '25:61')).toEqual(['first', 'one', 'two']);
});

test('a transaction is included or not, and a backup can be restored to its end', async () => {
  expect(await restored('--to', `xid ${xid}`)).toEqual(['first', 'one', 'two']);
  expect(await restored('--to', `before xid ${xid}`)).toEqual(['first', 'one']);
  expect(await restored('--to', first)).toEqual(['first']);
});

test.for([
  ['25:62', 'is not a valid timestamp'],
  ['after the migration', 'is not in the archived WAL'],
  ['xid 99999', 'is not in the archived WAL'],
  ['2026-10-25 02:30 Europe/Berlin', 'occurs twice'],
])('%s is refused before anything is copied', async ([to, why]) => {
  const { code, stderr } = await cluster.cli('restore', '--as', 'rescue', '--to', to!);
  expect(code).not.toBe(0);
  expect(stderr).toContain(why);
  expect(stderr).not.toContain('check backup');
});

test('a transaction of another epoch is not taken for one of this', async () => {
  const to = `xid ${2 ** 32 + Number(xid)}`;
  const { code, stderr } = await cluster.cli('restore', '--as', 'rescue', '--to', to);
  expect([code, stderr]).toEqual([3, expect.stringContaining('is not in the archived WAL')]);
});

test("a restore in place reads a time in the zone of the command's machine", async () => {
  const time = moment.toLocaleTimeString('en-GB', { timeZone: 'Asia/Kolkata' });
  const { code, stderr } = await cluster.cli('restore', '--in-place', '--yes', '--to', time);
  expect([code, stderr]).toEqual([0, expect.stringContaining(`${time}.000+05:30 on this machine`)]);
  expect(await ask("select string_agg(note, ' ' order by n) from t")).toBe('first one two three');
  await archivedIn(cluster);
  expect((await cluster.cli('backup', 'ls')).stdout).toMatch(/2 +1 at \S+ +a restore in place/);
});

test('a rehearsal by the manifest leaves the repository as it is', async () => {
  const file = join(cluster.folder, 'work', 'manifest.yaml');
  expect(await cluster.cli('restore', '--manifest', file, '--take-over')).toMatchObject({
    code: 3,
  });
  await cluster.must('destroy', '--yes');
  const contents = (): string[] =>
    readdirSync(repository, { recursive: true, encoding: 'utf8' }).map(
      (name) => `${name} ${statSync(join(repository, name)).mtimeMs}`,
    );
  const before = contents();
  await cluster.must('restore', '--manifest', file);
  await write('rehearsed');
  expect(await cluster.group()).toMatchObject({
    state: 'healthy',
    storage: 'shared',
    archive: null,
  });
  for (const command of [
    ['rm', second],
    ['pin', second],
  ])
    expect(await cluster.cli('backup', ...command, '--from', repository)).toMatchObject({
      code: 3,
    });
  expect(contents()).toEqual(before);

  expect(await cluster.cli('backup', '--take-over', '--to', repository)).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('later transactions'),
  });
  await cluster.must('up', file);
  await write('resumed');
  await archivedIn(cluster);
  expect(await restored()).toEqual(['first', 'one', 'two', 'three', 'rehearsed', 'resumed']);
});

test('the removal of the last backup warns', async () => {
  const { backups } = await cluster.must<{ backups: { label: string }[] }>('backup', 'ls');
  const warnings: boolean[] = [];
  for (const { label } of backups)
    warnings.push((await cluster.cli('backup', 'rm', label)).stderr.includes('the last backup'));
  expect(warnings).toEqual([false, false, true]);
  await expect.poll(async () => (await cluster.group()).restorable).toBe(false);
});
