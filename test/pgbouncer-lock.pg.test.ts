/** A lock on a catalog of the database postgres does not keep PgBouncer from serving the others. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, expect } from 'vitest';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { PROBE_APPLICATION } from '../src/members/pgbouncer/files.ts';
import { routersDir } from '../src/members/router/runner.ts';
import { companionOf } from '../src/system/companion.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { childrenOf, commandOf } from '../src/system/proc.ts';
import { statusAt } from './support/checks.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { ask } from './support/first-value.ts';
import { signal } from './support/host.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { healthy, Tour, WAIT } from './tours/tour.ts';

const tour = new Tour((await findPgBouncer()) === null ? 'needs pgbouncer' : null);
const { step } = tour;
/** PgBouncer has then replaced the check's connection, and has had time to give up two logins. */
const LOCK_MS = 70_000;

let cluster: TestCluster;
/** The superuser, on the server's own port. */
let server: Target;
let holder: Client | undefined;
let postmaster: number;
afterAll(() => holder && drop(holder));

const pooled = (user: string, password = 'secret'): Target => ({
  ...server,
  port: cluster.firstPort + 2,
  database: 'shop',
  user,
  password,
});
const inShop = (...statements: string[]) => ask({ ...server, database: 'shop' }, ...statements);
const supervisor = () =>
  companionOf(join(routersDir(cluster.home, 'test', 'h1'), 'main.pgbouncer'))!.pid;

/** The supervisor's open session might get by with its caches, so it has to log in again. */
async function lock(): Promise<void> {
  await holder!.query(`begin; lock pg_class; select pg_terminate_backend(pid)
    from pg_stat_activity where application_name = '${PROBE_APPLICATION}'`);
}

step(
  'other databases are served during the lock, and a former password stops working',
  async () => {
    cluster = await tour.open();
    await cluster.up(`cluster: test
monitoring: true
hosts: { h1: { address: 127.0.88.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    pgbouncer: { port: ${cluster.firstPort + 2}, ${ANY_VERSION} }
    members: { n1: { host: h1, role: primary, port: ${cluster.firstPort + 1} } }
`);
    server = targetsOf(await cluster.uri())[0]!;
    await ask(server, 'create database shop');
    await inShop(
      "create role app login password 'secret'; create role leaver login password 'secret'",
      'create table t (i int); grant insert on t to app',
    );
    await expect.poll(() => ask(pooled('leaver'), 'select 1'), WAIT).toBe('1');
    const { healthUrl, pid } = await cluster.member('n1');
    postmaster = pid!;
    const before = { supervisor: supervisor(), pid: (await healthy(cluster)).pgbouncers![0]!.pid };
    holder = await connectTo(server);
    await lock();
    expect(await inShop("alter role leaver password 'new'")).toBe('done');

    let isAdmitted = true;
    for (const end = performance.now() + LOCK_MS; performance.now() < end; await sleep(1_000)) {
      expect(await ask(pooled('app'), 'insert into t values (1)')).toBe('done');
      expect(await statusAt(`${healthUrl}/primary`)).toBe(200);
      expect((await cluster.group()).pgbouncers).toMatchObject([{ pid: before.pid, error: null }]);
      // Its connection stays in use, so that only its lifetime ends it.
      isAdmitted &&= (await ask(pooled('leaver'), 'select 1')) === '1';
    }
    expect(isAdmitted).toBe(false);
    expect(supervisor()).toBe(before.supervisor);
    const logins = childrenOf(postmaster).filter((child) =>
      /pgorbit_monitor .*startup waiting/.test(commandOf(child).join(' ')),
    );
    // The supervisor, the check of PgBouncer, and the check of the member have one each.
    expect(logins).toHaveLength(3);
    // No connection stays in template1.
    expect(await inShop('create database copied')).toBe('done');

    await holder.query('commit');
    await expect.poll(() => ask(pooled('leaver', 'new'), 'select 1'), WAIT).toBe('1');
    await healthy(cluster);
  },
);

step('a primary that hangs during the lock is given up', async () => {
  await lock();
  // The supervisor has turned to template1 by then.
  await sleep(8_000);
  // Without an agent, a silent primary is given up after 5 s.
  await cluster.killAgent('h1');
  await sleep(8_000);
  expect(await ask(pooled('app'), 'select 1')).toBe('1');
  signal([postmaster], 'SIGSTOP');
  try {
    await expect
      .poll(() => ask({ ...pooled('app'), database: 'pgbouncer' }, 'show version'), {
        ...WAIT,
        timeout: 15_000,
      })
      .toContain('ECONNREFUSED');
  } finally {
    signal([postmaster], 'SIGCONT');
  }
  await expect.poll(() => ask(pooled('app'), 'select 1'), WAIT).toBe('1');
});
