/**
 * The router's virtual database `pgorbit`, in which administrators inspect and pause the router.
 * The commands are modeled on those of pgbouncer.
 */
import { once } from 'node:events';
import {
  commandComplete,
  dataRow,
  readyForQuery,
  rowDescription,
  TEXT_OID,
} from '../wire/backend.ts';
import { ClientError, type ServerConnection } from '../wire/server.ts';

export const ADMIN_DATABASE = 'pgorbit';

/** The rows of a SHOW command: all have the same columns. */
export type Table = Record<string, string | number | boolean | null>[];

export interface Administered {
  /** The SHOW commands, keyed by the word after SHOW in upper case. */
  tables: Record<string, () => Promise<Table>>;
  /** Returns true once no server connection is in use, or false if resume() is called first. */
  pause(): Promise<boolean>;
  resume(): Promise<void>;
  /** Reads the configuration again. */
  reload(): Promise<void>;
}

/** Answers the commands of a client until it disconnects. */
export async function administer(client: ServerConnection, router: Administered): Promise<void> {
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
    const answer = await run(text, router, gone.signal).catch((error: unknown) =>
      (error instanceof ClientError
        ? error
        : new ClientError('XX000', error instanceof Error ? error.message : String(error))
      ).response('ERROR'),
    );
    await client.write(Buffer.concat([answer, readyForQuery()]));
  }
  client.end();
}

async function run(text: string, router: Administered, signal: AbortSignal): Promise<Buffer> {
  const [command = '', argument = '', ...more] = text
    .replace(/;\s*$/, '')
    .trim()
    .toUpperCase()
    .split(/\s+/);
  if (command === 'SHOW' && more.length === 0) {
    const table = argument === 'HELP' ? helpOf(router) : await router.tables[argument]?.();
    if (table !== undefined) return tableOf(table);
  }
  if (argument === '') {
    if (command === 'PAUSE') await pause(router, signal);
    if (command === 'RESUME') await router.resume();
    if (command === 'RELOAD') await router.reload();
    if (['PAUSE', 'RESUME', 'RELOAD'].includes(command)) return commandComplete(command);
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

/** Computes SHOW POOLS from the rows of SHOW CLIENTS, with pgbouncer's column names. */
export function poolsOf(clients: Table): Table {
  const pools = new Map<string, Table>();
  for (const client of clients) {
    const key = JSON.stringify([client['database'], client['user']]);
    if (!pools.has(key)) pools.set(key, []);
    pools.get(key)!.push(client);
  }
  return [...pools.values()].map((rows) => ({
    database: rows[0]!['database']!,
    user: rows[0]!['user']!,
    cl_active: rows.filter(({ state }) => state !== 'waiting').length,
    cl_waiting: rows.filter(({ state }) => state === 'waiting').length,
    sv_active: rows.filter(({ member }) => member !== null).length,
  }));
}

const helpOf = ({ tables }: Administered): Table =>
  [...Object.keys(tables).map((name) => `SHOW ${name}`), 'PAUSE', 'RESUME', 'RELOAD'].map(
    (command) => ({ command }),
  );

function tableOf(rows: Table): Buffer {
  return Buffer.concat([
    rowDescription(
      Object.keys(rows[0] ?? { nothing: '' }).map((name) => ({ name, type: TEXT_OID })),
    ),
    ...rows.map((row) =>
      dataRow(Object.values(row).map((value) => (value === null ? null : String(value)))),
    ),
    commandComplete('SHOW'),
  ]);
}
