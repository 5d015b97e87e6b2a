/** Executes a query that needs rows of several datanodes. */
import { relay, runOn, sumOfTags } from './answers.ts';
import { collect, type Heading } from './collect.ts';
import type { Context } from '../session/context.ts';
import { dependsOnStyle } from './exact-text.ts';
import { describe, typeNames, type Description, type Wanted } from '../session/exchange.ts';
import { fill, gather, placeholder, type Plan } from '../plan/gather.ts';
import { inspect } from '../plan/inspect.ts';
import { PARTS, scatter } from '../plan/scatter.ts';
import { readTogether } from '../commit/snapshot.ts';
import { GTM, isConnectionLost, onAll } from '../nodes.ts';
import { parseStatement } from '../plan/tree.ts';

export interface QueryPlan extends Plan {
  /**
   * - `append`: the result consists of the rows of the only part, in any order.
   * - `merge`: the gtm computes the result from the rows of the only part (scatter.ts).
   * - `gather`: the gtm executes the query on copies of its tables (gather.ts).
   */
  method: 'append' | 'merge' | 'gather';
  /** Whether it may write on the gtm, for example by calling nextval(). */
  writes: boolean;
}

/** Returns the names and types of a statement's result. */
export async function headingOf(text: string, { transaction }: Context): Promise<Heading> {
  const { backend: gtm } = await transaction.reach(GTM);
  const { columns } = await describe(gtm, text);
  const types = await typeNames(gtm, columns);
  return columns.map(({ name }, i) => ({ name, type: types[i]!, collation: null }));
}

/** Types whose values cannot be read back from text. */
const PSEUDO_TYPES = /^(?:record|void|cstring|any|pg_)/;

/** @param description the query's description, if the caller already has it */
export async function planQuery(
  text: string,
  context: Context,
  description?: Description,
): Promise<QueryPlan> {
  const scope = context.analyst();
  const statement = parseStatement(text);
  const { relations, functions, targets } = inspect(statement, scope);
  const writes = targets.length > 0 || scope.tables.routines.writeOnGtm(functions);
  const canPushDown = !dependsOnStyle(text, context.transaction);
  if ('SelectStmt' in statement && canPushDown && !scope.tables.routines.needGtm(functions)) {
    description ??= await describe((await context.transaction.reach(GTM)).backend, text);
    const names = description.columns.map(({ name }) => name);
    const divided = scatter(statement.SelectStmt, relations, scope.tables, names);
    const columns = divided === null ? [] : await headingOf(divided.part, context);
    const final = divided?.final(new Map(columns.map(({ name, type }) => [name, type])));
    if (final != null && !columns.some(({ type }) => PSEUDO_TYPES.test(type)))
      return {
        method: divided!.distribution === null ? 'merge' : 'append',
        text: `with ${PARTS} as (${placeholder(0)}) ${final}`,
        parts: [{ query: divided!.part, nodes: divided!.nodes, columns }],
        writes,
      };
  }
  return { method: 'gather', ...gather(text, scope, canPushDown), writes };
}

/**
 * Collects the rows that a statement reads from distributed tables, in the open transaction.
 * @returns a statement for the gtm that has the same result
 */
export async function prepareQuery(text: string, context: Context): Promise<string> {
  const plan = await planQuery(text, context);
  await context.transaction.on(GTM, plan.writes);
  return fill(plan, await collect(plan.parts, context, true));
}

/**
 * Executes a statement that changes no distributed table, and sends its rows to the client.
 * @param isNew whether the transaction consists of this statement. If so, the statement starts
 * again when a server stops before the client has received a row.
 */
export async function select(
  plan: QueryPlan,
  wanted: Wanted,
  context: Context,
  isNew = false,
): Promise<Buffer> {
  let hasAnswered = false;
  const write = (bytes: Buffer): boolean => {
    hasAnswered = true;
    return context.write(bytes);
  };
  for (let attempt = 1; ; attempt += 1)
    try {
      // Binary arrays and rows contain the OIDs of types, which have to be those of the gtm.
      if (plan.method !== 'append' || wanted.maxRows > 0 || wanted.formats.includes(1)) {
        const sql = fill(plan, await collect(plan.parts, context, true));
        return await runOn(GTM, sql, wanted, { ...context, write }, plan.writes);
      }
      const [readings = []] = await readTogether(context, plan.parts);
      return sumOfTags(
        await onAll(readings.map(({ backend, fetch }) => relay(backend, fetch, write))),
      );
    } catch (error) {
      // Limit the retries, because the query itself may be crashing the server.
      if (!isNew || attempt > 2 || !isConnectionLost(error)) throw error;
      await context.transaction.restart();
      if (hasAnswered) throw error;
    }
}
