/**
 * A connection to one server for the agent's own statements. It is opened on first use, and
 * reopened if it was lost.
 */
import { connect, type Socket } from 'node:net';
import { isAbsolute, join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { Client, DatabaseError, type ClientConfig } from 'pg';
import { errnoOf, PgorbitError, type ErrorReport } from '../system/errors.ts';
import { withTimeout } from '../system/wait.ts';
import { sslRequest } from '../wire/frontend.ts';
import type { LateLogins } from '../wire/late-logins.ts';
import {
  AGENT_ROLE,
  AUDITS_CHANGES,
  LOGIN_TRIGGERS,
  ownOptions,
  type OwnSession,
} from '../wire/own-settings.ts';
import { tlsTo, type RemoteTls } from '../wire/remote-tls.ts';
import { ENDS_WITH_CLIENT } from '../wire/second-opinion.ts';
import { cut, login, loginInTurn, watchEncoding } from './login.ts';
import { dialled, lookupHost } from '../system/addresses.ts';
import { hostPort } from '../system/host-port.ts';
import { WarySocket } from '../system/paths/socket.ts';
import { quoteLiteral } from './quote.ts';

export interface SqlTarget extends OwnSession {
  /** An address, or the folder of a Unix socket. */
  host: string;
  port: number;
  user: string;
  password: string;
  /** The default is `postgres`. */
  database?: string;
  /** The default is 2000. */
  connectTimeoutMs?: number;
  /** Keeps a login that times out. A statement that does is ended by the server, or with `plain` kept. */
  lateLogins?: LateLogins | undefined;
  /** How TLS is used if the server is on another machine. By default it is not used. */
  remoteTls?: RemoteTls | undefined;
  /** With these options, TLS is required, and `remoteTls` is ignored. */
  tls?: ConnectionOptions | undefined;
  /** Accept a server that asks for the password in another way than SCRAM, or not at all. */
  anyMethod?: boolean | undefined;
  /** For a superuser on a server that lacks pgorbit's roles, and whose version may be unknown. */
  isForeign?: boolean;
  /** Event triggers fire after the login. For DDL on the users' tables, which pgorbit's triggers guard. */
  firesTriggers?: boolean;
  /** Is called for each statement that is sent. */
  onQuery?: () => void;
}

export interface QueryOptions {
  /** How long to wait for the result before the connection is closed. The default is 5000. */
  timeoutMs?: number;
  /** Keeps the statement prepared under this name, so that the server plans it only once. */
  name?: string;
}

const CONNECT_TIMEOUT_MS = 2_000;
/** For commands and jobs, which fail where an agent would only try again. */
export const PATIENT = { connectTimeoutMs: 15_000 };
const QUERY_TIMEOUT_MS = 5_000;
const CLOSE_TIMEOUT_MS = 1_000;

/** SQLSTATEs undefined_object and insufficient_privilege, for a setting in the startup packet. */
const SETTING_REFUSED = /^(?:42704|42501)$/;

/** The foreign servers that have refused the settings of PostgreSQL 17. Each refusal is logged there. */
const olderServers = new Set<string>();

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

/** Whether the server ends sessions because it can't read its files (SQLSTATE classes XX and 58). */
export const failsSessions = (error: unknown): error is DatabaseError =>
  error instanceof DatabaseError && /^(XX|58)/.test(error.code ?? '') && error.severity !== 'ERROR';

/** A connection to a server, for code that only runs statements on it. */
export type Sql = Pick<SqlSession, 'query' | 'close'>;

/** Runs `work` in a session, and closes that in any case. */
export async function inSession<S extends Sql, T>(
  sql: S,
  work: (sql: S) => Promise<T>,
): Promise<T> {
  try {
    return await work(sql);
  } finally {
    await sql.close();
  }
}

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
    this.#target.onQuery?.();
    const timeoutMs = options.timeoutMs ?? QUERY_TIMEOUT_MS;
    const late = `The server at ${hostPort(this.#target.host, this.#target.port)} did not answer within ${timeoutMs} ms.`;
    const answer = simple
      ? client.query<T>(withParameters(text, params))
      : client.query<T>({ text, values: [...params], name: options.name });
    try {
      return (await withTimeout(answer, timeoutMs, late)).rows;
    } catch (error) {
      if (error instanceof PgorbitError) {
        this.#drop(pending);
        const { plain, lateLogins } = this.#target;
        if (plain !== true || lateLogins === undefined) cut(client);
        else lateLogins.keep(this.#target, client.connection.stream as Socket, answer);
      }
      throw error;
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
      ? new WarySocket().connect(join(host, `.s.PGSQL.${port}`))
      : connect({ host, port, lookup: lookupHost });
    socket.setTimeout(QUERY_TIMEOUT_MS, () =>
      socket.destroy(
        new PgorbitError(
          'timed-out',
          `The server at ${hostPort(host, port)} accepts no connection.`,
        ),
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

  /** A trigger on login fires before a server can be asked for its version. */
  async #login(more: { replication?: 'database' }, lost: () => void): Promise<Client> {
    const { host, port, user, major, isForeign = false } = this.#target;
    if (!isForeign || major !== undefined) return this.#loginTo(major, more, lost);
    const server = `${user}@${hostPort(host, port)}`;
    if (!olderServers.has(server))
      try {
        return await this.#loginTo(LOGIN_TRIGGERS, more, lost);
      } catch (error) {
        if (!SETTING_REFUSED.test(errnoOf(error) ?? '')) throw error;
        olderServers.add(server);
      }
    return this.#loginTo(LOGIN_TRIGGERS - 1, more, lost);
  }

  async #loginTo(
    major: number | undefined,
    { replication }: { replication?: 'database' },
    lost: () => void,
  ): Promise<Client> {
    const target = this.#target;
    const polls = target.user === AGENT_ROLE && target.firesTriggers !== true;
    const { lateLogins, connectTimeoutMs = CONNECT_TIMEOUT_MS } = target;
    const settings = [
      ...(polls ? [AUDITS_CHANGES] : []),
      ...(lateLogins === undefined ? [] : [ENDS_WITH_CLIENT]),
      ...(target.settings ?? []),
    ];
    const client = new Client({
      stream: () => new WarySocket(),
      host: dialled(target.host),
      port: target.port,
      user: target.user,
      // Without a password, node-postgres would look for one in the environment.
      password: target.anyMethod === true ? () => target.password : target.password,
      database: target.database ?? 'postgres',
      application_name: 'pgorbit',
      // node-postgres takes from the environment what is not named.
      options: ownOptions({ ...target, major, settings }),
      client_encoding: 'utf8',
      sslnegotiation: 'postgres',
      connectionTimeoutMillis: lateLogins === undefined ? connectTimeoutMs : 0,
      keepAlive: true,
      ssl: target.tls ?? tlsTo(target.host, target.remoteTls) ?? false,
    } as ClientConfig);
    // An empty value in the configuration would give way to PGREPLICATION.
    Object.assign((client as unknown as { connectionParameters: object }).connectionParameters, {
      replication,
    });
    // A broken idle connection is not an error: the next query opens another.
    let open = false;
    const end = (): void => {
      if (open) lost();
    };
    client.on('error', end);
    client.on('end', end);
    const encoding = watchEncoding(client);
    if (lateLogins === undefined) await login(client, target.password, target.anyMethod);
    else await loginInTurn(client, target, lateLogins, connectTimeoutMs);
    try {
      // Otherwise one name that is not UTF-8 would make every query fail that returns it.
      if (encoding.isUndeclared && target.plain !== true)
        await client.query("set client_encoding = 'SQL_ASCII'");
      if (target.firesTriggers === true) await enableTriggers(client);
    } catch (error) {
      cut(client);
      throw error;
    }
    open = true;
    return client;
  }

  #drop(session: Promise<Session>): void {
    if (this.#session === session) this.#session = undefined;
  }
}

async function enableTriggers(client: Client): Promise<void> {
  const { rows } = await client.query<{ server_version_num: string }>('show server_version_num');
  if (Number(rows[0]?.server_version_num) >= LOGIN_TRIGGERS * 10_000)
    await client.query('set event_triggers = on');
}

/** Replaces $1, $2 and so on in `text` by literals. Arrays may contain only names. */
const withParameters = (text: string, params: readonly unknown[]): string =>
  text.replaceAll(/\$(\d+)/g, (_, number: string) => {
    const value = params[Number(number) - 1];
    if (value === null || value === undefined) return 'null';
    return quoteLiteral(
      Array.isArray(value)
        ? `{${value.map((one) => JSON.stringify(one)).join(',')}}`
        : String(value),
    );
  });

/** SQL for `time` in RecoveryPoint. */
export const LAST_TRANSACTION =
  'to_char(pg_last_xact_replay_timestamp() at time zone \'UTC\', \'YYYY-MM-DD"T"HH24:MI:SS.US"Z"\')';
