/** Authenticates the clients of one endpoint (port) of a router, and starts their sessions. */
import type { Socket } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import type { RemoteTls } from '../wire/remote-tls.ts';
import type { CancelKeys, OwnProcess } from '../wire/cancel.ts';
import type { ScramKeys } from '../wire/scram.ts';
import { forwardMessages } from '../wire/forward.ts';
import { ClientError, ServerConnection } from '../wire/server.ts';
import { admission, type AccessRules } from './access.ts';
import { ADMIN_DATABASE, administer, type Administered, type Table } from './admin.ts';
import type { Outage } from './outage.ts';
import type { Users } from './users.ts';
import { sleep } from '../system/lifecycle.ts';
import { commandComplete, errorResponse } from '../wire/backend.ts';
import { canceledBy, cancelResult } from './cluster-statement.ts';
import { loginOf } from './login.ts';
import type { Login, Servers } from './servers.ts';
import { ReadOnlyStatements } from './read-only.ts';
import { NO_STATE } from './session-state.ts';
import { serverErrorOf, Session, type Backends, type Consistency } from './session.ts';

/** `split` sends reads to replicas, and all else to the primary. */
export type Endpoint = 'write' | 'read' | 'split';

export interface ListenerOptions {
  servers: Servers;
  endpoint: Endpoint;
  consistency: Consistency;
  users: Users;
  /** Decides who may try to log in; by default everybody. */
  access?: AccessRules;
  /** Refuses new clients while no server can be reached. */
  outage?: Outage;
  /** Offers TLS to clients. */
  tls?: SecureContextOptions | undefined;
  /** Refuses clients without TLS. */
  requireTls?: boolean;
  /** How servers on other machines are verified. */
  remoteTls?: RemoteTls | undefined;
  /** The cancel keys issued to this worker's clients. */
  cancelKeys: CancelKeys;
  /** Calls that go through the supervisor, because they involve all workers. */
  workers: {
    enter(): Promise<boolean>;
    leave(): void;
    cancel(key: Buffer): Promise<void>;
    cancelOwn(own: OwnProcess): Promise<boolean>;
  };
  /** What the commands in the database `pgorbit` act on. */
  administered: Administered;
  /** Executes ALTER SYSTEM DMA on behalf of an authenticated user. */
  carryOut?: ((statement: string, user: string, keys: ScramKeys) => Promise<void>) | undefined;
}

const KEPT_LOGINS = 1_000;
/** What psql and drivers need to know about the server before they send a command. */
const ADMIN_PARAMETERS = {
  server_version: '15.0 (pgorbit)',
  server_encoding: 'UTF8',
  client_encoding: 'UTF8',
  DateStyle: 'ISO, MDY',
  integer_datetimes: 'on',
  standard_conforming_strings: 'on',
};

export class Listener {
  readonly #options: ListenerOptions;
  /** `since` is performance.now() at the login. */
  readonly #sessions = new Map<
    Session,
    { user: string; database: string; address: string; since: number }
  >();
  /** Caches which statements are read-only, for each Login.key. */
  readonly #readOnly = new Map<string, ReadOnlyStatements>();
  /** All client sockets, including those that have no session. */
  readonly #sockets = new Set<Socket>();

  constructor(options: ListenerOptions) {
    this.#options = options;
  }

  /** For the command SHOW CLIENTS. */
  clients(): Table {
    return [...this.#sessions].map(([session, { user, database, address }]) => ({
      user,
      database,
      address,
      endpoint: this.#options.endpoint,
      member: session.backend?.member ?? null,
      state: session.isWaiting ? 'waiting' : session.conversation.isBusy ? 'active' : 'idle',
    }));
  }

  /** New clients are offered this certificate. */
  useTls(tls: SecureContextOptions | undefined): void {
    this.#options.tls = tls;
  }

  /**
   * Terminates each session as soon as it is outside a transaction, and the rest after `drainMs`. A
   * session younger than YOUNG_MS is spared meanwhile, so that it can run its first statements.
   */
  async close(drainMs = 0): Promise<void> {
    const until = performance.now() + drainMs;
    while (this.#sockets.size > 0 && performance.now() < until) {
      for (const [session, { since }] of this.#sessions)
        if (performance.now() - since > YOUNG_MS) session.endWhenAtRest(SHUTDOWN);
      await sleep(CLOSING_MS);
    }
    for (const session of this.#sessions.keys()) session.end(SHUTDOWN);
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
      const { users, access, outage, endpoint, tls, requireTls = false } = this.#options;
      const parameters = await client.handshake({
        users,
        tls,
        requireTls,
        admit: async (given, isEncrypted) => {
          if (given.get('database') !== ADMIN_DATABASE) await outage?.admit(endpoint);
          await admission(access, socket)(given, isEncrypted);
        },
        cancelKeys: this.#options.workers,
      });
      if (parameters === null) client.close();
      else await this.#begin(client, parameters, socket);
    } catch (error) {
      await client.write(errorResponse({ ...serverErrorOf(error), severity: 'FATAL' }));
      client.close();
    }
  }

  async #begin(
    client: ServerConnection,
    parameters: Map<string, string>,
    socket: Socket,
  ): Promise<void> {
    const { workers, cancelKeys, users, administered } = this.#options;
    const user = parameters.get('user') ?? '';
    const database = parameters.get('database') ?? user;
    if (database === ADMIN_DATABASE && (await users.isSuperuser(user))) {
      await client.welcome(ADMIN_PARAMETERS);
      return administer(client, administered);
    }
    if (!(await workers.enter())) throw new ClientError('53300', 'sorry, too many clients already');
    if (socket.destroyed) return workers.leave();
    socket.on('close', workers.leave);
    const login = this.#loginOf(parameters, client.keys);
    if (parameters.has('replication')) return this.#replicate(client, login);
    const backends = this.#backendsFor(login, client.keys);
    // Acquire a connection now, so that a missing database or privilege makes the login fail.
    const backend = await backends.acquire({
      need: this.#options.endpoint === 'write' ? 'write' : 'read',
      state: NO_STATE,
      after: null,
      member: null,
    });
    let session: Session | null = null;
    const key = cancelKeys.issue(client.minor, async () => session?.cancel(), user);
    await client.welcome(Object.fromEntries(backend.parameters), key);
    if (client.closed) {
      cancelKeys.revoke(key);
      return backends.release(backend, true);
    }
    session = new Session(client.detach(), backends, backend);
    this.#sessions.set(session, {
      user,
      database,
      address: socket.remoteAddress ?? '',
      since: performance.now(),
    });
    socket.once('close', () => {
      cancelKeys.revoke(key);
      this.#sessions.delete(session!);
    });
  }

  /** A replication client gets a dedicated connection to the primary. */
  async #replicate(client: ServerConnection, login: Login): Promise<void> {
    const server = await this.#options.servers.connectToPrimary(login);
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

  #backendsFor(login: Login, keys: ScramKeys | null): Backends {
    const { servers, endpoint, consistency, carryOut, workers } = this.#options;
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
      check: (traits) =>
        readOnly.check(traits, async (sql) => {
          const wish = { need: 'read', state: NO_STATE, after: null, member: null } as const;
          const backend = await servers.acquire(login, wish);
          return backend.run(sql).finally(() => servers.release(backend, true));
        }),
      position: () => servers.position(),
      isUserDefined: (name) => !servers.builtIn.has(name),
      carryOut: async (statement) => {
        const pid = canceledBy(statement);
        if (pid !== null) return cancelResult(await workers.cancelOwn({ pid, user: login.user }));
        if (carryOut === undefined || keys === null)
          throw new ClientError('0A000', "this session can't change the cluster");
        await carryOut(statement, login.user, keys);
        return commandComplete('ALTER SYSTEM');
      },
    };
  }

  #loginOf(parameters: Map<string, string>, keys: ScramKeys | null): Login {
    const { remoteTls, endpoint } = this.#options;
    // Without a replica, the read endpoint uses the primary, and must refuse writes there too.
    const settings = endpoint === 'read' ? { default_transaction_read_only: 'on' } : {};
    return loginOf(parameters, keys, remoteTls, settings);
  }
}

const SHUTDOWN = {
  code: '57P01',
  message: 'terminating connection due to administrator command',
};
const YOUNG_MS = 3_000;
const CLOSING_MS = 50;
