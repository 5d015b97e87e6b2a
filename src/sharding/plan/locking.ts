/**
 * Plans statements with FOR UPDATE or one of its relatives. Those who lock or write a row of a
 * replicated table meet on its first copy, but a foreign key locks it on the copy of its own datanode.
 */
import type { LockingClause, Node, RangeVar, SelectStmt } from 'libpg-query';
import { quoteLiteral } from '../../engine/quote.ts';
import { ClientError } from '../../wire/server.ts';
import { isReplicated, type Column, type Relation, type Tables } from '../catalog/tables.ts';
import { simpleRequest } from '../session/request.ts';
import { planChange, type ChangePlan } from './change.ts';
import { deparse, NotFaithful } from './deparse.ts';
import { identityOf, imageOf, parseExpression } from './identity.ts';
import { inspect, type Scope } from './inspect.ts';
import { planLimited, type LimitedPlan } from './limited.ts';
import { clausesOf, copiesOf, lockedBy, withConditions, withoutLocks } from './locked.ts';
import { levelOf } from './pins.ts';
import { placeholder, type Planner } from './planner.ts';
import { planQuery, type QueryPlan } from './query.ts';
import { arrayOf } from './row-changes.ts';
import { target } from './scatter.ts';
import { parseStatement, walk } from './tree.ts';

/** Of several clauses for one table, PostgreSQL takes the last strength and policy in these lists. */
const STRENGTHS = [
  ['LCS_FORKEYSHARE', 'key share'],
  ['LCS_FORSHARE', 'share'],
  ['LCS_FORNOKEYUPDATE', 'no key update'],
  ['LCS_FORUPDATE', 'update'],
] as const;
const POLICIES = [
  ['LockWaitBlock', ''],
  ['LockWaitSkip', 'skip locked'],
  ['LockWaitError', 'nowait'],
] as const;

interface Mode {
  strength: (typeof STRENGTHS)[number][1];
  policy: (typeof POLICIES)[number][1];
}

/** The lock that the writers of a replicated table share. */
export interface TableLock extends Mode {
  table: Relation;
  /** A statement has to exclude them if it waits for rows of other copies, or can't name its rows. */
  isExclusive: boolean;
  /** Whether foreign keys need its row locks on all copies, although it can't name the rows. */
  needsSearch: boolean;
}

/** A replicated table or view in FROM, whose returned rows are then locked on further copies. */
export interface RowLock extends Mode {
  relation: Relation;
  alias: string;
  isOnly: boolean;
  /** The columns by which the rows are found, and whether they are the primary key. */
  columns: Column[];
  isKey: boolean;
  nodes: readonly string[];
}

/** One datanode executes a statement that changes rows, as it is. */
export interface DirectPlan {
  kind: 'direct';
  source: string;
  node: string;
}

export interface LockingPlan {
  kind: 'locking';
  source: string;
  tables: TableLock[];
  /** Its result has a further column for each of `copies`, with the text of the locked row. */
  rows: QueryPlan | LimitedPlan | ChangePlan | DirectPlan;
  copies: RowLock[];
}

const modeOf = (clauses: readonly LockingClause[]): Mode => ({
  strength: STRENGTHS.findLast(([name]) => clauses.some((one) => one.strength === name))![1],
  policy: POLICIES.findLast(([name]) => clauses.some((one) => one.waitPolicy === name))![1],
});

const firstOf = ({ distribution }: Relation): string => distribution!.nodes[0]!;

/** Whether a foreign key may hold a conflicting lock that the first copy does not have. */
const meetsReferences = (table: Relation, { strength }: Mode, tables: Tables): boolean =>
  strength === 'update' &&
  tables
    .familyOf(table)
    .flatMap((one) => tables.referencing(one))
    .some((one) => !isReplicated(one) || firstOf(one) !== firstOf(table));

/** Returns the replicated tables whose rows the queries in a tree lock, with the clauses that do so. */
function lockedCopies(tree: unknown, scope: Scope): Map<Relation, LockingClause[]> {
  const found = new Map<Relation, LockingClause[]>();
  walk(tree, (_, select) => {
    for (const clause of clausesOf(select))
      for (const relation of lockedBy(
        { ...select, lockingClause: [{ LockingClause: clause }] },
        scope,
      ))
        for (const table of copiesOf(relation, scope))
          found.set(table, [...(found.get(table) ?? []), clause]);
  });
  return found;
}

/**
 * Returns the datanode that has all rows of a statement, or null if there is none.
 * Of the copies of replicated tables, it chooses the first.
 */
function nodeFor(source: string, { scope }: Planner): string | null {
  const text = withoutLocks(source);
  return scope.route(scope.analyse(text), simpleRequest(text));
}

async function planRows(
  source: string,
  node: string | null,
  planner: Planner,
): Promise<QueryPlan | LimitedPlan> {
  if (node === null) return (await planLimited(source, planner)) ?? planQuery(source, planner);
  const columns = (await planner.headingOf(source)).map((one, i) => ({ ...one, name: `c${i}` }));
  const parts = [{ query: source, nodes: [node], columns }];
  return { kind: 'query', method: 'append', source, text: placeholder(0), parts, writes: false };
}

/**
 * @param isChange whether it is an UPDATE or DELETE of a distributed table
 * @throws ClientError if the statement has to copy rows between nodes
 */
export async function planLocking(
  source: string,
  statement: Node,
  isChange: boolean,
  planner: Planner,
): Promise<LockingPlan> {
  const { scope } = planner;
  const node = nodeFor(source, planner);
  const locked = [...lockedCopies(statement, scope)]
    .map(([table, clauses]) => ({ table, ...modeOf(clauses) }))
    .sort((a, b) => Number(a.table.oid) - Number(b.table.oid));
  const planWith = (rows: LockingPlan['rows'], copies: RowLock[]): LockingPlan => {
    const only = rows.kind === 'change' && rows.nodes.length === 1 ? rows.nodes[0] : node;
    const tables = locked.map((one) => ({
      ...one,
      isExclusive: only !== firstOf(one.table) && (one.policy === '' || copies.length === 0),
      needsSearch: copies.length === 0 && meetsReferences(one.table, one, scope.tables),
    }));
    return { kind: 'locking', source, tables, rows, copies };
  };
  if (!('SelectStmt' in statement) && node !== null)
    return planWith({ kind: 'direct', source, node }, []);
  if (isChange) return planWith(await planChange(source, planner), []);
  const needsRows = locked.some(
    (one) => one.policy !== '' || meetsReferences(one.table, one, scope.tables),
  );
  const copies =
    needsRows && 'SelectStmt' in statement
      ? await rowLocksOf(statement.SelectStmt, node, planner)
      : [];
  try {
    if (copies.length > 0)
      return planWith(await planNamingRows(source, copies, [], planner), copies);
  } catch (error) {
    // The further columns may keep the query from being divided.
    if (!(
      error instanceof NotFaithful ||
      (error instanceof ClientError && error.state === '0A000')
    ))
      throw error;
  }
  return planWith(await planRows(source, node, planner), []);
}

/** Returns none unless all rows of replicated tables that the query locks can be named in its result. */
async function rowLocksOf(
  select: SelectStmt,
  node: string | null,
  planner: Planner,
): Promise<RowLock[]> {
  const { scope } = planner;
  const { relations } = inspect(select, scope);
  const { sources } = levelOf(select.fromClause, undefined, undefined, relations);
  const isNamed = (one: RangeVar, relation: Relation): boolean =>
    isReplicated(relation) && sources.some((source) => source.node === one);
  const isHidden = [...inspect(select.fromClause, scope).relations].some(
    ([one, relation]) => copiesOf(relation, scope).length > 0 && !isNamed(one, relation),
  );
  if (isHidden || lockedCopies(select, scope).size > 0) return [];
  const locks: RowLock[] = [];
  for (const { alias, relation, node: named } of sources) {
    const tables = copiesOf(relation, scope);
    const clauses = clausesOf(select).filter(
      ({ lockedRels }) =>
        lockedRels?.some((one) => 'RangeVar' in one && one.RangeVar.relname === alias) ?? true,
    );
    if (tables.length === 0 || clauses.length === 0) continue;
    if (
      tables.some((one) => one.distribution!.nodes.join() !== relation.distribution!.nodes.join())
    )
      return [];
    const mode = modeOf(clauses);
    const { key, readable } = await identityOf(relation, planner);
    const needsAll = tables.some((one) => meetsReferences(one, mode, scope.tables));
    locks.push({
      ...mode,
      relation,
      alias,
      isOnly: named.inh !== true,
      columns: key.length > 0 ? key : readable,
      isKey: key.length > 0,
      nodes: relation.distribution!.nodes.filter((one, i) => (needsAll || i === 0) && one !== node),
    });
  }
  return locks;
}

/**
 * Plans the query with a further column for each of `copies`.
 * @param skipped for each of them, the rows to leave out because they are locked on another copy
 */
export function planNamingRows(
  source: string,
  copies: readonly RowLock[],
  skipped: readonly ReadonlySet<string>[],
  planner: Planner,
): Promise<QueryPlan | LimitedPlan> {
  const select = (parseStatement(source) as { SelectStmt: SelectStmt }).SelectStmt;
  const images = copies.map(({ alias, columns }) => imageOf(alias, columns));
  const conditions = skipped.map((rows, i) =>
    parseExpression(`${images[i]} <> all (${quoteLiteral(arrayOf([...rows]))})`),
  );
  const added = images.map((one, i) => target(`pgorbit_row_${i}`, parseExpression(one)));
  const text = deparse({
    SelectStmt: {
      ...withConditions(select, conditions),
      targetList: [...(select.targetList ?? []), ...added],
    },
  });
  return planRows(text, nodeFor(source, planner), {
    ...planner,
    canPushDown: () => planner.canPushDown(source),
  });
}
