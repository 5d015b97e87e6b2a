/** Has a job compare the declared roles and databases with the servers. */
import { refuseAll } from '../../common/checks/machine.ts';
import { leaderless } from '../../common/rpc/silence.ts';
import { readDocument } from '../../consensus/change.ts';
import { declaredKey, SECRETS_KEY } from '../../consensus/store.ts';
import { onlyFollows } from '../../decide/adoption/view.ts';
import type { Known, SurveyJob } from '../../jobs/declared/survey.ts';
import { startJob } from '../../jobs/start.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Change } from '../../model/change.ts';
import {
  type AppliedDeclarations,
  type Declared,
  declaredIn,
  type DeclaredReport,
  declares,
  type GivenPassword,
  nodesOf,
  NOTHING_APPLIED,
  withFiles,
} from '../../model/declared.ts';
import { disksInUse } from '../../model/space.ts';
import type { ClusterSpec, GroupSpec, SecretsDocument } from '../../model/spec.ts';
import { type ErrorReport, PgorbitError, toReport } from '../../system/errors.ts';
import { whileLeading } from '../leading/while-leading.ts';
import { type DeclaredNeeds, serverOf, writerOf } from './servers.ts';

/** The roles and databases that these changes concern. */
export function touchedBy(changes: readonly Change[], group: GroupSpec): Declared {
  const own = changes.filter((one) => one.group === group.name);
  const touched = new Set(own.map(({ kind, name }) => `${kind} ${name}`));
  const all = declaredIn(group);
  return {
    roles: all.roles.filter(({ name }) => touched.has(`role ${name}`)),
    databases: all.databases.filter(({ name }) => touched.has(`database ${name}`)),
  };
}

export async function knownOf(
  { store }: DeclaredNeeds,
  group: string,
  files: readonly GivenPassword[] = [],
): Promise<Known> {
  const secrets = (await readDocument<SecretsDocument>(store, SECRETS_KEY))!;
  const applied = await readDocument<AppliedDeclarations>(store, declaredKey(group));
  return {
    applied: applied ?? NOTHING_APPLIED,
    stored: withFiles(secrets.roles ?? [], files).filter((one) => one.group === group),
    superuser: secrets.superuser.user,
    monitor: secrets.monitor.user,
  };
}

/** Throws `operation-failed` if a node has no primary. */
export async function surveyJob(
  agent: DeclaredNeeds,
  status: StatusDocument,
  group: GroupSpec,
  declared: Declared,
  files: readonly GivenPassword[] = [],
): Promise<SurveyJob> {
  const { home, config, view } = agent;
  const exists = (node: string): boolean => Object.hasOwn(view.cluster!.document.spec.groups, node);
  // A new datanode gets what its gtm has.
  const nodes = nodesOf(group)
    .filter((node) => exists(node) || !exists(group.name))
    .map((node) => ({
      group: node,
      server: exists(node) ? serverOf(agent, node, writerOf(status, node)) : null,
      disks: (status.groups.find(({ name }) => name === node)?.members ?? [])
        .filter(({ role }) => role !== 'logger')
        .flatMap((member) => disksInUse(member) ?? []),
    }));
  const known = await knownOf(agent, group.name, files);
  return { home, cluster: config.cluster, nodes, all: declaredIn(group), declared, known };
}

interface Comparison {
  /** The default is all that the group declares. */
  declared?: Declared;
  files?: readonly GivenPassword[];
  withStatements?: boolean;
  signal: AbortSignal;
}

/** What an `up` would do for a group. It ends when this agent no longer leads. */
export function compare(
  agent: DeclaredNeeds,
  status: StatusDocument,
  group: GroupSpec,
  { declared = declaredIn(group), files, withStatements = false, signal }: Comparison,
): Promise<{ report: DeclaredReport; obstacles: ErrorReport[] }> {
  return whileLeading(agent.store, signal, async (ending) => {
    const job = await surveyJob(agent, status, group, declared, files);
    return startJob('compare', { ...job, withStatements }, ending.signal).result;
  });
}

/** Refuses new declarations that the servers rule out. Servers that do not run are asked later. */
export async function refuseObstacles(
  agent: DeclaredNeeds,
  status: StatusDocument,
  { spec, changes }: { spec: ClusterSpec; changes: readonly Change[] },
  files: readonly GivenPassword[],
  signal: AbortSignal,
): Promise<void> {
  const isDown = (node: string): boolean =>
    agent.view.groups.has(node) && writerOf(status, node) === undefined;
  for (const group of onlyFollows(status) ? [] : Object.values(spec.groups)) {
    const touched = touchedBy(changes, group);
    if (!declares(touched) || nodesOf(group).some(isDown)) continue;
    const asked = { declared: touched, files, signal };
    const { obstacles } = await compare(agent, status, group, asked).catch((cause: unknown) => {
      // The caller asks the next leading agent.
      if (!agent.store.leadership().self) throw leaderless();
      throw new PgorbitError(
        'operation-failed',
        `the roles and databases of group ${group.name} can't be read: ${toReport(cause).message}`,
        { hint: 'see `pgorbit status`; then run the command again', cause },
      );
    });
    refuseAll(obstacles);
  }
}
