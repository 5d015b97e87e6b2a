/**
 * After each random change of roles or databases, the router and PgBouncer must admit the clients
 * that the server admits, and no others. A round has one kind of change, since noticing one kind
 * could hide that another is missed. ROUNDS says how often each kind is made, VERSION chooses the
 * PostgreSQL, and DELAY how many seconds a change may take.
 */
import { isUtf8 } from 'node:buffer';
import type { Client } from 'pg';
import { afterAll, expect } from 'vitest';
import { findPgBouncer } from '../src/engine/pgbouncer.ts';
import { quoteIdent } from '../src/engine/quote.ts';
import { Lifecycle, sleep } from '../src/system/lifecycle.ts';
import { SEED } from '../src/system/testing/random.ts';
import { int32 } from '../src/wire/buffer.ts';
import { ClientConnection, UpstreamError } from '../src/wire/client.ts';
import { queryWithin } from '../src/wire/rows.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { DATABASES, RandomRoles, ROLES, utf8 } from './support/random-roles.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';
import { ANY_VERSION } from './support/pgbouncer.ts';
import { healthy, Tour } from './tours/tour.ts';

const ROUNDS = Number(process.env['ROUNDS'] ?? 1);
const VERSION = Number(process.env['VERSION'] ?? DEBIAN_15);
/** The reference promises 2 s, and 12 s if reading the roles is slow, as it is on a busy machine. */
const USUAL_DELAY_MS = 2_000;
const DELAY_MS = Number(process.env['DELAY'] ?? 12) * 1000;
/** Less than `wait`, after which every client is refused. */
const ANSWER_MS = 60_000;
/** PgBouncer has accepted the client, but the pool's last login to the server has failed. */
const EARLIER_FAILURE = 'server login has been failing';
/** That refusal starts a new login, however late it comes, and lasts until this one has succeeded. */
const RETRIES = 10;
const PORTS = { server: 1, router: 2, pgbouncer: 5 };
const POOLERS = ['router', 'pgbouncer'] as const;
/** No change concerns the role `steady` or these databases. */
const STEADY = ['latin', utf8('数据库'.repeat(7))];
const IDENTITY = `select concat_ws(' ', 'role', usesysid, 'in', datid, current_setting('is_superuser')) as who
  from pg_stat_get_activity(pg_backend_pid())`;

type Entrance = keyof typeof PORTS;
interface Login {
  user: string;
  password: string;
  database: string;
}

const tour = new Tour((await findPgBouncer()) === null ? 'needs pgbouncer' : whyNoEngine(VERSION));
const { step } = tour;
const roles = new RandomRoles(SEED, VERSION);
const bystanders = { errors: [] as string[], statements: 0 };
const steady = new Lifecycle((error, what) => bystanders.errors.push(`${what}: ${String(error)}`));
let cluster: TestCluster;
let admin: Client | undefined;
/** Those whom the server has admitted in the last round. */
let admitted: Login[] = [];
let lockedOut = 0;
/** The last role that has had each name, and the answers that a busy client got as another role than before. */
const holders = new Map<string, number>();
const impostors: string[] = [];

afterAll(async () => {
  await steady.stop();
  if (admin) drop(admin);
});

/** Sends each character of the names in its first message as one byte. */
class ByteConnection extends ClientConnection {
  #hasStarted = false;

  override write(bytes: Buffer): boolean {
    if (this.#hasStarted) return super.write(bytes);
    this.#hasStarted = true;
    const body = Buffer.from(bytes.toString('utf8', 4), 'latin1');
    return super.write(Buffer.concat([int32(body.length + 4), body]));
  }
}

const connect = (entrance: Entrance, { database, ...account }: Login, kind = ByteConnection) =>
  kind.connect({
    ...account,
    host: '127.0.0.1',
    port: cluster.firstPort + PORTS[entrance],
    applicationName: 'test',
    minor: 0,
    parameters: { database },
    timeoutMs: ANSWER_MS,
  });

const isRight = ({ user, password }: Login) => password === roles.passwords.get(user)!.last;

/** A wrong password must be refused at the login, and not only at the first query. */
async function attempt(entrance: Entrance, login: Login): Promise<{ got: string; why?: string }> {
  let connection;
  try {
    connection = await connect(entrance, login);
    if (!isRight(login)) return { got: 'a login' };
    return { got: (await queryWithin(connection, IDENTITY, ANSWER_MS))[0]!['who']! };
  } catch (error) {
    return { got: error instanceof UpstreamError ? 'a refusal' : 'no answer', why: String(error) };
  } finally {
    connection?.end();
  }
}

/** Keeps a pool busy with one client, until the signal or the first error. */
async function work(entrance: Entrance, login: Login, signal: AbortSignal, onAnswer = () => {}) {
  const connection = await connect(entrance, login);
  signal.addEventListener('abort', () => connection.destroy());
  try {
    const sql = 'select usesysid, pg_sleep(0.2) from pg_stat_get_activity(pg_backend_pid())';
    let first: unknown;
    while (!signal.aborted) {
      const role = (await queryWithin(connection, sql, ANSWER_MS))[0]!['usesysid'];
      if (role !== (first ??= role)) impostors.push(`${entrance}, ${login.user}: ${role}`);
      onAnswer();
    }
  } finally {
    connection.destroy();
  }
}

const isText = (name: string) => isUtf8(Buffer.from(name, 'latin1'));

/** The roles that the reference of PgBouncer lists as locked, apart from those not in UTF-8. */
async function lockedRoles(): Promise<string[]> {
  const { rows } = await admin!.query(
    String.raw`select rolname from pg_authid
    where rolname ~ '[\x01-\x1f]' or length(rolpassword) > 512`,
  );
  return rows.map(({ rolname }) => rolname);
}

/** @param reused the names that have passed to another role */
async function expectAgreement(changedAt: number, reused: string[]) {
  const locked = await lockedRoles();
  const mayRefuse = (entrance: Entrance, { user, database }: Login) =>
    entrance === 'router'
      ? !isText(user) || !isText(database)
      : !isText(user) || locked.includes(user);
  const logins = ROLES.flatMap((user, i) => {
    const { last, former } = roles.passwords.get(user)!;
    const { database } = admitted.find((one) => one.user === user) ?? {
      database: DATABASES[i % DATABASES.length]!,
    };
    return [
      ...DATABASES.map((each) => ({ user, password: last, database: each })),
      ...[former, ''].map((password) => ({ user, password, database })),
    ];
  });
  const expected = new Map<Login, string>();
  for (const login of logins) expected.set(login, (await attempt('server', login)).got);
  expect([...expected.values()], "the server's answers").not.toContain('no answer');

  async function differences(entrance: Entrance, login: Login, retries = 0): Promise<string[]> {
    const elapsedMs = performance.now() - changedAt;
    const { got, why = '' } = await attempt(entrance, login);
    if (got === expected.get(login) || (got === 'a refusal' && mayRefuse(entrance, login)))
      return [];
    // PgBouncer locks a reused name until it has disconnected the former role's clients.
    const mayBeLocked =
      entrance === 'pgbouncer' && got === 'a refusal' && reused.includes(login.user);
    const isLate = elapsedMs >= DELAY_MS + (mayBeLocked ? ANSWER_MS : 0);
    const mayRetry = !isLate || (why.includes(EARLIER_FAILURE) && retries < RETRIES);
    if (!mayRetry || got === 'no answer' || login.password === '')
      return [`${entrance}, ${JSON.stringify(login)}: ${got}, not ${expected.get(login)}. ${why}`];
    await sleep(500);
    return differences(entrance, login, retries + Number(isLate));
  }
  await sleep(changedAt + USUAL_DELAY_MS - performance.now());
  const found = POOLERS.flatMap((entrance) => logins.map((login) => differences(entrance, login)));
  expect((await Promise.all(found)).flat()).toEqual([]);

  const now = logins.filter((login) => expected.get(login) !== 'a refusal');
  const keys = new Set(now.map((login) => JSON.stringify(login)));
  lockedOut += admitted.filter((login) => !keys.has(JSON.stringify(login))).length;
  admitted = now;
}

/** The names that have passed to another role since the last call, also by way of a time without any. */
async function reusedNames(): Promise<string[]> {
  const { rows } = await admin!.query('select rolname, oid from pg_roles');
  const reused = rows.filter(({ rolname, oid }) => (holders.get(rolname) ?? oid) !== oid);
  for (const { rolname, oid } of rows) holders.set(rolname, oid);
  return reused.map(({ rolname }) => rolname);
}

async function change(statements: string[]) {
  // The changes may end these sessions.
  const busy = new Lifecycle(() => {});
  for (const login of admitted.filter((_, i) => i % 5 === 0))
    for (const entrance of POOLERS) busy.run('a session', (end) => work(entrance, login, end));
  const before = bystanders.statements;
  try {
    for (const sql of statements) await admin!.query(sql);
    await expectAgreement(performance.now(), await reusedNames());
  } finally {
    await busy.stop();
  }
  expect(impostors).toEqual([]);
  expect(bystanders.errors).toEqual([]);
  expect(bystanders.statements).toBeGreaterThan(before);
}

step(`the server, the router and PgBouncer agree, with the seed ${SEED}`, async () => {
  cluster = await tour.open();
  const port = (offset: number) => cluster.firstPort + offset;
  await cluster.up(`cluster: test
engine: { version: ${VERSION} }
hosts:
  h1: { address: 127.0.0.1, port: ${port(0)} }
groups:
  main:
    storage: local
    # All pairs of a role and a database log in at once, beside pools that use their whole share.
    settings: { max_connections: 200 }
    router: { rw: ${port(PORTS.router)}, ro: ${port(3)}, split: ${port(4)} }
    pgbouncer: { port: ${port(PORTS.pgbouncer)}, mode: transaction, ${ANY_VERSION} }
    members:
      n1: { host: h1, role: primary, port: ${port(PORTS.server)} }
`);
  const superuser = targetsOf(await cluster.uri('--member', 'n1'))[0]!;
  const first = await connectTo(superuser);
  await first
    .query(
      "create database latin template template0 encoding 'LATIN1' locale_provider libc locale 'C'",
    )
    .finally(() => drop(first));
  admin = await connectTo({ ...superuser, database: 'latin' });
  await admin.query(`create database ${quoteIdent(STEADY[1]!)}`);
  await admin.query("create role steady login password 'steady'");
  for (const entrance of POOLERS)
    for (const database of STEADY) {
      const login = { user: 'steady', password: 'steady', database };
      await expect.poll(async () => (await connect(entrance, login)).end()).toBeUndefined();
      // PgBouncer has too few connections for them, so that their pools shrink as others log in.
      for (let i = 0; i < (entrance === 'pgbouncer' ? 24 : 4); i += 1)
        steady.run(`${entrance}, ${database}`, (end) =>
          work(entrance, login, end, () => void (bystanders.statements += 1)),
        );
    }
  await change(roles.setUp());
});

for (const kind of Array.from({ length: ROUNDS }, () => roles.kinds()).flat())
  step(`they agree after changes of ${kind}`, () => change(roles.changes[kind]()));

step("a dropped role's unfinished login does not become the next role of that name", async () => {
  const login = (user: string, password: string) => ({ user, password, database: 'latin' });
  const logIn = async (user: string, password: string) =>
    (await connect('pgbouncer', login(user, password))).end();
  await admin!.query("create role reused login password 'old'");
  await expect.poll(() => logIn('reused', 'old')).toBeUndefined();

  const withheld = Promise.withResolvers<() => void>();
  /** Withholds its third message, which proves the password. */
  class SlowLogin extends ByteConnection {
    #count = 0;

    override write(bytes: Buffer): boolean {
      if ((this.#count += 1) !== 3) return super.write(bytes);
      withheld.resolve(() => super.write(bytes));
      return true;
    }
  }
  const loggingIn = connect('pgbouncer', login('reused', 'old'), SlowLogin);
  const finish = await withheld.promise;
  await admin!.query(`drop role reused; create role reused login superuser password 'new';
    create role witness login password 'new'`);
  await expect.poll(() => logIn('witness', 'new')).toBeUndefined();
  await sleep(USUAL_DELAY_MS);
  await expect(logIn('reused', 'new')).rejects.toThrow('SASL authentication failed');

  finish();
  const acting = loggingIn.then((former) => queryWithin(former, IDENTITY, ANSWER_MS));
  await expect(acting).rejects.toThrow(UpstreamError);
  await expect.poll(() => logIn('reused', 'new'), { timeout: ANSWER_MS }).toBeUndefined();
});

step('the changes have locked clients out, and the group is still healthy', async () => {
  expect(lockedOut).toBeGreaterThan(0);
  await healthy(cluster);
});
