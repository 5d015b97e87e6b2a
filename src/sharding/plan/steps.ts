/** Plans the queries within a statement that are executed first, and replaced by their results. */
import type { CommonTableExpr, Node, SelectStmt, WithClause } from 'libpg-query';
import type { Relation } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { CHANGES, inspect, type Scope } from './inspect.ts';
import { conjuncts } from './pins.ts';
import { placeholder, type Heading, type Planner } from './planner.ts';
import { SqlText } from './sql-text.ts';
import { SYSTEM_COLUMNS } from './system-columns.ts';
import { kindOf, lastName, locksRows, parseStatement, walk, type Fields } from './tree.ts';
import { copiesOf, isLockingClause, lockedBy } from './locked.ts';

/** A statement with a placeholder for the result of each step. The rest is planned afterwards. */
export interface StepsPlan {
  kind: 'steps';
  text: string;
  steps: Step[];
  /** Whether the steps and the rest have to share a snapshot. */
  sharesSnapshot: boolean;
}

export interface Step {
  query: string;
  /** Its result without collations, if that is known. */
  columns?: Heading;
  /** The beginning of a WITH query, by which later steps read its result; null for a subquery. */
  head: string | null;
  /** Whether its placeholder stands for an array of its only column, and not for a query. */
  isArray?: boolean;
  /** Whether the statement takes further snapshots afterwards. */
  precedesReads: boolean;
  /** The tables that the statement changes afterwards. */
  laterTargets: Relation[];
}

const withQueriesOf = (statement: Node): CommonTableExpr[] =>
  ((Object.values(statement)[0] as { withClause?: WithClause }).withClause?.ctes ?? []).map(
    (one) => (one as { CommonTableExpr: CommonTableExpr }).CommonTableExpr,
  );

function outputOf(query: Node): unknown {
  const { returningClause, targetList } = Object.values(query)[0] as Fields;
  return 'SelectStmt' in query ? targetList : returningClause;
}

/** On another datanode, the same value belongs to another row. */
function usesSystemColumns(tree: unknown, ...names: string[]): boolean {
  let found = false;
  walk([tree], (kind, { fields }) => {
    found ||= kind === 'ColumnRef' && names.includes(lastName(fields as Node[]));
  });
  return found;
}

/** Refuses a statement that would see its WITH queries' changes, which PostgreSQL would hide. */
export function refuseSeenChanges(sql: SqlText, statement: Node, scope: Scope): void {
  const { relations } = inspect(statement, scope);
  for (const { location, ctequery } of withQueriesOf(statement)) {
    const close = sql.find(sql.find(sql.find(sql.at(location), 'as'), '('), ')');
    const changed = inspect(ctequery, scope).targets.flatMap((one) =>
      scope.tables.changedWith(one),
    );
    const isChanged = (read: Relation): boolean => {
      if (read.definition === null)
        return scope.tables
          .changedWith(read)
          .some(({ name }) => changed.some((c) => c.name === name));
      if (!scope.isForCitus || changed.some(({ definition }) => definition !== null)) return true;
      const view = inspect(parseStatement(read.definition), scope);
      return view.runsCode || [...view.relations.values()].some(isChanged);
    };
    const isSeen = [...relations].some(
      ([node, one]) =>
        sql.at(node.location) > close &&
        changed.length > 0 &&
        isChanged(one) &&
        sql.word(sql.at(node.location) - 1) !== 'into',
    );
    if (isSeen)
      throw notSupported(
        'a statement cannot read a distributed table that one of its WITH queries changes',
        'Use two statements in a transaction.',
      );
  }
}

/** Returns the WITH queries up to the last one that changes rows, or null if there is none. */
export function planWithQueries(text: string, statement: Node, scope: Scope): StepsPlan | null {
  const queries = withQueriesOf(statement);
  const last = queries.findLastIndex(({ ctequery }) => CHANGES.has(kindOf(ctequery!)));
  if (last < 0) return null;
  const sql = new SqlText(text);
  refuseSeenChanges(sql, statement, scope);
  const { relations, targets } = inspect(statement, scope);
  const places = [...relations].map(([{ location }, relation]) => ({
    at: sql.at(location),
    relation,
  }));
  const reads = places.filter(
    ({ at, relation }) =>
      relation.kind !== 'local' && (sql.word(at - 2) !== 'insert' || sql.word(at - 1) !== 'into'),
  );
  const found = queries.slice(0, last + 1).map(({ location, ctequery }, i) => {
    if (sql.word(1) === 'recursive' || withQueriesOf(ctequery!).length > 0)
      throw notSupported(
        'this data-modifying WITH query is not supported for distributed tables',
        'WITH must be neither recursive nor nested.',
      );
    const open = sql.find(sql.find(sql.at(location), 'as'), '(');
    const close = sql.find(open, ')');
    const step: Step = {
      query: sql.slice(open + 1, close),
      head: sql.slice(sql.at(location), open),
      precedesReads: reads.some(({ at }) => at > close),
      laterTargets: places.flatMap(({ at, relation }) =>
        at > close && targets.includes(relation) ? relation : [],
      ),
    };
    if (
      step.precedesReads &&
      !inspect(ctequery, scope).isLocal &&
      usesSystemColumns(outputOf(ctequery!), 'ctid')
    )
      throw notSupported(
        'system column "ctid" is not supported in a query whose rows are copied between nodes',
        'Identify the rows by their primary key.',
      );
    return { step, replacement: sql.replacement(open + 1, close, placeholder(i)) };
  });
  return {
    kind: 'steps',
    text: sql.with(found.map(({ replacement }) => replacement)),
    steps: found.map(({ step }) => step),
    sharesSnapshot: reads.length > 0,
  };
}

/**
 * Returns the first subquery or WITH query that locks rows of datanodes. It is null if there is none,
 * or if it can't run on its own. The rest of the statement has a later snapshot, in which the
 * locked rows are still the same.
 */
export async function planLockingSubquery(
  text: string,
  statement: Node,
  planner: Planner,
): Promise<StepsPlan | null> {
  const { scope } = planner;
  const sql = new SqlText(text);
  for (const [at, { depth }] of sql.tokens.entries()) {
    if (depth === 0 || !isLockingClause(sql, at)) continue;
    const open = sql.tokens.findLastIndex((one, i) => i < at && one.depth < depth);
    const close = sql.find(open, ')');
    const query = sql.slice(open + 1, close);
    if (!/^(?:select|with|table|\()$/.test(sql.word(open + 1))) continue;
    const select = parseStatement(query) as { SelectStmt?: SelectStmt };
    const own = inspect(select, scope);
    if (own.isLocal) continue;
    if (usesSystemColumns(select, 'ctid', 'tableoid', 'xmin')) return null;
    const { relations, targets } = inspect(statement, scope);
    const outside = [...relations.keys()].filter(
      ({ location }) => sql.at(location) < open || sql.at(location) > close,
    );
    // Otherwise a name in it is that of one of the statement's WITH queries.
    const isAlone = own.relations.size + own.unknown.length === relations.size - outside.length;
    const skips = sql.find(at, 'skip') < close;
    if (!isAlone || (!skips && outside.length > Math.min(targets.length, 1))) return null;
    const columns = await planner.headingOfSubquery(query);
    if (columns === null || !planner.canCopy(columns)) return null;
    return {
      kind: 'steps',
      text: sql.with([sql.replacement(open + 1, close, placeholder(0))]),
      steps: [{ query, columns, head: null, precedesReads: true, laterTargets: [] }],
      sharesSnapshot: false,
    };
  }
  return null;
}

/**
 * Returns the first condition `column IN (subquery)` of a query that locks rows, if the subquery can run
 * on its own. PostgreSQL locks none of its rows. A query with LIMIT or with a replicated table locks in
 * several steps, which can't share a snapshot with it.
 */
export async function planUnlockedSubquery(
  text: string,
  statement: Node,
  planner: Planner,
): Promise<StepsPlan | null> {
  const { scope } = planner;
  if (!('SelectStmt' in statement)) return null;
  const select = statement.SelectStmt;
  const locksCopies = lockedBy(select, scope).some((one) => copiesOf(one, scope).length > 0);
  if (locksCopies || select.limitCount !== undefined || select.withClause !== undefined)
    return null;
  const sql = new SqlText(text);
  for (const condition of conjuncts(select.whereClause)) {
    if (!('SubLink' in condition)) continue;
    const { testexpr, subselect, location } = condition.SubLink;
    const at = sql.at(location);
    if (sql.word(at) !== 'in' || !('ColumnRef' in testexpr!)) continue;
    if (locksRows(subselect!) || usesSystemColumns(subselect, ...SYSTEM_COLUMNS)) return null;
    const close = sql.find(at + 1, ')');
    const query = sql.slice(at + 2, close);
    if ((await planner.headingOfSubquery(query)) === null) return null;
    const columns = await planner.headingOf(query, true);
    const { type, collation } = columns[0]!;
    if (collation !== null || type.endsWith(']') || !planner.canCopy(columns)) return null;
    return {
      kind: 'steps',
      text: sql.with([sql.replacement(at, close + 1, `= any (${placeholder(0)})`)]),
      steps: [{ query, columns, head: null, isArray: true, precedesReads: true, laterTargets: [] }],
      sharesSnapshot: true,
    };
  }
  return null;
}
