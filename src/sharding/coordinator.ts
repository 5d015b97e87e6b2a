/**
 * A coordinator is a router whose sessions execute their statements on the gtm and the datanodes.
 * It stores nothing, so a cluster can have any number of coordinators.
 */
import { serverErrorOf } from '../router/client-errors.ts';
import type { Accepted, Sessions } from '../router/listener.ts';
import type { ClientLogin } from '../router/login/login.ts';
import type { Backend } from '../router/servers/backend.ts';
import { isUnreachable } from '../router/servers/refusals.ts';
import type { Login, ServerAddress, Servers } from '../router/servers/servers.ts';
import { NO_STATE, removeTraces } from '../router/session/session-state.ts';
import { sleep, type Lifecycle } from '../system/lifecycle.ts';
import type { ClientConnection } from '../wire/client.ts';
import { ClientError } from '../wire/server.ts';
import { Database } from './catalog/database.ts';
import { DatanodeLock } from './catalog/datanode-lock.ts';
import { citusEngine } from './citus/executor.ts';
import { Barrier } from './commit/barrier.ts';
import { Commits } from './commit/commits.ts';
import { waitsForLock, watchDeadlocks } from './commit/deadlocks.ts';
import { Decisions } from './commit/decisions.ts';
import { requestMark } from './commit/mark-board.ts';
import { SharedLock } from './commit/shared-lock.ts';
import type { Engine } from './execute/executor.ts';
import { oldMap } from './execute/old-map.ts';
import { POSTGRES_ENGINE } from './execute/postgres-executor.ts';
import { GTM, notSupported, unavailable } from './nodes.ts';
import { Peers } from './peers.ts';
import type { Nodes } from './session/connections.ts';
import { Session } from './session/session.ts';
import type { Outcome, Signal } from './session/signals.ts';

export interface CoordinatorOptions {
  /** The servers of the gtm and of each datanode, by name. */
  nodes: ReadonlyMap<string, Servers>;
  /** How many sessions can have connections at a time, if the gtm has room for them. */
  connections: number;
  /** Connects with pgorbit's own account. */
  connect: (
    server: ServerAddress,
    signal: AbortSignal,
    database: string,
  ) => Promise<ClientConnection>;
  /** Whether the agents report that a node has no running primary. This may lag by seconds. */
  isDown?: (node: string) => boolean;
  /** Carries out ALTER NODE with PROMOTE. */
  switchOver: (login: ClientLogin, group: string, member: string) => Promise<void>;
  /** Whether the cluster has other coordinators, or this one has other workers. */
  isShared: boolean;
  /** Whether the agents take marks, to which the cluster can be restored. */
  hasMarks?: () => boolean;
  /** Whether queries may see a part of a transaction, so that commits do not wait for them. */
  isEventual?: boolean;
  /** Set if the engine is Citus: how long a statement waits until Citus can use a datanode. */
  citus?: { waitMs: number } | undefined;
}

/** A database in use, with its number of sessions. */
interface Used {
  database: Database;
  engine: Engine;
  /** By the role of the login. */
  decisions: Map<string, Decisions>;
  sessions: number;
  timer?: NodeJS.Timeout;
}

/**
 * The connections to a database are closed this long after its last session has ended. DROP
 * DATABASE waits five seconds for that (CountOtherDBBackends() in storage/ipc/procarray.c).
 */
const LINGER_MS = 2_000;
const COMMIT_MS = 2_000;
const CLOSING_MS = 10;
/** The connections for logins, peers, the barrier, DDL, deadlocks and sequences. Each database adds one. */
const OWN_CONNECTIONS = 6;
/** With one connection, a session that waits for a lock would keep its holder out. */
const FEWEST_CONNECTIONS = 2;
const ANY_SERVER = { need: 'write', after: null, member: null } as const;

export class Coordinator implements Sessions {
  readonly #options: CoordinatorOptions;
  readonly #barrier: Barrier;
  readonly #commits: Commits | null;
  readonly #datanodeLock: DatanodeLock;
  readonly #deadlocks: Lifecycle;
  readonly #peers: Peers;
  readonly #databases = new Map<string, Used>();
  /** The sessions, each with the process ID that its client has been told. */
  readonly #sessions = new Map<Session, number>();
  /** The last look at each node's locks. Looks take turns, so that they need one connection. */
  readonly #looks = new Map<string, Promise<unknown>>();

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    // Citus commits distributed transactions, and ends their deadlocks, without the coordinator.
    const isCitus = options.citus !== undefined;
    this.#barrier = new Barrier(null, isCitus || options.isEventual);
    this.#commits = isCitus ? null : new Commits(this.#barrier);
    if (options.isShared) this.share();
    this.#datanodeLock = new DatanodeLock(
      () => this.#connect(GTM),
      () => this.#datanodes(),
    );
    this.#deadlocks = watchDeadlocks(
      () => (isCitus ? [] : this.#sessions.keys()),
      (ask) => this.#onNodes(ask),
    );
    this.#gtm.resize(options.connections);
    this.#peers = new Peers({
      connect: () => this.#connect(GTM),
      deliver: (signal) => this.#deliver(signal),
      allow: (all) => {
        const room = all - OWN_CONNECTIONS - Math.max(1, this.#databases.size);
        this.#gtm.resize(Math.min(options.connections, Math.max(room, FEWEST_CONNECTIONS)));
      },
    });
  }

  /** Extends the barrier between commits and snapshots to the cluster's other coordinators. */
  share(): void {
    this.#barrier.share(new SharedLock(() => this.#connect(GTM)));
  }

  /** To be called after the sessions have been ended. */
  async close(): Promise<void> {
    // A commit that has begun is completed.
    const until = performance.now() + COMMIT_MS;
    while (this.#sessions.size > 0 && performance.now() < until) await sleep(CLOSING_MS);
    await this.#deadlocks.stop();
    this.#peers.close();
    this.#barrier.close();
    this.#datanodeLock.close();
    for (const name of this.#databases.keys()) this.#closeDatabase(name);
  }

  replicate(): never {
    throw notSupported('a coordinator does not accept replication connections');
  }

  async open(login: ClientLogin): Promise<Accepted> {
    const gtm = await this.#gtm.acquire(login, { ...ANY_SERVER, state: NO_STATE });
    if (gtm.traces !== null) await removeTraces(gtm);
    const { database, engine, decisions } = this.#use(login.database);
    if (!decisions.has(gtm.login)) decisions.set(gtm.login, new Decisions());
    const abandon = (): void => {
      this.#gtm.release(gtm, true);
      this.#leave(login.database);
    };
    await engine.ready?.(gtm).catch((error: unknown) => {
      abandon();
      throw error;
    });
    return {
      parameters: gtm.parameters,
      abandon,
      start: (client, meter, pid) => {
        const session = new Session({
          client,
          meter,
          pid,
          gtm,
          nodes: this.#nodesFor(login, database),
          barrier: this.#barrier,
          commits: this.#commits,
          decisions: decisions.get(gtm.login)!,
          hasMarks: () => this.#options.hasMarks?.() === true,
          markBarrier: (name, pause) => this.#markBarrier(name, pause),
          waitsForLock: (id) => waitsForLock(id, (ask) => this.#onNodes(ask)),
          signal: (signal) => this.#peers.send(signal),
          database,
          engine,
          datanodeLock: this.#datanodeLock,
          switchOver: (group, member) => this.#options.switchOver(login, group, member),
        });
        this.#sessions.set(session, pid);
        void session.run().finally(() => {
          this.#sessions.delete(session);
          this.#leave(login.database);
        });
        return session;
      },
    };
  }

  get #gtm(): Servers {
    return this.#options.nodes.get(GTM)!;
  }

  /** Connects to the primary of a node with pgorbit's own account. No client can keep it waiting. */
  #connect(node: string, database = 'postgres'): Promise<Backend> {
    const { nodes, connect } = this.#options;
    return nodes.get(node)!.acquire(
      {
        key: `control ${database}`,
        user: '',
        connect: (server, signal) => connect(server, signal, database),
      },
      { ...ANY_SERVER, state: NO_STATE, isUrgent: true },
    );
  }

  async #markBarrier(name: string, pause: (ms: number) => Promise<void>): Promise<boolean> {
    if (this.#options.hasMarks?.() !== true) return true;
    const gtm = await this.#connect(GTM);
    return requestMark(gtm, name, pause).finally(() => this.#gtm.release(gtm, true));
  }

  async #deliver({ pid, kind, caller, ageMs }: Signal): Promise<Outcome> {
    const since = performance.now() - ageMs;
    const [session, issued] =
      [...this.#sessions].find(([one, told]) => told === pid || one.gtmPid === pid) ?? [];
    if (session === undefined) return 'unknown';
    if (!(await this.#peers.maySignal(caller, session.user))) return 'denied';
    if (kind === 'terminate') session.terminate();
    // If the gtm has canceled the statement itself, another cancel could reach the next one.
    if (kind === 'cancel' && (pid === issued || !session.wasCanceledSince(since)))
      await session.cancel();
    return 'done';
  }

  /** Returns the answers of the nodes that can be reached. */
  async #onNodes<T>(ask: (backend: Backend, isGtm: boolean) => Promise<T>): Promise<T[]> {
    const answers = await Promise.allSettled(
      [...this.#options.nodes]
        .filter(([node]) => !this.#options.isDown?.(node))
        .map(([node, servers]) => {
          const look = async (): Promise<T> => {
            const backend = await this.#connect(node);
            return ask(backend, node === GTM).finally(() => servers.release(backend, true));
          };
          const answer = this.#looks.get(node)?.then(look, look) ?? look();
          this.#looks.set(node, answer);
          return answer;
        }),
    );
    return answers.filter((one) => one.status === 'fulfilled').map(({ value }) => value);
  }

  #datanodes(): string[] {
    return [...this.#options.nodes.keys()].filter((node) => node !== GTM);
  }

  #use(name: string): Used {
    const { citus } = this.#options;
    const datanodes = (): string[] => this.#datanodes();
    const connect = (node: string, database = name): Promise<Backend> =>
      this.#connect(node, database);
    const used = this.#databases.get(name) ?? {
      database: new Database(datanodes, connect),
      engine: citus
        ? citusEngine({ ...citus, database: name, connect, datanodes })
        : POSTGRES_ENGINE,
      decisions: new Map<string, Decisions>(),
      sessions: 0,
    };
    this.#databases.set(name, used);
    clearTimeout(used.timer);
    used.sessions += 1;
    return used;
  }

  #leave(name: string): void {
    const used = this.#databases.get(name);
    if (used !== undefined && (used.sessions -= 1) === 0)
      used.timer = setTimeout(() => this.#closeDatabase(name), LINGER_MS);
  }

  #closeDatabase(name: string): void {
    const { database, engine, timer } = this.#databases.get(name)!;
    this.#databases.delete(name);
    clearTimeout(timer);
    database.close();
    void engine.close?.();
  }

  /** Whether the gtm accepts connections, which it stops doing before a shutdown ends any. */
  async #isGtmRunning(): Promise<boolean> {
    const { primary } = this.#gtm;
    if (primary === null) return false;
    try {
      (await this.#options.connect(primary, new AbortController().signal, 'postgres')).destroy();
      return true;
    } catch (error) {
      return !isUnreachable(error);
    }
  }

  #nodesFor(login: ClientLogin, database: Database): Nodes {
    const { nodes, isDown } = this.#options;
    // The OIDs in a datanode's catalogs differ, so the gtm says what has changed since the login.
    const onDatanode: Login = {
      ...login.plain,
      connect: (server, signal) => {
        const { primary } = this.#gtm;
        if (primary === null || isDown?.(GTM)) return login.plain.connect(server, signal);
        const facts: typeof server.probe.facts = (query) =>
          primary.probe.facts(query).catch(() => Promise.reject(new Error('the gtm is down')));
        return login.connect({ ...server, probe: { facts } }, signal);
      },
    };
    return {
      acquire: async (node, wish) => {
        const servers = nodes.get(node);
        if (servers === undefined) throw oldMap();
        try {
          return await servers.acquire(node === GTM ? login : onDatanode, {
            ...ANY_SERVER,
            ...wish,
          });
        } catch (error) {
          const isMissing = error instanceof ClientError && serverErrorOf(error).code === '57P03';
          throw node !== GTM && isMissing ? unavailable(node) : error;
        }
      },
      rests: (node, backend) => nodes.get(node)?.rests(backend),
      release: (node, backend, usable) => nodes.get(node)?.release(backend, usable),
      confirm: (node, backend, written) => nodes.get(node)?.confirm(backend, written),
      isUp: (node) => !isDown?.(node),
      isGtmRunning: () => this.#isGtmRunning(),
      isUserDefined: (name) => !this.#gtm.builtIn.has(name),
      map: () => database.tables.map,
    };
  }
}
