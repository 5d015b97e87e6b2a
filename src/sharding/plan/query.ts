/** Plans a statement that reads distributed tables, and changes none. */
import { quoteIdent } from '../../engine/quote.ts';
import { gather } from './gather.ts';
import { inspect, nodesWithCopies } from './inspect.ts';
import { withDistinctNames } from './names.ts';
import { hasPseudoTypes, placeholder, type Planner, type WithParts } from './planner.ts';
import { PARTS, scatter } from './scatter.ts';
import { locksRows, parseStatement } from './tree.ts';
import { dependsOnStorage } from './varying.ts';

export interface QueryPlan extends WithParts {
  kind: 'query';
  /**
   * - `append`: the result consists of the rows of the only part, in any order.
   * - `merge`: the gtm computes the result from the rows of the only part (scatter.ts).
   * - `gather`: the gtm executes the query on copies of its tables (gather.ts).
   */
  method: 'append' | 'merge' | 'gather';
  /** Whether it may write on the gtm, for example by calling nextval(). */
  writes: boolean;
}

export async function planQuery(source: string, planner: Planner): Promise<QueryPlan> {
  const { tables } = planner.scope;
  const statement = parseStatement(source);
  const distinct = withDistinctNames(source, statement, planner.scope);
  if (distinct !== source) return planQuery(distinct, planner);
  const { relations, unknown, functions, targets } = inspect(statement, planner.scope);
  const writes = targets.length > 0 || tables.routines.writeOnGtm(functions);
  const common = { kind: 'query', source, writes } as const;
  const canDivide = planner.canPushDown(source) && !tables.routines.needGtm(functions);
  const [copy] = nodesWithCopies([...relations.values()], true);
  const isThere =
    copy !== undefined && 'SelectStmt' in statement && unknown.length === 0 && !writes;
  // A query that picks a few rows of replicated tables need not copy them all.
  if (isThere && canDivide && !locksRows(statement) && dependsOnStorage(statement, relations)) {
    const heading = await planner.headingOf(source);
    const columns = heading.map((one, i) => ({ ...one, name: `c${i}` }));
    const list = heading.map(({ name }, i) => `c${i} as ${quoteIdent(name)}`).join(', ');
    const text = `select ${list} from (${placeholder(0)}) as ${PARTS}`;
    if (!hasPseudoTypes(columns))
      return {
        ...common,
        method: 'append',
        text,
        parts: [{ query: source, nodes: [copy], columns }],
      };
  }
  const divided =
    'SelectStmt' in statement && canDivide
      ? scatter(statement.SelectStmt, relations, tables, await planner.namesOf(source))
      : null;
  if (divided !== null) {
    const isMerged = divided.distribution === null;
    const columns = await planner.headingOf(divided.part, isMerged && tables.hasCollatedTypes);
    const final = divided.final(new Map(columns.map(({ name, type }) => [name, type])));
    if (final !== null && !hasPseudoTypes(columns))
      return {
        ...common,
        method: isMerged ? 'merge' : 'append',
        text: `with ${PARTS} as (${placeholder(0)}) ${final}`,
        parts: [{ query: divided.part, nodes: divided.nodes, columns }],
      };
  }
  return { ...common, method: 'gather', ...gather(source, planner) };
}
