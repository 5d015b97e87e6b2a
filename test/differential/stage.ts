/** The cluster of the differential test, and what its administrator does. */
import type { Client } from 'pg';
import type { ShardingSettings } from '../../src/model/spec.ts';
import { RawSession, SYNC } from '../../src/router/testing/raw-session.ts';
import { quickPassword } from '../../src/router/testing/test-server.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { TestPostgres } from '../../src/wal/testing/postgres.ts';
import { query } from '../../src/wire/frontend.ts';
import { cleanUpWith } from '../support/cleanup.ts';
import type { TestCluster } from '../support/cluster.ts';
import { connectTo, targetsOf } from '../support/connect.ts';
import { SCHEMA } from './requests.ts';

export type Endpoint = 'direct' | 'rw' | 'split' | 'co1' | 'co2';
type Engine = ShardingSettings['engine'];
type Ports = Partial<Record<Endpoint, number>>;

/** Two sessions on each of the router's endpoints can hold four connections. */
const CONNECTIONS = 5;

export class Stage {
  password = 'first';
  /** Null for a router. */
  readonly engine: Engine | null;
  readonly #ports: Ports;
  /** The first is that of the direct sessions. */
  readonly #servers: Client[];
  /** The administrator's session in the router's database `pgorbit`, or on a coordinator. */
  readonly #router: Client;
  /** Idle sessions that take the connections of the others. */
  #bystanders: RawSession[] = [];
  /** Direct sessions that were reset. A new server process would take most of the time. */
  #spare: RawSession[] = [];
  readonly #current = new WeakMap<RawSession, number>();
  #changes = 0;

  private constructor(
    ports: Ports,
    servers: Client[],
    router: Client,
    engine: Engine | null = null,
  ) {
    this.engine = engine;
    this.#ports = ports;
    this.#servers = servers;
    this.#router = router;
  }

  static async open(cluster: TestCluster, version: number): Promise<Stage> {
    const port = (offset: number): number => cluster.firstPort + offset;
    await cluster.up(`cluster: test
engine: { version: ${version} }
hosts: { h1: { address: 127.0.0.1, port: ${port(0)} } }
groups:
  main:
    storage: local
    settings: { jit: off, shared_buffers: 64MB, log_min_messages: panic }
    router: { rw: ${port(1)}, ro: ${port(2)}, split: ${port(3)}, connections: ${CONNECTIONS} }
    members: { n1: { role: primary, port: ${port(4)} }, n2: { role: replica, port: ${port(5)} } }
`);
    const target = targetsOf(await cluster.uri())[0]!;
    const connect = (offset: number, database = 'postgres'): Promise<Client> =>
      connectTo({ ...target, port: port(offset), database }, { connectMs: 30_000 });
    const servers = [await connect(4), await connect(5)];
    const ports = { direct: port(4), rw: port(1), split: port(3) };
    const stage = new Stage(ports, servers, await connect(1, 'pgorbit'));
    await stage.#setUp();
    return stage;
  }

  /** The direct sessions get a server of their own. */
  static async openSharded(cluster: TestCluster, version: number, engine: Engine): Promise<Stage> {
    const port = (offset: number): number => cluster.firstPort + offset;
    const groups = ['gtm', 'dn1', 'dn2', 'dn3'];
    const sharding = `sharding: { engine: ${engine}, datanodes: [${groups.slice(1).join()}],
      coordinators: { co1: { host: h1, port: ${port(1)} }, co2: { host: h1, port: ${port(2)} } } }`;
    const shards = engine === 'citus' ? ', citus.shard_count: 3' : '';
    const sections = groups.map(
      (name, i) => `  ${name}:
    storage: local
    ${i === 0 ? sharding : ''}
    settings: { jit: off, shared_buffers: 32MB, log_min_messages: panic, timezone: UTC${shards} }
    members: { ${name}a: { role: primary, port: ${port(3 + i)} } }`,
    );
    await cluster.up(`cluster: test
engine: { version: ${version} }
hosts: { h1: { address: 127.0.0.1, port: ${port(0)} } }
groups:
${sections.join('\n')}
`);
    const target = targetsOf(await cluster.uri())[0]!;
    const connect = (offset: number): Promise<Client> =>
      connectTo({ ...target, port: port(offset) }, { connectMs: 30_000 });
    // The cluster may have chosen an installed build, of another minor release than the tests' own.
    const gtm = await connect(3);
    const { rows } = await gtm.query("select setting from pg_config where name = 'BINDIR'");
    await gtm.end();
    const single = await TestPostgres.create(version, {
      bin: rows[0].setting,
      settings: { fsync: 'off', timezone: 'UTC' },
    });
    cleanUpWith(() => single.destroy());
    const servers = [await single.connect()];
    await single.requirePasswords();
    for (const i of groups.keys()) servers.push(await connect(3 + i));
    const ports = { direct: single.port, co1: port(1), co2: port(2) };
    const stage = new Stage(ports, servers, await connect(1), engine);
    await stage.#setUp();
    // Citus logs in as the current role.
    await stage.change('alter role other login');
    for (const table of ['log', 'shape'])
      await stage.rows(`alter table ${table} distribute by hash (who)`, 'co1');
    return stage;
  }

  async #setUp(): Promise<void> {
    await this.change(`${SCHEMA}; create role other; create role app login in role other
      ${quickPassword(this.password)}; grant temp on database postgres to public; create schema moving authorization app`);
  }

  get endpoints(): Endpoint[] {
    return Object.keys(this.#ports) as Endpoint[];
  }

  /** The number of server processes that wait for a lock. */
  async waiting(): Promise<number> {
    const sql = 'select from pg_locks where not granted';
    const results = await Promise.all(this.#servers.map((server) => server.query(sql)));
    return results.flatMap(({ rows }) => rows).length;
  }

  /** Runs SQL as the administrator of the database behind an endpoint. */
  async rows(sql: string, endpoint: Endpoint = 'direct'): Promise<unknown[][]> {
    const client = endpoint.startsWith('co') ? this.#router : this.#servers[0]!;
    const results = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
    return [results].flat().at(-1)!.rows;
  }

  /** Runs DDL, and waits until the replica has it: a session is only sure to see its own writes. */
  async change(sql: string): Promise<void> {
    await this.rows(sql);
    if (this.engine !== null) return void (await this.rows(sql, 'co1'));
    const [[lsn] = []] = await this.rows('select pg_current_wal_flush_lsn()');
    const behind = `select from pg_last_wal_replay_lsn() as at where at < '${String(lsn)}'`;
    while ((await this.#servers[1]!.query(behind)).rowCount !== 0) await sleep(1);
  }

  /** Like change(), for what a login depends on. */
  async changeLogins(sql: string): Promise<void> {
    await this.change(sql);
    this.#changes += 1;
    this.#dismiss();
  }

  async logIn(
    endpoint: Endpoint,
    encoding = 'UTF8',
    password = this.password,
    needsNewProcess = false,
  ): Promise<RawSession> {
    const isUsual = endpoint === 'direct' && encoding === 'UTF8' && password === this.password;
    const spare = isUsual && !needsNewProcess ? this.#spare.pop() : undefined;
    if (spare !== undefined) return spare;
    const parameters = { database: 'postgres', client_encoding: encoding };
    const applicationName = endpoint === 'direct' ? 'direct' : 'routed';
    const options = { user: 'app', password, applicationName, parameters };
    const session = await RawSession.open(this.#ports[endpoint]!, options, true);
    if (isUsual && !needsNewProcess) this.#current.set(session, this.#changes);
    return session;
  }

  /**
   * @param leaves `nothing` if it may have locks, which the next session must not find. After a
   * `transaction` the router closes the server connection.
   */
  async logOut(session: RawSession, leaves: 'nothing' | 'settings' | 'transaction'): Promise<void> {
    const isKept = this.#current.get(session) === this.#changes;
    if (isKept || leaves === 'nothing') await session.ask(query('rollback'), query('discard all'));
    if (!isKept && leaves !== 'transaction')
      await session.ask(query('rollback')).then(() => session.ask(SYNC));
    if (isKept && !session.isClosed) this.#spare.push(session);
    else session.end();
  }

  /** Lets other sessions take connections, which come from those that have rested longest. */
  async crowd(count: number): Promise<void> {
    for (let i = 0; i < Math.min(count, CONNECTIONS); i += 1) {
      const kept = this.#bystanders.length < CONNECTIONS ? undefined : this.#bystanders.shift();
      const session = kept ?? (await this.logIn(this.endpoints[1]!));
      await session.ask(query('select 1'));
      if (!session.isClosed) this.#bystanders.push(session);
    }
  }

  /** Terminates the router's server processes, and waits until the router has noticed. */
  async loseServers(): Promise<void> {
    const routed = "from pg_stat_activity where application_name = 'routed'";
    do {
      for (const server of this.#servers)
        await server.query(`select pg_terminate_backend(pid) ${routed}`);
      await sleep(2);
    } while ((await this.#shown()).some(({ connections }) => connections !== '0'));
  }

  async transactionsOnReplica(): Promise<number> {
    return Number((await this.#shown()).find(({ role }) => role === 'replica')?.['transactions']);
  }

  async #shown(): Promise<Record<string, string>[]> {
    return (await this.#router.query('show servers')).rows;
  }

  #dismiss(): void {
    for (const session of [...this.#bystanders, ...this.#spare]) session.end();
    [this.#bystanders, this.#spare] = [[], []];
  }

  async close(): Promise<void> {
    this.#dismiss();
    await Promise.all([...this.#servers, this.#router].map((client) => client.end()));
  }
}
