/**
 * Opens the server connections of a client that has logged in. Each begins as the first one did,
 * even if the password or the settings of the role and the database have changed since.
 */
import { parseDataRow } from '../../wire/backend.ts';
import {
  ClientConnection,
  LoginWaits,
  UpstreamError,
  type ConnectOptions,
} from '../../wire/client.ts';
import { query as queryMessage } from '../../wire/frontend.ts';
import type { RemoteTls } from '../../wire/remote-tls.ts';
import { parseVerifier, type ScramKeys } from '../../wire/scram.ts';
import { ClientError } from '../../wire/server.ts';
import {
  formerDefaults,
  INITIAL_SQL,
  type FactsQuery,
  type InitialSettings,
  type LoginFacts,
} from './login-facts.ts';
import { isUnreachable } from '../servers/refusals.ts';
import {
  NO_ROOM,
  REPLICA_BEHIND,
  type Login,
  type Servers,
  type Target,
} from '../servers/servers.ts';
import type { Tunnels } from './tunnel.ts';
import type { Ways } from './ways.ts';

export interface LoginOptions {
  servers: Pick<Servers, 'facts' | 'addressOf'>;
  /** How servers on other machines are verified. */
  remoteTls?: RemoteTls | undefined;
  /** Without them, a session whose password has changed gets no new connection. */
  tunnels?: Tunnels | undefined;
  /** Without them, a server's refusal of the router's address is final. */
  ways?: Ways;
}

/**
 * The logins with equal startup parameters except application_name, for which the servers have
 * looked up equal facts.
 */
export interface Generation {
  key: string;
  facts: LoginFacts;
  /** False if no server has answered at the login, so that `facts` are earlier ones. */
  isCurrent: boolean;
  /** Whether the facts have changed since. No new login joins the generation then. */
  isOver: boolean;
  initial: InitialSettings | null;
}

const CONNECT_MS = 10_000;
/** Less than the agent waits for its check. */
const CHECK_CONNECT_MS = 2_000;

export function queryOf(startup: ReadonlyMap<string, string>): FactsQuery {
  const user = startup.get('user') ?? '';
  const choosesRole = /role/i.test(`${[...startup.keys()].join()} ${startup.get('options') ?? ''}`);
  return { user, database: startup.get('database') || user, choosesRole };
}

/**
 * The client's application_name, if SET gives it the same value as a login does. PostgreSQL shortens
 * and escapes other names, so that their clients share no connections.
 */
export function portableName(startup: Readonly<Record<string, string>>): string | undefined {
  const { application_name: name = '' } = startup;
  return /^[ -~]{0,63}$/.test(name) ? name : undefined;
}

export class ClientLogin implements Login {
  readonly key: string;
  readonly applicationName: string | undefined;
  readonly user: string;
  readonly database: string;
  /** The client's startup parameters. */
  readonly startup: Readonly<Record<string, string>>;
  readonly keys: ScramKeys;
  hidesReplicas = false;
  hasLoginTrigger = false;
  isCheck = false;
  /** Whether a server has accepted the session. Until then, only its own keys are used. */
  hasBegun = false;
  readonly #options: LoginOptions;
  readonly #query: FactsQuery;
  readonly #generation: Generation;

  constructor(
    options: LoginOptions,
    startup: Record<string, string>,
    keys: ScramKeys,
    generation: Generation,
  ) {
    this.#options = options;
    this.#query = queryOf(new Map(Object.entries(startup)));
    this.#generation = generation;
    this.key = generation.key;
    this.applicationName = portableName(startup);
    this.user = this.#query.user;
    this.database = this.#query.database;
    this.startup = startup;
    this.keys = keys;
  }

  get facts(): LoginFacts {
    return this.#generation.facts;
  }

  get isSuperuser(): boolean {
    return this.facts.isSuperuser;
  }

  /** Connects without looking at the facts. */
  get plain(): Login {
    const { key, user } = this;
    return { key, user, connect: (server, signal) => this.#open(server, [], signal) };
  }

  /** The facts are read before and after, so that they are those which the server has looked up. */
  async connect(server: Target, signal: AbortSignal): Promise<ClientConnection> {
    const generation = this.#generation;
    for (let before = await this.#factsOn(server); before !== null;) {
      const connection = await this.#openUnder(before, server, signal);
      try {
        const after = await this.#factsOn(server);
        if (after?.print === before.print) {
          // The check never needs these settings, and a lock could keep their query waiting.
          if (after.print === generation.facts.print && !this.isCheck)
            generation.initial ??= await readInitial(connection, signal);
          return connection;
        }
        before = after;
        connection.destroy();
      } catch (error) {
        connection.destroy();
        throw error;
      }
    }
    return this.#open(server, [], signal);
  }

  async #openUnder(
    now: LoginFacts,
    server: Target,
    signal: AbortSignal,
  ): Promise<ClientConnection> {
    if (!this.hasBegun) return this.#open(server, [], signal);
    const { facts, initial } = this.#generation;
    const options = formerDefaults(facts.defaults, now.defaults, initial ?? {});
    try {
      if (this.#opens(now)) return await this.#open(server, options, signal);
    } catch (error) {
      // The password has just changed.
      if (!(error instanceof UpstreamError) || error.state !== '28P01') throw error;
    }
    return this.#open(server, options, signal, true);
  }

  /** Whose sessions the client may signal now, besides its own. Null if it may have another role. */
  async reach(): Promise<{ reach?: 'all' | 'no superusers' } | null> {
    if (this.#query.choosesRole || this.facts.defaults.has('role')) return null;
    const { identity, isSuperuser, signals } = await this.#options.servers.facts(this.#query);
    if (identity !== this.facts.identity) return null;
    return isSuperuser ? { reach: 'all' } : signals ? { reach: 'no superusers' } : {};
  }

  /**
   * For a session whose server process an administrator has terminated. Together with a new
   * password, that is how a client is locked out.
   * @throws ClientError
   */
  async requirePassword(): Promise<void> {
    if (!this.#opens(await this.#options.servers.facts(this.#query))) throw this.#changed();
  }

  /** @returns null if the server refuses the router's own account, as when it is full */
  async #factsOn({ probe, isPrimary }: Target): Promise<LoginFacts | null> {
    const generation = this.#generation;
    const now = await probe.facts(this.#query).catch((error: unknown) => {
      if (isUnreachable(error)) throw error;
      return null;
    });
    if (!generation.isCurrent && !this.hasBegun) {
      if (now !== null) Object.assign(generation, { facts: now, isCurrent: true });
      return now;
    }
    if (now === null || now.print === generation.facts.print) return now;
    const newest = isPrimary ? now : await this.#options.servers.facts(this.#query);
    if (newest.print !== now.print) throw REPLICA_BEHIND;
    generation.isOver = true;
    if (this.hasBegun) this.#requireIdentity(now);
    return now;
  }

  #requireIdentity({ identity }: LoginFacts): void {
    if (identity !== this.facts.identity)
      throw new ClientError('28000', 'the role or database of this session was dropped or renamed');
  }

  /** Whether the client's keys are still those of the role's password. */
  #opens({ verifier }: LoginFacts): boolean {
    return (
      verifier?.startsWith('SCRAM') === true &&
      parseVerifier(verifier).serverKey.equals(this.keys.serverKey)
    );
  }

  #changed(): ClientError {
    return new ClientError('28P01', `the password of user "${this.user}" has changed`, {
      hint: 'Connect again with the new password.',
    });
  }

  /** @param options are overridden by the client's own */
  async #open(
    server: Target,
    options: string[],
    signal: AbortSignal,
    needsCertificate = false,
  ): Promise<ClientConnection> {
    const { user, startup } = this;
    const { remoteTls, tunnels, ways } = this.#options;
    const { application_name: applicationName = '', options: own = [] } = startup;
    const common = {
      user,
      applicationName,
      parameters: {
        ...startup,
        ...(options.length > 0 && { options: options.concat(own).join(' ') }),
      },
      timeoutMs: CONNECT_MS,
      ...(this.isCheck && { timeoutMs: CHECK_CONNECT_MS, lateLogins: server.lateLogins }),
    } satisfies Partial<ConnectOptions>;
    const { host, port } = server;
    if (!needsCertificate) {
      const usual = { ...common, host, port, keys: this.keys, remoteTls };
      const opening =
        ways?.connect(server, usual, signal) ?? ClientConnection.connect(usual, signal);
      return opening.catch((error: unknown) => {
        throw error instanceof LoginWaits ? NO_ROOM : error;
      });
    }
    if (tunnels === undefined) throw this.#changed();
    return ClientConnection.connect(
      { ...common, ...tunnels.optionsFor(server, user) },
      signal,
    ).catch((error: unknown) => {
      // The server may have no router beside it, or may not accept the certificate.
      throw error instanceof UpstreamError && !error.state.startsWith('28')
        ? error
        : this.#changed();
    });
  }
}

/** @returns null if the query fails, as under a very short statement_timeout */
async function readInitial(
  connection: ClientConnection,
  signal: AbortSignal,
): Promise<InitialSettings | null> {
  const cut = (): void => connection.destroy();
  signal.addEventListener('abort', cut);
  try {
    connection.write(
      queryMessage(`set transaction isolation level read committed; ${INITIAL_SQL}`),
    );
    let found: InitialSettings | null = null;
    for (;;) {
      const { type, payload } = await connection.next();
      if (type === 'Z') return found;
      if (type === 'D')
        found = JSON.parse(Buffer.from(parseDataRow(payload)[0]!, 'hex').toString());
    }
  } finally {
    signal.removeEventListener('abort', cut);
  }
}
