/**
 * A cluster whose compressed and encrypted repository is in a real S3 server, behind TLS with a
 * private authority, with the short-lived keys of an instance's role. The metadata service is a mock.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { behindTls, TestKeyService } from '../src/backup/testing/s3-services.ts';
import {
  HAS_SEAWEEDFS,
  SEAWEED_KEYS,
  SEAWEEDFS,
  seaweedSettings,
  seaweedStore,
} from '../src/backup/testing/seaweedfs.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { cleanUpIn, temporaryFolder } from '../src/system/testing/fixtures.ts';
import { longTest } from '../src/system/testing/long-tests.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

describe.skipIf(!HAS_SEAWEEDFS)(`a repository in ${SEAWEEDFS}`, () => {
  const cleanup = cleanUpIn(afterAll);
  const dir = temporaryFolder(afterAll);
  const settings = seaweedSettings();
  const { bucket, prefix, endpoint: plain } = settings;
  const repository = `s3://${bucket}/${prefix}`;
  const key = join(dir, 'backup.key');
  let service: TestKeyService;
  let env: NodeJS.ProcessEnv;
  let cluster: TestCluster;

  const manifest = (more: string): string => `cluster: test
hosts:
  h1: { address: 127.0.0.1, port: ${cluster.firstPort} }
groups:
  main:
    storage: local
    archive: { to: ${JSON.stringify(repository)}, flush: 1s }
    backup: { compression: zstd, key_file: ${key}, ${more} }
    members:
      n1: { host: h1, role: primary, port: ${cluster.firstPort + 20} }
`;

  beforeAll(async () => {
    const { endpoint, ca } = await behindTls(plain, dir, cleanup);
    service = await TestKeyService.start(cleanup);
    service.keys = () => SEAWEED_KEYS;
    service.lifetimeMs = 10_000;
    const config = join(dir, 's3.yaml');
    const document = { endpoint, credentials: 'instance', metadataEndpoint: service.endpoint };
    writeFileSync(config, JSON.stringify(document), { mode: 0o600 });
    env = { PGORBIT_S3_CONFIG: config, NODE_EXTRA_CA_CERTS: ca };
    cluster = await TestCluster.open({ env });
    cleanup.push(() => cluster.destroy());
    await cluster.must('backup', 'keygen', key);
    await cluster.up(manifest('full: never'));
    await askMember(cluster, 'create table t as select generate_series(1, 300000) as n');
  });

  async function archived(): Promise<void> {
    const end = parseLsn((await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!);
    await expect
      .poll(async () => (await cluster.group()).archive)
      .toSatisfy(({ lsn }) => lsn !== null && parseLsn(lsn) >= end);
  }

  async function rowsIn(...from: string[]): Promise<string | null> {
    const copy = await TestCluster.open({ env });
    onTestFinished(() => copy.destroy());
    await copy.must('restore', '--as', 'test', '--from', ...from);
    return askMember(copy, 'select count(*) from t');
  }

  test("the agent's archiver and backups use it, and a restore has all commits", async () => {
    await archived();
    const { pid } = (await cluster.group()).archive!;
    // So far, only the archiver has keys. It renews them.
    const before = service.issued;
    await expect.poll(() => service.issued).toBeGreaterThan(before);
    const { backups } = await cluster.call('POST /v1/backup', {});
    expect(backups).toMatchObject([{ kind: 'full' }]);
    await askMember(cluster, 'select pg_switch_wal()');
    await askMember(cluster, 'insert into t values (0)');
    await archived();
    expect((await cluster.group()).archive).toMatchObject({ pid, error: null });

    expect(await rowsIn(repository, '--key-file', key)).toBe('300001');

    const store = seaweedStore(settings);
    const stored = (await store.listAll('.')).filter((one) => /\/wal\/|\/backups\//.test(one.key));
    expect(stored.reduce((sum, { size }) => sum + size, 0)).toBeLessThan(20 << 20);
    const large = stored.filter(({ size }) => size > 100_000);
    expect(large.length).toBeGreaterThan(1);
    for (const one of large)
      expect((await store.get(one.key))!.toString('latin1', 0, 18)).toBe('age-encryption.org');
  });

  longTest('a plain backup, with a file in several parts, is restored and removed', async () => {
    const to = `${repository}-plain`;
    const { backup } = await cluster.must<{ backup: { label: string } }>('backup', '--to', to);
    expect(await rowsIn(to)).toBe(await askMember(cluster, 'select count(*) from t'));
    await cluster.must('backup', 'rm', backup.label, '--from', to);
    expect(await cluster.must('backup', 'ls', '--from', to)).toMatchObject({
      backups: [],
      damaged: [],
    });
  });

  longTest('the schedule takes and prunes backups there, and leaves a pinned one', async () => {
    const { backup: pinned } = await cluster.must<{ backup: string }>('backup', 'pin', 'latest');
    await cluster.up(manifest('full: every 10s, keep: { monthly: 1 }'));
    const pruned = async (): Promise<string[]> =>
      (await cluster.events()).flatMap(({ kind, message }) =>
        kind === 'backup-pruned' ? message : [],
      );
    await expect
      .poll(pruned, { timeout: 120_000 })
      .toContainEqual(expect.stringContaining('-full'));
    await cluster.up(manifest('full: never'));
    expect(await cluster.must('backup', 'verify', pinned)).toMatchObject({ sound: true });
    expect((await cluster.group()).backups).toMatchObject({ errors: [] });
  });

  test('a wrong secret key is refused', async () => {
    const { accessKeyId } = SEAWEED_KEYS;
    const keys = { PGORBIT_S3_ACCESS_KEY_ID: accessKeyId, PGORBIT_S3_SECRET_ACCESS_KEY: 'hush' };
    const { code, stderr } = await cluster.start(['backup', 'ls', '--from', repository], {
      env: { ...env, ...keys, PGORBIT_HOME: cluster.home, PGORBIT_DEBUG: '1' },
    }).ended;
    expect([code, stderr]).toEqual([1, expect.stringContaining('the secret key does not belong')]);
    expect(stderr).not.toContain('hush');
  });
});
