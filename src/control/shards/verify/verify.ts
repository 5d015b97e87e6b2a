/** Checks that the rows of a sharded cluster are where they should be, and repairs its tables. */
import { chooseGtm, superuserNotes } from '../../../decide/cluster/shards.ts';
import { databasesOf, hasCitus } from '../../../sharding/index.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { withCluster } from '../../../common/client/cluster.ts';
import type { Control } from '../../../common/control.ts';
import { reachShards } from '../../../common/client/shards.ts';
import type { Saved } from './discarded.ts';
import { adviceFor, isRepairable, type Fault } from './faults.ts';
import { inspect } from './inspect.ts';
import { repair, tiedSets } from './repair.ts';
import { Sessions } from './sessions.ts';
import { storedTables, type StoredTable } from './tables.ts';

export interface VerifyRequest {
  group: string | undefined;
  /** Default: all databases. */
  database: string | undefined;
  repair: boolean;
  /** Whether a sound result ends the degraded state that a forced promotion has left. */
  acceptLoss: boolean;
}

export interface Verified {
  /** Whether no fault is left. */
  sound: boolean;
  /** The number of tables that were checked. */
  tables: number;
  faults: Fault[];
  /** The files with the rows that repairs have discarded. */
  saved: Saved[];
  /** What to do about the faults that are left. */
  advice: string[];
}

type Results = Pick<Verified, 'tables' | 'faults' | 'saved'>;

export function verify(control: Control, request: VerifyRequest): Promise<Verified> {
  return withCluster(control, async (cluster) => {
    const gtm = chooseGtm((await cluster.document()).spec, request.group);
    if (gtm.usesCitus && request.repair)
      throw new PgorbitError('usage', 'the tables of Citus cannot be repaired by pgorbit', {
        hint: 'leave out --repair to compare the copies of reference tables',
      });
    if (request.acceptLoss && request.database !== undefined)
      throw new PgorbitError('usage', '--accept-loss concerns all databases', {
        hint: 'leave out --db',
      });
    for (const note of superuserNotes(gtm)) control.progress.note(note);
    const servers = await reachShards(control, cluster);
    const open = await databasesOf(servers.primary(gtm.name));
    if (request.database === undefined) {
      for (const name of await databasesOf(servers.primary(gtm.name), true))
        if (!open.includes(name))
          control.progress.warn(`database ${name} is not checked: it allows no connections`);
    } else if (!open.includes(request.database))
      throw new PgorbitError('usage', `no database ${request.database} accepts connections`, {
        hint: `the databases are: ${open.join(', ')}`,
      });
    const results: Results = { tables: 0, faults: [], saved: [] };
    for (const database of request.database === undefined ? open : [request.database]) {
      const sessions = new Sessions(control, servers, gtm, database);
      try {
        await verifyDatabase(sessions, request.repair, results);
      } catch (cause) {
        control.signal.throwIfAborted();
        if (cause instanceof PgorbitError) throw cause;
        throw new PgorbitError(
          'operation-failed',
          `database ${database} could not be verified: ${(cause as Error).message}`,
          { hint: 'see `pgorbit status`, and repeat the command', cause },
        );
      } finally {
        await sessions.close();
      }
    }
    const left = results.faults.filter(({ repaired }) => !repaired);
    const advice = [...new Set(left.map((fault) => adviceFor(fault, gtm.usesCitus === true)))];
    if (request.acceptLoss && left.length === 0)
      for (const group of [gtm.name, ...gtm.sharding!.datanodes])
        await cluster.call('POST /v1/accept-loss', { group }, { signal: control.signal });
    return { sound: left.length === 0, ...results, advice };
  });
}

async function verifyDatabase(sessions: Sessions, repairs: boolean, into: Results): Promise<void> {
  const { catalog, gtm, database } = sessions;
  const { progress } = sessions.control;
  if (gtm.usesCitus && !(await hasCitus(catalog))) return;
  const tables = await storedTables(catalog, gtm);
  if (tables.length === 0) return;
  into.tables += tables.length;
  progress.step(`check database ${database}`);
  const repairable = new Map<StoredTable, Fault[]>();
  for (const [i, table] of tables.entries()) {
    progress.detail(`${table.name} (${i + 1} of ${tables.length})`);
    const common = { database, table: table.name, repaired: false, refusal: null };
    for (const finding of await inspect(sessions, table)) {
      const fault = { ...common, ...finding };
      into.faults.push(fault);
      if (isRepairable(fault)) repairable.set(table, [...(repairable.get(table) ?? []), fault]);
    }
  }
  for (const set of repairs ? await tiedSets(sessions, [...repairable.keys()]) : []) {
    progress.step(`repair ${set.map(({ name }) => name).join(', ')} of database ${database}`);
    const { saved, refusal } = await repair(sessions, set);
    if (saved !== null) {
      into.saved.push(saved);
      // The result would name the file too, but a later error or an interruption prevents it.
      progress.note(`the discarded rows are in ${saved.file}`);
    }
    for (const table of set) {
      const repaired = refusal === null && !(await inspect(sessions, table)).some(isRepairable);
      for (const fault of repairable.get(table)!) Object.assign(fault, { repaired, refusal });
    }
  }
  progress.done();
}
