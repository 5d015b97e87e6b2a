/**
 * Repairs tables by having a coordinator move them to the datanodes that they already use, which
 * makes all copies equal to the first and puts each row in its place (sharding/execute/redistribute.ts).
 */
import type { DatabaseError } from 'pg';
import { rm } from '../../../system/paths/fs.ts';
import { quoteIdent } from '../../../engine/quote.ts';
import { REPAIR_SETTING } from '../../../sharding/index.ts';
import { errnoOf } from '../../../system/errors.ts';
import { saveDiscarded, type Saved } from './discarded.ts';
import type { Sessions } from './sessions.ts';
import { storedTables, type StoredTable } from './tables.ts';

const RELATED = "select (related ->> 'oid')::oid as oid from pgxc_related($1) as related";

/** A table's children move with it. */
const WITH_CHILDREN = `
with recursive family(oid) as (
  select unnest($1::oid[]) union select inhrelid from pg_inherits join family on inhparent = oid)
select oid from family`;

/** Divides tables into the sets that foreign keys or inheritance tie together. */
export async function tiedSets(
  { catalog }: Sessions,
  tables: readonly StoredTable[],
): Promise<StoredTable[][]> {
  const sets: StoredTable[][] = [];
  for (const table of tables) {
    if (sets.some((set) => set.includes(table))) continue;
    const related = await catalog.query<{ oid: number }>(RELATED, [table.oid]);
    sets.push(tables.filter((one) => related.some(({ oid }) => oid === one.oid)));
  }
  return sets;
}

/** Repairs tables in one transaction. If that would violate a constraint, nothing is changed. */
export async function repair(
  sessions: Sessions,
  faulty: readonly StoredTable[],
): Promise<{ saved: Saved | null; refusal: string | null }> {
  const { catalog, coordinator } = sessions;
  const names = faulty.map(({ name }) => name).join(', ');
  return sessions.attempt(names, async () => {
    let saved: Saved | null = null;
    try {
      // This lock admits the sessions that save the rows, but no writer.
      await coordinator.query('begin isolation level read committed');
      await coordinator.query(`lock table ${names} in exclusive mode; savepoint locked`);
      const [{ oids } = { oids: [] }] = await catalog.query<{ oids: number[] }>(
        'select $1::text[]::regclass[]::oid[] as oids',
        [faulty.map(({ name }) => name)],
      );
      const family = await catalog.query<{ oid: number }>(WITH_CHILDREN, [oids]);
      const tables = (await storedTables(catalog, sessions.gtm)).filter((table) =>
        family.some(({ oid }) => oid === table.oid),
      );
      const replicated = tables.filter(({ distribution }) => distribution.method === 'replication');
      if (replicated.length > 0) saved = await saveDiscarded(sessions, replicated);
      const { name, distribution } = tables.find(({ oid }) => oids.includes(oid))!;
      // The first statement fails if the connection, and with it the lock, has been lost. All tables
      // move at once, because a foreign key between two of them may hold only afterwards.
      await coordinator.query(
        `release locked; set local ${REPAIR_SETTING} = '{${oids.join()}}';
        alter table ${name} to node (${distribution.nodes.map(quoteIdent).join(', ')}); commit`,
      );
      return { saved, refusal: null };
    } catch (error) {
      await Promise.allSettled([coordinator.query('rollback')]);
      // Class 23 is "integrity constraint violation".
      if (errnoOf(error)?.startsWith('23') !== true) {
        // The commit may have succeeded, so the file stays.
        if (saved !== null)
          sessions.control.progress.warn(`the rows that a repair discards are in ${saved.file}`);
        throw error;
      }
      if (saved !== null) await rm(saved.file);
      const { message, detail } = error as DatabaseError;
      return { saved: null, refusal: detail === undefined ? message : `${message}: ${detail}` };
    }
  });
}
