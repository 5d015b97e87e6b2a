/**
 * Plans the statements that give a group its declared roles and databases. A plan depends on what
 * the servers have now, so an interrupted one is completed by planning again.
 */
import type { DeclaredReport, RolePasswords } from '../../model/declared.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Facts } from './facts.ts';
import { planDatabase } from './plan-databases.ts';
import { type PasswordPlan, planPassword, planRole } from './plan-roles.ts';
import { named, type ServerInput, type Step } from './step.ts';

export interface PlanInput extends Omit<ServerInput, 'facts' | 'visible' | 'isSharded'> {
  /** The group itself, and then its datanodes. */
  nodes: { group: string; facts: Facts }[];
  stored: readonly RolePasswords[];
}

export interface Plan {
  steps: (Step & { group: string })[];
  warnings: string[];
  obstacles: ErrorReport[];
  passwords: PasswordPlan[];
  /** The databases that the steps create. */
  creates: string[];
}

export function planDeclared({ nodes, stored, ...rest }: PlanInput): Plan {
  const common = { ...rest, visible: nodes[0]!.facts, isSharded: nodes.length > 1 };
  const { roles, databases } = common.declared;
  const first = { ...common, facts: nodes[0]!.facts };
  const byRole = new Map(stored.map((entry) => [entry.role, entry]));
  const passwords = roles.map((spec) => planPassword(spec, byRole.get(spec.name), first));
  // Clients see the gtm's catalogs, so it comes last.
  const findings = [...nodes.slice(1), nodes[0]!].flatMap(({ group, facts }) =>
    [
      ...passwords.flatMap((one) => one.findings),
      ...roles.flatMap((spec, i) => [...planRole(spec, passwords[i]!, { ...common, facts })]),
      ...databases.flatMap((spec) => [...planDatabase(spec, { ...common, facts })]),
    ].map((finding) => ({ ...finding, group })),
  );
  const obstacles = findings.flatMap((one) => ('obstacle' in one ? one.obstacle : []));
  return {
    steps: findings.filter((one) => 'sql' in one),
    warnings: [...new Set(findings.flatMap((one) => ('warning' in one ? one.warning : [])))].map(
      printable,
    ),
    obstacles: [...new Map(obstacles.map((one) => [one.message, one])).values()],
    passwords,
    creates: databases.map(({ name }) => name).filter((one) => !named(first.facts.databases, one)),
  };
}

/** The names of tables are chosen by others, and must not control a terminal. */
const printable = (text: string): string => text.replaceAll(/\p{Cc}/gu, '\uFFFD');

export const shownSql = ({ sql, shown = sql, verifier }: Step): string =>
  printable(verifier === undefined ? shown : `${sql} PASSWORD '********'`);

export const driftOf = (steps: readonly Step[]): string[] =>
  [...new Set(steps.flatMap(({ drift }) => drift ?? []))].map(printable);

/** What people may see of a plan. */
export const reportOf = (group: string, { steps, warnings, obstacles }: Plan): DeclaredReport => ({
  group,
  statements: steps.map((step) => ({
    group: step.group,
    database: step.database,
    sql: shownSql(step),
  })),
  drift: driftOf(steps),
  warnings: [...warnings, ...obstacles.map(({ message, hint }) => `${message}; ${hint}`)].map(
    printable,
  ),
});
