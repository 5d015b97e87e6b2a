/** Runs the user's queries on a copy. */
import { randomUUID } from 'node:crypto';
import { Client } from 'pg';
import { cut, login } from '../../engine/login.ts';
import { quoteIdent } from '../../engine/quote.ts';
import type { CheckResult, DrillCheck } from '../../model/report.ts';
import type { Copy } from './copy.ts';
import { PATIENT } from './cut-off.ts';

const BOOL_OID = 16;

/**
 * Runs the checks one after the other. A check passes if it raises no error and, if its last
 * statement returns a single boolean, this is true.
 */
export async function runChecks(
  copy: Copy,
  checks: readonly DrillCheck[],
  database: string,
  signal: AbortSignal,
): Promise<CheckResult[]> {
  if (checks.length === 0) return [];
  const user = await createChecker(copy, database);
  const results: CheckResult[] = [];
  for (const { name, sql } of checks) {
    signal.throwIfAborted();
    const client = new Client({
      ...copy.socket,
      user,
      database,
      application_name: 'pgorbit check',
    });
    // The query reports a lost connection, too.
    client.on('error', () => undefined);
    const abort = (): void => cut(client);
    signal.addEventListener('abort', abort);
    try {
      results.push({ name, ...(await judge(await login(client, ''), sql)) });
    } catch (error) {
      signal.throwIfAborted();
      results.push({ name, ok: false, message: (error as Error).message });
    } finally {
      signal.removeEventListener('abort', abort);
      await client.end().catch(() => undefined); // a connection that broke is closed as well
    }
  }
  return results;
}

/**
 * Creates the role that runs the checks. It can read and write all data, but it is not a superuser:
 * the checks use the search path of the database, where other roles may have created functions and
 * operators.
 */
async function createChecker(copy: Copy, database: string): Promise<string> {
  const user = `pgorbit_check_${randomUUID()}`;
  const role = quoteIdent(user);
  const sql = copy.connect();
  try {
    await sql.query(
      `create role ${role} login bypassrls in role pg_read_all_data, pg_write_all_data, pg_monitor`,
      [],
      PATIENT,
    );
    const found = await sql.query(
      'select from pg_database where datname = $1',
      [database],
      PATIENT,
    );
    if (found.length > 0)
      await sql.query(
        `grant connect, temporary on database ${quoteIdent(database)} to ${role}`,
        [],
        PATIENT,
      );
    return user;
  } finally {
    await sql.close();
  }
}

async function judge(client: Client, sql: string): Promise<Omit<CheckResult, 'name'>> {
  const answer = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
  const last = Array.isArray(answer) ? (answer as (typeof answer)[]).at(-1) : answer;
  const row = last?.rows[0];
  if (
    last?.fields.length === 1 &&
    last.fields[0]?.dataTypeID === BOOL_OID &&
    last.rows.length === 1
  )
    return { ok: row?.[0] === true, message: String(row?.[0]) };
  return { ok: true, message: row === undefined ? 'no error' : row.map(String).join(' | ') };
}
