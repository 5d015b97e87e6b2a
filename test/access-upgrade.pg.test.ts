/** A cluster of 0.6.0 gets today's access rules, but only when that locks no connected client out. */
import { appendFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { Client } from 'pg';
import { expect } from 'vitest';
import { isLocal } from '../src/wire/remote-tls.ts';
import { ROOT } from './support/built.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { ownCertificate } from './support/own-certificate.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';
import { Tour, WAIT } from './tours/tour.ts';

const COMMIT = '3e194bf2';
const address = Object.values(networkInterfaces())
  .flatMap((addresses) => addresses ?? [])
  .find((one) => one.family === 'IPv4' && !isLocal(one.address))?.address;
const tour = new Tour(
  address === undefined ? 'needs an address other than loopback' : missingRelease(COMMIT),
);
const { step } = tour;

let cluster: TestCluster;
let own: Awaited<ReturnType<typeof ownCertificate>>;
let to: Record<'coordinator' | 'gtm' | 'datanode' | 'superuser', Target>;
let clients: Record<'direct' | 'plain', Client>;

async function withoutTls(target: Target): Promise<Client> {
  const client = new Client(target).on('error', () => undefined);
  await client.connect();
  return client;
}

const canLogIn = (connecting: Promise<Client>): Promise<boolean> =>
  connecting.then(
    (client) => (drop(client), true),
    (error: { code?: string }) => (error.code === '28000' ? false : Promise.reject(error)),
  );

const troubles = async (): Promise<string> =>
  (await cluster.status()).groups
    .flatMap(({ reasons = [] }) => reasons)
    .flatMap(({ code, message }) => (/^(access-loose|certificate-)/.test(code) ? message : []))
    .join('\n');

step('the upgrade keeps what clients depend on, and names them', async () => {
  cluster = await tour.open();
  own = await ownCertificate(cluster.folder, address!, { withRoot: false });
  const port = cluster.firstPort;
  await install(cluster, await buildRelease(COMMIT));
  await cluster.up(`cluster: test
hosts:
  h1: { address: ${address}, port: ${port} }
  h2: { address: ${address}, port: ${port + 1} }
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1], coordinators: { co1: { host: h1, port: ${port + 10} } } }
    settings: ${JSON.stringify(own.settings)}
    roles: { app: {} }
    databases: { shop: { owner: app } }
    members: { g1: { host: h1, role: primary, port: ${port + 11} } }
  dn1:
    storage: local
    settings: ${JSON.stringify(own.settings)}
    pg_hba: [host all postgres all scram-sha-256]
    members: { d1: { host: h2, role: primary, port: ${port + 12} } }
`);
  const app = targetsOf(await cluster.uri('--user', 'app'))[0]!;
  const superuser = targetsOf(await cluster.uri('--member', 'd1'))[0]!;
  to = {
    coordinator: app,
    gtm: { ...app, port: port + 11 },
    datanode: { ...app, port: port + 12 },
    superuser,
  };
  const [direct, plain] = [await connectTo(to.gtm), await withoutTls(superuser)];
  await install(cluster, ROOT);
  await cluster.must('up');
  await expect.poll(troubles, WAIT).toMatch(/app connects from \S+ to g1 past the coordinators/);
  await expect.poll(troubles, WAIT).toMatch(/postgres connects from \S+ to d1 without TLS/);
  await expect.poll(troubles, WAIT).toContain('its root certificate');
  expect((await cluster.status()).groups.map(({ state }) => state)).toEqual([
    'degraded',
    'degraded',
  ]);
  await cluster.must('set', 'gtm', 'work_mem=5MB');
  expect((await cluster.cli('reload', 'g1')).stderr).toContain('its root certificate');
  expect(await canLogIn(connectTo(to.datanode))).toBe(true);
  expect(await canLogIn(withoutTls(superuser))).toBe(true);
  expect(await cluster.uri('--member', 'd1')).toContain('sslmode=require');
  clients = { direct, plain };
});

step('the certificate is verified once its file has the root', async () => {
  await appendFile(own.settings.ssl_cert_file, `${own.root}\n`);
  await expect.poll(() => cluster.uri('--member', 'd1'), WAIT).toContain('sslmode=verify-full');
  await expect.poll(troubles, WAIT).not.toContain('certificate');
  await cluster.must('up');
});

step("the rules are tightened when only a coordinator's clients are left", async () => {
  const routed = await connectTo(to.coordinator);
  await routed.query('create table t (id int) distribute by hash (id)');
  await routed.query('insert into t values (1)');
  drop(clients.direct);
  drop(clients.plain);
  await expect
    .poll(async () => (await cluster.cli('events')).stdout, WAIT)
    .toContain('rules of a new cluster');
  await expect.poll(() => canLogIn(connectTo(to.datanode)), WAIT).toBe(false);
  await expect.poll(() => canLogIn(connectTo(to.gtm)), WAIT).toBe(false);
  expect(await canLogIn(withoutTls(to.superuser))).toBe(false);
  expect(await canLogIn(connectTo(to.superuser))).toBe(true);
  // The second client needs a new connection to the datanode.
  await routed.query('begin; insert into t values (2)');
  const second = await connectTo(to.coordinator);
  expect((await second.query('table t')).rows).toEqual([{ id: 1 }]);
  await routed.query('commit');
  for (const client of [routed, second]) drop(client);
  await cluster.waitHealthy({ timeoutMs: WAIT.timeout });
});
