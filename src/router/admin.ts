/**
 * The router's virtual database `pgorbit`, in which administrators inspect and pause the router.
 * The commands are modeled on those of pgbouncer.
 */
import { once } from 'node:events';
import { messageOf } from '../system/errors.ts';
import {
  commandComplete,
  dataRow,
  emptyQueryResponse,
  readyForQuery,
  rowDescription,
  TEXT_OID,
} from '../wire/backend.ts';
import { ClientError, type ServerConnection } from '../wire/server.ts';
import { COLUMNS, type Table } from './admin-tables.ts';

export { ADMIN_DATABASE } from '../model/connection.ts';

/** The application_name with which the agent logs in to a router. */
export const AGENT_APPLICATION = 'pgorbit agent';
/** The name under which the agent logs in only to see whether that works. It gets no session. */
export const CHECK_APPLICATION = 'pgorbit check';
const COMMANDS = ['PAUSE', 'RESUME', 'RELOAD'];
/** These take the `pid` of SHOW CLIENTS. */
const SIGNALS = ['CANCEL_CLIENT', 'KILL_CLIENT'];

export interface Administered {
  /** The SHOW commands, keyed by the word after SHOW in upper case. */
  tables: Record<string, () => Promise<Table>>;
  /** Returns true once no server connection is in use, or false if resume() is called first. */
  pause(): Promise<boolean>;
  resume(): Promise<void>;
  /** Reads the configuration again. */
  reload(): Promise<void>;
  /** Returns false if there is no such client. */
  signal(pid: number, signal: 'cancel' | 'terminate'): Promise<boolean>;
}

/** Answers the commands of a client until it disconnects. Others than superusers may only look. */
export async function administer(
  client: ServerConnection,
  router: Administered,
  isSuperuser: boolean,
): Promise<void> {
  const gone = new AbortController();
  client.onArrival(() => {
    if (client.closed) gone.abort();
  });
  for (let message = await client.next(); message !== null; message = await client.next()) {
    if (message.type === 'X') break;
    if (message.type !== 'Q') {
      // Only simple queries are supported. Skip other messages, and report the error at Sync.
      if (message.type !== 'S') continue;
      await client.write(
        Buffer.concat([
          new ClientError('0A000', 'use simple queries in this database').response('ERROR'),
          readyForQuery(),
        ]),
      );
      continue;
    }
    const text = message.payload.toString('utf8', 0, message.payload.length - 1);
    const answer = await run(text, router, isSuperuser, gone.signal).catch((error: unknown) =>
      (error instanceof ClientError ? error : new ClientError('XX000', messageOf(error))).response(
        'ERROR',
      ),
    );
    await client.write(Buffer.concat([answer, readyForQuery()]));
  }
  client.end();
}

async function run(
  text: string,
  router: Administered,
  isSuperuser: boolean,
  signal: AbortSignal,
): Promise<Buffer> {
  const [command = '', argument = '', ...more] = text
    .replace(/;\s*$/, '')
    .trim()
    .toUpperCase()
    .split(/\s+/);
  if (command === '') return emptyQueryResponse();
  if (command === 'SHOW' && more.length === 0) {
    const table = argument === 'HELP' ? helpOf(router) : await router.tables[argument]?.();
    if (table !== undefined) return tableOf(table, COLUMNS[argument]);
  }
  if (argument === '' && COMMANDS.includes(command)) {
    if (!isSuperuser) throw new ClientError('42501', `only a superuser may use ${command}`);
    if (command === 'PAUSE') await pause(router, signal);
    if (command === 'RESUME') await router.resume();
    if (command === 'RELOAD') await router.reload();
    return commandComplete(command);
  }
  if (SIGNALS.includes(command) && /^\d+$/.test(argument) && more.length === 0) {
    if (!isSuperuser) throw new ClientError('42501', `only a superuser may use ${command}`);
    if (await router.signal(Number(argument), command === 'KILL_CLIENT' ? 'terminate' : 'cancel'))
      return commandComplete(command);
    throw new ClientError('42704', `there is no client ${argument}`, {
      hint: 'SHOW CLIENTS has the column pid.',
    });
  }
  throw new ClientError('42601', 'unknown command', { hint: 'SHOW HELP lists the commands.' });
}

/** If the administrator disconnects while PAUSE is still waiting, the router resumes. */
async function pause(router: Administered, gone: AbortSignal): Promise<void> {
  const isPaused = await Promise.race([router.pause(), once(gone, 'abort')]);
  if (isPaused === true) return;
  if (gone.aborted) await router.resume();
  throw new ClientError('57014', 'the pause was ended before all transactions had finished');
}

const helpOf = ({ tables }: Administered): Table =>
  [
    ...Object.keys(tables).map((name) => `SHOW ${name}`),
    ...COMMANDS,
    ...SIGNALS.map((name) => `${name} pid`),
  ].map((command) => ({
    command,
  }));

function tableOf(rows: Table, columns = Object.keys(rows[0] ?? { nothing: '' })): Buffer {
  return Buffer.concat([
    rowDescription(columns.map((name) => ({ name, type: TEXT_OID }))),
    ...rows.map((row) => dataRow(columns.map((name) => row[name]?.toString() ?? null))),
    commandComplete('SHOW'),
  ]);
}
