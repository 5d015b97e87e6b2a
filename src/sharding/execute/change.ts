/** Executes an UPDATE or DELETE that may affect rows of several datanodes. */
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { runWithSignal, withSignal } from '../commit/signal.ts';
import { planChange, type ChangePlan } from '../plan/change.ts';
import { fill } from '../plan/planner.ts';
import type { Context } from '../session/context.ts';
import type { Wanted } from '../session/exchange.ts';
import { runOnAll } from './answers.ts';
import { collect } from './collect.ts';
import { changeTable } from './copies.ts';
import { plannerOf } from './planner.ts';
import { partsToRead } from './copied-columns.ts';
import { checkTransitionTables } from './statement-triggers.ts';

/**
 * @param isNew whether the transaction consists of this statement
 * @returns CommandComplete
 */
export function change(
  planned: ChangePlan,
  wanted: Wanted,
  context: Context,
  isNew: boolean,
): Promise<Buffer> {
  checkTransitionTables(planned.target, planned.events, context.analyst().tables);
  const run = (outer: Context): Promise<Buffer> =>
    changeTable(planned.target, 'change', outer, async (table, written, mustAgree) => {
      const plan = mustAgree ? await planChange(planned.source, plannerOf(context), true) : planned;
      const execute = async (inner: Context): Promise<Buffer> => {
        const rows = await collect(await partsToRead(plan, inner), notLast(inner), false);
        if (inner.snapshot === undefined) return runOnAll(table, fill(plan, rows), wanted, inner);
        const sql = fill({ text: withSignal(plan.text) }, rows);
        return runWithSignal(table, sql, wanted, inner, inner.snapshot);
      };
      return mustAgree ? inOneSnapshot(written, false, execute) : execute(written);
    });
  return planned.hasSteps ? inOneSnapshot(context, isNew, run) : run(context);
}
