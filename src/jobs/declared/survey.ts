/**
 * Compares the declared roles and databases with the servers. That takes a session for each database
 * and a hash of each password, which an agent cannot afford between its heartbeats.
 */
import { NO_SERVER, readFacts } from '../../engine/declared/facts.ts';
import { type Plan, planDeclared, type PlanInput, reportOf } from '../../engine/declared/plan.ts';
import { named } from '../../engine/declared/step.ts';
import type { SqlTarget } from '../../engine/sql.ts';
import { type Declared, type DeclaredReport, withUnapplied } from '../../model/declared.ts';
import type { MemberDisks } from '../../model/space.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { lackOfRoom } from './room.ts';
import { sessionsOn } from './servers.ts';

/** What the cluster's state has of a group's roles and databases. */
export type Known = Pick<PlanInput, 'applied' | 'stored' | 'superuser' | 'monitor'>;

export interface SurveyJob {
  home: string;
  cluster: string;
  /** The group itself, and then its datanodes. One that has yet to be created has no server. */
  nodes: { group: string; server: SqlTarget | null; disks: MemberDisks[] }[];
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
  const found = await Promise.all(read);
  const plan = planDeclared({ ...known, declared, nodes: found });
  const creations = nodes.flatMap(({ server, disks }, i) => {
    const missing = declared.databases.filter(
      ({ name }) => !named(found[i]!.facts.databases, name),
    );
    return server === null ? [] : { server, disks, count: missing.length };
  });
  return { ...plan, obstacles: [...plan.obstacles, ...(await lackOfRoom(creations))] };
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
