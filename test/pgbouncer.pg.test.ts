/** The system's PgBouncer on three hosts: whom it admits, and how it follows the primary. */
import { X509Certificate } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import type { Client } from 'pg';
import { expect } from 'vitest';
import { initialise, startLoad } from '../bench/lib/pgbench.ts';
import { certifyServer, createAuthority } from '../src/common/identity/ca.ts';
import { makeKey, publicKeyOf } from '../src/common/identity/request.ts';
import { openHoles } from '../src/engine/pgbouncer-holes.ts';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { clusterReasons } from '../src/decide/health/compat.ts';
import { routersDir } from '../src/members/router/runner.ts';
import { companionOf } from '../src/system/companion.ts';
import { readOfProcess } from '../src/system/proc.ts';
import { ask } from './support/first-value.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './support/connect.ts';
import { processesOf, signal } from './support/host.ts';
import { OLD_BIN } from './support/old-servers.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { healthy, Tour, WAIT } from './tours/tour.ts';

const tour = new Tour((await findPgBouncer()) === null ? 'needs pgbouncer' : null);
const { step } = tour;
const HOSTS = ['h1', 'h2', 'h3'];
const addressOf = (host: string) => `127.0.86.${host.slice(1)}`;
/** The only address from which the role `far` may connect. The cluster's hosts are not among them. */
const FAR = '127.0.87.9';
const RULES = [
  `host all far 127.0.87.1/24 scram-sha-256`,
  'host all far all reject',
  'host secret all all reject',
];

const ENDED = /not queryable|terminat|ECONNRESET|EPIPE|crashed/;

let cluster: TestCluster;
let admin: Target;

const manifest = (pgbouncer = '', more = '', rules = RULES) => `cluster: test
monitoring: true
engine: { bin: ${OLD_BIN} }
hosts:
${HOSTS.map((host) => `  ${host}: { address: ${addressOf(host)}, port: ${cluster.firstPort}, metrics_port: ${cluster.firstPort + 5} }`).join('\n')}
groups:
  main:
    storage: local
    commit: quorum
    pgbouncer: { port: ${cluster.firstPort + 2}, connections: 8, mode: transaction${pgbouncer}, ${ANY_VERSION} }
    pg_hba: ${JSON.stringify(rules)}
${more}
    members:
${HOSTS.map((host, i) => `      n${i + 1}: { host: ${host}, role: ${i === 0 ? 'primary' : 'replica'}, port: ${cluster.firstPort + 1}, health_port: ${cluster.firstPort + 6} }`).join('\n')}
`;

const via = (host: string, more: Partial<Target> = {}) => ({
  ...admin,
  host: addressOf(host),
  ...more,
});
const uriVia = (host: string) =>
  `postgresql://${admin.user}:${admin.password}@${addressOf(host)}:${admin.port}/postgres`;
const metrics = async () =>
  (await fetch(`http://127.0.86.1:${cluster.firstPort + 5}/metrics`)).text();
const one = async (client: Client, text: string) =>
  (await client.query({ text, rowMode: 'array' })).rows[0]?.[0];

const who = (user: string, more = {}) =>
  ask({ ...via('h2', { user, password: user }), ...more }, 'select current_user');
const pidOn = async (host: string) =>
  (await cluster.group()).pgbouncers!.find((each) => each.host === host)!.pid!;
const history = async () => Number(await ask(via('h3'), 'select count(*) from pgbench_history'));

async function expectProgress(): Promise<void> {
  const before = await history();
  await expect.poll(history, WAIT).toBeGreaterThan(before + 20);
}

step('`up` runs a PgBouncer on each host, and `uri --endpoint` leads there', async () => {
  cluster = await tour.open();
  const inDefaultMode = manifest().replace(', mode: transaction', '');
  const [hole] = openHoles((await findPgBouncer())!.version, { mode: 'session' });
  if (hole !== undefined)
    await expect(cluster.up(inDefaultMode.replace(ANY_VERSION, ''))).rejects.toThrow(hole);
  const { groups } = await cluster.up(inDefaultMode);
  admin = targetsOf(await cluster.uri('--endpoint', 'pgbouncer'))[0]!;
  expect(admin.port).toBe(cluster.firstPort + 2);
  for (const { host, pid } of groups[0]!.pgbouncers!) {
    expect(readOfProcess(pid!, 'status')).toMatch(/^Uid:\s+[1-9]/m);
    expect(await ask(via(host), 'select pg_is_in_recovery()')).toBe('f');
  }
  expect(await ask(via('h2'), 'select ssl from pg_stat_ssl where pid = pg_backend_pid()')).toBe(
    't',
  );
  await tour.startWriter(async () => targetsOf(await cluster.uri()));
  await initialise(uriVia('h1'), 1);
});

step('by default a session keeps its state, and no other client gets it', async () => {
  const STATE = "select concat(current_setting('app.tenant', true), to_regclass('pg_temp.secret'))";
  const first = await connectTo(via('h1'));
  await first.query("set app.tenant = 'first'; create temp table secret ()");
  expect(await ask(via('h1'), STATE)).toBe('');
  expect(await one(first, STATE)).toBe('firstsecret');
  await first.end();
  // One of these gets the connection that the first client has had.
  const others = await Promise.all(Array.from({ length: 8 }, () => connectTo(via('h1'))));
  for (const client of others)
    expect(await one(client, STATE).finally(() => drop(client))).toBe('');
});

step('a client waits while sessions have all connections, and the status says so', async () => {
  const sessions = await Promise.all(Array.from({ length: 8 }, () => connectTo(via('h2'))));
  for (const client of sessions) await client.query('select');
  const waiting = ask(via('h2'), 'select 1');
  await expect
    .poll(() => cluster.group(), WAIT)
    .toMatchObject({ state: 'degraded', reasons: [{ code: 'pgbouncer-full', subject: 'h2' }] });
  await sessions.pop()!.end();
  expect(await waiting).toBe('1');
  await healthy(cluster);
  for (const client of sessions)
    expect(await one(client, 'select 1').finally(() => drop(client))).toBe(1);
});

step(
  'a `switchover` lets the transaction of a session end, and keeps a client that has none',
  async () => {
    const session = await connectTo(via('h3'));
    await session.query("begin; insert into pgbench_history (filler) values ('session')");
    const late = await connectTo(via('h3'));
    const switchover = cluster.must('switchover', 'n3');
    await expect
      .poll(async () => JSON.stringify(await cluster.group()), WAIT)
      .toContain('waiting for running statements');
    await session.query('commit');
    await switchover;
    await expect(session.query('select')).rejects.toThrow(ENDED);
    expect(
      await one(late, "select count(*)::int from pgbench_history where filler = 'session'"),
    ).toBe(1);
    for (const client of [session, late]) drop(client);
  },
);

step('new sessions reach the next primary after a failover', async () => {
  await healthy(cluster);
  const session = await connectTo(via('h2'));
  await session.query('select');
  const { host } = await cluster.primary();
  signal(await processesOf(cluster, host), 'SIGKILL');
  await expect(session.query('select')).rejects.toThrow(ENDED);
  drop(session);
  await expect.poll(() => ask(via('h2'), 'select pg_is_in_recovery()'), WAIT).toBe('f');
  // The other steps pool transactions, and begin with n1 as the primary.
  await cluster.must('up');
  if ((await cluster.primary()).name !== 'n1') await cluster.must('switchover', 'n1');
  await cluster.up(manifest());
});

step('`status`, `logs`, `doctor` and the metrics know it', async () => {
  expect((await cluster.cli('status')).stdout).toContain(
    `PgBouncer on h2: 127.0.86.2:${admin.port}`,
  );
  expect(JSON.stringify(await cluster.must('logs', 'pgbouncer@h2'))).toContain(
    'process up: PgBouncer',
  );
  const { checks } = await cluster.must<{ checks: object[] }>('doctor');
  const { version } = (await findPgBouncer())!;
  expect(checks).toContainEqual(
    expect.objectContaining({
      what: 'PgBouncer',
      state: openHoles(version, { mode: 'transaction' }).length === 0 ? 'ok' : 'warn',
      found: expect.stringContaining(version),
    }),
  );
  await expect
    .poll(metrics, WAIT)
    .toMatch(
      /^pgbouncer_stats_queries_pooled_total\{.*router="main.pgbouncer".*database="postgres".*\} [1-9]/m,
    );
  expect(await ask(via('h1', { database: 'pgbouncer' }), 'show version')).toMatch(/^PgBouncer/);
  expect(await ask(via('h1', { database: 'pgbouncer' }), 'pause')).toMatch(/admin access needed/);
});

step('it admits whom the rules and the roles admit, and nobody else', async () => {
  const roles = ['app', 'far', 'expired', 'locked', 'barred', 'dropped', 'emptied'];
  await ask(
    via('h1'),
    ...roles.map((name) => `create role ${name} login password '${name}'`),
    'create database secret',
    'create database shop',
  );
  for (const name of roles)
    await expect.poll(() => who(name, { localAddress: FAR }), WAIT).toBe(name);
  const { replication, monitor } = (await cluster.call('GET /v1/secrets', {})).secrets!;
  const refused = [
    who('far'),
    who('app', { database: 'secret' }),
    who('app', { database: 'pgorbit_check' }),
    who('app', { database: 'pgorbit_check_template1' }),
    who('app', { database: 'pgbouncer' }),
    who('app', { password: 'wrong' }),
    who('nobody'),
    who(replication.user, { password: replication.password }),
    who(monitor.user, { password: monitor.password, database: 'secret' }),
  ];
  for (const answer of await Promise.all(refused)) expect(answer).toMatch(/^refused/);
  expect(
    await who('far', { localAddress: FAR, port: cluster.firstPort + 1, host: addressOf('h1') }),
  ).toBe('far');
  expect(await who('far', { port: cluster.firstPort + 1, host: addressOf('h1') })).toMatch(
    /rejects|certificate|^refused/,
  );

  expect(await who('app', { database: 'shop' })).toBe('app');
  await ask(
    via('h1'),
    "alter role expired valid until 'yesterday'; alter role locked nologin; alter role barred connection limit 0",
    'drop role dropped; alter role emptied password null; revoke connect on database shop from public',
  );
  for (const name of roles.slice(2)) {
    await expect.poll(() => who(name), WAIT).toMatch(/authentication failed/);
    // PgBouncer 1.18 gives an empty password to a user whose line is gone.
    expect(await who(name, { password: '' })).toMatch(/authentication failed/);
  }
  await expect.poll(() => who('app', { database: 'shop' }), WAIT).toMatch(/^refused/);
  // No other client logs in on this host, which would give PgBouncer the new keys.
  const open = await connectTo(via('h3', { user: 'app', password: 'app' }));
  await ask(via('h1'), "alter role app password 'new'", 'alter role app set work_mem = 5000');
  const failure = () => open.query('select').then(() => 'none', String);
  // PgBouncer 1.18 itself would wait for two minutes.
  await expect.poll(failure, { ...WAIT, timeout: 60_000 }).not.toBe('none');
  drop(open);
  await expect.poll(() => who('app', { password: 'new' }), WAIT).toBe('app');
  expect(await who('app')).toMatch(/authentication failed/);
});

step('a rule or a setting that it cannot apply is refused', async () => {
  for (const [text, why] of [
    [manifest('', '', ['host all +staff all reject']), 'PgBouncer cannot apply this rule'],
    [
      manifest().replace(`port: ${cluster.firstPort + 2},`, `port: ${cluster.firstPort + 1},`),
      /port \d+/,
    ],
    [manifest('', '', ['host all app all trust']), 'act as the next role of that name'],
    [manifest(', settings: { auth_type: trust }'), 'pgorbit sets `auth_type`'],
    [manifest(', settings: { server_lifetime: soon }'), 'server_lifetime'],
  ] as const)
    await expect(cluster.up(text)).rejects.toThrow(why);
});

step('all pools together keep to the share of connections', async () => {
  const uris = [uriVia('h2'), uriVia('h2').replace(/\/postgres$/, '/shop')];
  await initialise(uris[1]!, 1);
  const loads = [];
  const pools = async () => {
    const client = await connectTo(via('h2', { database: 'pgbouncer' }));
    const { rows } = await client.query('show pools').finally(() => drop(client));
    const busy = rows.filter((row) => row.user === admin.user && Number(row.cl_waiting) > 0);
    return busy.map((row) => Number(row.sv_active));
  };
  // So many clients leave no connection idle, which PgBouncer would close by itself.
  loads.push(startLoad(uris[0]!, { clients: 24, forSeconds: 600 }));
  await expect.poll(async () => (await pools())[0], WAIT).toBeGreaterThan(4);
  loads.push(startLoad(uris[1]!, { clients: 12, forSeconds: 600 }));
  await expect
    .poll(async () => (await pools()).map((active) => active <= 4), WAIT)
    .toEqual([true, true]);
  for (const load of loads) expect((await load.stop()).errors).toEqual([]);
});

step('no client notices a `switchover`, a `restart` or a new supervisor', async () => {
  const loads = HOSTS.map((host) =>
    startLoad(uriVia(host), { clients: 3, rate: 40, forSeconds: 600 }),
  );
  const slow = await connectTo(via('h3'));
  await expectProgress();
  await slow.query("begin; insert into pgbench_history (filler) values ('slow')");
  const switchover = cluster.must('switchover', 'n2');
  await expect
    .poll(async () => JSON.stringify(await cluster.group()), WAIT)
    .toContain('waiting for running statements');
  await slow.query('commit');
  await switchover;
  await expectProgress();
  await cluster.must('restart', 'n2');
  await expectProgress();
  const pid = await pidOn('h3');
  signal(
    [companionOf(join(routersDir(cluster.home, 'test', 'h3'), 'main.pgbouncer'))!.pid],
    'SIGKILL',
  );
  await cluster.up(manifest(', settings: { server_lifetime: 1234 }'));
  await expectProgress();
  expect(await pidOn('h3')).toBe(pid);
  expect(await one(slow, "select count(*)::int from pgbench_history where filler = 'slow'")).toBe(
    1,
  );
  drop(slow);
  for (const load of loads) expect(await load.stop()).toMatchObject({ errors: [], failed: 0 });
});

step('a supervisor that hangs is noticed, and replaced', async () => {
  await healthy(cluster);
  const { pid } = companionOf(join(routersDir(cluster.home, 'test', 'h3'), 'main.pgbouncer'))!;
  signal([pid], 'SIGSTOP');
  await cluster.cli('switchover', 'n1');
  await expect.poll(() => ask(via('h3'), 'select pg_is_in_recovery()'), WAIT).toBe('f');
});

step(
  'it follows a failover, although the connections to the frozen primary stay open',
  async () => {
    await healthy(cluster);
    const { host } = await cluster.primary();
    const other = HOSTS.find((each) => each !== host)!;
    const load = startLoad(uriVia(other), { clients: 12, forSeconds: 600 });
    await expectProgress();
    const pid = await pidOn(other);
    const sleeper = ask(via(other, { database: 'shop' }), 'select pg_sleep(600)');
    await expect
      .poll(
        () => ask(via(host), "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"),
        WAIT,
      )
      .toBe('1');
    const frozen = await processesOf(cluster, host);
    signal(frozen, 'SIGSTOP');
    try {
      expect((await load.ended).errors).not.toEqual([]);
      await expect
        .poll(() => ask(via(other), 'create temp table t () on commit drop'), WAIT)
        .toBe('done');
      expect(await sleeper).toMatch(/^refused/);
      // A new process has no paused databases.
      expect(readOfProcess(pid, 'cmdline') || null).toBeNull();
      expect(await ask(via(other, { database: 'shop' }), 'select 1')).toBe('1');
    } finally {
      signal(frozen, 'SIGKILL');
    }
    await cluster.up(manifest());
    await expect.poll(() => ask(via(host), 'select pg_is_in_recovery()'), WAIT).toBe('f');
  },
);

step(
  'without its agent it keeps the primary, comes back after a crash, and closes after a `switchover`',
  async () => {
    const { members } = await healthy(cluster);
    const [absent, successor] = members.filter(({ role }) => role === 'replica');
    const { host } = absent!;
    const pid = await pidOn(host);
    await cluster.killAgent(host);
    signal([pid], 'SIGKILL');
    await expect.poll(() => ask(via(host), 'select pg_is_in_recovery()'), WAIT).toBe('f');
    await cluster.must('switchover', successor!.name);
    await expect.poll(() => ask(via(host), 'select 1'), WAIT).toContain('ECONNREFUSED');
    await cluster.up(manifest());
    expect(await ask(via(host), 'select pg_is_in_recovery()')).toBe('f');
  },
);

step('it and a router present an own certificate, and take only a sound renewal', async () => {
  const authority = await createAuthority('company');
  const [certFile, keyFile] = ['own.crt', 'own.key'].map((name) => join(cluster.folder, name)) as [
    string,
    string,
  ];
  const renew = async (signer = authority) => {
    const key = makeKey();
    const cert = await certifyServer(
      signer,
      { host: 'db', address: 'db.example' },
      publicKeyOf(key),
    );
    await writeFile(keyFile, key, { mode: 0o600 });
    await writeFile(certFile, cert);
    return new X509Certificate(cert).serialNumber;
  };
  const files = `ssl_cert_file: ${certFile}, ssl_key_file: ${keyFile}`;
  const { firstPort } = cluster;
  const text = manifest(
    `, ${files}`,
    `    router: { rw: ${firstPort + 10}, ro: ${firstPort + 11}, split: ${firstPort + 12}, ${files} }`,
  );
  await expect(cluster.up(text)).rejects.toThrow('own.crt does not exist');
  const first = await renew();
  await cluster.up(text);
  await expect.poll(metrics, WAIT).toMatch(/^pgorbit_certificate_expiry\w+\{.*kind="own"/m);
  const open = () =>
    Promise.all(
      [admin.port, firstPort + 10].map((port) =>
        connectTo(via('h2', { port }), { isRemote: true }),
      ),
    );
  const shown = async () =>
    (await open()).map((client) => {
      const { serialNumber } = (client.connection.stream as TLSSocket).getPeerCertificate();
      drop(client);
      return serialNumber;
    });
  expect(await shown()).toEqual([first, first]);
  const sessions = await open();
  const second = await renew();
  await expect.poll(shown, WAIT).toEqual([second, second]);

  const refusals = async () =>
    clusterReasons(await cluster.status())
      .filter(({ code }) => code === 'certificate-refused')
      .map(({ message }) => message)
      .join();
  const sound = await readFile(keyFile);
  await writeFile(keyFile, makeKey());
  await expect.poll(refusals, WAIT).toMatch(/on h2, .* does not fit the key/);
  await cluster.killAgent('h2');
  await cluster.up(text);
  expect(await shown()).toEqual([second, second]);
  await writeFile(keyFile, sound);
  await expect.poll(refusals, WAIT).toBe('');
  for (const client of sessions)
    expect(await one(client, 'select 1').finally(() => drop(client))).toBe(1);
});

step('it ends when the manifest no longer has it', async () => {
  const pid = await pidOn('h1');
  await cluster.up(manifest().replace(/^ +pgbouncer:.*\n/m, ''));
  await expect.poll(() => readOfProcess(pid, 'cmdline') || null, WAIT).toBeNull();
});
