/** Executes queries with FOR UPDATE or one of its relatives. */
import { commandComplete, parseDataRow } from '../../wire/backend.ts';
import { GTM, onAll } from '../nodes.ts';
import { planLimited, type LimitedPlan, type LockingPlan } from '../plan/locking.ts';
import { fill } from '../plan/planner.ts';
import type { Context } from '../session/context.ts';
import { ALL_AS_TEXT, type Wanted } from '../session/exchange.ts';
import { runOn } from './answers.ts';
import { collect, collectAnswer, queryFor } from './collect.ts';
import { lockCopies } from './copies.ts';
import { exactly } from './exact-text.ts';
import { literal } from './parameter.ts';
import { plannerOf } from './planner.ts';
import { select } from './select.ts';

const HEAD = 5;

export async function runLocking(
  { copies, rows, alsoOn }: LockingPlan,
  wanted: Wanted,
  context: Context,
): Promise<Buffer> {
  const { transaction } = context;
  for (const { table, isExclusive } of copies) await lockCopies(table, isExclusive, context);
  // The last writer may not have committed on all datanodes yet.
  if (copies.some(({ isExclusive }) => isExclusive)) transaction.catchUpAgain();
  if (rows.kind === 'limited') return lockLimited(rows, wanted, context);
  const end = await select(rows, wanted, context);
  transaction.catchUpAgain();
  const silent = { ...context, write: () => true };
  await onAll(alsoOn.map((node) => runOn(node, rows.source, ALL_AS_TEXT, silent, false)));
  return end;
}

/** Consecutive candidates on one datanode, each as a condition. */
interface Run {
  node: string;
  conditions: string[];
}

async function lockLimited(first: LimitedPlan, wanted: Wanted, context: Context): Promise<Buffer> {
  const { transaction } = context;
  const { count, offset, columns } = first;
  const tried = new Set<string>();
  const locked: Buffer[] = [];
  const lock = async ({ node, conditions }: Run): Promise<Buffer[]> => {
    const sql = fill(first, [`(${conditions.join(' or ')})`]);
    return collectAnswer(context, (inner) => runOn(node, sql, ALL_AS_TEXT, inner, false));
  };
  for (let plan = first; locked.length < count;) {
    const all = await candidatesOf(plan, context);
    const fresh = all.filter(({ node, condition }) => !tried.has(node + condition));
    const hasNone = fresh.length === 0;
    const lines = await onAll(plan.nodes.map((node) => transaction.on(node)));
    const lockAll = async (): Promise<void> => {
      while (fresh.length > 0 && locked.length < count) {
        const runs: Run[] = [];
        for (const { node, condition } of fresh.splice(0, count - locked.length)) {
          tried.add(node + condition);
          if (runs.at(-1)?.node !== node) runs.push({ node, conditions: [] });
          runs.at(-1)!.conditions.push(condition);
        }
        // Queries that wait for locks have to take them in the same order, or they would deadlock.
        if (plan.skipsLocked)
          for (const row of (await onAll(runs.map(lock))).flat()) locked.push(row);
        else for (const run of runs) for (const row of await lock(run)) locked.push(row);
      }
    };
    await exactly(
      transaction,
      lines.map(({ backend }) => backend),
      lockAll,
    );
    // Without a primary key, a row that another transaction has updated is a new candidate.
    const mayHaveMoved =
      !plan.skipsLocked && !hasNone && plan.identity.some((one) => one.endsWith('"ctid"'));
    if (locked.length >= count || (all.length < plan.limit && !mayHaveMoved)) break;
    plan = (await planLimited(plan.source, plannerOf(context), plan.limit * 4))!;
  }
  const rows = locked.slice(offset, count);
  if (wanted.maxRows > 0 || wanted.formats.includes(1) || transaction.inexactStyle !== null)
    return runOn(GTM, queryFor(rows, columns), wanted, context, false);
  for (const row of rows) context.write(row);
  return commandComplete(`SELECT ${rows.length}`);
}

async function candidatesOf(
  { candidates, identity, nodes }: LimitedPlan,
  context: Context,
): Promise<{ node: string; condition: string }[]> {
  const { transaction } = context;
  const sql = fill(candidates, await collect(candidates.parts, context, true));
  const { backend: gtm } = await transaction.on(GTM);
  const rows = await exactly(transaction, [gtm], () =>
    collectAnswer(context, (inner) => runOn(GTM, sql, ALL_AS_TEXT, inner, false)),
  );
  return rows.map((row) => {
    const values = parseDataRow(row.subarray(HEAD)).slice(-identity.length - 1);
    const tests = identity.map((name, i) =>
      values[i] === null ? `${name} is null` : `${name} = ${literal(values[i]!)}`,
    );
    return { node: nodes[Number(values.at(-1))]!, condition: tests.join(' and ') };
  });
}
