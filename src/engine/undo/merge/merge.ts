/**
 * Merges the private tables of an undo into the tables themselves, in one transaction. A superuser's
 * rights lock the tables and disable their triggers, also those of foreign keys, whose actions would repeat
 * the mistake. All else is done by each table's owner, and conflicts.ts checks those keys instead.
 */
import type { Merged, Mistake, TableChanges } from '../../../model/mistake.ts';
import type { AlwaysTriggers } from '../../../model/undo.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { watchTables } from '../../name-check.ts';
import { quoteIdent, quoteLiteral } from '../../quote.ts';
import { isBusy, retryingLocks } from '../locks.ts';
import { openRecords, type OpenRecords } from '../open-records.ts';
import { withMerge, writePlan } from '../plans.ts';
import { markAs, privateComment, privateName, sealOf } from '../private-tables.ts';
import { noteMerge } from '../records.ts';
import { lendToStandIn, prepare, runAs } from '../rights/owners.ts';
import { makePrivate, type Loan } from '../routines.ts';
import { oidArray, reasonOf, stateOf, type Progress, type Session } from '../session.ts';
import { Distrust } from '../trust.ts';
import {
  advancing,
  block,
  changesOf,
  identityColumns,
  refuseRecast,
  unmetQuery,
} from './changes.ts';
import {
  conflictsOf,
  countAsOwner,
  countPlan,
  failedTables,
  makePlans,
  runAsOwner,
} from './conflicts.ts';
import { loadMerge } from './load.ts';
import { removes, restores, type Merge, type Target } from './model.ts';
import { changedTable, refuseAltered } from './private.ts';
import {
  admitOwners,
  grantRights,
  hasForeignCode,
  refuseCreated,
  standInHint,
  suspending,
} from './rights.ts';
import { isAlwaysTrigger, requireChoice, type Writes } from './triggers.ts';

export interface MergeOptions extends Progress {
  /** `count` changes nothing, and locks no writer out. `rest` leaves the conflicts out. */
  mode: 'count' | 'all' | 'rest';
  trusted: readonly string[];
  alwaysTriggers?: AlwaysTriggers | undefined;
}

/** A cast between the kinds of timestamps needs the zone that the applications have. */
const SERVER_ZONE = `select set_config('timezone', coalesce(
  (select substr(setting, 10) from pg_db_role_setting, unnest(setconfig) setting where setrole = 0 and setting ilike 'timezone=%'
    and setdatabase in (0, (select oid from pg_database where datname = current_database())) order by setdatabase = 0 limit 1),
  (select setting from pg_file_settings where lower(name) = 'timezone' and error is null order by seqno desc limit 1), 'GMT'), true)`;

/** SQLSTATEs unique_violation and exclusion_violation. */
const CLASH = /^(?:23505|23P01)$/;

const hasRows = (target: Target): boolean => restores(target) || removes(target);

function refuseUnsafe({ unmergeable, targets, tables, foreignKeys }: Merge): void {
  const refusal = (message: string, hint: string): PgorbitError =>
    new PgorbitError('unsafe', `nothing was merged: ${message}`, { hint });
  const [lost] = unmergeable;
  if (lost !== undefined)
    throw refusal(
      `${lost.record.table.name} is no longer a table`,
      `its rows are in ${lost.name}; --table merges the other tables`,
    );
  const unsafe = [...tables.values()].find(({ foreignAuthor }) => foreignAuthor !== null);
  if (unsafe !== undefined) throw hasForeignCode(unsafe, unsafe.foreignAuthor!);
  for (const { name, owner, members } of targets.filter(hasRows))
    for (const member of members) {
      const foreign = member.hooks.find(({ isOwners, isInternal }) => !isOwners && !isInternal);
      if (foreign !== undefined)
        throw refusal(
          `${owner}, the owner of ${name}, may not disable trigger ${foreign.name} of its partition ${member.name}`,
          'give the partition to that role',
        );
    }
  const temporal = foreignKeys.find(({ hasPeriod }) => hasPeriod);
  if (temporal !== undefined)
    throw refusal(
      `foreign key ${temporal.name} has a PERIOD, which a merge can't check`,
      'use the SQL that the undo without --merge prints',
    );
}

/** They also keep other transactions from giving a name to another table; for this one, see name-check.ts. */
function locksOf({ targets, tables, sources }: Merge, isCount: boolean): string[] {
  const modeOf = (oid: number): string => {
    const target = targets.find((one) => one.oid === oid);
    if (target === undefined) return 'share';
    const hasRules = target.members.some(({ hooks }) => hooks.some(({ kind }) => kind === 'RULE'));
    return hasRules || target.definitions.length > 0 ? 'access exclusive' : 'exclusive';
  };
  const lock = (schema: string, from: string, mode: string): string =>
    `select from pg_namespace where oid = ${quoteLiteral(schema)}::regnamespace for key share;
    lock ${from} in ${isCount ? 'access share' : mode} mode`;
  return [
    ...sources.map(({ schema, name }) => lock(schema, name, 'share')),
    ...[...tables.values()].map(({ oid, schema, from }) => lock(schema, from, modeOf(oid))),
  ];
}

const withRows = (merge: Merge): Merge => ({
  ...merge,
  targets: merge.targets.filter(hasRows),
});

/** @param mayReinsert whether updated rows may be deleted and inserted instead */
function writesOf({ inserted, updated, deleted }: TableChanges, mayReinsert: boolean): Writes {
  const moved = mayReinsert ? updated : 0;
  return { DELETE: deleted + moved, UPDATE: updated, INSERT: inserted + moved };
}

/** By the table's OID. */
type Described = Map<number, Pick<TableChanges, 'definitions' | 'recast'>>;
type Loaded = Merge & OpenRecords;

interface Outcome extends Omit<Merged, 'database' | 'privateTables'> {
  /** Whether nothing is left in the private tables. */
  isOver: boolean;
}

export class Merger {
  readonly #primary: Session;
  readonly #mistakes: readonly Mistake[];
  readonly #options: MergeOptions;
  readonly #distrust: Distrust;
  /** The lock that was not to be had is taken first the next time, while this session holds no other. */
  #contended: string[] = [];

  /** @param mistakes from new to old */
  constructor(primary: Session, mistakes: readonly Mistake[], options: MergeOptions) {
    this.#primary = primary;
    this.#mistakes = mistakes;
    this.#options = options;
    this.#distrust = new Distrust(options.trusted);
  }

  /** Nothing was changed if it throws, unless the code is `outcome-unknown`. */
  async run(): Promise<Outcome> {
    const primary = this.#primary;
    const { mode, trusted } = this.#options;
    await primary.begin(mode === 'count' ? 'isolation level repeatable read' : '');
    await prepare(primary, this.#mistakes, trusted);
    await primary.run(`${primary.signed(SERVER_ZONE)}; set constraints all immediate;
      set local work_mem = '64MB'; set local default_statistics_target = 10`);
    try {
      const result = await (mode === 'count'
        ? this.#count()
        : retryingLocks(primary, this.#options, () => this.#merge()));
      await (result.merged ? primary.commit() : primary.run('rollback'));
      return result;
    } catch (cause) {
      if (stateOf(cause) === null) throw cause;
      const isLocked = isBusy(cause);
      const table = failedTables.get(cause as object);
      const reason = `${table === undefined ? '' : `table ${table.name}: `}${this.#distrust.explain(cause)}`;
      const remedy =
        !/^(?:permission denied|must be owner)/.test(reasonOf(cause)) || table === undefined
          ? 'remove the cause, or choose the other tables with --table'
          : table.isSuperusers && primary.undoRole
            ? standInHint(table)
            : `grant the missing privilege to ${table.owner}, as whom the merge works on that table`;
      throw new PgorbitError(
        'operation-failed',
        `nothing was merged: ${isLocked ? 'another transaction keeps one of the tables locked' : reason}`,
        {
          hint: `${isLocked ? '`pgorbit top` shows it' : remedy}; the same command then needs no new copy`,
          cause,
        },
      );
    }
  }

  async #load(): Promise<Loaded> {
    const records = await openRecords(this.#primary, this.#mistakes);
    const merge = { ...records, ...(await loadMerge(this.#primary, records.open)) };
    refuseUnsafe(merge);
    refuseAltered(merge);
    const owners = [...merge.tables.values()].map(({ owner }) => owner);
    await admitOwners(this.#primary, merge);
    await this.#distrust.learn(this.#primary, owners);
    return merge;
  }

  /** Rows that have been removed from a private table, or changed in it, would pass for merged. */
  async #recount(merge: Merge): Promise<void> {
    for (const { name, label, reader: table, recorded, made } of merge.sources) {
      const { lost, written } = recorded.record;
      if (made === null || (label === recorded.label && label !== lost && label !== written))
        continue;
      const rows = await countAsOwner(this.#primary, merge, {
        table,
        sql: `select count(*) from ${name}`,
      });
      if (rows !== made.rows)
        throw changedTable(recorded, `${name} had ${made.rows} rows, and now has ${rows}`);
      if ((await countAsOwner(this.#primary, merge, { table, sql: sealOf(name) })) !== made.seal)
        throw changedTable(recorded, `the rows or columns of ${name} have been changed`);
    }
  }

  /** To be called before the definitions run. */
  async #describe(merge: Merge): Promise<Described> {
    const described: Described = new Map();
    for (const table of merge.targets) {
      const recast: TableChanges['recast'] = [];
      for (const { column, rows } of table.definitions.flatMap((one) => one.recast ?? [])) {
        const count = await countAsOwner(this.#primary, merge, {
          table,
          sql: `select count(*) from ${rows}`,
        });
        if (count) recast.push({ column, rows: count });
      }
      described.set(table.oid, {
        definitions: table.definitions.map(({ statement }) => statement),
        recast,
      });
    }
    return described;
  }

  async #plan(merge: Merge, described: Described): Promise<Outcome> {
    const planned = withRows(merge);
    const from = planned.targets.flatMap(({ deltas }) =>
      deltas.flatMap(({ lost, written }) => [lost?.from ?? [], written?.from ?? []].flat()),
    );
    const [bytes] = await this.#primary.run(
      `select coalesce(sum(pg_table_size(one)), 0) from unnest(array[${from.map(quoteLiteral).join(', ')}]::regclass[]) one`,
    );
    // The plan, the rows, and about as much for their indexes.
    this.#options.onWrite(Number(bytes) * (this.#options.mode === 'count' ? 1 : 2));
    if (planned.targets.length > 0) await makePlans(this.#primary, planned, this.#options);
    const changes: TableChanges[] = [];
    for (const target of merge.targets) {
      const none = {
        table: target.name,
        inserted: 0,
        updated: 0,
        deleted: 0,
        gone: 0,
        conflicts: [],
      };
      const sequences = advancing(target).flatMap(({ name, maySet }) => (maySet ? [] : name));
      changes.push({
        ...(planned.targets.includes(target) ? await countPlan(this.#primary, target) : none),
        ...described.get(target.oid)!,
        ...(sequences.length > 0 && { sequences }),
      });
    }
    requireChoice(
      merge.targets.map((target, at) => [target, writesOf(changes[at]!, false)]),
      this.#options.alwaysTriggers,
    );
    const kept = merge.targets.flatMap(({ deltas }) =>
      deltas.flatMap(({ written }) => written?.from ?? []),
    );
    return { merged: false, changes, kept, conflictTables: [], isOver: false };
  }

  async #count(): Promise<Outcome> {
    const merge = await this.#lock();
    return this.#plan(merge, await this.#describe(merge));
  }

  /** Returns what holds under the locks. */
  async #lock(): Promise<Loaded> {
    const held = new Set<string>();
    for (;;) {
      const merge = await this.#load();
      const wanted = locksOf(merge, this.#options.mode === 'count').filter((one) => !held.has(one));
      if (wanted.length === 0) {
        await grantRights(this.#primary, merge, this.#options.mode !== 'count');
        return this.#recount(merge).then(() => merge);
      }
      for (const lock of new Set([
        ...this.#contended.filter((one) => wanted.includes(one)),
        ...wanted,
      ])) {
        this.#contended = [lock];
        await this.#primary.asSuperuser(lock);
        held.add(lock);
      }
    }
  }

  async #merge(): Promise<Outcome> {
    const primary = this.#primary;
    const { mode, onDetail } = this.#options;
    const defined = await this.#lock();
    const redefined = defined.targets.filter(({ definitions }) => definitions.length > 0);
    const described = await this.#describe(defined);
    for (const table of redefined)
      for (const { statement, recast } of table.definitions) {
        const guard = recast ? [block(refuseRecast(recast))] : [];
        for (const sql of guard) await runAsOwner(primary, defined, { table, sql });
        // The stand-in owns no table, and grantRights() has found that no other role's code runs here.
        await (table.isSuperusers
          ? runAs(primary, { owner: quoteLiteral(table.owner), sql: statement, loans: [] })
          : runAsOwner(primary, defined, { table, sql: statement }));
      }
    const merge = redefined.length > 0 ? await this.#load() : defined;
    const result = await this.#plan(merge, described);
    const hasConflicts = result.changes.some(({ conflicts }) => conflicts.length > 0);
    if (hasConflicts && mode === 'all') return result;

    const changed = merge.targets.flatMap((target, at) => {
      const counts = result.changes[at]!;
      const rows = counts.inserted + counts.updated + counts.deleted;
      return rows > 0 ? { target, counts, rows } : [];
    });
    for (const { target, counts, rows } of changed) {
      onDetail(`${target.name}: writing ${rows.toLocaleString('en-US')} rows`);
      await this.#change(merge, target, counts);
    }
    for (const [at, target] of merge.targets.entries())
      result.conflictTables.push(...(await this.#note(merge, target, result.changes[at]!)));
    for (const { target } of changed) await this.#verify(merge, target);
    result.conflictTables.push(
      ...(await primary.run(
        `select oid::regclass from pg_class where oid = any(${oidArray(merge.final)})`,
      )),
    );
    const isLeft = hasConflicts || merge.final.length > 0;
    const isPart = isLeft || this.#mistakes.some(({ narrowed }) => narrowed);
    await primary.asSuperuser(`select ${markAs(isPart ? 'partly' : 'fully', this.#mistakes)}`);
    for (const table of merge.targets)
      for (const { name, sql } of advancing(table).filter(({ maySet }) => maySet)) {
        const loans = ['select', 'update'].map((one): Loan => [one, 'sequence', name]);
        await runAsOwner(primary, merge, { table, sql: `select ${sql}` }, loans);
      }
    await refuseCreated(primary, merge);
    return { ...result, merged: true, isOver: !isLeft && !merge.hasOthers };
  }

  async #verify(merge: Merge, table: Target): Promise<void> {
    this.#options.onDetail(`${table.name}: verifying the rows`);
    const rows = await countAsOwner(this.#primary, merge, { table, sql: unmetQuery(table) });
    if (rows !== 0)
      throw new PgorbitError(
        'operation-failed',
        `nothing was merged: after the changes, ${rows} of the rows of ${table.name} were not as they should be`,
        {
          hint: 'look for a function of its constraints, indexes or triggers that changes rows; the private tables have all of them',
        },
      );
  }

  /** Records the merge of a table, and returns the name of the table with its conflicts, if it has any. */
  async #note(merge: Merge, target: Target, { conflicts }: TableChanges): Promise<string[]> {
    const primary = this.#primary;
    const rows = conflicts.reduce((sum, one) => sum + one.rows, 0);
    const table = rows > 0 ? await this.#keepConflicts(merge, target) : null;
    // Without a key, a second merge could not tell which of the written rows are left.
    const isFinal = target.key === null && removes(target);
    for (const { recorded } of target.deltas) {
      const left = table && { oid: table.oid, rows, seal: table.seal, isFinal };
      await writePlan(primary, await withMerge(primary, recorded.plan, left));
      const note = noteMerge(recorded, isFinal ? null : (table?.oid ?? null));
      await primary.asSuperuser((await primary.run(`select ${note}`))[0]!);
    }
    return table === null ? [] : [table.name];
  }

  async #change(merge: Merge, table: Target, counts: TableChanges): Promise<void> {
    const primary = this.#primary;
    const { alwaysTriggers } = this.#options;
    const [off, on] = suspending(
      table,
      (hook) => alwaysTriggers !== 'fire' || !isAlwaysTrigger(hook),
    );
    const change = async (reinserted: string[]): Promise<void> => {
      const rows = writesOf(counts, reinserted.length > 0);
      requireChoice([[table, rows]], alwaysTriggers);
      for (const sql of changesOf(table, reinserted))
        if (rows[sql.slice(0, 6) as keyof typeof rows] > 0)
          await runAsOwner(primary, merge, { table, sql });
    };
    await primary.run(`${primary.signed(off)}; savepoint change`);
    try {
      await change(identityColumns(table));
    } catch (error) {
      if (counts.updated === 0 || !CLASH.test(stateOf(error) ?? '')) throw error;
      // UPDATE checks each row by itself, and so can't let rows exchange their unique values.
      await primary.run('rollback to change');
      await change([...identityColumns(table), ...table.indexes.flatMap(({ columns }) => columns)]);
    }
    await primary.run(`release change; ${primary.signed(on)}`);
  }

  /** An earlier merge's table is filled again. */
  async #keepConflicts(
    merge: Merge,
    target: Target,
  ): Promise<{ oid: number; name: string; seal: number }> {
    const primary = this.#primary;
    const { recorded } = target.deltas[0]!;
    const { mistake, schema, record } = recorded;
    const [name] =
      await primary.run(`select format('%s.%I', ${quoteLiteral(schema)}, ${privateName('relname::text', 'oid', mistake, "'conflicts'")})
      from pg_class where oid = ${target.oid}`);
    const find = `select oid from pg_class where oid = to_regclass(${quoteLiteral(name!)})
      and relkind = 'r' and pg_get_userbyid(relowner) = ${quoteLiteral(target.owner)}`;
    const [earlier] = await primary.run(find);
    await primary.asSuperuser(
      earlier === undefined
        ? `create table ${name} (key text, reason text); ${makePrivate(name!)};
        comment on table ${name} is ${quoteLiteral(privateComment(record.table.name, mistake, 'conflicts'))};
        alter table ${name} enable row level security, owner to ${quoteIdent(target.owner)}`
        : `lock ${name}`,
    );
    const [oid] = await primary.run(find);
    if (oid === undefined) throw changedTable(recorded, `${name} has been replaced`);
    await primary.run(`select ${watchTables(oidArray([Number(oid)]))}`);
    // A publication has no unlogged tables, and a rewrite is not sent.
    const sql = `alter table ${name} set unlogged; delete from ${name};
      insert into ${name} ${conflictsOf(target)}; alter table ${name} set logged`;
    if (target.isSuperusers) {
      await primary.asSuperuser(sql);
      await lendToStandIn(primary, [['select', 'table', name!]]);
    } else await runAsOwner(primary, merge, { table: target, sql });
    const seal = await countAsOwner(primary, merge, { table: target, sql: sealOf(name!) });
    return { oid: Number(oid), name: name!, seal: seal! };
  }
}
