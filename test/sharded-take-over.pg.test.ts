/** A rehearsal of a sharded cluster takes the place of its source. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';

test('the marks of the source are no commits that a take-over leaves behind', async () => {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  const [port, repository] = [cluster.firstPort, join(cluster.folder, 'backups')];
  const manifest = `cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  gtm:
    storage: local
    backup: { to: ${repository}, full: never }
    sharding: { datanodes: [dn1, dn2], coordinators: { co1: { port: ${port + 35} } } }
    members: { g1: { role: primary, port: ${port + 20} } }
  dn1: { storage: local, members: { a1: { role: primary, port: ${port + 21} } } }
  dn2: { storage: local, members: { b1: { role: primary, port: ${port + 22} } } }
`;
  await cluster.up(manifest);
  await cluster.must('sql', '-c', 'create table t (i int) distribute by hash (i)');
  await cluster.must('backup');
  await cluster.must('sql', '-c', 'insert into t select generate_series(1, 100)');
  const written = Date.now();
  const until = async (): Promise<number> => {
    const { groups } = await cluster.call('GET /v1/status', {});
    return Date.parse(groups.find(({ name }) => name === 'gtm')!.backups?.marks?.until ?? '');
  };
  await expect.poll(until, { timeout: 60_000, interval: 500 }).toBeGreaterThan(written);
  await cluster.must('destroy', '--yes');

  const file = join(cluster.folder, 'rehearsal.yaml');
  await writeFile(file, manifest);
  await cluster.must('restore', '--manifest', file);
  expect(await cluster.must('sql', '-c', 'select count(*) from t')).toMatchObject({
    results: [{ rows: [['100']] }],
  });
  const { code, stderr } = await cluster.cli('backup', '--take-over', '--to', repository);
  expect(code, stderr).toBe(0);
});
