/** Composes the report that an agent sends about a member. Pure. */
import type { ErrorReport } from '../../system/errors.ts';
import type { TimelineFork } from '../../model/record.ts';
import type { MemberProblem, MemberReport, MemberState } from '../../model/report.ts';
import type { Orders } from '../orders.ts';
import type { Facts, Step } from './next-step.ts';
import type { Observation } from './observe.ts';
import type { Place } from '../../common/place.ts';

export interface ReportInput {
  place: Place;
  orders: Orders;
  facts: Facts | null;
  observation: Observation | null;
  pid: number | null;
  process?: string | undefined;
  pausedSince?: string | undefined;
  verified?: boolean;
  /** True while the remaining processes of a crashed primary are being killed. */
  crashed?: boolean;
  /** True if the postmaster is gone. `pid` is set until no other process is left either. */
  exited?: boolean;
  suspended?: boolean;
  /** See `MemberReport.ended`. */
  ended?: boolean;
  step: Step | null;
  doing: string | null;
  isLong?: boolean;
  error: ErrorReport | null;
  failures: number;
  systemIdentifier: string | null;
  /** Settings of the running server that wait for a restart. */
  pendingRestart?: string[];
  reloads?: number | null;
  problems?: MemberProblem[];
  check?: MemberReport['check'];
  /** The history of the running primary's timeline. */
  history: TimelineFork[] | null;
}

export function reportOf(input: ReportInput): MemberReport {
  const { place, orders, facts, observation } = input;
  // `facts` may date from when the server still ran, and then says nothing about its shutdown.
  const stopped = input.pid === null && facts?.process === 'none' ? facts : null;
  return {
    group: place.group,
    member: place.member,
    host: place.host,
    incarnation: facts?.data?.incarnation ?? 0,
    term: facts?.data?.term ?? 0,
    empty: facts !== null && facts.current && facts.data === null && !facts.absence,
    ...(facts?.absence?.error && { unattached: true }),
    restarts: facts?.startedFor ?? 0,
    state: stateOf(input),
    step: input.doing,
    ...(orders.goal.kind === 'promote' && { isLongStep: input.isLong === true }),
    pid: input.pid,
    process: input.process,
    verified: input.verified ?? false,
    ready: input.pid !== null && observation !== null && input.suspended !== true,
    release:
      observation === null ? null : { runs: observation.release, installed: orders.engine.version },
    ...(observation?.times && {
      server: { ...observation.times, replayPaused: observation.replayPaused },
    }),
    inRecovery: observation?.inRecovery ?? (facts?.astray === true ? false : null),
    systemIdentifier: observation?.systemIdentifier ?? input.systemIdentifier,
    timeline: observation?.timeline ?? null,
    lsn: observation?.lsn ?? null,
    received: observation?.received ?? null,
    streamingFrom: observation?.streamingFrom ?? null,
    oldest: null,
    retained: observation?.retained ?? {},
    logicalSlots: observation?.logicalSlots ?? [],
    ...(observation?.userSlots && { userSlots: observation.userSlots }),
    ...(observation?.awaitedSlots?.[0] !== undefined && { awaitedSlots: observation.awaitedSlots }),
    followers: (observation?.followers ?? []).map(followerOf),
    heardMs: observation?.heardMs ?? null,
    promised: facts?.promised ?? null,
    synchronousNames: observation?.synchronousNames ?? null,
    change:
      orders.goal.kind === 'primary' && facts?.configured === true ? orders.goal.change : null,
    history: input.history,
    lagMs: observation?.lagMs ?? null,
    synchronous: false,
    pendingRestart: input.pendingRestart ?? [],
    ...(input.reloads != null && { reloads: input.reloads }),
    problems: input.problems ?? [],
    ...(input.check && { check: input.check }),
    reached: input.step?.do === 'nothing' && input.step.reached ? orders.goal.kind : null,
    goalTerm: orders.term,
    removal: orders.record.removal,
    ...(orders.rivals && orders.goal.kind !== 'follow' && { rivals: orders.rivals }),
    ...(input.ended && { ended: true }),
    pausedSince: input.pausedSince,
    sessions: observation?.sessions ?? null,
    ...(Object.values(observation?.senders ?? {}).some(isGuest) && { hasGuests: true }),
    cleanStop: input.crashed ? false : (stopped?.data?.cleanStop ?? null),
    stoppedAt: stopped?.stoppedAt ?? null,
    error: input.error,
    failures: input.failures,
  };
}

/** Whether a WAL sender serves neither a member nor the archiver, which both outlast a restart. */
const isGuest = (applicationName: string): boolean =>
  !/@\d+$|^pgorbit archive$/.test(applicationName);

/** The first condition that applies determines the state. */
function stateOf({
  orders,
  facts,
  observation,
  pid,
  step,
  error,
  failures,
  suspended,
  exited,
}: ReportInput): MemberState {
  const { goal } = orders;
  if (suspended === true) return 'suspended';
  // The agent has not gathered any facts yet.
  if (facts === null) return 'starting';
  if (goal.kind === 'remove')
    return facts.data === null && !facts.debris && !facts.aside && !facts.absence && pid === null
      ? 'removed'
      : 'removing';
  // The last step has failed and will be repeated.
  if (error !== null && failures > 0 && pid === null)
    return error.code === 'fenced' ? 'fenced' : 'failed';
  if (step?.do === 'initdb' || (goal.kind === 'create' && pid === null)) return 'creating';
  if (step?.do === 'attach' || step?.do === 'set-aside' || step?.do === 'rewind')
    return 'attaching';
  if (step?.do === 'take-image') return goal.kind === 'promote' ? 'promoting' : 'starting';
  if (pid === null) return step?.do === 'start' ? 'starting' : 'stopped';
  if (exited === true || step?.do === 'stop' || facts.process === 'stopping') return 'stopping';
  if (goal.kind === 'promote') return 'promoting';
  if (observation === null) return 'starting';
  if (!observation.inRecovery) return 'running';
  return observation.streamingFrom === null ? 'catching-up' : 'streaming';
}

/** Splits the application_name: `n2@7` is the member n2 in term 7. */
export function followerOf({
  name,
  replay,
  flush,
  synchronous,
}: Observation['followers'][number]): MemberReport['followers'][number] {
  const parts = /^(.*)@(\d+)$/.exec(name);
  const term = parts === null ? null : Number(parts[2]);
  return { name: parts?.[1] ?? name, term, replay, flush, synchronous };
}
