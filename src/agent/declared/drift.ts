/** Looks for drift from time to time, and answers those who ask for it. */
import { onlyFollows } from '../../decide/adoption/view.ts';
import type { StatusDocument } from '../../model/api.ts';
import { leavesClientsWaiting } from '../../model/compat.ts';
import {
  type DeclaredReport,
  declares,
  type GivenPassword,
  nodesOf,
  notChecked,
  withFiles,
} from '../../model/declared.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { POSTGRES_UNANSWERED } from '../../model/stall.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { same } from '../../system/same.ts';
import { currentStatus, type StatusNeeds } from '../status/current-status.ts';
import { declaresSame, lastDriftOf } from './last-drift.ts';
import { type DeclaredNeeds, writerOf } from './servers.ts';
import { compare } from './survey.ts';

export type DriftNeeds = DeclaredNeeds & StatusNeeds;

/** How long `status` waits if there is no result yet, as after an election. */
const FIRST_RESULT_TIMEOUT_MS = 3_000;

/** A cluster that only follows another would not apply its declarations. */
async function declaring(agent: DriftNeeds, spec: ClusterSpec | undefined): Promise<GroupSpec[]> {
  const groups = Object.values(spec?.groups ?? {}).filter(declares);
  return groups.length === 0 || onlyFollows(await currentStatus(agent)) ? [] : groups;
}

/** A login that waits for a lock keeps its connection slot after the job has given it up. */
function mayHoldLoginsUp(status: StatusDocument, node: string): boolean {
  const { problems = [], unchecked = false } = writerOf(status, node) ?? {};
  return (
    unchecked ||
    leavesClientsWaiting(problems) ||
    problems.some(({ message }) => message.endsWith(POSTGRES_UNANSWERED))
  );
}

const refresh = (agent: DriftNeeds, group: GroupSpec): Promise<void> =>
  lastDriftOf(agent).refresh(group, async (signal) => {
    const status = await currentStatus(agent);
    const locked = nodesOf(group).find((node) => mayHoldLoginsUp(status, node));
    if (locked !== undefined)
      throw new PgorbitError(
        'operation-failed',
        `a login to the primary of ${locked} has no answer`,
      );
    return (await compare(agent, status, group, { signal })).report;
  });

/** A chore of the leading agent. */
export async function watchDrift(agent: DriftNeeds, stopping: AbortSignal): Promise<void> {
  const { spec, stopped = true } = agent.view.cluster?.document ?? {};
  for (const group of stopped ? [] : await declaring(agent, spec))
    if (!stopping.aborted) await refresh(agent, group);
}

/** The last results, and the age of the oldest. */
export async function lastReports(
  agent: DriftNeeds,
): Promise<{ groups: DeclaredReport[]; ageMs?: number }> {
  const drift = lastDriftOf(agent);
  const groups = await declaring(agent, agent.view.cluster?.document.spec);
  const unknown = groups.filter((group) => drift.of(group)?.hasFailed ?? true);
  const waiting = new AbortController();
  await Promise.race([
    Promise.all(unknown.map((group) => refresh(agent, group))),
    sleep(FIRST_RESULT_TIMEOUT_MS, waiting.signal),
  ]);
  waiting.abort();
  const ages = groups.flatMap((group) => drift.of(group)?.ageMs ?? []);
  return {
    groups: groups.map(
      (group) => drift.of(group)?.report ?? notChecked(group.name, 'the comparison is under way'),
    ),
    ...(ages.length > 0 && { ageMs: Math.max(...ages) }),
  };
}

/** What an `up` with `spec` would do now. */
export async function freshReports(
  agent: DriftNeeds,
  spec: ClusterSpec | undefined,
  files: readonly GivenPassword[],
  signal: AbortSignal,
): Promise<DeclaredReport[]> {
  const groups = await declaring(agent, spec);
  if (groups.length === 0) return [];
  const status = await currentStatus(agent);
  const { cluster, secrets } = agent.view;
  const stored = secrets?.roles ?? [];
  return Promise.all(
    groups.map(async (group) => {
      const report = async (): Promise<DeclaredReport> =>
        (await compare(agent, status, group, { files, withStatements: true, signal })).report;
      const inForce = cluster?.document.spec.groups[group.name];
      if (!inForce || !declaresSame(group, inForce) || !same(withFiles(stored, files), stored))
        return report().catch((error: unknown) => notChecked(group.name, toReport(error).message));
      const result = await lastDriftOf(agent).note(group, report);
      // The caller has given up, so the next periodic comparison takes this one's place.
      if (signal.aborted) lastDriftOf(agent).forget(group.name);
      return result;
    }),
  );
}
