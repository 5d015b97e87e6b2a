/** Declared roles in a sharded cluster, and how they connect to it. */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RolePassword, Ways } from '../src/console/api/connect.ts';
import type { TestCluster } from './support/cluster.ts';
import { Script } from './support/console-actions.ts';
import { DECLARED, openWithPassword, rolesOf, WAIT } from './support/declared-roles.ts';
import { shardedManifest } from './support/manifest.ts';
import { mustRun } from './support/program.ts';
import { runAt } from './support/transfers.ts';

const PSQL = '/usr/lib/postgresql/15/bin/psql';

let cluster: TestCluster;
const { as, drift } = rolesOf(() => cluster);

beforeAll(async () => {
  cluster = await openWithPassword({ PATH: `${dirname(PSQL)}:${process.env['PATH']}` });
  const { firstPort } = cluster;
  await cluster.up(
    shardedManifest({ version: 18, firstPort }).replace('  dn1:', `${DECLARED}  dn1:`),
  );
});
afterAll(() => cluster?.destroy());

test('all nodes have the roles, and `up` repairs a single one', async () => {
  await as(
    'app',
    'create table t (id serial primary key, name text)',
    "insert into t (name) select 'a' from generate_series(1, 20)",
  );
  const count = "select count(*)::int from t where name % 'a'";
  expect(await as('reports', count)).toEqual([[20]]);
  await expect(as('reports', 'delete from t')).rejects.toThrow('permission denied');
  await expect.poll(drift, WAIT).toEqual([]);
  await runAt(await cluster.uri('--member', 'd2'), 'drop role reports');
  // Otherwise `status` would show it only after the next periodic comparison.
  await cluster.must('up', '--dry-run');
  await expect.poll(drift, WAIT).toContain('role "reports" is missing');
  await cluster.must('up');
  await cluster.must('password', '--user', 'app', '--generate');
  for (const role of ['app', 'reports'])
    await expect.poll(() => as(role, count), WAIT).toEqual([[20]]);
});

test('`read_except` closes a table on all nodes', async () => {
  const declared = DECLARED.replace('read: [reports]', '$&, read_except: [t]');
  const manifest = shardedManifest({ version: 18, firstPort: cluster.firstPort });
  await cluster.up(manifest.replace('  dn1:', `${declared}  dn1:`));
  await expect(as('reports', 'table t')).rejects.toThrow('permission denied');
  const may = "select has_table_privilege('reports', 't', 'select')";
  expect(await runAt(await cluster.uri('--member', 'd2', '--db', 'shop'), may)).toEqual([[false]]);
  await expect.poll(drift, WAIT).toEqual([]);
});

test.skipIf(!existsSync(PSQL))(
  'a coordinator is verified, and the console keeps its passwords (needs PostgreSQL 15)',
  async () => {
    const work = join(cluster.folder, 'work');
    const run = async (file: string, ...args: string[]): Promise<string> =>
      (await mustRun(file, args, { cwd: work, env: cluster.environment })).stdout.trim();
    await cluster.must('add', 'database', 'store');
    expect(await run(cluster.bin, 'psql', '-c', '\\! echo $PGSSLMODE')).toBe('verify-full');
    await writeFile(join(work, 'ca.crt'), (await cluster.cli('ca')).stdout);
    const uri = await cluster.uri('--user', 'store', '--ca', 'ca.crt');
    const who = "select current_user || '/' || current_database()";
    expect(await run('psql', uri, '-Atc', 'create table t (i int)', '-c', who)).toContain(
      'store/store',
    );
    const operator = await Script.open(cluster, 'operator');
    const { roles } = (await operator.ask<Ways>('connect?group=dn1')).body;
    expect(roles.map(({ name }) => name).sort()).toEqual(['app', 'reports', 'store']);
    const { body } = await operator.ask<RolePassword>('connect/password', { user: 'store' });
    expect(body.message).toContain('in a sharded cluster');
  },
);
