/** Finds out on the primary alone what an undo has to do, and says it in sentences. It changes nothing. */
import type { Mistake } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { quoteLiteral } from '../quote.ts';
import type { SqlTarget } from '../sql.ts';
import { placeDatabase } from './database.ts';
import { parentsOf } from './parents.ts';
import { alreadyThere, findPlaces, schemasOf, tablesOf, type Place } from './places.ts';
import { mergedAlready, Plans } from './plans.ts';
import { findRecords } from './records.ts';
import { inDatabase, oidArray, type Session } from './session.ts';
import { withPartitions } from './versions.ts';

export const byBranch = ({ id }: Mistake): string =>
  `\`pgorbit branch create NAME --before ${id}\` gives you a server with all data of that moment`;

/** Today's name of the mistake's database, or of the one that has replaced it. */
export async function databaseOf(session: Session, mistake: Mistake): Promise<string> {
  const { databaseOid: oid, database } = mistake;
  const [name] = await session.run(`select datname from pg_database
    where oid = ${oid} or datname = ${quoteLiteral(database)} order by oid <> ${oid}`);
  if (name !== undefined) return name;
  throw new PgorbitError('usage', `the database ${database} no longer exists`, {
    hint: `undo its DROP DATABASE first, which \`pgorbit undo ls\` lists; or ${byBranch(mistake)}`,
  });
}

/** Runs `work` in the database of a mistake on the primary. */
export async function inDatabaseOf<T>(
  primary: SqlTarget,
  mistake: Mistake,
  signal: AbortSignal | undefined,
  work: (session: Session, database: string) => Promise<T>,
): Promise<T> {
  const { major, database } = await inDatabase(primary, 'postgres', signal, async (first) => ({
    major: first.major,
    database: await databaseOf(first, mistake),
  }));
  return inDatabase({ ...primary, major }, database, signal, (session) => work(session, database));
}

export interface Inspection {
  /** For the person who has to agree. */
  steps: string[];
  /** What a merge then does. */
  merging: string[];
  /** The mistakes that need a copy, from new to old. */
  pending: Mistake[];
  /** The IDs of those from whose copy nothing but rows is taken. */
  rowsOnly: Set<string>;
  /** Whether the rows that the mistakes have only inserted are wanted, too. */
  withInserted: boolean;
  /** Whether tables that exist are concerned. */
  hasLiving: boolean;
  parents: Awaited<ReturnType<typeof parentsOf>>;
  /** The OIDs of the tables that belong to extensions, and of their indexes. */
  extensionTables: number[];
  /** About how much the forks of the copy take, by today's size of the tables that they need. */
  forkBytes: number;
}

const EXTENSION_TABLES = `
  with own as (select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e')
  table own union all select indexrelid from pg_index where indrelid in (table own)`;

const MOST_NAMED = 8;

function listed(places: Place[], name: (place: Place) => string | null): string {
  const names = [...new Set(places.map(name))];
  const more = names.length - MOST_NAMED;
  return names.slice(0, MOST_NAMED).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** Pure. */
function sentencesFor(mistakes: readonly Mistake[], places: Place[], merges: boolean): string[] {
  const say = (
    some: Place[],
    name: (place: Place) => string | null,
    one: string,
    several: string,
  ): string[] => {
    if (some.length === 0) return [];
    const text = new Set(some.map(name)).size === 1 ? one : several;
    return [text.replace('%', () => listed(some, name))];
  };
  const open = places.filter(({ isDone }) => !isDone);
  const existing = open.filter(({ present }) => present !== null);
  const losses = mistakes.flatMap((one) => one.losses);
  return [
    ...mistakes
      .flatMap(schemasOf)
      .map(
        ({ name }) => `The schema ${name} returns with its types, functions, sequences and views.`,
      ),
    ...say(
      open.filter(({ present }) => present === null),
      ({ name }) => name,
      'The table % returns with its rows, indexes, constraints and privileges.',
      'The tables % return with their rows, indexes, constraints and privileges.',
    ),
    ...(losses.some(({ kind }) => kind === 'unlink-large-objects')
      ? ['The large objects return under their OIDs.']
      : []),
    ...say(
      existing.filter(({ lives }) => !lives),
      ({ present }) => present,
      '% exists again, perhaps from an earlier undo, and keeps its definition.',
      '% exist again, perhaps from an earlier undo, and keep their definitions.',
    ),
    ...say(
      existing.filter(({ isInserted }) => !isInserted),
      ({ beside }) => beside,
      'The former rows go into the new table %, which only its owner can read.',
      'The former rows go into the new tables %, which only their owners can read.',
    ),
    ...say(
      places.filter(({ isDone, hasReturned, isInserted }) => isDone && !hasReturned && !isInserted),
      ({ beside }) => beside,
      'The former rows are already in %.',
      'The former rows are already in %.',
    ),
    ...say(
      merges ? [] : existing,
      ({ present }) => present,
      'The table % is not changed.',
      'The tables % are not changed.',
    ),
    ...[...new Set(losses.filter(({ unlogged }) => unlogged).map(({ name }) => name))].map(
      (name) => `The unlogged rows of ${name} are in no backup, and do not return.`,
    ),
  ];
}

const mergingOf = (living: Place[]): string[] =>
  living.length === 0
    ? []
    : [
        `The merge reverses the mistake in ${listed(living, ({ present }) => present)}, in one transaction and without firing ordinary triggers. Writers wait meanwhile, also in the tables that foreign keys connect.`,
        'What others have done since stays, also the values that they have derived from the wrong data.',
      ];

/** A mistake that has written needs its tables before and after it. The last stop needs no fork. */
async function forkBytesOf(
  primary: Session,
  mistakes: readonly Mistake[],
  parents: Inspection['parents'],
): Promise<number> {
  const tables = mistakes.flatMap(({ losses, inserted = [] }, at) => {
    const oids = new Set(
      [
        ...losses.filter(({ kind }) => !/^(truncate|drop-(table|schema))$/.test(kind)),
        ...inserted,
      ].map(({ oid }) => oid),
    );
    const before =
      at === 0 && oids.size === 0 ? [] : new Set([...oids, ...parents.map(({ oid }) => oid)]);
    return at === 0 ? [...before] : [...before, ...oids];
  });
  const [bytes] = await primary.run(`select coalesce(sum(pg_table_size(member)), 0)
    from unnest(${oidArray(tables)}) one, lateral ${withPartitions('one')} members(member)`);
  return Number(bytes);
}

async function inspectDatabase(primary: SqlTarget, mistake: Mistake): Promise<Inspection> {
  const { quoted, isBeside } = await inDatabase(primary, 'postgres', undefined, (session) =>
    placeDatabase(session, mistake),
  );
  const steps = [
    isBeside
      ? `A database ${mistake.database} exists again, and is not changed. The former one returns as ${quoted}, for its owner only. To get it under its own name, first rename the new one.`
      : `The database ${quoted} returns with its contents, settings and privileges.`,
    'As in any pg_restore, a superuser evaluates the checks and generated columns of its tables, so you must trust their owners.',
  ];
  return {
    steps,
    merging: [],
    pending: [mistake],
    rowsOnly: new Set(),
    withInserted: false,
    hasLiving: false,
    parents: [],
    extensionTables: [],
    forkBytes: 0,
  };
}

/**
 * @param mistakes of one database, from new to old
 * @throws PgorbitError `usage` if the database is gone, or an earlier undo has left nothing to do
 */
export function inspect(
  primary: SqlTarget,
  mistakes: readonly Mistake[],
  merges: boolean,
): Promise<Inspection> {
  const newest = mistakes[0]!;
  if (newest.kind === 'drop-database') return inspectDatabase(primary, newest);
  return inDatabaseOf(primary, newest, undefined, async (session) => {
    const plans = await Plans.read(session);
    const records = await findRecords(session, mistakes, plans);
    const found = new Map<Mistake, Place[]>();
    const returning = new Set<number>();
    for (const one of mistakes) {
      const places = await findPlaces(session, one, tablesOf(one, true), records);
      // A table that returns for a later mistake exists for this one.
      found.set(
        one,
        places.map((place) =>
          returning.has(place.oid) ? { ...place, present: place.name, lives: true } : place,
        ),
      );
      for (const { oid, present } of places) if (present === null) returning.add(oid);
    }
    const isLiving = ({ present, hasReturned }: Place): boolean => present !== null && !hasReturned;
    const withInserted =
      merges || [...found.values()].flat().some((one) => isLiving(one) && !one.isInserted);
    const placesOf = (one: Mistake): Place[] =>
      found.get(one)!.filter(({ isInserted }) => withInserted || !isInserted);
    const places = mistakes.flatMap(placesOf);
    const hasOthers = ({ losses }: Mistake): boolean =>
      losses.some(({ kind }) => kind === 'drop-schema' || kind === 'unlink-large-objects');
    const pending = mistakes.filter((one) =>
      placesOf(one).length === 0
        ? records.length === 0
        : placesOf(one).some(({ isDone }) => !isDone),
    );
    const ids = mistakes.map(({ id }) => id).join(' ');
    const isOpen = records.some((one) => !one.isMerged);
    // The private tables may have been dropped since.
    const isMerged = (one: Mistake): boolean =>
      placesOf(one).length > 0 &&
      placesOf(one).every(
        ({ oid, present, presentOid }) =>
          present !== null && plans.find(one, oid, presentOid)?.isMerged === true,
      );
    if (
      (merges && mistakes.every(isMerged)) ||
      (pending.length === 0 && records.length > 0 && !isOpen)
    )
      throw mergedAlready(plans, mistakes);
    if (pending.length === 0 && (!merges || !isOpen))
      throw alreadyThere(
        newest,
        [listed(places.filter(isLiving), ({ beside }) => beside)],
        isOpen ? `\`pgorbit undo ${ids} --merge\` merges them; ` : '',
      );
    const rowsOnly = mistakes.filter(
      (one) => !hasOthers(one) && placesOf(one).every(({ present }) => present !== null),
    );
    const existing = pending
      .flatMap(placesOf)
      .flatMap(({ presentOid, isInserted }) => (isInserted ? [] : (presentOid ?? [])));
    const updated = pending.flatMap(({ losses }) =>
      losses.flatMap(({ kind, oid }) =>
        /^(update|drop-column|alter-type)$/.test(kind) ? oid : [],
      ),
    );
    const parents = await parentsOf(session, existing, updated);
    return {
      steps: sentencesFor(pending, places, merges),
      merging: mergingOf(places.filter(isLiving)),
      pending,
      rowsOnly: new Set(rowsOnly.map(({ id }) => id)),
      withInserted,
      hasLiving: places.some(isLiving),
      parents,
      extensionTables: (await session.run(EXTENSION_TABLES)).map(Number),
      forkBytes: await forkBytesOf(session, pending, parents),
    };
  });
}
