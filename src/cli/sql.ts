/** Runs SQL with the client library pg, and returns all values as the text that PostgreSQL sent. */
import { Client, DatabaseError } from 'pg';
import { cut, login } from '../engine/login.ts';
import { tlsTo } from '../wire/remote-tls.ts';
import type { Login } from '../common/client/access.ts';
import { PgorbitError } from '../system/errors.ts';
import type { ResultTable } from './print/rows.ts';
import type { ServerError } from './print/sql-error.ts';
import type { Place } from '../control/observe/uri.ts';
import { dialled } from '../system/addresses.ts';
import { hostPort } from '../system/host-port.ts';

export interface SqlOptions {
  member: Place;
  account: Login;
  database: string;
  timeoutMs: number | undefined;
  onNotice: (notice: ServerError) => void;
  /** Called with the output of COPY … TO STDOUT. */
  onCopy: (data: Buffer) => void;
  signal: AbortSignal;
}

/** SQLSTATE invalid_password ("PostgreSQL Error Codes"). */
const WRONG_PASSWORD = '28P01';

/** Returns values as text, because JavaScript's types could lose precision. */
const TEXT = { getTypeParser: () => (value: string) => value };

/** Properties of pg's client that are missing in its type definitions. */
interface Inner {
  processID: number;
  connection: {
    on(event: 'copyData', listener: (message: { chunk: Buffer }) => void): void;
    on(event: 'commandComplete', listener: (message: { text: string }) => void): void;
  };
}

export interface SqlSession {
  /**
   * Runs one or more statements. Several statements in one text form one transaction, as with
   * psql's -c.
   */
  run(text: string): Promise<ResultTable[]>;
  end(): Promise<void>;
}

/**
 * Connects to the member. Throws `postgres-failed` if the member can't be reached or refuses the
 * login.
 */
export async function openSql(options: SqlOptions): Promise<SqlSession> {
  const { member, account } = options;
  const client = new Client({
    ...targetOf(options),
    application_name: 'pgorbit sql',
    connectionTimeoutMillis: options.timeoutMs ?? 15_000,
    ...(options.timeoutMs === undefined ? {} : { statement_timeout: options.timeoutMs }),
    types: TEXT as never,
  });
  client.on('notice', (notice) =>
    options.onNotice({
      ...notice,
      severity: notice.severity ?? 'NOTICE',
      message: notice.message ?? '',
    }),
  );
  // If the connection fails between two statements, the next statement reports the error.
  client.on('error', () => undefined);
  try {
    await login(client, account.password);
  } catch (cause) {
    throw new PgorbitError(
      'postgres-failed',
      `${member.name} (${hostPort(member.address, member.port)}) refused the connection: ${(cause as Error).message}`,
      {
        hint:
          isServerError(cause) && cause.code === WRONG_PASSWORD
            ? `somebody may have changed the password of ${account.user} in PostgreSQL: \`pgorbit password\` sets one that pgorbit knows, too`
            : isServerError(cause) && cause.message.includes('valid client certificate')
              ? `see the group's \`pg_hba\`; with Citus, run the command on the host of ${member.name}, or use a coordinator`
              : 'see `pgorbit status` and `pgorbit logs ' + member.name + '`',
        cause,
      },
    );
  }
  const { connection, processID: pid } = client as unknown as Inner;
  connection.on('copyData', ({ chunk }) => options.onCopy(chunk));
  // pg only keeps the first word of a command tag such as `CREATE TABLE`.
  let tags: string[] = [];
  connection.on('commandComplete', ({ text }) => tags.push(text));
  // A coordinator has no backend to signal. It cancels the statement when the client disconnects.
  const cancel = (): void =>
    member.role === 'coordinator' ? cut(client) : void cancelBackend(options, pid);
  options.signal.addEventListener('abort', cancel, { once: true });
  return {
    async run(text) {
      tags = [];
      const answer = (await client.query({ text, rowMode: 'array' })) as unknown as
        | ResultTable
        | ResultTable[];
      const results = Array.isArray(answer) ? answer : [answer];
      return results.map(({ rowCount, fields, rows }, i) => ({
        tag: tags[i] ?? null,
        rowCount,
        fields,
        rows,
      }));
    },
    async end() {
      options.signal.removeEventListener('abort', cancel);
      await client.end().catch(() => undefined);
    },
  };
}

const targetOf = ({ member, account, database }: SqlOptions) => ({
  host: dialled(member.address),
  port: member.port,
  user: account.user,
  password: account.password,
  database,
  ssl: tlsTo(member.address, account.remoteTls) ?? false,
});

/** Cancels the running statement on the server. */
async function cancelBackend(options: SqlOptions, pid: number): Promise<void> {
  const client = new Client({ ...targetOf(options), connectionTimeoutMillis: 5_000 });
  try {
    await login(client, options.account.password);
    await client.query('select pg_catalog.pg_cancel_backend($1::pg_catalog.int4)', [pid]);
  } catch {
    // If the server has stopped, the statement has ended as well.
  } finally {
    await client.end().catch(() => undefined);
  }
}

export const isServerError = (error: unknown): error is DatabaseError & ServerError =>
  error instanceof DatabaseError;
