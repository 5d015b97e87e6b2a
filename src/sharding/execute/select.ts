/** Executes a query that needs rows of several datanodes. */
import { readTogether } from '../commit/snapshot.ts';
import { GTM, isConnectionLost, onAll } from '../nodes.ts';
import { fill } from '../plan/planner.ts';
import { planQuery, type QueryPlan } from '../plan/query.ts';
import { checkSystemColumns } from '../plan/system-columns.ts';
import { parseStatement } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import type { Wanted } from '../session/exchange.ts';
import { relay, runOn, sumOfTags } from './answers.ts';
import { collect } from './collect.ts';
import { plannerOf, withTimesOf } from './planner.ts';
import { partsToRead } from './copied-columns.ts';

/** Collects the rows of a plan's parts, and returns its statement for the gtm. */
async function filled(plan: QueryPlan, context: Context): Promise<string> {
  const rows = await collect(await partsToRead(plan, context), context, true);
  // No rollback would release the advisory locks that the statement may take.
  await context.revalidation.check();
  return fill(plan, rows);
}

/**
 * Collects the rows that a statement reads from distributed tables, in the open transaction.
 * @returns a statement for the gtm that has the same result
 */
export async function prepareQuery(text: string, context: Context): Promise<string> {
  checkSystemColumns(text, parseStatement(text), context.analyst());
  const plan = await planQuery(withTimesOf(context, text), plannerOf(context));
  await context.transaction.on(GTM, plan.writes);
  return filled(plan, context);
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
        const sql = await filled(plan, context);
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
