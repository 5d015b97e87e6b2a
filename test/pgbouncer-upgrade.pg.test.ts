/** A PgBouncer that 0.6.0 has accepted keeps running, and its group is degraded until it is safe. */
import { expect } from 'vitest';
import { openHoles } from '../src/engine/pgbouncer-holes.ts';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { ROOT } from './support/built.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { ask } from './support/first-value.ts';
import { lose } from './support/majority-lost.ts';
import { OLD_BIN } from './support/old-servers.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';
import { Tour, WAIT } from './tours/tour.ts';

const COMMIT = '3e194bf2';
const found = await findPgBouncer();
const tour = new Tour(found === null ? 'needs pgbouncer' : missingRelease(COMMIT));
const { step } = tour;
const TRUST = 'pg_hba: [local all trusted trust, host all trusted all trust]';
const ENDED = /not queryable|terminated|ECONNRESET/;
const ALL = [
  'pgbouncer-mode-unwritten',
  ...(found && openHoles(found.version, { mode: 'transaction' }).length > 0
    ? ['pgbouncer-vulnerable']
    : []),
  'pgbouncer-trusted',
];

let cluster: TestCluster;
let [name, hosts] = ['test', [1, 2, 3]];
/** The superuser, on the server's own port. */
let server: Target;

const manifest = (pgbouncer: string, rules: string) => `cluster: ${name}
engine: { bin: ${OLD_BIN} }
hosts:
${hosts.map((i) => `  h${i}: { address: 127.0.88.${i}, port: ${cluster.firstPort} }`).join('\n')}
groups:
  main:
    storage: local
    pgbouncer: { hosts: [h1], port: ${cluster.firstPort + 2}, ${pgbouncer} }
    ${rules}
    members: { n1: { host: h1, role: primary, port: ${cluster.firstPort + 1} } }
`;

const pooled = (more: Partial<Target> = {}): Target => ({
  ...server,
  port: cluster.firstPort + 2,
  ...more,
});
const trusted = (password: string) => pooled({ user: 'trusted', password });
const run = async (sql: string) => expect(await ask(server, sql)).toBe('done');
const reasons = async () =>
  (await cluster.status()).groups[0]!.reasons!.flatMap(({ code, severity }) =>
    severity === 'notice' ? [] : code,
  );

async function mode(): Promise<string> {
  const client = await connectTo(pooled({ database: 'pgbouncer' }));
  const { rows } = await client.query('show config').finally(() => drop(client));
  return rows.find(({ key }) => key === 'pool_mode').value;
}

step('an upgrade, a restart and other changes keep its mode, and name what is unsafe', async () => {
  cluster = await tour.open();
  await install(cluster, await buildRelease(COMMIT));
  await cluster.up(manifest('', TRUST));
  server = targetsOf(await cluster.uri())[0]!;
  const client = await connectTo(pooled());
  await install(cluster, ROOT);
  await cluster.must('up');
  await expect.poll(reasons, WAIT).toEqual(ALL);
  expect((await cluster.group()).state).toBe('degraded');
  expect((await client.query('select 1').finally(() => drop(client))).rowCount).toBe(1);
  await cluster.must('set', 'work_mem=5MB');
  await cluster.must('down');
  await cluster.up(manifest('clients: 500', TRUST));
  await expect.poll(reasons, WAIT).toEqual(ALL);
  expect(await mode()).toBe('transaction');
});

step(
  "a dropped role's client is disconnected if the server would trust it as the next one",
  async () => {
    await run("create role trusted login password 'old'");
    await expect.poll(() => ask(trusted('old'), 'select current_user'), WAIT).toBe('trusted');
    const former = await connectTo(trusted('old'));
    await former.query('select');
    await run("drop role trusted; create role trusted login superuser password 'new'");
    await expect.poll(() => ask(trusted('new'), 'select current_user'), WAIT).toBe('trusted');
    await expect(former.query('select')).rejects.toThrow(ENDED);
    drop(former);
  },
);

step('that also holds if the next role has no password', async () => {
  const former = await connectTo(trusted('new'));
  await run('drop role trusted; create role trusted login superuser');
  await expect
    .poll(() => former.query('select').then(() => 'connected', String), WAIT)
    .toMatch(ENDED);
  drop(former);
  await expect.poll(() => ask(pooled(), 'select 1'), WAIT).toBe('1');
});

step('a `promote --take-over` is not refused, and keeps the mode', async () => {
  await lose(cluster, 'h2', 'h3');
  await cluster.must('promote', 'n1', '--as', 'heir', '--force', '--take-over', '--yes');
  [name, hosts] = ['heir', [1]];
  await expect.poll(reasons, WAIT).toEqual(ALL);
  expect(await mode()).toBe('transaction');
});

step('each cause can be mended by itself', async () => {
  await cluster.up(manifest('mode: transaction', TRUST));
  await expect.poll(reasons, WAIT).toEqual(ALL.slice(1));
  await cluster.up(manifest(`mode: transaction, ${ANY_VERSION}`, TRUST));
  await expect.poll(reasons, WAIT).toEqual(['pgbouncer-trusted']);
  await cluster.up(manifest(`mode: transaction, ${ANY_VERSION}`, ''));
  await expect.poll(reasons, WAIT).toEqual([]);
});
