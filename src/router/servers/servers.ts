/**
 * Chooses among the servers of a group: writes go to the primary, and reads to a replica that has
 * replayed the WAL that the session must see. When the topology changes, sessions switch servers
 * before their next request.
 */
import { setMaxListeners } from 'node:events';
import { PgorbitError } from '../../system/errors.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { Lsn } from '../../system/lsn.ts';
import { ClientError } from '../../wire/server.ts';
import { UpstreamError, type ClientConnection } from '../../wire/client.ts';
import type { LateLogins } from '../../wire/late-logins.ts';
import { Backend } from './backend.ts';
import { type BackendPool, TIMED_OUT, type Kind } from './backend-pool.ts';
import type { FactsQuery, LoginFacts } from '../login/login-facts.ts';
import type { Probe } from './probe.ts';
import { isFull, isUnreachable, RETRY_FULL_MS } from './refusals.ts';
import { catchUp, Lags, update } from './lags.ts';
import { homeOf, preferZone } from './zone.ts';
import {
  burdenOf,
  connectTo,
  disconnect,
  isComparable,
  keepsUp,
  newServer,
  poolsOf,
  positionOf,
  rowOf,
  serves,
  SILENT_MS,
  type Server,
} from './server.ts';
import { hasSnapshot } from './snapshots.ts';
import type { RouterLimit } from '../../model/spec.ts';
import { lendName, NO_STATE, type SessionState } from '../session/session-state.ts';
import type { Table } from '../admin-tables.ts';

export interface ServerAddress {
  member: string;
  /** An IP address, or the folder of a Unix socket. */
  host: string;
  /** The address of its host, if `host` is a folder. */
  address?: string;
  port: number;
  /** Those of the router's own queries and of the agent's check, once the server is in use. */
  lateLogins?: LateLogins;
}

export interface Topology {
  /** Null while there is no primary: new requests wait, and open transactions continue. */
  primary: ServerAddress | null;
  replicas: readonly ServerAddress[];
  /** The members in the router's zone. Reads go to others only while none of these will do. */
  inZone?: readonly string[];
  /** Set if no primary is expected, as on a standby site. */
  isClosed?: boolean;
  /** As in GroupTopology. */
  isStandbySite?: boolean | undefined;
  restores?: number | undefined;
  isUpgrading?: boolean | undefined;
  /** Set while the link from this host to the primary's is known to be broken. */
  isLinkCut?: boolean | undefined;
  /** The problem because of which no client can write on the primary. */
  obstacle?: string | undefined;
}

export interface ServersOptions {
  /** The maximum number of connections to one server. */
  connections: number;
  /** How long a request waits for a server. */
  waitMs: number;
  /** A replica that lags by more than this is not used. */
  maxLagMs: number;
  /** A connection that has been unused for this long is closed. By default it stays open. */
  unusedMs?: number;
  /** Opens a connection for the router's own queries, by default to the database postgres. */
  probe: (
    server: ServerAddress,
    signal: AbortSignal,
    database?: string,
  ) => Promise<ClientConnection>;
}

/** Opens connections of one kind: for one user, one database and equal startup parameters. */
export interface Login {
  key: string;
  user: string;
  database?: string;
  /** Set if the login can use connections that have begun with another name. */
  applicationName?: string | undefined;
  isSuperuser?: boolean;
  /** Whether the client is to take each server for the primary. */
  hidesReplicas?: boolean;
  /** Whether a new server process may begin with what a trigger has left. */
  hasLoginTrigger?: boolean;
  /** Set for the agent's check, which must take nothing from the clients. */
  isCheck?: boolean;
  connect(server: Target, signal: AbortSignal): Promise<ClientConnection>;
}

/** The server to which a login connects. */
export interface Target extends ServerAddress {
  isPrimary: boolean;
  probe: Pick<Probe, 'facts'>;
}

/** What Login.connect() throws for a replica that has not replayed a change of role or database. */
export const REPLICA_BEHIND = new Error('the replica is behind');

/** What acquire() throws for a check if the server has no connection to spare, or lets it wait. */
export const NO_ROOM = new Error('the server has no connection to spare');

export type Need = 'write' | 'read';

/** A session's requirements for a server connection. */
export interface AcquireOptions {
  /** A read may run on a replica. */
  need: Need;
  /** The session's settings. A connection that still has them is preferred. */
  state: SessionState;
  /** The WAL position that a replica must have replayed; null if any position will do. */
  after: Lsn | null;
  /** The server on which the session last read. It is preferred, as another may have older data. */
  member: string | null;
  /** The session's first replica. It returns there, so that the sessions stay evenly spread. */
  home?: string | null;
  /** Whether all sessions have to get the same replica, because they share a snapshot. */
  isCommon?: boolean;
  /** The snapshot that the session is about to import. */
  snapshot?: string | undefined;
  /** Backend.traces of the connection that the session last wrote with, which is preferred. */
  traces?: symbol | null;
  /** Whether only a connection that no session has used will do. */
  needsNewProcess?: boolean;
  /** Whether the connection is opened beyond the limit, and even while requests are held back. */
  isUrgent?: boolean;
}

/** A connection to the primary that belongs to one client, such as a replication client. */
export interface DedicatedConnection {
  connection: ClientConnection;
  /** Aborts when another member has become the primary, or this one is given up. */
  replaced: AbortSignal;
}

/** The time for which one member is the primary. */
interface Tenure {
  member: string | null;
  ending: AbortController;
}

function tenureOf(member: string | null): Tenure {
  const ending = new AbortController();
  setMaxListeners(0, ending.signal);
  return { member, ending };
}

const LOOK_MS = 500;
const ROOM_MS = 1_000;
/** The agent's check fails once a client has waited this long for a connection. */
const CHECK_WAIT_MS = 3_000;
/** A notification may arrive this long after the connection of its sender was closed. */
const SENDER_MS = 5_000;
const DRAIN_MS = 20;
const RETRY_MS = 50;
/** How long the lookup of a user waits for a server: less than the client's login timeout. */
const LOGIN_MS = 20_000;
const idOf = (role: string, { member, host, port }: ServerAddress): string =>
  `${role} ${member} ${host}:${port}`;

export class Servers {
  /** The names of the built-in functions. Any other function may change the session's state. */
  builtIn: ReadonlySet<string> = new Set();
  /** As in Topology. */
  isLinkCut = false;
  isStandbySite = false;
  obstacle: string | undefined;
  readonly #options: ServersOptions;
  readonly #servers = new Map<string, Server>();
  /** Servers that get no more requests, and on which transactions may still run. */
  readonly #former = new Set<Server>();
  /** The replicas that have been taken out of use at some time, by name. */
  readonly #withdrawn = new Map<string, ServerAddress>();
  #paused = false;
  #isClosed = false;
  #isUpgrading = false;
  #restores = 0;
  #unusedMs: number;
  #connections: number;
  #limits: readonly RouterLimit[] = [];
  #primary: Server | null = null;
  /** While the primary is given up, the error for the requests that need it. */
  #refusal: ClientError | null = null;
  #tenure = tenureOf(null);
  #replicas: Server[] = [];
  #lags = new Lags();
  /** The clients that take the router for the primary, by Login.key. */
  readonly #attended = new Map<string, Set<Login>>();
  readonly #serverOf = new WeakMap<Backend, Server>();
  /** The connections of sessions that are away from their first replica or zone, with homeOf(). */
  readonly #guests = new Map<Backend, readonly string[]>();
  #inZone: readonly string[] = [];
  readonly #waiting = new Set<() => void>();
  readonly #life = new Lifecycle(() => undefined);

  constructor(options: ServersOptions) {
    this.#options = options;
    this.#connections = options.connections;
    this.#unusedMs = options.unusedMs ?? Infinity;
    this.#life.every(LOOK_MS, 'the lag of the replicas', () => this.#pollLags());
    this.#life.every(ROOM_MS, 'the room on the servers', () => {
      for (const { pool, probe } of this.#servers.values())
        if (pool.size + pool.waiting > 0 || pool.isCrowded)
          void probe.room().then((room) => (pool.room = room));
    });
    this.#life.every(LOOK_MS, 'the time limits of the pools', () => {
      const now = performance.now();
      for (const pool of this.#allPools())
        pool.sweep(now, this.#unusedMs, pool === this.#primary?.pool ? this.#attended : undefined);
      this.#reconnect();
      for (const server of this.#former)
        if (poolsOf(server).every(({ size }) => size === 0)) {
          this.#former.delete(server);
          server.durability.close();
        }
    });
  }

  /**
   * Keeps a connection of the client's kind on the primary, so that DROP DATABASE notices it.
   * @returns what has to be called when the client has gone
   */
  attend(login: Login): () => void {
    const { key } = login;
    const logins = this.#attended.get(key) ?? new Set();
    this.#attended.set(key, logins.add(login));
    return () => {
      logins.delete(login);
      if (logins.size === 0) this.#attended.delete(key);
    };
  }

  /** A connection that an administrator has terminated is not replaced: the database is to be dropped. */
  #reconnect(): void {
    const server = this.#primary;
    if (server === null || this.#paused || this.#refusal !== null || server.pool.isCrowded) return;
    const { pool } = server;
    for (const key of pool.displaced) {
      const [login] = this.#attended.get(key) ?? [];
      const isMissing = login !== undefined && pool.countOf(key) === 0;
      if (isMissing && pool.size + pool.waiting >= pool.limit) continue;
      pool.displaced.delete(key);
      if (!isMissing) continue;
      const kind = this.#kindOf(login, server);
      pool.acquire(kind, { state: NO_STATE }, performance.now() + LOGIN_MS).then(
        (backend) => pool.release(backend, true),
        (error: unknown) => isUnreachable(error) && pool.displaced.add(key),
      );
    }
  }

  /** Those that serve clients. */
  #pools(): BackendPool[] {
    return [...this.#servers.values(), ...this.#former].flatMap((one) => [one.pool, one.forAdmins]);
  }

  #allPools(): BackendPool[] {
    return [...this.#servers.values(), ...this.#former].flatMap(poolsOf);
  }

  /** Changes the maximum number of connections to one server. */
  resize(connections: number): void {
    this.#connections = connections;
    for (const { pool } of [...this.#servers.values(), ...this.#former]) pool.limit = connections;
  }

  /** Limits the connections of roles and databases to this worker's share. */
  useLimits(limits: readonly RouterLimit[], workers: number): void {
    this.#limits = limits.flatMap(({ connections, ...limit }) =>
      connections === undefined
        ? []
        : { ...limit, connections: Math.max(1, Math.floor(connections / workers)) },
    );
    for (const { pool } of this.#servers.values()) pool.useLimits(this.#limits);
  }

  /**
   * Holds new requests back. Passwords are still checked, so that an administrator can log in.
   * @returns true when no connection is in use; false if resume() is called before
   */
  async pause(): Promise<boolean> {
    this.#paused = true;
    for (const pool of this.#pools()) pool.vacate();
    while (this.#paused && this.#pools().some(({ size }) => size > 0)) await sleep(DRAIN_MS);
    return this.#paused;
  }

  resume(): void {
    this.#paused = false;
    for (const wake of this.#waiting) wake();
  }

  /** Stops keeping unused connections, to make room for the worker that replaces this one. */
  keepNoConnections(): void {
    this.#unusedMs = 0;
  }

  /** Uses these servers from now on. */
  use(topology: Topology): void {
    const { primary, replicas, isClosed = false, restores = 0, isUpgrading = false } = topology;
    const before = this.#primary;
    this.isLinkCut = topology.isLinkCut === true;
    this.isStandbySite = topology.isStandbySite === true;
    this.#isClosed = isClosed;
    this.#isUpgrading = isUpgrading;
    this.obstacle = topology.obstacle;
    this.#inZone = topology.inZone ?? [];
    if (restores !== this.#restores) this.builtIn = new Set();
    this.#restores = restores;
    const wanted = new Set<string>();
    const serverOf = (role: string, address: ServerAddress): Server => {
      const id = `${restores} ${idOf(role, address)}`;
      wanted.add(id);
      let server = this.#servers.get(id);
      if (server === undefined) {
        server = this.#newServer(address, role === 'primary');
        for (const key of this.#attended.keys()) server.pool.displaced.add(key);
        this.#servers.set(id, server);
      }
      return server;
    };
    this.#primary = primary === null ? null : serverOf('primary', primary);
    if (this.#primary !== before) this.#refusal = null;
    this.#replicas = replicas.map((replica) => serverOf('replica', replica));
    for (const [id, server] of this.#servers) {
      if (wanted.has(id)) continue;
      for (const pool of poolsOf(server)) pool.vacate();
      server.probe.close();
      this.#servers.delete(id);
      this.#former.add(server);
      if (!server.isPrimary) this.#withdrawn.set(server.address.member, server.address);
    }
    // Disconnect from a replaced primary: its machine may have died without closing connections.
    for (const server of this.#former)
      if (server.isPrimary && primary !== null && server.address.member !== primary.member) {
        disconnect(server);
        this.#lags = new Lags();
      }
    if (primary !== null && primary.member !== this.#tenure.member) {
      this.#tenure.ending.abort();
      this.#tenure = tenureOf(primary.member);
    }
    for (const wake of this.#waiting) wake();
  }

  /**
   * Gives the primary up: whoever waits for it, or on it, gets an error at once, and so does every
   * later request that needs it. This ends with a call without an error, or with another primary.
   */
  giveUpPrimary(refusal: ClientError | null): void {
    const probe = this.#primary?.probe;
    const isAlive =
      probe !== undefined && !probe.isInRecovery && probe.silentMs < SILENT_MS.primary;
    this.#refusal = isAlive ? null : refusal;
    if (this.#refusal === null) return;
    for (const server of [...this.#servers.values(), ...this.#former])
      if (server.isPrimary) disconnect(server);
    this.#tenure.ending.abort();
    this.#tenure = tenureOf(this.#tenure.member);
    for (const wake of this.#waiting) wake();
  }

  #newServer(given: ServerAddress, isPrimary: boolean): Server {
    const { probe } = this.#options;
    const server = newServer(given, isPrimary, this.#connections, this.#restores, probe);
    server.pool.useLimits(this.#limits);
    return server;
  }

  /**
   * Returns a connection that no other session uses. Waits while there is no server. A read gets the
   * primary if no replica will do.
   * @throws ClientError and UpstreamError, for the client
   */
  async acquire(login: Login, options: AcquireOptions): Promise<Backend> {
    const until =
      performance.now() + (login.isCheck === true ? 2 * CHECK_WAIT_MS : this.#options.waitMs);
    let last: unknown = null;
    let { need } = options;
    if (options.snapshot !== undefined && this.#withdrawn.size > 0) {
      const backend = await this.#atSnapshot(options.snapshot, login, options, until);
      if (backend !== null) return backend;
    }
    do {
      const reader = need === 'read' ? await this.#reader(options, login) : null;
      if (reader === null && this.#refusal !== null) throw this.#refusal;
      const server = reader ?? this.#primary;
      if (server === null || (this.#paused && options.isUrgent !== true)) {
        await this.#change(LOOK_MS);
        ({ need } = options);
        continue;
      }
      try {
        if (login.isCheck === true) return await this.#openForCheck(login, server);
        const kind = this.#kindOf(login, server, reader !== null && this.#primary !== null);
        const backend = await (options.isUrgent === true ? server.reserve : server.pool).acquire(
          kind,
          options,
          until,
        );
        const naming = lendName(backend, login.applicationName);
        if (naming !== null) await naming.catch(() => backend.close());
        if (!backend.retired && !backend.closed) {
          const home = homeOf(backend.member, options.home ?? null, this.#inZone);
          if (reader !== null && home.length > 0 && !options.isCommon)
            this.#guests.set(backend, home);
          return backend;
        }
        backend.close();
      } catch (error) {
        if (error === TIMED_OUT) break;
        // The primary judges a login that a replica refuses.
        const isRefused = error === REPLICA_BEHIND || this.#primary !== null;
        if (isUnreachable(error)) {
          last = error;
          if (reader !== null) reader.answers = false;
          // Retry soon, because the primary may restart without any change of the topology.
          else if (server === this.#primary) await this.#change(RETRY_MS);
        } else if (reader !== null && isRefused) need = 'write';
        else throw error;
      }
    } while (this.#mayWait(until));
    if (this.#primary === null || this.#paused || last !== null) throw this.#noServer();
    throw new ClientError('53300', 'all server connections are in use', {
      detail: `No connection became free within ${this.#options.waitMs / 1000} s.`,
      hint: 'End long transactions, or raise the limit that is reached: "connections" of the router or of its entry for the role or database, max_connections, or the CONNECTION LIMIT of the role or database.',
    });
  }

  /**
   * Returns a further connection to the same server, beyond the limit: all others may belong to
   * transactions that wait for this one.
   * @throws the refusal of a full server
   */
  acquireBeside(backend: Backend, login: Login): Promise<Backend> {
    const server = this.#serverOf.get(backend)!;
    const until = performance.now() + CHECK_WAIT_MS;
    return server.reserve.acquire(this.#kindOf(login, server, true), { state: NO_STATE }, until);
  }

  /** Whether acquire() would choose the replica of this connection. */
  async suits(backend: Backend, login: Login, options: AcquireOptions): Promise<boolean> {
    return (await this.#reader(options, login)) === this.#serverOf.get(backend);
  }

  /**
   * Connects to the server that has exported a snapshot. If replicas have left or returned since, that
   * is not the one that #reader() would choose. Returns null if none is found.
   */
  async #atSnapshot(
    id: string,
    login: Login,
    options: AcquireOptions,
    until: number,
  ): Promise<Backend | null> {
    const used = [...this.#replicas, this.#primary ?? []].flat().map(({ address }) => address);
    const away = [...this.#withdrawn.values()].filter(({ member }) => !this.addressOf(member));
    for (const address of [...used, ...away]) {
      if (!(await hasSnapshot((signal) => this.#options.probe(address, signal), id))) continue;
      if (this.#paused) break;
      const present = [...this.#servers.values()].find((one) => one.address === address);
      const server = present ?? this.#newServer(address, false);
      if (present === undefined) this.#former.add(server);
      const kind = this.#kindOf(login, server);
      // A connection of the reserve is given up at the end of its transaction.
      const pool = present?.pool ?? server.reserve;
      const backend = await pool.acquire(kind, options, until).catch(() => null);
      if (present === undefined) server.probe.close();
      if (backend !== null)
        await lendName(backend, login.applicationName)?.catch(() => backend.close());
      return backend;
    }
    return null;
  }

  #kindOf(login: Login, server: Server, hasAlternative = false): Kind {
    const { key, user, database = '', applicationName, isSuperuser } = login;
    const open: Kind['open'] = (signal) => this.#open(login, server, signal);
    return { key, user, database, applicationName, isSuperuser, hasAlternative, open };
  }

  /** The connection belongs to no pool, and release() closes it. */
  async #openForCheck(login: Login, server: Server): Promise<Backend> {
    const { pool } = server;
    if (pool.isCrowded) throw NO_ROOM;
    const waitedMs = performance.now() + this.#options.waitMs - pool.firstTimeout;
    if (pool.size >= pool.limit && waitedMs > CHECK_WAIT_MS)
      throw new ClientError('53300', 'all server connections are in use, and clients wait');
    return this.#open(login, server, AbortSignal.timeout(CHECK_WAIT_MS)).catch((error: unknown) => {
      throw isFull(error) ? NO_ROOM : error;
    });
  }

  async #open(login: Login, server: Server, signal: AbortSignal): Promise<Backend> {
    const { address, isPrimary, probe } = server;
    const connection = await connectTo({ ...address, isPrimary, probe }, login, signal);
    if (login.hidesReplicas === true && !this.#isClosed)
      connection.parameters.set('in_hot_standby', 'off');
    const backend = new Backend(connection, login.user, address.member, !isPrimary);
    backend.database = login.database ?? '';
    backend.initialName = login.applicationName;
    if (login.hasLoginTrigger === true) backend.traces = Symbol();
    this.#serverOf.set(backend, server);
    // A coordinator's own connections hold locks, whose loss it must notice before the server does.
    if (login.user === '') return backend;
    // A lost primary is replaced, whereas only a timeout ends a read on a lost replica.
    if (isPrimary) backend.keepAlive();
    const [{ senders }, { pid }] = [server, connection];
    backend.senders = senders.set(pid, backend);
    const forget = (): boolean => senders.get(pid) === backend && senders.delete(pid);
    backend.onClosed(() =>
      backend.senderPid === 0 ? forget() : setTimeout(forget, SENDER_MS).unref(),
    );
    return backend;
  }

  /** Whether the topology has a primary, even one that is given up. */
  get namesPrimary(): boolean {
    return this.#primary !== null;
  }

  /** The primary, as a login connects to it. */
  get primary(): Target | null {
    const server = this.#primary;
    return server && { ...server.address, isPrimary: true, probe: server.probe };
  }

  get hasReplicas(): boolean {
    return this.#replicas.length > 0;
  }

  get expectsPrimary(): boolean {
    return !this.#isClosed && this.#refusal === null;
  }

  /** How long clients are held for the major upgrade in progress; 0 if there is none. */
  get upgradeWaitMs(): number {
    return this.#isUpgrading ? this.#options.waitMs : 0;
  }

  get isPaused(): boolean {
    return this.#paused;
  }

  /** The address of a member that gets requests. */
  addressOf(member: string): ServerAddress | undefined {
    return [...this.#servers.values()].find(({ address }) => address.member === member)?.address;
  }

  /** All open connections. */
  get backends(): Backend[] {
    return this.#pools().flatMap(({ backends }) => backends);
  }

  /** Opens a connection that is not shared. */
  async connectToPrimary(login: Login): Promise<DedicatedConnection> {
    const until = performance.now() + this.#options.waitMs;
    do {
      if (this.#refusal !== null) throw this.#refusal;
      const { primary } = this;
      if (primary !== null && !this.#paused) {
        const { signal: replaced } = this.#tenure.ending;
        try {
          return { connection: await connectTo(primary, login, replaced), replaced };
        } catch (error) {
          if (!replaced.aborted) throw error;
        }
      } else await this.#change(LOOK_MS);
    } while (this.#mayWait(until));
    throw this.#noServer();
  }

  /**
   * The session is outside a transaction: others may take its connection.
   * @param hasRun false if only the router's own queries have run since the last call
   * @param isKept whether the session keeps the connection until it calls this again
   */
  rests(backend: Backend, hasRun = true, isKept = false): void {
    const server = this.#serverOf.get(backend);
    if (server === undefined) return;
    if (hasRun) server.transactions += 1;
    if (isKept) return;
    if (!server.reserve.has(backend) && !server.forAdmins.has(backend)) server.pool.rests(backend);
    else void backend.user?.yieldBackend();
  }

  /** Takes back a connection, which is closed if it is not usable. */
  release(backend: Backend, usable: boolean): void {
    this.#guests.delete(backend);
    const server = this.#serverOf.get(backend);
    if (server === undefined) return;
    const pool = server.pool.has(backend)
      ? server.pool
      : poolsOf(server).find((one) => one.has(backend));
    if (pool === undefined) backend.terminate();
    else pool.release(backend, usable && !this.#former.has(server));
  }

  /** Durability.confirm() on the server of a connection. */
  confirm(backend: Backend, written: Lsn | null = null): Promise<void> | undefined {
    return this.#serverOf.get(backend)!.durability.confirm(backend, written);
  }

  /** A server that is shutting down accepts no login, although its old connections may still work. */
  async acceptsLogins(backend: Backend): Promise<boolean> {
    const { address } = this.#serverOf.get(backend)!;
    try {
      (await this.#options.probe(address, AbortSignal.timeout(CHECK_WAIT_MS))).destroy();
      return true;
    } catch (error) {
      return !isUnreachable(error);
    }
  }

  /**
   * Returns a WAL position that covers all commits made before this call. Waits while there is no
   * primary.
   * @throws ClientError
   */
  async position(): Promise<Lsn> {
    const until = performance.now() + this.#options.waitMs;
    do {
      if (this.#refusal !== null) throw this.#refusal;
      const position = this.#primary && (await positionOf(this.#primary).catch(() => null));
      if (position !== null) return position;
      await this.#change(RETRY_MS);
    } while (this.#mayWait(until));
    throw this.#noServer();
  }

  /**
   * Whether a server for this need answers now. One that refuses the router's login answers, too. A
   * primary that is in recovery does not.
   */
  async answers(need: Need): Promise<boolean> {
    const asked = [this.#primary ?? [], need === 'read' ? this.#replicas : []].flat();
    const answered = asked.map((server) =>
      positionOf(server).then(
        () => true,
        (error: unknown) => error instanceof PgorbitError && !isUnreachable(error),
      ),
    );
    return (await Promise.all(answered)).includes(true);
  }

  /** For the command SHOW SERVERS. */
  table(): Table {
    return [...this.#servers.values()].map(rowOf);
  }

  /**
   * Asks the primary, or else a replica. Retries while none answers, and throws the last error.
   * @param waitsForRoom is asked again and again while the servers are full
   */
  facts(query: FactsQuery, waitsForRoom?: () => boolean): Promise<LoginFacts> {
    return this.#ask((probe) => probe.facts(query), waitsForRoom);
  }

  /** Whether the user has the role, directly or not. Waits like facts(). */
  isMember(user: string, role: string): Promise<boolean> {
    return this.#ask((probe) => probe.isMember(user, role));
  }

  /** Whether a word in pg_hba.conf that begins with a slash matches the name. Waits like facts(). */
  matches(word: string, name: string): Promise<boolean> {
    return this.#ask((probe) => probe.matches(word, name));
  }

  async #ask<T>(
    question: (probe: Probe) => Promise<T>,
    waitsForRoom = (): boolean => true,
  ): Promise<T> {
    const began = performance.now();
    let until = began + Math.min(this.#options.waitMs, LOGIN_MS);
    let last: unknown = null;
    do {
      const all = [this.#primary ?? [], this.#replicas].flat();
      let refusal: unknown = null;
      const isLost = ({ probe }: Server): number => Number(probe.isLost);
      for (const { probe } of all.sort((a, b) => isLost(a) - isLost(b)))
        try {
          return await question(probe);
        } catch (error) {
          // Data exceptions, such as an invalid pattern, would be the same everywhere.
          if (error instanceof UpstreamError && error.state.startsWith('22')) throw error;
          if (isFull(error)) refusal = error;
          last = error;
        }
      if (refusal !== null) {
        if (!waitsForRoom()) throw refusal;
        until = began + this.#options.waitMs;
      }
      await this.#change(refusal === null ? RETRY_MS : RETRY_FULL_MS);
    } while (this.#mayWait(until));
    throw last ?? new ClientError('57P03', 'no server is available');
  }

  async close(): Promise<void> {
    const stopped = this.#life.stop();
    this.#tenure.ending.abort();
    this.use({ primary: null, replicas: [] });
    for (const pool of this.#allPools()) pool.close();
    for (const { durability } of this.#former) durability.close();
    await stopped;
  }

  /**
   * The replica that the session has used before, or else the one with the least load and lag; null
   * if none will do.
   */
  async #reader(
    { after, member, home, isCommon }: AcquireOptions,
    login: Login,
  ): Promise<Server | null> {
    const near = this.#replicas.filter(
      (one) =>
        serves(one, login, this.#options.maxLagMs) &&
        (after === null || isComparable(one, this.#primary)),
    );
    if (isCommon === true)
      return near.sort((a, b) => (a.address.member < b.address.member ? -1 : 1))[0] ?? null;
    const fit = preferZone(near, this.#inZone).sort((a, b) => burdenOf(a) - burdenOf(b));
    const best =
      fit.find((one) => one.address.member === home && keepsUp(one)) ??
      fit.find(({ address }) => address.member === member) ??
      fit[0];
    if (best === undefined) return null;
    if (after !== null && best.position < after) await update(best);
    if (after !== null && best.position < after) return null;
    if (member !== null && member !== best.address.member) await catchUp(best, this.#primary);
    return this.#replicas.includes(best) ? best : null;
  }

  async #pollLags(): Promise<void> {
    const primary = this.#primary;
    if (this.builtIn.size === 0 && primary !== null)
      this.builtIn = await primary.probe.builtInFunctions();
    if (this.#replicas.length === 0) return;
    await this.#lags.measure(primary, this.#replicas, this.#options.maxLagMs);
    const back = new Set(this.#replicas.filter(keepsUp).map(({ address }) => address.member));
    for (const [backend, home] of this.#guests) {
      // The session moves before its next transaction.
      backend.retired ||= home.some((member) => back.has(member));
      if (backend.retired || backend.closed) this.#guests.delete(backend);
    }
  }

  /** @throws ClientError if the router stops */
  #mayWait(until: number): boolean {
    if (this.#life.stopping) throw new ClientError('57P01', 'the router is shutting down');
    return performance.now() < until;
  }

  #noServer(): ClientError {
    return new ClientError('57P03', 'no server is available', {
      detail: `The router ${this.#paused ? 'is paused, and ' : ''}waited ${this.#options.waitMs / 1000} s.`,
      ...(this.#isUpgrading && {
        hint: 'The major version of PostgreSQL is being changed. Nothing was executed: try again.',
      }),
    });
  }

  /** Waits until the servers have changed, for `ms` at most. */
  #change(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake);
        clearTimeout(timer);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      this.#waiting.add(wake);
    });
  }
}
