/**
 * A coordinator accepts clients, and executes their statements on the gtm and the datanodes. It
 * stores nothing, so a cluster can have any number of coordinators.
 */
import type { Socket } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import { serverErrorOf } from '../router/client-errors.ts';
import type { ClientLogin } from '../router/login/login.ts';
import type { Logins } from '../router/login/logins.ts';
import type { Login, Servers } from '../router/servers/servers.ts';
import { NO_STATE } from '../router/session/session-state.ts';
import type { Backend } from '../router/servers/backend.ts';
import { sleep, type Lifecycle } from '../system/lifecycle.ts';
import { errorResponse } from '../wire/backend.ts';
import { CancelKeys } from '../wire/cancel.ts';
import { ClientError, ServerConnection } from '../wire/server.ts';
import { Barrier } from './commit/barrier.ts';
import { Commits } from './commit/commits.ts';
import { waitsForLock, watchDeadlocks } from './commit/deadlocks.ts';
import { Database } from './catalog/database.ts';
import { Session } from './session/session.ts';
import { SharedLock } from './commit/shared-lock.ts';
import type { Nodes } from './commit/transaction.ts';
import { GTM, unavailable } from './nodes.ts';
import { DatanodeLock } from './catalog/datanode-lock.ts';
import { MAP_SETTING } from './catalog/datanode.sql.ts';
import { oldMap } from './execute/old-map.ts';
import { citusEngine } from './citus/executor.ts';
import type { Outage } from '../router/login/outage.ts';
import type { Engine } from './execute/executor.ts';
import { POSTGRES_ENGINE } from './execute/postgres-executor.ts';

export interface CoordinatorOptions {
  /** The servers of the gtm and of each datanode, by name. */
  nodes: ReadonlyMap<string, Servers>;
  /** Judges new clients by the gtm's catalogs. */
  logins: Logins;
  /** Refuses new clients while the gtm can't be reached. */
  outage?: Outage;
  /** The maximum number of sessions. */
  sessions: number;
  /** Connects to the primary of a node with pgorbit's own account. */
  connect: (node: string, database: string) => Promise<Backend>;
  /** Whether the agents report that a node has no running primary. This may lag by seconds. */
  isDown?: (node: string) => boolean;
  /** Whether the cluster has other coordinators. */
  isShared: boolean;
  /** Whether queries may see a part of a transaction, so that commits do not wait for them. */
  isEventual?: boolean;
  /** Set if the engine is Citus: how long a statement waits until Citus can use a datanode. */
  citus?: { waitMs: number } | undefined;
}

/** A database in use, with its number of sessions and the idle connections of ended sessions. */
interface Used {
  database: Database;
  engine: Engine;
  sessions: number;
  idle: Set<Backend>;
  timer?: NodeJS.Timeout;
}

/**
 * The connections to a database are closed this long after its last session has ended. DROP
 * DATABASE waits five seconds for that (CountOtherDBBackends() in storage/ipc/procarray.c).
 */
const LINGER_MS = 2_000;
/** When the coordinator closes, a client that has just connected has this long for a request. */
const FIRST_REQUEST_MS = 1_000;
const COMMIT_MS = 2_000;
const CLOSING_MS = 10;

export class Coordinator {
  readonly #options: CoordinatorOptions;
  readonly #cancelKeys = new CancelKeys();
  readonly #barrier: Barrier;
  readonly #commits: Commits | null;
  readonly #datanodeLock: DatanodeLock;
  readonly #deadlocks: Lifecycle;
  readonly #databases = new Map<string, Used>();
  readonly #sessions = new Set<Session>();
  /** The connections of clients that have not logged in yet. */
  readonly #strangers = new Set<Socket>();

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    // Citus commits distributed transactions, and ends their deadlocks, without the coordinator.
    const isCitus = options.citus !== undefined;
    this.#barrier = new Barrier(null, isCitus || options.isEventual);
    this.#commits = isCitus ? null : new Commits(this.#barrier);
    if (options.isShared) this.share();
    this.#datanodeLock = new DatanodeLock(
      () => options.connect(GTM, 'postgres'),
      () => this.#datanodes(),
    );
    this.#deadlocks = watchDeadlocks(
      () => (isCitus ? [] : this.#sessions),
      (ask) => this.#onNodes(ask),
    );
  }

  /** Extends the barrier between commits and snapshots to the cluster's other coordinators. */
  share(): void {
    this.#barrier.share(new SharedLock(() => this.#options.connect(GTM, 'postgres')));
  }

  /** Sets the certificate for new connections of clients. */
  useTls(tls: SecureContextOptions | undefined): void {
    this.#options.logins.useTls(tls);
  }

  /** Terminates the sessions, giving transactions `drainMs` to finish. */
  async close(drainMs = 0): Promise<void> {
    const shutdown = new ClientError(
      '57P01',
      'terminating connection due to administrator command',
    );
    const began = performance.now();
    while (this.#sessions.size + this.#strangers.size > 0 && performance.now() < began + drainMs) {
      for (const session of this.#sessions)
        if (session.hasAsked || performance.now() > began + FIRST_REQUEST_MS)
          session.endWhenAtRest(shutdown);
      await sleep(CLOSING_MS);
    }
    for (const session of this.#sessions) session.end(shutdown);
    for (const socket of this.#strangers) socket.destroy();
    // A commit that has begun is completed.
    const until = performance.now() + COMMIT_MS;
    while (this.#sessions.size > 0 && performance.now() < until) await sleep(CLOSING_MS);
    await this.#deadlocks.stop();
    this.#barrier.close();
    this.#datanodeLock.close();
    for (const name of this.#databases.keys()) this.#closeDatabase(name);
  }

  /** Serves a client until it disconnects. */
  async accept(socket: Socket): Promise<void> {
    this.#strangers.add(socket);
    socket.once('close', () => this.#strangers.delete(socket));
    const client = new ServerConnection(socket);
    try {
      const { logins, outage } = this.#options;
      const login = await logins.accept(client, socket, {
        admit: async () => outage?.admit('write'),
        cancelKeys: this.#cancelKeys,
      });
      if (login === null) client.end();
      else await this.#serve(client, login, socket);
    } catch (error) {
      await client.write(errorResponse({ ...serverErrorOf(error), severity: 'FATAL' }));
      client.end();
    }
  }

  async #serve(client: ServerConnection, login: ClientLogin, socket: Socket): Promise<void> {
    if (this.#sessions.size >= this.#options.sessions)
      throw new ClientError('53300', 'sorry, too many clients already');
    if ('replication' in login.startup)
      throw new ClientError('0A000', 'a coordinator does not accept replication connections');
    const name = login.database;
    const used = this.#use(name);
    const nodes = this.#nodesFor(login.plain, used);
    let session: Session | null = null;
    const key = this.#cancelKeys.issue(client.minor, async () => session?.cancel());
    try {
      const gtm = await nodes.acquire(GTM, NO_STATE);
      const { database, engine } = used;
      try {
        await engine.ready?.(gtm);
      } finally {
        nodes.release(GTM, gtm, true);
      }
      await client.welcome(Object.fromEntries(gtm.parameters), key);
      session = new Session({
        client: client.detach(),
        nodes,
        barrier: this.#barrier,
        commits: this.#commits,
        waitsForLock: (id) => waitsForLock(id, (ask) => this.#onNodes(ask)),
        database,
        engine,
        datanodeLock: this.#datanodeLock,
      });
      this.#strangers.delete(socket);
      this.#sessions.add(session);
      await session.run();
    } finally {
      this.#cancelKeys.revoke(key);
      if (session !== null) this.#sessions.delete(session);
      used.sessions -= 1;
      if (used.sessions === 0 && this.#databases.has(name))
        used.timer = setTimeout(() => this.#closeDatabase(name), LINGER_MS);
    }
  }

  /** Returns the answers of the nodes that can be reached. */
  async #onNodes<T>(ask: (backend: Backend, isGtm: boolean) => Promise<T>): Promise<T[]> {
    const { nodes, connect } = this.#options;
    const answers = await Promise.allSettled(
      [...nodes]
        .filter(([node]) => !this.#options.isDown?.(node))
        .map(async ([node, servers]) => {
          const backend = await connect(node, 'postgres');
          try {
            return await ask(backend, node === GTM);
          } finally {
            servers.release(backend, true);
          }
        }),
    );
    return answers.filter((one) => one.status === 'fulfilled').map(({ value }) => value);
  }

  #datanodes(): string[] {
    return [...this.#options.nodes.keys()].filter((node) => node !== GTM);
  }

  #use(name: string): Used {
    const { connect, citus } = this.#options;
    const datanodes = (): string[] => this.#datanodes();
    const used = this.#databases.get(name) ?? {
      database: new Database(datanodes, (node) => connect(node, name)),
      engine: citus
        ? citusEngine({ ...citus, database: name, connect, datanodes })
        : POSTGRES_ENGINE,
      sessions: 0,
      idle: new Set(),
    };
    this.#databases.set(name, used);
    clearTimeout(used.timer);
    used.sessions += 1;
    return used;
  }

  #closeDatabase(name: string): void {
    const { database, engine, idle, timer } = this.#databases.get(name)!;
    this.#databases.delete(name);
    clearTimeout(timer);
    database.close();
    void engine.close?.();
    for (const backend of idle) backend.close();
  }

  #nodesFor(login: Login, { idle, database }: Used): Nodes {
    const { nodes } = this.#options;
    const acquire: Nodes['acquire'] = async (node, state) => {
      const servers = nodes.get(node);
      if (servers === undefined) throw oldMap();
      const wish = { need: 'write', state, after: null, member: null } as const;
      const backend = await servers.acquire(login, wish).catch((error: unknown) => {
        if (
          node === GTM ||
          !(error instanceof ClientError) ||
          serverErrorOf(error).code !== '57P03'
        )
          throw error;
        throw unavailable(node);
      });
      const wasUsed = idle.delete(backend);
      for (const one of idle) if (one.closed) idle.delete(one);
      if (node === GTM || !wasUsed || Number(state.settings[MAP_SETTING]) >= database.tables.map)
        return backend;
      // The session's map of row locations is outdated. A server process checks the map's version
      // only once per table (datanode.sql.ts), so a reused one might not refuse the session.
      servers.release(backend, false);
      return acquire(node, state);
    };
    return {
      acquire,
      isUp: (node) => !this.#options.isDown?.(node),
      release: (node, backend, usable) => {
        if (usable) idle.add(backend);
        nodes.get(node)?.release(backend, usable);
      },
    };
  }
}
