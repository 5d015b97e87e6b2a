/** Brings what mistakes have destroyed from copies of the moments around them into the primary. */
import type { FormerParent, Merged, Mistake, Undone } from '../../model/mistake.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { quoteLiteral } from '../quote.ts';
import type { SqlTarget } from '../sql.ts';
import { bringDatabaseBack } from './database.ts';
import { byBranch, databaseOf, inDatabaseOf } from './inspect.ts';
import { loadMerge } from './merge/load.ts';
import { Merger, type MergeOptions } from './merge/merge.ts';
import { refuseAltered } from './merge/private.ts';
import { readDefinitions, scriptOf, scriptsOf } from './merge/script.ts';
import { openRecords } from './open-records.ts';
import { hasGivenName, isPrivate } from './private-tables.ts';
import { NeedsDump } from './rebuild.ts';
import { NoUndoRole } from './rights/undo-role.ts';
import { inUndoSession } from './rights/undo-session.ts';
import { inDatabase, reasonOf, type Progress, type Session } from './session.ts';
import { TableUndo } from './tables.ts';

/**
 * Opens the mistake's database on a copy, and ends the prepared transactions there, whose locks would
 * stay for ever.
 * @returns how a superuser reaches that database
 */
export const openCopy = (
  server: SqlTarget,
  mistake: Mistake,
  signal: AbortSignal,
): Promise<SqlTarget> =>
  inDatabase(server, 'postgres', signal, async (first) => {
    // DROP DATABASE marks its database with the limit -2 before it commits.
    await first.run(`update pg_database set datallowconn = true, datconnlimit = greatest(datconnlimit, -1)
      where datname <> 'template0' and (not datallowconn or datconnlimit = -2)`);
    const target = { ...server, major: first.major, database: await databaseOf(first, mistake) };
    const rollBack = async (session: Session): Promise<void> => {
      for (const gid of await session.run(
        'select gid from pg_prepared_xacts where database = current_database()',
      ))
        await session.run(`rollback prepared ${quoteLiteral(gid)}`);
    };
    await rollBack(first);
    await inDatabase(target, target.database, signal, rollBack);
    return target;
  });

/** A mistake and its copies, which must be writable, and are of no other use afterwards. */
export interface Source {
  mistake: Mistake;
  /** Starts the copies from just before and just after it, and returns what openCopy() does. */
  open(): Promise<{ before: SqlTarget; after: SqlTarget | null }>;
  /** By today's OID. */
  parents: ReadonlyMap<number, FormerParent>;
}

export interface UndoOptions extends Progress {
  /** All of the undo, from new to old. Those without a source are in private tables already. */
  mistakes: readonly Mistake[];
  /** The folder of pg_dump and pg_restore, which only a dropped database needs. */
  bin: string | null;
  trusted: readonly string[];
  withInserted: boolean;
}

/**
 * The SQL for all tables, and for each of some private ones. Null if there is no table to merge into.
 * @param made the private tables that this session has made, and so knows to be genuine
 */
async function scriptsFor(
  primary: Session,
  mistakes: readonly Mistake[],
  made: readonly string[],
  names: readonly string[],
): Promise<{ all: string; each: (string | null)[] } | null> {
  const { open: records, final } = await openRecords(primary, mistakes);
  const merge = await loadMerge(primary, records);
  if (!records.every(({ name }) => made.includes(name))) refuseAltered(merge);
  if (records.some(({ conflicts, wasUndone }) => conflicts !== null || wasUndone))
    throw new PgorbitError(
      'usage',
      'a merge has left conflicts out or was undone, so there is no SQL for the rest',
      {
        hint: 'use --merge',
      },
    );
  if (merge.targets.length === 0) return null;
  const scripting = { merge, mistakes, definitions: await readDefinitions(primary, merge) };
  const isPart =
    merge.unmergeable.length + final.length > 0 || mistakes.some(({ narrowed }) => narrowed);
  const state = isPart ? 'partly' : 'fully';
  return {
    all: scriptOf(scripting, merge.targets, state),
    each: scriptsOf(scripting, names, state),
  };
}

/** The SQL that merges what bringBack() has put into private tables. */
export const mergeScript = (
  primary: SqlTarget,
  mistakes: readonly Mistake[],
  signal: AbortSignal,
): Promise<string | null> =>
  inDatabaseOf(
    primary,
    mistakes[0]!,
    signal,
    async (session) => (await scriptsFor(session, mistakes, [], []))?.all ?? null,
  );

/** The tables are back whatever happens here, so it throws nothing. */
async function addScripts(
  primary: Session,
  mistakes: readonly Mistake[],
  { staged, ...undone }: Awaited<ReturnType<TableUndo['commit']>>,
): Promise<Omit<Undone, 'database'>> {
  const beside = staged.flatMap((one) => one.beside ?? []);
  const [made, names] = [staged, beside].map((list) => list.map(({ name }) => name));
  const scripts =
    staged.length === 0
      ? null
      : await scriptsFor(primary, mistakes, made!, names!).catch((error: unknown) => {
          undone.missing.push({ name: 'the SQL that merges the rows', reason: reasonOf(error) });
          return null;
        });
  return {
    ...undone,
    beside: beside.map((one, at) => ({ ...one, merge: scripts?.each[at] ?? null })),
    merge: scripts?.all ?? null,
  };
}

async function bringTablesBack(
  primary: Session,
  admin: Session,
  database: string,
  sources: readonly Source[],
  options: UndoOptions,
): Promise<Undone> {
  const { signal, mistakes } = options;
  const undo = new TableUndo(primary, { ...options, database });
  await undo.begin(mistakes);
  for (const source of sources) {
    const { before, after } = await source.open();
    await inDatabase(before, before.database!, signal, (former) => {
      const add = (later: Session | null): Promise<void> =>
        undo.add({ ...source, before: former, after: later });
      return after === null ? add(null) : inDatabase(after, after.database!, signal, add);
    });
  }
  const done = await undo.commit(sources.map(({ mistake }) => mistake));
  return { database, ...(await addScripts(admin, mistakes, done)) };
}

async function bringOneDatabaseBack(
  target: SqlTarget,
  source: Source,
  options: UndoOptions,
): Promise<Undone> {
  const { signal, bin } = options;
  if (bin === null)
    throw new PgorbitError('program-missing', 'a database needs pg_dump and pg_restore');
  const { before } = await source.open();
  const servers = { copy: before, primary: { ...target, major: before.major! } };
  return inDatabase(servers.copy, 'postgres', signal, (copy) =>
    inDatabase(servers.primary, 'postgres', signal, (primary) =>
      bringDatabaseBack(servers, { copy, primary }, source.mistake, {
        ...options,
        bin,
        source: before.database!,
      }),
    ),
  );
}

/**
 * All or nothing. It changes no table that exists.
 * @param sources from new to old
 */
export async function bringBack(
  primary: SqlTarget,
  sources: readonly Source[],
  options: UndoOptions,
): Promise<Undone> {
  const { signal } = options;
  const { mistake } = sources.at(-1)!;
  // Only the copies that were opened last are running.
  const canRepeat = sources.length === 1;
  try {
    return await (mistake.kind === 'drop-database'
      ? bringOneDatabaseBack(primary, sources[0]!, options)
      : inUndoSession(primary, mistake, { signal, canRepeat }, (...sessions) =>
          bringTablesBack(...sessions, sources, options),
        ));
  } catch (cause) {
    if (hasCode(cause, 'usage', 'outcome-unknown', 'volume-full')) throw cause;
    if ((cause as Error).cause instanceof NeedsDump || cause instanceof NoUndoRole) throw cause;
    signal.throwIfAborted();
    throw new PgorbitError('operation-failed', `nothing was brought back: ${reasonOf(cause)}`, {
      hint: `remove the cause and try again; or ${byBranch(mistake)}`,
      cause,
    });
  }
}

/**
 * Merges what bringBack() has put into private tables. All or nothing.
 * @param mistakes from new to old
 */
export async function mergeRows(
  primary: SqlTarget,
  mistakes: readonly Mistake[],
  options: MergeOptions,
): Promise<Merged> {
  const ids = mistakes.map(({ id }) => quoteLiteral(id)).join(', ');
  const how = { signal: options.signal, canRepeat: true };
  return inUndoSession(primary, mistakes[0]!, how, async (session, _admin, database) => {
    // Nothing may fail after the commit, so these are read before it.
    const tables =
      await session.run(`select oid::regclass from pg_class c where relkind = 'r' and relpersistence <> 't'
      and ${hasGivenName('c')} and ${isPrivate('c')}
      and substring(obj_description(oid, 'pg_class') from ', from pgorbit undo (\\S+)') in (${ids}) order by relname`);
    const { isOver, ...result } = await new Merger(session, mistakes, options).run();
    return { database, ...result, privateTables: isOver ? tables : [] };
  });
}
