/** Accepts the clients of one endpoint (port) of a router, and starts their sessions. */
import type { Socket } from 'node:net';
import type { CancelKeys, OwnProcess } from '../wire/cancel.ts';
import type { ScramKeys } from '../wire/scram.ts';
import { forwardMessages } from '../wire/forward.ts';
import { ClientError, ServerConnection } from '../wire/server.ts';
import { ADMIN_DATABASE, administer, type Administered } from './admin.ts';
import type { Table } from './admin-tables.ts';
import type { Outage } from './login/outage.ts';
import { sleep } from '../system/lifecycle.ts';
import { commandComplete, errorResponse } from '../wire/backend.ts';
import type { Backends, Consistency, Endpoint } from './session/backends.ts';
import { serverErrorOf, TERMINATED } from './client-errors.ts';
import type { ClientLogin } from './login/login.ts';
import type { Logins } from './login/logins.ts';
import { Meter, newTotals, type Totals } from './session/meter.ts';
import type { Seats } from './login/seats.ts';
import type { Servers } from './servers/servers.ts';
import { ReadOnlyStatements } from './sql/read-only.ts';
import { NO_STATE } from './session/session-state.ts';
import { Session } from './session/session.ts';

export interface ListenerOptions {
  servers: Servers;
  endpoint: Endpoint;
  consistency: Consistency;
  logins: Logins;
  /** Refuses new clients while no server can be reached. */
  outage?: Outage;
  /** The cancel keys issued to this worker's clients. */
  cancelKeys: CancelKeys;
  seats: Pick<Seats, 'enter' | 'leave'>;
  /** Calls that go through the supervisor, because they involve all workers. */
  workers: {
    cancel(key: Buffer): Promise<void>;
    cancelOwn(own: OwnProcess): Promise<boolean>;
  };
  /** What the commands in the database `pgorbit` act on. */
  administered: Administered;
  /** Executes ALTER SYSTEM DMA on behalf of an authenticated user. */
  carryOut?: ((statement: string, user: string, keys: ScramKeys) => Promise<void>) | undefined;
}

const KEPT_LOGINS = 1_000;
const YOUNG_MS = 3_000;
const CLOSING_MS = 50;
/** What psql and drivers need to know about the server before they send a command. */
const ADMIN_PARAMETERS = {
  server_version: '15.0 (pgorbit)',
  server_encoding: 'UTF8',
  client_encoding: 'UTF8',
  DateStyle: 'ISO, MDY',
  integer_datetimes: 'on',
  standard_conforming_strings: 'on',
};
const ANY_STATE = { state: NO_STATE, after: null, member: null };

export class Listener {
  readonly #options: ListenerOptions;
  /** `since` is performance.now() at the login. */
  readonly #sessions = new Map<
    Session,
    { login: ClientLogin; pid: number; address: string; since: number }
  >();
  /** Caches which statements are read-only, for each Login.key. */
  readonly #readOnly = new Map<string, ReadOnlyStatements>();
  readonly #totals = new Map<string, Totals>();
  /** All client sockets, including those that have no session. */
  readonly #sockets = new Set<Socket>();

  constructor(options: ListenerOptions) {
    this.#options = options;
  }

  /** For the command SHOW CLIENTS. */
  clients(): Table {
    return [...this.#sessions].map(([session, { login, pid, address }]) => ({
      user: login.user,
      database: login.database,
      address,
      endpoint: this.#options.endpoint,
      member: session.backend?.member ?? null,
      state: session.isWaiting ? 'waiting' : session.conversation.isBusy ? 'active' : 'idle',
      pid,
      application_name: login.startup['application_name'] ?? '',
      wait_us: Math.round(session.meter.waited),
    }));
  }

  /** For the command SHOW STATS. */
  totals(): Table {
    return [...this.#totals].map(([database, totals]) => ({ database, ...totals }));
  }

  /** How many clients are connected, and have no session. */
  get others(): number {
    return Math.max(0, this.#sockets.size - this.#sessions.size);
  }

  /**
   * Terminates each session as soon as it is outside a transaction, and the rest after `drainMs`. A
   * session younger than YOUNG_MS is spared meanwhile, so that it can run its first statements.
   */
  async close(drainMs = 0): Promise<void> {
    const until = performance.now() + drainMs;
    while (this.#sockets.size > 0 && performance.now() < until) {
      for (const [session, { since }] of this.#sessions)
        if (performance.now() - since > YOUNG_MS) session.endWhenAtRest(TERMINATED);
      await sleep(CLOSING_MS);
    }
    for (const session of this.#sessions.keys()) session.end(TERMINATED);
    if (this.#sockets.size > 0) await sleep(CLOSING_MS);
    for (const socket of this.#sockets) socket.destroy();
  }

  accept(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on('close', () => this.#sockets.delete(socket));
    void this.#logIn(socket);
  }

  async #logIn(socket: Socket): Promise<void> {
    const client = new ServerConnection(socket);
    try {
      const { logins, outage, endpoint, workers } = this.#options;
      const login = await logins.accept(client, socket, {
        admit: async (given) => {
          if (given.get('database') !== ADMIN_DATABASE) await outage?.admit(endpoint);
        },
        cancelKeys: workers,
        // Without a replica, the read endpoint uses the primary, and must refuse writes there too.
        ...(endpoint === 'read' && { settings: { default_transaction_read_only: 'on' } }),
      });
      if (login === null) client.close();
      else await this.#begin(client, login, socket);
    } catch (error) {
      await client.write(errorResponse({ ...serverErrorOf(error), severity: 'FATAL' }));
      client.close();
    }
  }

  async #begin(client: ServerConnection, login: ClientLogin, socket: Socket): Promise<void> {
    const { seats, cancelKeys, administered, endpoint, servers } = this.#options;
    const { user, database, facts } = login;
    const { isSuperuser } = facts;
    // For a member of pg_monitor, a real database of that name comes first.
    if (database === ADMIN_DATABASE && (isSuperuser || (facts.monitors && !facts.hasDatabase))) {
      await client.welcome(ADMIN_PARAMETERS);
      return administer(client, administered, isSuperuser);
    }
    if (!(await seats.enter())) throw new ClientError('53300', 'sorry, too many clients already');
    if (socket.destroyed) return seats.leave();
    socket.on('close', () => seats.leave());
    if ('replication' in login.startup) return this.#replicate(client, login);
    login.hidesReplicas = endpoint === 'split';
    const backends = this.#backendsFor(login);
    // Acquire a connection now, so that a missing database or privilege makes the login fail.
    const usesPrimary = endpoint === 'write' || (endpoint === 'split' && servers.hasPrimary);
    const backend = await backends.acquire({ ...ANY_STATE, need: usesPrimary ? 'write' : 'read' });
    login.hasBegun = true;
    let session: Session | null = null;
    const terminate = (): void => session?.terminate();
    const key = cancelKeys.issue(client.minor, async () => session?.cancel(), {
      user,
      isSuperuser,
      terminate,
    });
    await client.welcome(Object.fromEntries(backend.parameters), key);
    if (client.closed) {
      cancelKeys.revoke(key);
      return backends.release(backend, true);
    }
    if (!this.#totals.has(database)) this.#totals.set(database, newTotals());
    const meter = new Meter(this.#totals.get(database)!);
    session = new Session(client.detach(), backends, backend, meter);
    const address = socket.remoteAddress ?? '';
    this.#sessions.set(session, {
      login,
      pid: key.readInt32BE(),
      address,
      since: performance.now(),
    });
    socket.once('close', () => {
      cancelKeys.revoke(key);
      this.#sessions.delete(session!);
    });
  }

  /** A replication client gets a dedicated connection to the primary. */
  async #replicate(client: ServerConnection, login: ClientLogin): Promise<void> {
    const server = await this.#options.servers.connectToPrimary(login.plain);
    const { cancelKeys } = this.#options;
    const key = cancelKeys.issue(client.minor, () => server.cancel());
    await client.welcome(Object.fromEntries(server.parameters), key);
    const [one, other] = [client.detach(), server.detach()];
    try {
      await Promise.race([forwardMessages(one, other), forwardMessages(other, one)]);
    } finally {
      cancelKeys.revoke(key);
      one.socket.destroySoon();
      other.socket.destroySoon();
    }
  }

  #backendsFor(login: ClientLogin): Backends {
    const { servers, endpoint, consistency, carryOut, workers } = this.#options;
    const { user, keys } = login;
    let readOnly = this.#readOnly.get(login.key);
    if (readOnly === undefined) {
      if (this.#readOnly.size >= KEPT_LOGINS) this.#readOnly.clear();
      readOnly = new ReadOnlyStatements();
      this.#readOnly.set(login.key, readOnly);
    }
    return {
      endpoint,
      consistency,
      readOnly,
      acquire: (wish) => servers.acquire(login, wish),
      rests: (backend) => servers.rests(backend),
      release: (backend, usable) => servers.release(backend, usable),
      borrow: (need) => async (sql) => {
        const backend = await servers.acquire(login, { ...ANY_STATE, need });
        return backend.run(sql).finally(() => servers.release(backend, true));
      },
      expectsPrimary: () => servers.expectsPrimary,
      position: () => servers.position(),
      isUserDefined: (name) => !servers.builtIn.has(name),
      requirePassword: () => login.requirePassword(),
      aim: async (pid, signal, hasOtherRole) => {
        const rights = hasOtherRole ? null : await login.reach();
        // A user may always cancel its own statements.
        const own = { pid, user, ...rights };
        if (rights === null && signal === 'terminate') return null;
        if (!(await workers.cancelOwn({ ...own, signal: 'none' }))) return null;
        return () => void workers.cancelOwn({ ...own, signal }).catch(() => undefined);
      },
      carryOut: async (statement) => {
        if (carryOut === undefined)
          throw new ClientError('0A000', "this session can't change the cluster");
        await carryOut(statement, user, keys);
        return commandComplete('ALTER SYSTEM');
      },
    };
  }
}
