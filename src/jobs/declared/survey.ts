/**
 * Compares the declared roles and databases with the servers. That takes a session for each database
 * and a hash of each password, which an agent cannot afford between its heartbeats.
 */
import { NO_SERVER, readFacts } from '../../engine/declared/facts.ts';
import { type Plan, planDeclared, type PlanInput, reportOf } from '../../engine/declared/plan.ts';
import type { SqlTarget } from '../../engine/sql.ts';
import { type Declared, type DeclaredReport, withUnapplied } from '../../model/declared.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { sessionsOn } from './servers.ts';

/** What the cluster's state has of a group's roles and databases. */
export type Known = Pick<PlanInput, 'applied' | 'stored' | 'superuser' | 'monitor'>;

export interface SurveyJob {
  home: string;
  cluster: string;
  /** The group itself, and then its datanodes. One that has yet to be created has no server. */
  nodes: { group: string; server: SqlTarget | null }[];
  /** All that the group declares. */
  all: Declared;
  /** The part of it that is compared. */
  declared: Declared;
  known: Known;
}

export async function survey({ nodes, all, declared, known }: SurveyJob): Promise<Plan> {
  const asked = { roles: all.roles, databases: declared.databases };
  const read = nodes.map(async ({ group, server }) => ({
    group,
    facts: server === null ? NO_SERVER : await readFacts(sessionsOn(server), asked),
  }));
  return planDeclared({ ...known, declared, nodes: await Promise.all(read) });
}

/** Statements can name every table, so the agent gets them only if somebody wants to see them. */
export async function compare(
  job: SurveyJob & { withStatements: boolean },
): Promise<{ report: DeclaredReport; obstacles: ErrorReport[] }> {
  const plan = await survey(job);
  const report = reportOf(job.nodes[0]!.group, plan);
  return {
    report: job.withStatements ? report : { ...withUnapplied(report), statements: [] },
    obstacles: plan.obstacles,
  };
}
