/** Runs the statements that give a group's servers their declared roles and databases. */
import { refuseAll } from '../../common/checks/machine.ts';
import { driftOf, type Plan, reportOf } from '../../engine/declared/plan.ts';
import type { PasswordPlan } from '../../engine/declared/plan-roles.ts';
import type { Step } from '../../engine/declared/step.ts';
import { isAway } from '../../engine/sql.ts';
import type { DeclaredReport } from '../../model/declared.ts';
import { markSharedObjects } from '../../sharding/index.ts';
import { errnoOf } from '../../system/errors.ts';
import { runSteps, sessionsOn } from './servers.ts';
import { type Known, survey, type SurveyJob } from './survey.ts';

/**
 * The SQLSTATEs of a clash with another session: an object has come or gone, is locked, or was
 * "concurrently updated".
 */
const CLASH = /^(?:42P01|3F000|42710|42P04|23505|55006|55P03|40P01|XX000)$/;
const MOST_CLASHES = 5;
/** A server that is no longer the primary. */
const READ_ONLY = '25006';

const stateOf = (error: unknown): string => errnoOf((error as Error).cause) ?? '';

export interface ConvergeJob extends SurveyJob {
  isSharded: boolean;
  usesCitus: boolean;
}

/**
 * What the job tells the agent. It then waits for the answer, which only a leading agent gives. So
 * the job stops also if its agent hangs while another one is elected.
 */
export type ConvergeNews =
  | {
      /** The next leading agent would need this, so it is stored before the first statement. */
      store: {
        passwords: Pick<PasswordPlan, 'role' | 'passwords'>[];
        creates: string[];
      };
    }
  | { repaired?: string[]; newPasswords?: string[] };

export interface ConvergeAnswer {
  /** After `store`. */
  known?: Known;
}

type Ask = (news: ConvergeNews) => Promise<ConvergeAnswer>;

/** `report` is null unless the last comparison has found nothing to do. */
type Converged = { warnings: string[]; report: DeclaredReport | null };

export async function converge(
  job: ConvergeJob,
  ask: Ask,
): Promise<Converged | { waiting: string[] }> {
  try {
    const outcome = await runPasses(job, ask);
    if (job.usesCitus) await tellCitus(job, ask);
    return outcome;
  } catch (error) {
    if (!isAway(error) && stateOf(error) !== READ_ONLY) throw error;
    return { waiting: [(error as Error).message] };
  }
}

async function runPasses(job: ConvergeJob, ask: Ask): Promise<Converged> {
  const warnings = new Set<string>();
  let { known } = job;
  // The second pass finds what the template has brought, and tables that were created meanwhile.
  for (let passes = 0, clashes = 0; passes < 2;) {
    const plan = await survey({ ...job, known });
    refuseAll(plan.obstacles);
    for (const warning of plan.warnings) warnings.add(warning);
    const passwords = plan.passwords.map((one) => ({ role: one.role, passwords: one.passwords }));
    known = (await ask({ store: { passwords, creates: plan.creates } })).known!;
    try {
      await carryOut(job, plan, ask);
      if (plan.steps.length === 0)
        return { warnings: [...warnings], report: reportOf(job.nodes[0]!.group, plan) };
      passes += 1;
    } catch (error) {
      clashes += 1;
      if (clashes === MOST_CLASHES || !CLASH.test(stateOf(error))) throw error;
    }
  }
  return { warnings: [...warnings], report: null };
}

async function carryOut({ nodes, isSharded }: ConvergeJob, plan: Plan, ask: Ask): Promise<void> {
  const onDone = (step: Step): Promise<unknown> => ask({ repaired: driftOf([step]) });
  for (const node of new Set(plan.steps.map((step) => step.group)))
    await runSteps(
      sessionsOn(nodes.find(({ group }) => group === node)!.server!),
      plan.steps.filter((step) => step.group === node),
      { isGtm: isSharded && node === nodes[0]!.group, onDone },
    );
  const changed = plan.passwords.filter(({ isNew, passwords }) => isNew && passwords.length > 1);
  await ask({ newPasswords: changed.map(({ role }) => role) });
}

/** Each node has got its roles and extensions from pgorbit, and not from Citus. */
async function tellCitus({ nodes, all }: ConvergeJob, ask: Ask): Promise<void> {
  const [gtm, ...datanodes] = nodes.map(({ server }) => sessionsOn(server!));
  for (const { name } of all.databases) {
    await markSharedObjects(name, gtm!, datanodes);
    await ask({});
  }
}
