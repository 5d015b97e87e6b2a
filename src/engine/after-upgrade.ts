/**
 * What pg_upgrade leaves to be done on the running server: planner statistics and the updates of
 * extensions. Everything can be repeated, and is left out where it has been done.
 */
import { availableParallelism } from 'node:os';
import { DatabaseError } from 'pg';
import { KEEPS_STATISTICS } from '../model/versions.ts';
import { eachOf } from '../system/each-of.ts';
import { sleep } from '../system/lifecycle.ts';
import { withoutTriggers } from './event-triggers.ts';
import { foreignCodeIn } from './foreign-code.ts';
import { asOwn, MARK_AS_OWN } from './own-transaction.ts';
import { inSession, type Sql } from './sql.ts';

export interface AfterUpgrade {
  /** Opens a superuser's session with pgorbit's own settings. */
  connect: (database: string) => Sql;
  major: number;
  signal: AbortSignal;
  onProgress: (doing: string) => void;
}

export interface Statement {
  database: string;
  sql: string;
}

/** A statement that has failed or was left out, and that a person has to run. */
export interface LeftUndone extends Statement {
  why: string;
  /** Set if it was not tried, because it could run other roles' code as a superuser. */
  isUnsafe?: true;
}

/** The statistics targets of `vacuumdb --analyze-in-stages` before its last stage. */
const QUICK_TARGETS = [1, 10];
const MOST_SESSIONS = 4;
/** One statement may analyze all partitions of a table, or wait for voters that are down. */
const STATEMENT_MS = 86_400_000;
/** Clients queue up behind an update of an extension that waits for a lock. */
const UPDATE_LOCK_MS = 500;
/** No query waits behind ANALYZE, and autovacuum gives way only after deadlock_timeout. */
const ANALYZE_LOCK_MS = 2_000;
const ATTEMPTS = 3;
const AGAIN_MS = 1_000;

/** SQLSTATEs lock_not_available, deadlock_detected and query_canceled. */
const TRANSIENT = /^(55P03|40P01|57014)$/;
/** SQLSTATEs of a server that ends the session. */
const STOPPING = /^57P/;
/** Also those of a server that has no room for another one. Any other error is that of one database. */
const OF_SERVER = /^(57P|08|53300)/;
/** SQLSTATEs of a table or a schema that was dropped meanwhile. */
const DROPPED = /^(42P01|3F000)$/;

const DATABASES = `select datname::text as name from pg_database
where datallowconn and datconnlimit <> -2 order by datistemplate, oid desc`;

/** The search path of a script has the schemas of its extension and of those that this requires. */
const SEARCHED = `select extnamespace from pg_extension x where x.oid = e.oid
  or x.extname in (select unnest(requires) from versions v where v.name = e.extname)`;

/**
 * In the order of their creation, so that each comes after those that it requires. The scripts of a
 * trusted extension are safe in a schema that others can write to.
 */
const OUTDATED = `with versions as (table pg_available_extension_versions)
select format('alter extension %I update', extname) as sql,
  case when (extname, default_version) not in (select name, version from versions where trusted)
    then ${foreignCodeIn(SEARCHED)} end as "foreignCode"
from pg_extension e join pg_available_extensions a on a.name = e.extname
where extversion <> default_version order by e.oid`;

interface Update extends Statement {
  foreignCode: string | null;
}

/**
 * `missing` is the condition of `vacuumdb --missing-stats-only`: a column, an expression of an index
 * or an object of CREATE STATISTICS has none. A parent also needs those that include its children.
 */
const TABLES = `select c.oid, format('%I.%I', nspname, relname) as name, relkind = 'p' as "isPartitioned",
  exists (select from unnest(case when relkind = 'p' then '{t}' when relhassubclass then '{f,t}' else '{f}' end::bool[]) inherited where
    exists (select from pg_attribute a
      where attrelid = c.oid and attnum > 0 and not attisdropped and attstattarget is distinct from 0 and attgenerated <> 'v'
        and not exists (select from pg_statistic where (starelid, staattnum, stainherit) = (c.oid, attnum, inherited)))
    or exists (select from pg_statistic_ext e where stxrelid = c.oid and stxstattarget is distinct from 0
      and not exists (select from pg_statistic_ext_data where (stxoid, stxdinherit) = (e.oid, inherited))))
  or relkind <> 'p' and exists (select from pg_index i join pg_attribute a on attrelid = indexrelid
    where indrelid = c.oid and indkey[attnum - 1] = 0 and attstattarget is distinct from 0
      and not exists (select from pg_statistic where (starelid, staattnum) = (indexrelid, attnum))) as missing
from pg_class c join pg_namespace n on n.oid = relnamespace
where relkind in ('r', 'm', 'p') and relpersistence <> 't' and c.oid >= 16384 order by c.oid`;

interface Table {
  database: string;
  oid: number;
  name: string;
  isPartitioned: boolean;
  missing: boolean;
}

/**
 * @returns the statements that are left to a person
 * @throws if the server can't be used
 */
export async function finishUpgrade(work: AfterUpgrade): Promise<LeftUndone[]> {
  const { major, onProgress } = work;
  const keeps = major >= KEEPS_STATISTICS;
  onProgress('look for missing statistics');
  const unread: LeftUndone[] = [];
  const tables = await inAllDatabases<Table>(work, TABLES, (database, why) =>
    unread.push({ database, sql: 'analyze', why }),
  );
  const missing = tables.filter((table) => table.missing);
  const command = keeps ? 'analyze only ' : 'analyze ';
  const analyze = (some: Table[], target: number | null, what: string): Promise<LeftUndone[]> =>
    runAll(work, {
      what,
      statements: some.map(({ database, oid, name }) => ({
        database,
        // A name that is not UTF-8 has not arrived as it is stored.
        sql: name.includes('\uFFFD')
          ? `do $$ begin execute '${command}' || ${oid}::regclass; end $$`
          : `${command}${name}`,
      })),
      settings: `set lock_timeout = ${ANALYZE_LOCK_MS}; set vacuum_cost_delay = 0${target === null ? '' : `; set default_statistics_target = ${target}`}`,
      sessions: Math.min(MOST_SESSIONS, Math.ceil(availableParallelism() / 2)),
      attempts: target === null ? ATTEMPTS : 1,
    });
  // Where statistics were carried over, a quick stage would replace good ones by coarse ones.
  const leaves = missing.filter(({ isPartitioned }) => !isPartitioned);
  for (const [index, target] of keeps ? [] : QUICK_TARGETS.entries())
    await analyze(leaves, target, `analyze, stage ${index + 1} of ${QUICK_TARGETS.length + 1}`);
  const left = [
    ...(await updateExtensions(work)),
    ...(await analyze(keeps ? missing : tables, null, keeps ? 'analyze' : 'analyze, last stage')),
  ];
  // None of the commits has waited for the voters. This one does, so that no failover undoes them.
  onProgress('wait for the voters');
  await query(work, 'postgres', `set local synchronous_commit = on; ${MARK_AS_OWN}`);
  return [...unread, ...left];
}

async function updateExtensions(work: AfterUpgrade): Promise<LeftUndone[]> {
  const left: LeftUndone[] = [];
  const updates = await inAllDatabases<Update>(work, OUTDATED, (database, why) =>
    left.push({ database, sql: 'alter extension NAME update', why }),
  );
  const statements: Statement[] = [];
  for (const { foreignCode, ...statement } of updates)
    if (foreignCode === null) statements.push(statement);
    else
      left.push({
        ...statement,
        why: `its script runs as a superuser, and could call code of other roles, such as ${JSON.stringify(foreignCode)}`,
        isUnsafe: true,
      });
  const failed = await runAll(work, {
    what: 'update extensions',
    statements,
    settings: `set lock_timeout = ${UPDATE_LOCK_MS}`,
    wrap: (sql) => asOwn(withoutTriggers(sql)),
    sessions: 1,
    attempts: ATTEMPTS,
  });
  return [...left, ...failed];
}

async function query<T extends object>(
  { connect, signal }: AfterUpgrade,
  database: string,
  text: string,
): Promise<T[]> {
  signal.throwIfAborted();
  const sql = connect(database);
  return sql.query<T>(text, [], { timeoutMs: STATEMENT_MS }).finally(() => sql.close());
}

async function inAllDatabases<T extends { database: string }>(
  work: AfterUpgrade,
  text: string,
  onFailure: (database: string, why: string) => void,
): Promise<T[]> {
  const found: T[][] = [];
  for (const { name } of await query<{ name: string }>(work, 'postgres', DATABASES))
    try {
      found.push((await query<T>(work, name, text)).map((row) => ({ ...row, database: name })));
    } catch (error) {
      if (!(error instanceof DatabaseError) || OF_SERVER.test(error.code ?? '')) throw error;
      onFailure(name, error.message);
    }
  return found.flat();
}

interface Batch {
  what: string;
  statements: readonly Statement[];
  settings: string;
  wrap?: (sql: string) => string;
  sessions: number;
  attempts: number;
}

/** A statement that meets a lock is tried again after all others. */
async function runAll(work: AfterUpgrade, batch: Batch): Promise<LeftUndone[]> {
  const left: LeftUndone[] = [];
  let pending = batch.statements;
  let done = 0;
  for (let attempt = 1; pending.length > 0; attempt += 1) {
    if (attempt > 1) await sleep(AGAIN_MS, work.signal);
    const again: Statement[] = [];
    await inSessions(work, batch, pending, async (sql, statement) => {
      work.onProgress(`${batch.what} (${done} of ${batch.statements.length})`);
      const text = batch.wrap?.(statement.sql) ?? statement.sql;
      try {
        await sql.query(text, [], { timeoutMs: STATEMENT_MS });
      } catch (error) {
        if (!(error instanceof DatabaseError) || STOPPING.test(error.code ?? '')) throw error;
        if (TRANSIENT.test(error.code ?? '') && attempt < batch.attempts)
          return void again.push(statement);
        const isGone = batch.wrap === undefined && DROPPED.test(error.code ?? '');
        if (!isGone) left.push({ ...statement, why: error.message });
      }
      done += 1;
    });
    pending = again;
  }
  return left;
}

/** Goes through the databases one after the other, with several sessions in each. */
async function inSessions(
  { connect, signal }: AfterUpgrade,
  { settings, sessions }: Batch,
  statements: readonly Statement[],
  run: (sql: Sql, statement: Statement) => Promise<void>,
): Promise<void> {
  for (const database of new Set(statements.map((one) => one.database))) {
    const own = statements.filter((one) => one.database === database);
    const queue = own.values();
    await eachOf(own.slice(0, sessions), sessions, async (_, failed) => {
      await inSession(connect(database), async (sql) => {
        await sql.query(`set synchronous_commit = local; ${settings}`);
        for (const statement of queue) {
          signal.throwIfAborted();
          if (!failed.aborted) await run(sql, statement);
        }
      });
    });
  }
}
