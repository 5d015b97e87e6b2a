/** A cluster whose manifest has its backups compressed and encrypted, and whose repository is away. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { BackupInfo } from '../src/contract/backups.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { runAt } from './support/transfers.ts';

let cluster: TestCluster;
let repository: string;
let key: string;

const manifest = (backup: string): string => `cluster: shop
engine: { kind: postgres, version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${repository}, full: never, ${backup} }
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`;

async function archived(): Promise<void> {
  const end = parseLsn((await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!);
  const reached = async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0');
  await expect.poll(reached).toBeGreaterThanOrEqual(end);
}

async function refusal(...args: string[]): Promise<unknown> {
  const { code, json } = await cluster.cli(...args, '--json');
  return { exit: code, ...(json as { error: object }).error };
}

beforeAll(async () => {
  cluster = await TestCluster.open();
  repository = join(cluster.folder, 'backups');
  key = join(cluster.folder, 'backup.key');
  await cluster.must('backup', 'keygen', key);
  await cluster.up(manifest(`compression: zstd, key_file: ${key}`));
});
afterAll(() => cluster?.destroy());

test('the archiver and all commands use the key of the manifest', async () => {
  const { backup } = await cluster.must<{ backup: BackupInfo }>('backup');
  expect(backup.bundled).toMatchObject({ zstd: 3, encrypted: true });
  await askMember(cluster, 'create table t as select 7 as n');
  await archived();
  const wal = join(
    repository,
    readdirSync(repository).find((one) => one.startsWith('shop-'))!,
    'wal',
  );
  for (const name of readdirSync(wal))
    expect(readFileSync(join(wal, name), 'latin1')).toMatch(/^age-encryption/);
  const check = ['-c', 'select n = 7 from t'];
  await cluster.must('backup', 'verify', '--from', repository, '--restore', '-j', '1', ...check);
  expect(await cluster.call('GET /v1/backups', {})).toMatchObject({
    backups: [{ label: backup.label }],
  });
});

test('a restore to a moment ago waits until that is archived', async () => {
  await askMember(cluster, 'insert into t values (8)');
  const moment = (await askMember(cluster, 'select now()::text'))!;
  await cluster.must('restore', '--as', 'rescue', '--to', moment);
  const rescue = await cluster.uri('--cluster', 'rescue');
  expect(await runAt(rescue, 'select n from t order by n')).toEqual([[7], [8]]);
  await cluster.must('destroy', '--cluster', 'rescue', '--yes');
});

test('a missing or wrong key is noticed before it is needed', async () => {
  const file = join(cluster.folder, 'other.yaml');
  writeFileSync(file, manifest(`compression: zstd, key_file: ${key}.other`));
  expect(await refusal('up', file)).toMatchObject({ code: 'backup-key' });
  renameSync(key, `${key}.right`);
  await cluster.must('backup', 'keygen', key);
  const { stdout } = await cluster.cli('doctor');
  renameSync(`${key}.right`, key);
  expect(stdout).toContain(`${key} is not the key of ${repository}`);
});

test('elsewhere, the key has to be named', async () => {
  const copy = join(cluster.folder, 'copy');
  mkdirSync(copy);
  writeFileSync(
    join(copy, 'pgorbit-backups.json'),
    readFileSync(join(repository, 'pgorbit-backups.json')),
  );
  expect(await refusal('backup', 'ls', '--from', copy)).toMatchObject({
    exit: 2,
    code: 'backup-key',
  });
  await cluster.must('backup', 'ls', '--from', copy, '--key-file', key);
});

test('the key is not taken out of the manifest', async () => {
  const file = join(cluster.folder, 'plain.yaml');
  writeFileSync(file, manifest('compression: zstd'));
  expect(await refusal('up', file)).toMatchObject({
    message: expect.stringContaining('encrypted from its beginning or not at all'),
  });
});

test('no backup is written to the mount point of a repository that is away', async () => {
  renameSync(repository, `${repository}.away`);
  mkdirSync(repository);
  for (const named of [[], ['--to', `${repository}/`]])
    expect(await refusal('backup', ...named)).toMatchObject({
      code: 'no-such-backup',
      hint: expect.stringContaining('mounted'),
    });
  await askMember(cluster, 'insert into t values (8)');
  await expect
    .poll(async () => (await cluster.group()).archive?.error?.code)
    .toBe('no-such-backup');
  expect(readdirSync(repository)).toEqual([]);

  rmSync(`${repository}.away`, { recursive: true });
  await cluster.must('backup', '--new-repository');
  await archived();
  await cluster.must('backup', 'verify');
});
