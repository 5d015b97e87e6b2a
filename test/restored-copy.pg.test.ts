/** A copy that is restored under the name of its source, and the repository of that source. */
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

let source: TestCluster;
let copy: TestCluster;
let repository: string;
let backups: string;
let beforeDisaster: string;

const ask = async (cluster: TestCluster, sql: string): Promise<string> =>
  (await askMember(cluster, sql))!;

async function write(cluster: TestCluster, note: string): Promise<void> {
  await ask(cluster, `insert into t values ('${note}')`);
  const end = parseLsn(await ask(cluster, 'select pg_current_wal_flush_lsn()'));
  while (parseLsn((await cluster.group()).archive?.lsn ?? '0/0') < end) await sleep(200);
}

/** The rows that a restore on the source's machine gives. */
async function restored(...args: string[]): Promise<unknown> {
  const port = String(source.firstPort + 30);
  await source.must('restore', '--from', repository, '--as', 'rescue', '-p', port, ...args);
  const { results } = await source.must<{ results: { rows: string[][] }[] }>(
    'sql',
    '--cluster',
    'rescue',
    '-c',
    'table t',
  );
  await source.must('destroy', '--cluster', 'rescue', '--yes');
  return results[0]!.rows.flat();
}

const refused = (text: string): object => ({ code: 3, stderr: expect.stringContaining(text) });

beforeAll(async () => {
  [source, copy] = [await TestCluster.open(), await TestCluster.open()];
  repository = join(source.folder, 'backups');
  await source.up(`cluster: test
engine: { kind: postgres, version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${source.firstPort} } }
groups:
  main:
    storage: local
    archive: ${repository}
    members: { n1: { role: primary, port: ${source.firstPort + 20} } }
`);
  await ask(source, "create table t as select 'first' as note");
  backups = dirname((await source.must<{ path: string }>('backup', '--bundle')).path);
  const port = String(copy.firstPort + 20);
  await copy.must('restore', '--from', repository, '--as', 'test', '--port', port);
  await ask(copy, "insert into t values ('copy')");
  await write(source, 'source');
  beforeDisaster = await ask(source, 'select clock_timestamp()::text');
  await write(source, 'last');
});
afterAll(async () => {
  await copy?.destroy();
  await source?.destroy();
});

test("a copy does not write to its source's repository, and can't take over while that archives", async () => {
  for (const command of [['backup'], ['backup', 'archive']])
    expect(await copy.cli(...command, '--to', repository)).toMatchObject(refused('--take-over'));
  expect((await copy.cli('backup', '--take-over', '--to', repository)).stderr).toContain(
    'the archiver of test is running',
  );
  expect(readdirSync(backups)).toHaveLength(1);
});

test('a restore to latest refuses a running source that is ahead of its archive', async () => {
  const { pid } = (await source.group()).archive!;
  process.kill(pid!, 'SIGSTOP');
  try {
    await ask(source, 'create table unarchived ()');
    expect(await source.cli('restore', '--as', 'rescue')).toMatchObject(refused('--accept-loss'));
  } finally {
    process.kill(pid!, 'SIGCONT');
  }
});

test('where a copy has written earlier, restores and retention refuse to guess', async () => {
  const elsewhere = join(copy.folder, 'backups');
  const { path, backup } = await copy.must<{ path: string; backup: { label: string } }>(
    'backup',
    '--bundle',
    '--to',
    elsewhere,
  );
  cpSync(path, join(backups, backup.label), { recursive: true });
  const both = refused(`; timeline 2 (${backup.label})`);
  expect(await source.cli('restore', '--as', 'rescue')).toMatchObject(both);
  expect(await source.cli('backup', 'rm', '--keep', '1')).toMatchObject(both);
  await source.must('backup', 'rm', backup.label);
});

test("a copy's schedule waits until it takes over, and earlier times still mean the source", async () => {
  await source.must('destroy', '--yes');
  const [first] = readdirSync(backups);
  const file = join(copy.folder, 'continued.yaml');
  const manifest = readFileSync(join(copy.home, 'test', 'manifest.yaml'), 'utf8');
  const schedule = `backup: { to: ${repository}, bundle: true, full: never, keep: { days: 1 } }`;
  writeFileSync(file, manifest.replace('storage: local', `storage: local\n    ${schedule}`));
  const up = copy.start(['up', file]);
  await expect.poll(async () => (await copy.group()).reason).toContain('another cluster');
  await up.stop();
  expect(readdirSync(backups)).toEqual([first]);

  expect(await copy.cli('backup', '--take-over')).toMatchObject(refused('--accept-loss'));
  expect(readdirSync(backups)).toEqual([first]);
  expect(await copy.cli('backup', '--take-over', '--accept-loss')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('the source has later transactions'),
  });
  await write(copy, 'successor');
  await copy.must('destroy', '--yes');
  expect(await restored()).toEqual(['first', 'copy', 'successor']);
  expect(await restored('--to', beforeDisaster)).toEqual(['first', 'source']);
});
