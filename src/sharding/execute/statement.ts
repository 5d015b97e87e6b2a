/** Executes the plan of a SELECT, INSERT, UPDATE or DELETE that no single node can execute as it is. */
import { UpstreamError } from '../../wire/client.ts';
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { notSupported } from '../nodes.ts';
import { inspect } from '../plan/inspect.ts';
import { planStatement, type Plan } from '../plan/plan.ts';
import { fill } from '../plan/planner.ts';
import type { Step, StepsPlan } from '../plan/steps.ts';
import { parseStatement } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import { ALL_AS_TEXT, type Description, type Wanted } from '../session/exchange.ts';
import { change } from './change.ts';
import { arrayFor, collectAnswer, queryFor } from './collect.ts';
import { insert } from './insert.ts';
import { runLocking } from './locking.ts';
import { headingOf, plannerOf } from './planner.ts';
import { select } from './select.ts';
import { losesPrecision } from './exact-text.ts';

/**
 * Executes the statement in the open transaction, and sends its rows without their description.
 * @param known what the caller knows: the description of the statement, and whether the
 * transaction consists of this statement
 * @returns the last message of the answer
 */
export async function runStatement(
  text: string,
  wanted: Wanted,
  context: Context,
  { description, isNew = false }: { description?: Description; isNew?: boolean } = {},
): Promise<Buffer> {
  const names = description?.columns.map(({ name }) => name);
  const plan = await planStatement(text, plannerOf(context, names && { text, names }));
  if (plan.readsGtm !== true) return runPlan(plan, wanted, context, isNew);
  // The gtm reads its own rows last, so the statement keeps its snapshot to the end.
  return inOneSnapshot(context, isNew, (inner) => runPlan(plan, wanted, notLast(inner), false));
}

function runPlan(plan: Plan, wanted: Wanted, context: Context, isNew: boolean): Promise<Buffer> {
  switch (plan.kind) {
    case 'query':
      return select(plan, wanted, context, isNew);
    case 'locking':
      return runLocking(plan, wanted, context);
    case 'change':
      return change(plan, wanted, context, isNew);
    case 'insert':
      return insert(plan, wanted, context, isNew);
    case 'steps': {
      const run = async (inner: Context): Promise<Buffer> =>
        runStatement(await runSteps(plan, inner), wanted, inner);
      return plan.sharesSnapshot ? inOneSnapshot(context, isNew, run) : run(context);
    }
  }
}

/** @returns the statement with the results of the steps in their places */
async function runSteps(plan: StepsPlan, context: Context): Promise<string> {
  const results: string[] = [];
  const named: string[] = [];
  for (const step of plan.steps) {
    const query = `${named.length > 0 ? `with ${named.join(', ')}` : ''} ${step.query}`;
    const isCollated = mayBeCollated(query, context);
    const columns =
      (isCollated ? null : step.columns) ?? (await headingOf(query, context, isCollated));
    if (losesPrecision(columns, context.transaction))
      throw notSupported(
        'this data-modifying WITH query needs the default DateStyle and extra_float_digits',
      );
    const rows = await collectAnswer(step.precedesReads ? notLast(context) : context, (inner) =>
      runStatement(query, ALL_AS_TEXT, inner),
    ).catch((error: unknown) => refuseEarlyCheck(error, step, context));
    results.push(step.isArray ? arrayFor(rows, columns[0]!.type) : queryFor(rows, columns));
    if (step.head !== null) named.push(`${step.head} (${results.at(-1)})`);
  }
  return fill(plan, results);
}

function mayBeCollated(query: string, { analyst }: Context): boolean {
  const relations = [...inspect(parseStatement(query), analyst()).relations.values()];
  return (
    analyst().tables.hasCollatedTypes ||
    /\bcollate\b/i.test(query) ||
    relations.some(
      ({ oid, columns }) => oid === '' || columns.some((one) => one.collation !== null),
    )
  );
}

/** PostgreSQL checks foreign keys at the end of the whole statement, when they may hold again. */
function refuseEarlyCheck(error: unknown, { laterTargets }: Step, { analyst }: Context): never {
  if (!(error instanceof UpstreamError) || error.state !== '23503') throw error;
  const { tables, path } = analyst();
  const { s: schema, t: name = '', n: constraint } = error.error.others ?? {};
  const table = tables.find(schema, name, path);
  const isConcerned = laterTargets
    .flatMap((one) => tables.changedWith(one))
    .some(({ oid }) => oid === table?.oid || table?.references.includes(oid));
  if (!isConcerned) throw error;
  throw notSupported(
    `foreign key constraint "${constraint}" has to hold after each WITH query that changes a distributed table`,
    'Change the order of the queries, or defer the constraint.',
  );
}
