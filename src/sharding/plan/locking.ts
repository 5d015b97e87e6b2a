/** Plans queries with FOR UPDATE or one of its relatives. */
import type { Node, SelectStmt } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { isReplicated, type Relation } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { simpleRequest } from '../session/request.ts';
import { deparse, NotFaithful } from './deparse.ts';
import { inspect } from './inspect.ts';
import { clausesOf, copiesOf, lockedBy } from './locked.ts';
import { conjuncts, levelOf } from './pins.ts';
import { placeholder, type Heading, type Planner } from './planner.ts';
import { planQuery, type QueryPlan } from './query.ts';
import { column, integerIn, position, target } from './scatter.ts';
import { parseStatement } from './tree.ts';

export interface LockingPlan {
  kind: 'locking';
  /**
   * The replicated tables whose rows it locks. Writers meet on the first copy, so a query that locks
   * rows elsewhere has to exclude them from the whole table.
   */
  copies: { table: Relation; isExclusive: boolean }[];
  rows: QueryPlan | LimitedPlan;
  /** The other copies. On these, the lock keeps new rows from referencing the locked ones. */
  alsoOn: readonly string[];
}

/**
 * If each datanode applied the LIMIT, it would lock rows that are not returned. The rows are therefore
 * found without locks, and then locked in their order until there are enough.
 */
export interface LimitedPlan {
  kind: 'limited';
  source: string;
  /** The number of rows to lock, and how many of the first are not returned. */
  count: number;
  offset: number;
  skipsLocked: boolean;
  /** Its last columns are the values of `identity`, and the index of the row's datanode in `nodes`. */
  candidates: QueryPlan;
  limit: number;
  identity: string[];
  nodes: readonly string[];
  /** The query for one datanode. Its placeholder is a condition that selects candidates. */
  text: string;
  columns: Heading;
}

/** The number of further candidates, for those that are locked or no longer match. */
const SPARE = 32;
const CONDITION = 'pgorbit_candidates';

export async function planLocking(
  source: string,
  select: SelectStmt,
  planner: Planner,
): Promise<LockingPlan> {
  const { scope } = planner;
  const analysis = scope.analyse(source);
  const node = scope.route(analysis, simpleRequest(source));
  const isOnCopy = analysis.kind === 'routed' && analysis.pins.length === 0;
  const tables = [...new Set(lockedBy(select, scope).flatMap((one) => copiesOf(one, scope)))];
  const copies = tables.map((table) => ({
    table,
    isExclusive: !isOnCopy || node !== table.distribution!.nodes[0],
  }));
  const clauses = clausesOf(select);
  const waits = clauses.every(({ waitPolicy }) => waitPolicy === 'LockWaitBlock');
  const exclusive = copies.find(({ isExclusive }) => isExclusive)?.table;
  if (exclusive !== undefined && !waits)
    throw notSupported(
      `SKIP LOCKED and NOWAIT cannot lock replicated table "${exclusive.name}" in a join with a distributed table`,
      'Name the distributed tables, as in FOR UPDATE OF jobs.',
    );
  if (node === null) {
    const limited = select.limitCount === undefined ? null : await planLimited(source, planner);
    if (limited === null && select.limitCount !== undefined && !waits)
      throw notSupported(
        'this query cannot use SKIP LOCKED or NOWAIT with LIMIT on several datanodes',
        'Use a constant as the limit, no subqueries, and joins only on distribution columns or with replicated tables.',
      );
    const rows = limited ?? (await planQuery(source, planner));
    return { kind: 'locking', copies, rows, alsoOn: [] };
  }
  const columns = (await planner.headingOf(source)).map((one, i) => ({ ...one, name: `c${i}` }));
  const parts = [{ query: source, nodes: [node], columns }];
  const blocksReferences =
    waits &&
    isOnCopy &&
    clauses.some(({ strength }) => strength === 'LCS_FORUPDATE') &&
    tables.some((table) => !scope.tables.referencing(table).every(isReplicated));
  const [first] = inspect(select, scope).relations.values();
  return {
    kind: 'locking',
    copies,
    rows: { kind: 'query', method: 'append', source, text: placeholder(0), parts, writes: false },
    alsoOn: blocksReferences ? first!.distribution!.nodes.filter((one) => one !== node) : [],
  };
}

/**
 * Returns null if the datanodes can't execute the query separately.
 * @param atLeast the number of candidates
 */
export async function planLimited(
  source: string,
  planner: Planner,
  atLeast = 0,
): Promise<LimitedPlan | null> {
  const whole = (parseStatement(source) as { SelectStmt: SelectStmt }).SelectStmt;
  const { limitCount, limitOffset = position(0), lockingClause, limitOption, ...select } = whole;
  const [count, offset] = [integerIn(limitCount) + integerIn(limitOffset), integerIn(limitOffset)];
  if (!(count >= offset && offset >= 0) || limitOption !== 'LIMIT_OPTION_COUNT') return null;
  const { relations } = inspect(select, planner.scope);
  const { sources } = levelOf(select.fromClause, undefined, undefined, relations);
  if (sources.some(({ relation }) => relation.definition !== null)) return null;
  const identity = sources.flatMap(({ alias, relation: { primaryKey } }) =>
    (primaryKey.length > 0 ? primaryKey : ['tableoid', 'ctid']).map((name) => [alias, name]),
  );
  const limit = Math.max(count + SPARE, atLeast);
  const added = [...identity.map((names) => column(...names)), position(0)];
  const args: Node[] = [column(CONDITION), ...conjuncts(select.whereClause)];
  let texts: string[];
  try {
    texts = [
      {
        ...select,
        targetList: [
          ...(select.targetList ?? []),
          ...added.map((value, i) => target(`pgorbit_${i}`, value)),
        ],
        limitCount: position(limit),
        limitOption,
      },
      {
        ...select,
        whereClause: args.length > 1 ? { BoolExpr: { boolop: 'AND_EXPR', args } } : args[0]!,
        lockingClause,
        limitOption: 'LIMIT_OPTION_DEFAULT',
      },
    ].map((one) => deparse({ SelectStmt: one as SelectStmt }));
  } catch (error) {
    if (error instanceof NotFaithful) return null;
    throw error;
  }
  const found = await planQuery(texts[0]!, planner);
  const pieces = texts[1]!.split(CONDITION);
  if (found.method !== 'merge' || pieces.length !== 2) return null;
  const { query, nodes, columns } = found.parts[0]!;
  const nodeAt = (await planner.namesOf(source)).length + identity.length;
  const parts = nodes.map((node, n) => ({
    query: `select ${columns.map(({ name }, i) => (i === nodeAt ? n : name)).join(', ')} from (${query}) as part`,
    nodes: [node],
    columns,
  }));
  const union = parts.map((_, i) => placeholder(i)).join(' union all ');
  return {
    kind: 'limited',
    source,
    count,
    offset,
    skipsLocked: clausesOf(whole).every(({ waitPolicy }) => waitPolicy === 'LockWaitSkip'),
    candidates: { ...found, text: found.text.replace(placeholder(0), union), parts },
    limit,
    identity: identity.map((names) => names.map(quoteIdent).join('.')),
    nodes,
    text: pieces.join(placeholder(0)),
    columns: columns.slice(0, nodeAt - identity.length),
  };
}
