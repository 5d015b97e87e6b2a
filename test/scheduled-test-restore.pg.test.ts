/** Clusters that test their backups by themselves. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createKey } from '../src/backup/pack/key.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { shardedManifest } from './support/manifest.ts';
import { kinds, listed, OFTEN, RARELY, until } from './support/schedules.ts';

test('a group is degraded while its last test restore has failed', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const up = (backup: string): Promise<unknown> =>
    cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${cluster.folder}/backups, ${backup} }
    settings: { shared_buffers: 32MB }
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`);
  await up(`full: ${RARELY}`);
  await until(cluster, ({ last, running }) => last !== null && !running);
  const verify = (sql: string): Promise<unknown> =>
    up(`full: ${RARELY}, verify: { schedule: ${OFTEN}, sql: '${sql}' }`);
  await askMember(cluster, 'create table t as select 1 as n');
  await verify('select count(*) > 1 from t');
  await until(cluster, (_, { reason }) =>
    reason.includes('the last test restore has failed: select'),
  );
  await verify('select count(*) = 1 from t');
  await until(
    cluster,
    (backups, { state }) => backups.test?.failure === null && state === 'healthy',
  );
  expect(await kinds(cluster)).toEqual(
    expect.arrayContaining(['backup-test-failed', 'backup-tested']),
  );
});

test('a sharded cluster takes, prunes and tests encrypted backups of all its groups', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const key = join(cluster.folder, 'key');
  await createKey(key);
  const up = (backup: string): Promise<unknown> =>
    cluster.up(
      shardedManifest({ version: 18, firstPort: cluster.firstPort }).replace(
        '    sharding:',
        `    backup: { to: ${cluster.folder}/backups, compression: zstd, key_file: ${key}, ${backup} }\n    sharding:`,
      ),
    );
  await up(`full: ${RARELY}, incremental: ${OFTEN}`);
  await until(cluster, ({ last }) => last?.kind === 'incremental');
  await up(`full: ${OFTEN}`);
  await until(cluster, ({ last }) => last?.kind === 'full');
  await up(`full: ${RARELY}, keep: { monthly: 1 }, verify: ${OFTEN}`);
  const { backups } = await until(cluster, ({ test: tested }) => tested !== null);
  expect(backups).toMatchObject({ test: { failure: null }, errors: [] });
  expect((await listed(cluster)).map(({ group }) => group).sort()).toEqual(['dn1', 'dn2', 'gtm']);
});
