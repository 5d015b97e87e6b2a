/** pgorbit's own probes tell the truth about a new cluster, and do no harm while they get no answer. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { StatusDocument } from '../src/model/api.ts';
import { STALL_TIMEOUT_MS } from '../src/model/stall.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { statusAt } from './support/checks.ts';
import { TestCluster } from './support/cluster.ts';
import { expectStaysHealthy } from './support/examples.ts';
import { waitingOn } from './support/waiting.ts';
import { connect, runAt } from './support/transfers.ts';

let cluster: TestCluster;
let first: StatusDocument;

beforeAll(async () => {
  cluster = await TestCluster.open();
  const port = cluster.firstPort;
  first = await cluster.up(`cluster: test
monitoring: true
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    router: { rw: ${port + 10}, ro: ${port + 11}, split: ${port + 12} }
    backup: { to: ${join(cluster.folder, 'new', 'backups')} }
    roles: { shop: {} }
    databases: { shop: { owner: shop } }
    members:
      n1: { host: h1, port: ${port + 20}, role: primary }
`);
});
afterAll(() => cluster.destroy());

test('`up` ends after the router and the backups have been checked, and the cluster stays healthy', async () => {
  const [group] = first.groups;
  expect(group).toMatchObject({ state: 'healthy', backups: { errors: [] } });
  expect(group!.routers[0]).not.toHaveProperty('unchecked');
  await expectStaysHealthy(cluster);
  expect((await cluster.events()).map(({ kind }) => kind)).not.toContain('backup-failed');
});

test('`restart` ends after a login through the router to the new server', async () => {
  const { status } = await cluster.must<{ status: StatusDocument }>('restart', 'n1');
  expect(status.groups[0]).toMatchObject({ state: 'healthy', reason: '' });
  expect(JSON.stringify(status)).not.toContain('unchecked');
  await expectStaysHealthy(cluster);
});

test('a lock in the database postgres is named, fails no check, and costs few connections', async () => {
  const { healthUrl, pid } = await cluster.member('n1');
  const urls = [`${healthUrl}/primary`, `http://127.0.0.1:${cluster.firstPort + 10}/health`];
  const application = await cluster.uri('--user', 'shop', '--db', 'shop');
  const postgres = await cluster.uri('--member', 'n1');
  await runAt(application, 'create table t (i int)');
  const [reader, vacuum] = [await connect(postgres), await connect(postgres)];
  onTestFinished(async () => void (await Promise.all([reader.end(), vacuum.end()])));
  // After this comparison of the declared roles, the next is due only when the lock has been found.
  await cluster.must('up', '--dry-run');
  await reader.query('begin; select count(*) from pg_class');
  const vacuumed = vacuum.query('vacuum full pg_class').then(() => 'done', String);

  await expect
    .poll(async () => (await cluster.group()).reason)
    .toContain('logins to the database postgres get no answer');
  for (const end = performance.now() + STALL_TIMEOUT_MS + 5_000; performance.now() < end;) {
    expect(await Promise.all(urls.map((url) => statusAt(url)))).toEqual([200, 200]);
    await runAt(application, 'insert into t values (1)');
    await sleep(1_000);
  }
  expect(await cluster.group()).toMatchObject({ state: 'degraded', routers: [{ error: null }] });
  await expect
    .poll(async () => (await cluster.cli('status', '--json')).stdout)
    .toContain('a login to the primary of main has no answer');
  // The agent has one for each of its two roles at most, and the router has one.
  // A statement of an open session also waits now and then, but unlike a login it times out.
  await expect.poll(() => waitingOn(pid!), { timeout: 10_000 }).toBeOneOf([2, 3]);

  await reader.query('commit');
  expect(await vacuumed).toBe('done');
  await cluster.waitHealthy();
});

// A lock on pg_am lets logins pass, and stops some statements.
test.each(['pg_class', 'pg_am'])(
  'an agent and a router that start during a lock on %s in postgres serve the other databases',
  async (catalog) => {
    const { healthUrl, pid } = await cluster.member('n1');
    const urls = [`${healthUrl}/primary`, `http://127.0.0.1:${cluster.firstPort + 10}/health`];
    const application = await cluster.uri('--user', 'shop', '--db', 'shop');
    const other = await cluster.uri('--db', 'shop');
    const holder = await connect(await cluster.uri('--member', 'n1'));
    onTestFinished(() => holder.end());
    await holder.query(`begin; lock ${catalog}`);
    await cluster.must('restart', 'router');
    await cluster.killAgent('h1');
    await cluster.must('agent', '--background');

    const checks = (): Promise<unknown[]> => Promise.all(urls.map((url) => statusAt(url)));
    await expect.poll(checks).toEqual([200, 200]);
    const counts: number[] = [];
    for (let round = 0; round < 15; round += 1) {
      await runAt(application, 'create temporary table t (i int)');
      expect(await checks()).toEqual([200, 200]);
      counts.push(waitingOn(pid!));
      await sleep(1_000);
    }
    // Each of the two agents and routers may have left its logins.
    expect(Math.max(...counts), String(counts)).toBeLessThanOrEqual(6);
    await runAt(other, `create database beside_${catalog}`);
    expect(await cluster.group()).toMatchObject({
      routers: [{ error: null }],
      members: [{ state: 'running', pid }],
    });
    await holder.query('commit');
    await cluster.waitHealthy();
  },
);

test('a router admits clients of other databases while postgres has the connection limit 0', async () => {
  const admin = await cluster.uri('--member', 'n1');
  await runAt(admin, 'alter database postgres connection limit 0');
  await cluster.must('restart', 'router');
  await runAt(await cluster.uri('--user', 'shop', '--db', 'shop'), 'select');
  await expect
    .poll(async () => (await cluster.group()).reason)
    .toBe(`n1: new clients can't connect: too many connections for database "postgres"`);
  await runAt(admin, 'alter database postgres connection limit -1');
  await cluster.waitHealthy();
});
