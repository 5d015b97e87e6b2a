/** A restore takes the declared roles and their passwords back in time. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import type { TestCluster } from './support/cluster.ts';
import { DECLARED, openWithPassword, rolesOf, WAIT } from './support/declared-roles.ts';
import { runAt } from './support/transfers.ts';

let cluster: TestCluster;
const { uriOf, as, drift } = rolesOf(() => cluster);

beforeAll(async () => {
  cluster = await openWithPassword();
  const { firstPort, folder } = cluster;
  await cluster.up(`cluster: test
engine: { kind: postgres, version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    archive: ${join(folder, 'repo')}
    router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }
    members: { n1: { host: h1, role: primary, port: ${firstPort + 20} } }
${DECLARED}`);
  await as('app', 'create table notes as select 1');
  // The restored password is then neither the first nor the newest.
  await cluster.must('password', '--user', 'app', '--generate');
});
afterAll(() => cluster?.destroy());

test('after a restore, `uri` prints only a password that works', async () => {
  const former = await uriOf('app');
  await cluster.must('backup');
  const at = (await askMember(cluster, 'select clock_timestamp()::text'))!;
  await cluster.must('password', '--user', 'app', '--generate');
  await cluster.must('add', 'database', 'late');
  const [newest, late] = [await uriOf('app'), await uriOf('late', 'late')];
  const end = parseLsn((await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!);
  await vi.waitUntil(
    async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0') >= end,
    WAIT,
  );

  await cluster.must(
    'restore',
    '--as',
    'copy',
    '--at',
    at,
    '--port',
    String(cluster.firstPort + 25),
  );
  expect(await uriOf('app', 'shop', '--cluster', 'copy')).toContain('//app@');
  await cluster.must('password', '--user', 'reports', '--generate', '--cluster', 'copy');
  expect(await runAt(await uriOf('reports', 'shop', '--cluster', 'copy'), 'table notes')).toEqual([
    [1],
  ]);
  await cluster.must('destroy', '--yes', '--cluster', 'copy');

  await cluster.must('restore', '--in-place', '--yes', '--at', at);
  await cluster.waitHealthy();
  expect(await uriOf('app')).toBe(former);
  await expect(uriOf('late')).rejects.toThrow('has no role "late"');
  await expect
    .poll(drift, WAIT)
    .toEqual([
      'role "app" does not have its newest password',
      'role "late" is missing',
      'database "late" is missing',
    ]);
  await cluster.must('up');
  for (const uri of [newest, late])
    await expect.poll(() => runAt(uri, 'select 1'), WAIT).toEqual([[1]]);
});
