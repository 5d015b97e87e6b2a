/**
 * Checks all tables and B-tree indexes of a copy with the extension amcheck, like
 * `pg_amcheck --all --heapallindexed`. The embedded PostgreSQL lacks that program.
 */
import { DatabaseError } from 'pg';
import { foreignAuthorOf } from '../../engine/foreign-code.ts';
import type { Sql } from '../../engine/sql.ts';
import type { CheckResult } from '../../model/report.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { firstOf } from '../../system/first-of.ts';
import type { Copy } from './copy.ts';
import { inEachDatabase, PATIENT } from './cut-off.ts';
import { withoutTriggers } from '../../engine/event-triggers.ts';

/** The longest delay of a timer, 24 days. */
const ENDLESS = { timeoutMs: 2 ** 31 - 1 };
/** How many damaged relations of a database are named. */
const NAMED = 10;
/** SQLSTATEs of an extension whose files are not installed: up to PostgreSQL 14, and later. */
const NOT_INSTALLED = new Set(['58P01', '0A000']);

interface Relation {
  oid: number;
  name: string;
  index: boolean;
  bytes: number;
  /** The check of an index evaluates its expressions with the rights of its table's owner. */
  isUnsafe: boolean;
}

const RELATIONS = `
  select c.oid, c.oid::regclass::text as name, c.relkind = 'i' as index, coalesce(pg_relation_size(c.oid), 0)::float8 as bytes,
    case when coalesce(i.indexprs, i.indpred) is null then false else ${foreignAuthorOf('i.indrelid')} is not null end as "isUnsafe"
  from pg_class c join pg_am a on a.oid = c.relam left join pg_index i on i.indexrelid = c.oid
  where c.relpersistence <> 't' and (not c.relisshared or current_database() = 'postgres')
    and (c.relkind in ('r', 'm', 't') and a.amname = 'heap'
      or c.relkind = 'i' and a.amname = 'btree' and i.indisvalid and i.indisready)
  order by c.oid`;

/**
 * @param onProgress is called with the bytes of the database that have been checked, and all of them
 * @returns a result for each database
 * @throws `engine-missing` if amcheck is not installed
 */
export async function amcheck(
  copy: Copy,
  onProgress: (database: string, done: number, total: number) => void,
  signal: AbortSignal,
): Promise<CheckResult[]> {
  const results: CheckResult[] = [];
  await inEachDatabase(copy, async (sql, database) => {
    signal.throwIfAborted();
    const abort = (): void => void sql.close();
    signal.addEventListener('abort', abort);
    try {
      const schema = await install(sql);
      await sql.query('set jit = off');
      const all = await sql.query<Relation>(RELATIONS, [], PATIENT);
      const relations = all.filter(({ isUnsafe }) => !isUnsafe);
      const total = relations.reduce((sum, { bytes }) => sum + bytes, 0);
      const faults: string[] = [];
      let done = 0;
      for (const relation of relations) {
        onProgress(database, done, total);
        const fault = await faultOf(sql, schema, relation);
        if (fault !== null)
          faults.push(`${relation.index ? 'index' : 'table'} ${relation.name}: ${fault}`);
        done += relation.bytes;
      }
      const name = `amcheck of ${database}`;
      results.push({
        name,
        ok: faults.length === 0,
        message: describe(relations, faults) + describeSkipped(all),
      });
    } finally {
      signal.removeEventListener('abort', abort);
    }
  });
  return results;
}

function describe(relations: readonly Relation[], faults: readonly string[]): string {
  const indexes = relations.filter(({ index }) => index).length;
  if (faults.length === 0) return `${relations.length - indexes} tables, ${indexes} indexes`;
  const more = faults.length > NAMED ? [`and ${faults.length - NAMED} more`] : [];
  return [...faults.slice(0, NAMED), ...more].join('; ');
}

function describeSkipped(relations: readonly Relation[]): string {
  const names = relations.flatMap(({ name, isUnsafe }) => (isUnsafe ? name : []));
  return names.length === 0
    ? ''
    : `; not checked, because an ordinary role's code could run as a superuser: ${firstOf(names, NAMED)}`;
}

/** @returns the quoted name of the schema that has the extension's current functions */
async function install(sql: Sql): Promise<string> {
  // The database may have an older version, or have it in a schema that other roles can write to.
  const schema = 'pgorbit_amcheck';
  await sql.query(withoutTriggers('drop extension if exists amcheck cascade'), [], PATIENT);
  await sql.query(withoutTriggers(`drop schema if exists ${schema} cascade`), [], PATIENT);
  await sql.query(withoutTriggers(`create schema ${schema}`), [], PATIENT);
  await sql
    .query(withoutTriggers(`create extension amcheck schema ${schema}`), [], PATIENT)
    .catch((cause: unknown) => {
      if (!NOT_INSTALLED.has(errnoOf(cause) ?? '')) throw cause;
      throw new PgorbitError('engine-missing', 'this PostgreSQL lacks the extension amcheck', {
        hint: "install the package with PostgreSQL's contrib modules",
        cause,
      });
    });
  return schema;
}

async function faultOf(sql: Sql, schema: string, relation: Relation): Promise<string | null> {
  const statement = relation.index
    ? `select null as fault from ${schema}.bt_index_check($1::oid::regclass, true)`
    : `select format('block %s, item %s: %s', blkno, offnum, msg) as fault
       from ${schema}.verify_heapam($1::oid::regclass, on_error_stop => true, check_toast => true)`;
  try {
    const [first] = await sql.query<{ fault: string | null }>(statement, [relation.oid], ENDLESS);
    return first?.fault ?? null;
  } catch (error) {
    if (!(error instanceof DatabaseError)) throw error;
    return error.message;
  }
}
