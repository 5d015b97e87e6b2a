/** A sharded cluster of real servers, without agents, and a coordinator. */
import { ClientLimits } from '../../router/login/client-limits.ts';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Client, type ClientConfig } from 'pg';
import type { Sql } from '../../engine/sql.ts';
import { loadParser } from '../../router/sql/statement.ts';
import { AccessRules } from '../../router/login/access.ts';
import { Logins } from '../../router/login/logins.ts';
import { Listener } from '../../router/listener.ts';
import { Servers } from '../../router/servers/servers.ts';
import { administeredIn } from '../../router/testing/test-router.ts';
import { connectAsPostgres, FOR_ROUTERS } from '../../router/testing/test-server.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { CancelKeys } from '../../wire/cancel.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { SET_UP_CATALOG, SET_UP_GTM } from '../catalog/catalog.sql.ts';
import { Coordinator, type CoordinatorOptions } from '../coordinator.ts';
import { GTM } from '../nodes.ts';
import { SET_UP_DATANODE } from '../catalog/datanode.sql.ts';
import { citusSettingsFor, withCitus } from '../../engine/settings.ts';
import type { ShardingSettings } from '../../model/spec.ts';
import { SET_UP_CITUS_NODE } from '../citus/catalog.sql.ts';
import { register } from '../citus/membership.ts';
import { within, type Primary, type Shards } from '../catalog/servers.ts';
import { requireCitus } from './find-citus.ts';
import { PatientSession } from '../../engine/testing/patient-session.ts';

const PASSWORD = 'secret';
const SETTINGS = {
  max_prepared_transactions: 50,
  max_connections: 60,
  shared_buffers: '32MB',
  fsync: 'off',
};
/** Without agents there are no certificates, so the nodes of Citus trust all TCP connections. */
const CITUS = withCitus({ 'citus.node_conninfo': 'sslmode=disable', max_connections: '150' });

export type CoordinatorChoices = Partial<
  Pick<CoordinatorOptions, 'isShared' | 'isEventual' | 'connections' | 'hasMarks'>
>;

export class TestShards {
  readonly servers = new Map<string, TestPostgres>();
  readonly #pools: Servers[] = [];
  readonly #coordinators: Coordinator[] = [];
  readonly #listeners: Listener[] = [];
  readonly #verifier = formatVerifier(makeVerifier(PASSWORD));
  readonly #clients: Client[] = [];
  #usesCitus = false;
  port = 0;

  static async start(
    version: number,
    options: CoordinatorChoices & {
      engine?: ShardingSettings['engine'];
      datanodes?: string[];
      settings?: Record<string, string | number>;
    } = {},
  ): Promise<TestShards> {
    const { datanodes = ['dn1', 'dn2', 'dn3'] } = options;
    await loadParser();
    const shards = new TestShards();
    const citus = options.engine === 'citus' ? await requireCitus() : null;
    shards.#usesCitus = citus !== null;
    try {
      await Promise.all(
        [GTM, ...datanodes].map(async (name) => {
          const server = await TestPostgres.create(version, {
            bin: citus?.bin,
            settings: {
              ...SETTINGS,
              ...(citus && { ...CITUS, ...citusSettingsFor(version) }),
              ...options.settings,
            },
          });
          shards.servers.set(name, server);
        }),
      );
      await shards.#begin();
      shards.port = await shards.addCoordinator(options);
    } catch (error) {
      await shards.stop();
      throw error;
    }
    return shards;
  }

  async #begin(): Promise<void> {
    for (const server of this.servers.values()) {
      const admin = await server.connect();
      await admin.query(
        `${FOR_ROUTERS}; create role ann superuser login password '${this.#verifier}'`,
      );
      await admin.end();
      await server.requirePasswords();
      if (!this.#usesCitus) continue;
      const file = join(server.data, 'pg_hba.conf');
      await writeFile(file, `host all all 127.0.0.1/32 trust\n${await readFile(file, 'utf8')}`);
      await server.value('select pg_reload_conf()');
    }
    await this.#setUp('postgres');
  }

  /** @returns the port of the new coordinator */
  async addCoordinator({
    isShared = false,
    isEventual = false,
    connections = 50,
    hasMarks = () => false,
  }: CoordinatorChoices): Promise<number> {
    const pools = new Map<string, Servers>();
    for (const name of [...this.servers.keys()].sort()) {
      const pool = new Servers({
        connections: Infinity,
        unusedMs: 3_000,
        // The default of `wait`: a queue of thousands of clients needs it on a busy machine.
        waitMs: 120_000,
        maxLagMs: 10_000,
        probe: connectAsPostgres,
      });
      // As in a real cluster, servers on the coordinator's host are reached by their Unix sockets.
      pool.use({
        primary: {
          member: name,
          host: this.servers.get(name)!.dir,
          port: this.servers.get(name)!.port,
        },
        replicas: [],
      });
      pools.set(name, pool);
      this.#pools.push(pool);
    }
    const gtm = pools.get(GTM)!;
    const coordinator = new Coordinator({
      nodes: pools,
      connections,
      isShared,
      isEventual,
      hasMarks,
      switchOver: () => Promise.reject(new Error('these servers have no agents')),
      citus: this.#usesCitus ? { waitMs: 20_000 } : undefined,
      connect: connectAsPostgres,
    });
    const cancelKeys = new CancelKeys();
    const access = new AccessRules(['host all stranger all reject'], gtm);
    const listener: Listener = new Listener({
      sessions: coordinator,
      endpoint: 'write',
      logins: new Logins({ servers: gtm, access }),
      cancelKeys,
      workers: cancelKeys,
      limits: new ClientLimits({ enter: async () => true, leave: () => undefined }),
      seats: { enter: async () => true, leave: () => undefined },
      administered: administeredIn(gtm, () => listener),
    });
    this.#coordinators.push(coordinator);
    this.#listeners.push(listener);
    const server = createServer((socket) => listener.accept(socket)).unref();
    await once(server.listen(0, '127.0.0.1', 4096), 'listening');
    return (server.address() as AddressInfo).port;
  }

  get uri(): string {
    return `postgresql://ann:${PASSWORD}@127.0.0.1:${this.port}/postgres`;
  }

  async connect(options: ClientConfig = {}): Promise<Client> {
    const client = new Client({
      host: '127.0.0.1',
      port: this.port,
      user: 'ann',
      password: PASSWORD,
      database: 'postgres',
      ...options,
    });
    client.on('error', () => undefined);
    this.#clients.push(client);
    await client.connect();
    return client;
  }

  /** Creates a database with the catalogs that an agent would add. */
  async createDatabase(name: string, options = ''): Promise<void> {
    await (await this.connect()).query(`create database ${name} ${options}`);
    await this.#setUp(name);
  }

  async #setUp(database: string): Promise<void> {
    const run = (node: string, text: string): Promise<unknown> =>
      within(this.sqlOf(node, database), (sql) => sql.query(text, [], { timeoutMs: 60_000 }));
    const { gtm, datanodes, listed } = this.primaries;
    await run(GTM, this.#usesCitus ? SET_UP_GTM : SET_UP_CATALOG);
    if (this.#usesCitus) await register(database, gtm, datanodes, listed);
    for (const node of listed)
      await run(node, this.#usesCitus ? SET_UP_CITUS_NODE : SET_UP_DATANODE);
  }

  get primaries(): Shards {
    const listed = [...this.servers.keys()].filter((name) => name !== GTM).sort();
    const primary = (name: string): Primary => ({
      name,
      term: 1,
      address: '127.0.0.1',
      port: this.servers.get(name)!.port,
      connect: (database) => this.sqlOf(name, database),
    });
    return { gtm: primary(GTM), datanodes: listed.map(primary), listed };
  }

  /** A superuser's session on one server. */
  sqlOf(node: string, database = 'postgres'): Sql {
    const { port } = this.servers.get(node)!;
    return new PatientSession({
      host: '127.0.0.1',
      port,
      user: 'postgres',
      password: '',
      database,
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.end().catch(() => undefined)));
    await Promise.all(this.#listeners.map((listener) => listener.close()));
    await Promise.all(this.#coordinators.map((coordinator) => coordinator.close()));
    await Promise.all(this.#pools.map((pool) => pool.close()));
    await Promise.all([...this.servers.values()].map((server) => server.destroy()));
  }
}
