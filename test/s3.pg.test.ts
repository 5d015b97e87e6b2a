/**
 * A cluster whose repository is in a real S3 server, behind TLS with a private authority, with the
 * short-lived keys of an instance's role. The metadata service is a mock.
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
} from '../src/backup/testing/seaweedfs.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { cleanUpIn, temporaryFolder } from '../src/system/testing/fixtures.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

describe.skipIf(!HAS_SEAWEEDFS)(`a repository in ${SEAWEEDFS}`, () => {
  const cleanup = cleanUpIn(afterAll);
  const dir = temporaryFolder(afterAll);
  const { bucket, prefix, endpoint: plain } = seaweedSettings();
  const repository = `s3://${bucket}/${prefix}`;
  let service: TestKeyService;
  let env: NodeJS.ProcessEnv;
  let cluster: TestCluster;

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
    await cluster.up(`cluster: test
hosts:
  h1: { address: 127.0.0.1, port: ${cluster.firstPort} }
groups:
  main:
    storage: local
    archive: { to: ${JSON.stringify(repository)}, flush: 1s }
    members:
      n1: { host: h1, role: primary, port: ${cluster.firstPort + 20} }
`);
  });

  async function archived(): Promise<void> {
    const end = parseLsn((await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!);
    await expect
      .poll(async () => (await cluster.group()).archive)
      .toSatisfy(({ lsn }) => lsn !== null && parseLsn(lsn) >= end);
  }

  test("the agent's archiver and backups use it, and a restore has all commits", async () => {
    await askMember(cluster, 'create table t as select generate_series(1, 300000) as n');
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

    const copy = await TestCluster.open({ env });
    onTestFinished(() => copy.destroy());
    await copy.must('restore', '--from', repository, '--as', 'test');
    expect(await askMember(copy, 'select count(*) from t')).toBe('300001');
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
