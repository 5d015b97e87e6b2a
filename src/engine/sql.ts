/**
 * A connection to one server for the agent's own statements. It is opened on first use, and
 * reopened if it was lost.
 */
import { connect } from 'node:net';
import { isAbsolute, join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { Client, DatabaseError, escapeLiteral, type ClientConfig } from 'pg';
import { errnoOf, PgorbitError, type ErrorReport } from '../system/errors.ts';
import { sslRequest } from '../wire/frontend.ts';
import { tlsTo, type RemoteTls } from '../wire/remote-tls.ts';
import { cut, login } from './login.ts';
import { dialled, lookupHost } from '../system/addresses.ts';

export interface SqlTarget {
  /** An address, or the folder of a Unix socket. */
  host: string;
  port: number;
  user: string;
  password: string;
  /** The default is `postgres`. */
  database?: string;
  /** The default is 2000. */
  connectTimeoutMs?: number;
  /** How TLS is used if the server is on another machine. By default it is not used. */
  remoteTls?: RemoteTls | undefined;
  /** With these options, TLS is required, and `remoteTls` is ignored. */
  tls?: ConnectionOptions | undefined;
  /** Accept a server that asks for the password in another way than SCRAM, or not at all. */
  anyMethod?: boolean | undefined;
  /** Further settings of the session, such as `jit=off`. */
  settings?: readonly string[];
  /** Connect like any other client, with the settings that the role and the database have. */
  plain?: boolean;
}

export interface QueryOptions {
  /** How long to wait for the result before the connection is closed. The default is 5000. */
  timeoutMs?: number;
  /** Keeps the statement prepared under this name, so that the server plans it only once. */
  name?: string;
}

const CONNECT_TIMEOUT_MS = 2_000;
const QUERY_TIMEOUT_MS = 5_000;
const CLOSE_TIMEOUT_MS = 1_000;

/**
 * The settings of pgorbit's own sessions. They are sent in the startup packet, so that they
 * override ALTER ROLE, ALTER DATABASE and the server's configuration.
 */
export const OWN_SETTINGS = [
  'statement_timeout=0',
  'lock_timeout=0',
  'idle_in_transaction_session_timeout=0',
  'idle_session_timeout=0',
  'default_transaction_read_only=off',
  'role=none',
  // A user who may create operators or functions in a schema on the search path could run them with
  // the agent's privileges ("Writing SECURITY DEFINER Functions Safely" in PostgreSQL's manual).
  'search_path=pg_catalog,pg_temp',
];

/**
 * What applications may have set otherwise: node-postgres reads only these forms of dates and
 * bytes, and a standby refuses serializable transactions.
 */
const AS_EXPECTED = [
  'datestyle=ISO',
  'bytea_output=hex',
  'standard_conforming_strings=on',
  String.raw`default_transaction_isolation=read\ committed`,
];

/** Each agent manages its own server, so Citus must not propagate an agent's commands. */
const ONLY_THIS_NODE = 'citus.enable_ddl_propagation=off';

/**
 * Settings that only a superuser may change. They let the agent connect even if a library is
 * missing or an event trigger refuses every login.
 */
export const superuserSettings = (major: number): string[] => [
  'session_preload_libraries=',
  ...(major >= 17 ? ['event_triggers=off'] : []),
];

/** SQLSTATE too_many_connections. */
export const TOO_MANY_CONNECTIONS = '53300';

/**
 * Matches socket errors, and the SQLSTATEs 08xxx (the connection failed) and 57Pxx (the server is
 * starting or stopping). See "PostgreSQL Error Codes" in the manual.
 */
const AWAY = /^(?:08...|57P..|ECONN[A-Z]+|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|EPIPE)$/;

/** Whether an error means that the server is unavailable, rather than that a statement has failed. */
export function isAway(error: unknown): boolean {
  if (error instanceof PgorbitError) return error.code === 'timed-out';
  if (!(error instanceof Error)) return false;
  // A server that stops removes its Unix socket.
  const { code, syscall } = error as NodeJS.ErrnoException;
  if (code === 'ENOENT' && syscall === 'connect') return true;
  // node-postgres reports a closed connection, and one that takes too long, without a code.
  return AWAY.test(code ?? '') || /^(?:Connection terminated|timeout expired$)/.test(error.message);
}

/** Explains why a running server failed the agent's query; null if it is starting or stopping. */
export function whyUnanswered(error: unknown): ErrorReport | null {
  const said = error instanceof DatabaseError && !isAway(error) ? error.message : null;
  if (said === null && errnoOf(error) !== 'timed-out') return null;
  return {
    code: 'postgres-failed',
    message: said === null ? 'it runs, but does not answer' : `it runs, but reports: ${said}`,
    hint: "the server's log has the details; `pgorbit promote REPLICA --force` replaces a primary",
  };
}

/** A connection to a server, for code that only runs statements on it. */
export type Sql = Pick<SqlSession, 'query' | 'close'>;

interface Session {
  client: Client;
  /** Whether the connection supports only the simple query protocol, which has no parameters. */
  simple: boolean;
}

/**
 * Runs statements one after the other. Throws the errors of node-postgres, whose `code` is the
 * SQLSTATE or the socket's errno. A timeout throws PgorbitError `timed-out`; it is then unknown
 * whether the statement was executed.
 */
export class SqlSession {
  readonly #target: SqlTarget;
  #session: Promise<Session> | undefined;
  #closed = false;

  constructor(target: SqlTarget) {
    this.#target = target;
  }

  /** Runs a statement and returns its rows. `params` are the values of $1, $2 and so on. */
  async query<T extends object = Record<string, unknown>>(
    text: string,
    params: readonly unknown[] = [],
    options: QueryOptions = {},
  ): Promise<T[]> {
    const pending = this.#connect();
    const { client, simple } = await pending;
    const timeoutMs = options.timeoutMs ?? QUERY_TIMEOUT_MS;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        reject(
          new PgorbitError(
            'timed-out',
            `The server at ${this.#target.host}:${this.#target.port} did not answer within ${timeoutMs} ms.`,
          ),
        );
      }, timeoutMs);
    });
    const answer = simple
      ? client.query<T>(withParameters(text, params))
      : client.query<T>({ text, values: [...params], name: options.name });
    try {
      return (await Promise.race([answer, late])).rows;
    } catch (error) {
      if (error instanceof PgorbitError) {
        answer.catch(() => undefined); // The caller gets the timeout instead.
        this.#drop(pending);
        cut(client);
      }
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Checks that the server responds to new connections: opens one, and closes it after the first
   * response. It does not log in, which would take several times as long.
   * @throws the errors of the socket, and PgorbitError `timed-out`
   */
  async greet(): Promise<void> {
    const { host, port } = this.#target;
    const socket = isAbsolute(host)
      ? connect(join(host, `.s.PGSQL.${port}`))
      : connect({ host, port, lookup: lookupHost });
    socket.setTimeout(QUERY_TIMEOUT_MS, () =>
      socket.destroy(
        new PgorbitError('timed-out', `The server at ${host}:${port} accepts no connection.`),
      ),
    );
    socket.write(sslRequest());
    try {
      await new Promise((resolve, reject) => {
        socket.once('data', resolve).once('error', reject);
        socket.once('close', () => reject(new Error('Connection terminated unexpectedly')));
      });
    } finally {
      socket.destroy();
    }
  }

  /** Closes the connection, by force if the server does not answer. Later queries fail. */
  async close(): Promise<void> {
    this.#closed = true;
    const client = (await this.#session?.catch(() => undefined))?.client;
    this.#session = undefined;
    if (client === undefined) return;
    const timer = setTimeout(() => cut(client), CLOSE_TIMEOUT_MS);
    await client.end().catch(() => undefined); // A broken connection is already closed.
    clearTimeout(timer);
  }

  #connect(): Promise<Session> {
    if (this.#closed)
      return Promise.reject(new PgorbitError('internal', 'This SQL session is closed.'));
    if (this.#session !== undefined) return this.#session;
    const lost = (): void => this.#drop(pending);
    const pending: Promise<Session> = this.#open(lost).catch((error: unknown) => {
      lost();
      throw error;
    });
    this.#session = pending;
    return pending;
  }

  /**
   * If clients occupy all connection slots, the agent connects to a walsender instead. Walsenders
   * have separate slots, and can execute SQL too ("Streaming Replication Protocol" in the manual).
   */
  async #open(lost: () => void): Promise<Session> {
    try {
      return { client: await this.#login({}, lost), simple: false };
    } catch (error) {
      if (this.#target.plain === true || errnoOf(error) !== TOO_MANY_CONNECTIONS) throw error;
      const client = await this.#login({ replication: 'database' }, lost).catch(() => {
        throw error;
      });
      return { client, simple: true };
    }
  }

  async #login(more: { replication?: 'database' }, lost: () => void): Promise<Client> {
    const target = this.#target;
    const client = new Client({
      host: dialled(target.host),
      port: target.port,
      user: target.user,
      // Without a password, node-postgres would look for one in the environment.
      password: target.anyMethod === true ? () => target.password : target.password,
      database: target.database ?? 'postgres',
      application_name: 'pgorbit',
      ...(target.plain === true
        ? {}
        : {
            options: [...OWN_SETTINGS, ...AS_EXPECTED, ONLY_THIS_NODE, ...(target.settings ?? [])]
              .map((setting) => `-c ${setting}`)
              .join(' '),
          }),
      connectionTimeoutMillis: target.connectTimeoutMs ?? CONNECT_TIMEOUT_MS,
      keepAlive: true,
      ssl: target.tls ?? tlsTo(target.host, target.remoteTls) ?? false,
      ...more,
    } as ClientConfig);
    // A broken idle connection is not an error: the next query opens another.
    let open = false;
    const end = (): void => {
      if (open) lost();
    };
    client.on('error', end);
    client.on('end', end);
    await login(client, target.password, target.anyMethod);
    open = true;
    return client;
  }

  #drop(session: Promise<Session>): void {
    if (this.#session === session) this.#session = undefined;
  }
}

/** Replaces $1, $2 and so on in `text` by literals. Arrays may contain only names. */
const withParameters = (text: string, params: readonly unknown[]): string =>
  text.replaceAll(/\$(\d+)/g, (_, number: string) => {
    const value = params[Number(number) - 1];
    if (value === null || value === undefined) return 'null';
    return escapeLiteral(
      Array.isArray(value)
        ? `{${value.map((one) => JSON.stringify(one)).join(',')}}`
        : String(value),
    );
  });
