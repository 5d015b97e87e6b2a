/** Follows a restore in place or a major upgrade, and asks for the switch when its data are ready. */
import { isSilence } from '../../common/rpc/silence.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { OperationResult } from '../../model/record.ts';
import type { RestoreStatus, PreparedData } from '../../model/restore.ts';
import { type ErrorReport, PgorbitError } from '../../system/errors.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control, Deadline } from '../../common/control.ts';
import { Follower, seenIn } from '../observe/follow.ts';
import { archivesOf } from '../../contract/repositories.ts';

/** How long an interrupted command tries to cancel the preparation. */
const CANCEL_MS = 5_000;

interface Switch {
  group: string;
  id: string;
  deadline: Deadline;
  /** Called once before the switch is asked for. If it throws, nothing is changed. */
  approve?: (prepared: PreparedData) => void;
}

/**
 * Returns when the group has a primary with the new data.
 * @returns `prepared` is null if the agents that reported it were lost before it could be read
 */
export async function followSwitch(
  control: Control,
  cluster: Cluster,
  { group, id, deadline, approve }: Switch,
): Promise<{ prepared: PreparedData | null; result: OperationResult }> {
  const { progress, signal } = control;
  let prepared: PreparedData | null = null;
  const advance = async (restore: RestoreStatus): Promise<void> => {
    if (restore.error !== undefined) throw stuck(restore.member, restore.error);
    const isDue = restore.step === 'prepare' && restore.purpose !== 'rehearsal';
    if (isDue && restore.prepared !== null) {
      if (prepared === null) approve?.(restore.prepared);
      progress.background = `The ${restore.purpose} continues without this command once the primary stops: \`pgorbit status\` shows it.`;
      const go = { do: 'switch', id, at: new Date().toISOString() } as const;
      await cluster.call('POST /v1/restore', { group, action: go }, { signal }).catch(unlessAgain);
    }
    prepared = restore.prepared ?? prepared;
  };
  try {
    const { result } = await new Follower(control, cluster, {
      id,
      deadline,
      what: `for the data of group ${group}`,
      async look(status) {
        const { restore, results } = groupAmong(status.groups, group);
        if (restore?.id === id) await advance(restore);
        return { ...seenIn(status, group, id), result: results.find((one) => one.id === id) };
      },
    }).result();
    return { prepared, result: result! };
  } catch (error) {
    // If this request fails, the agents give the restore up by themselves.
    const limit = { signal: AbortSignal.timeout(CANCEL_MS) };
    await cluster
      .call('POST /v1/restore', { group, action: { do: 'cancel', id } }, limit)
      .catch(() => undefined);
    throw error;
  }
}

const stuck = (member: string, { code, message, hint }: ErrorReport): PgorbitError =>
  new PgorbitError(code, `the data of ${member} are not restored yet: ${message}`, {
    hint: `${hint === undefined ? '' : `${hint}; `}the group is down, and the agent keeps trying: remove the cause, or run another restore`,
  });

/** A new leading agent has no report of the prepared data yet, and is asked again. */
function unlessAgain(error: unknown): void {
  if (!isSilence(error) && !(error instanceof PgorbitError && error.code === 'state-conflict'))
    throw error;
}

/** What the group lacks, apart from members that are absent, fail, or are stopped on request. */
export function awaitedAfterSwitch(group: GroupStatus): string[] {
  const { state, reason, members } = group;
  if (state === 'down') return [reason];
  const copied = members
    .filter((one) => !['running', 'streaming', 'unknown'].includes(one.state))
    .filter(({ stoppedSince, state: own }) => stoppedSince === undefined && own !== 'failed')
    .map(({ name, state: own, step }) => `${name}: ${step ?? own}`);
  const { timeline } = members.find(({ role }) => role === 'primary') ?? {};
  const archives = archivesOf(group);
  const lacking = archives.filter((one) => one.timeline !== timeline || one.lsn === null);
  // An archiver that reaches no member may only be early, unless another one has reached them.
  const mayBeEarly = lacking.length === archives.length;
  return lacking.every(
    ({ error }) => error !== null && !(mayBeEarly && error.code === 'host-unreachable'),
  )
    ? copied
    : [...copied, `timeline ${timeline} is not archived yet`];
}
