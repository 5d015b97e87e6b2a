/**
 * The rule for a primary that runs, but does not work: its postmaster or its disk hangs, its crash
 * recovery lasts, it refuses every login, its disk is read-only, or its voters can't reach it. It is
 * replaced only if that loses no commit, and another member can do better.
 */
import { candidates, isStopped, problemOf, type Context } from './context.ts';
import { finish } from './finish.ts';
import { noNews } from './news.ts';
import { HEARD_MS, startPromotion } from './promotion.ts';
import { acknowledgementsOf } from './quorum.ts';
import { awaitsFirstReplica } from './upgrade-followers.ts';
import { arePromisesAFence, voterSets } from './witnesses.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import {
  LOGIN_EVERY_MS,
  stallKindOf,
  stallTimeoutOf,
  type Stall,
  type StallKind,
} from '../../model/stall.ts';
import { traitsOf } from '../../model/storage.ts';
import { refusesLogins } from '../../model/writes.ts';

/** This many failovers in a row wait for `stall_timeout`. Each further one waits twice as long. */
const PROMPT_FAILOVERS = 2;
/** The count begins anew when a primary has worked for this many times `stall_timeout`. */
const CALM = 20;
/** Commits that wait for the voters for this long are reported as an event. */
const WAITING_MS = 5_000;
/** How long before a failover the leadership leaves a host whose disk hangs. */
const AHEAD_MS = 3_000;
/** By then the agents of the replicas have tried the login that the primary refuses. */
const REPLICAS_TRIED_MS = LOGIN_EVERY_MS + 4_000;

/** If Ceph is away for all, the replicas' agents have found that out this long after the primary's. */
const PROBED_MS = 6_000;

interface Hang {
  cause: StallKind | 'logins' | 'read-only' | 'voters';
  forMs: number;
}

const WHAT: Record<Hang['cause'], string> = {
  postmaster: 'its postmaster has accepted no connection',
  recovery: 'it has been recovering from a crash',
  disk: 'its disk has written no WAL',
  logins: 'it has refused every login',
  'read-only': 'its disk has been read-only',
  voters: 'too few voters have received its WAL',
};

/** The primary's stall as its agent sees it or, while that is silent, as a replica does. */
export function stallOf(
  { primary, term }: GroupRecord,
  reportOf: (member: string) => MemberReport | null,
  members: readonly string[],
): Stall | null {
  if (primary === null) return null;
  const own = reportOf(primary);
  if (own !== null) return own.goalTerm === term ? (own.stall ?? null) : null;
  const seen = members.flatMap((name) => {
    const report = reportOf(name);
    return report?.goalTerm === term ? (report.upstreamStall ?? []) : [];
  });
  return seen.toSorted((a, b) => b.forMs - a.forMs)[0] ?? null;
}

const reportedStall = (context: Context): Stall | null =>
  stallOf(context.record, (name) => context.report(name), Object.keys(context.record.members));

/** For how long the running primary has had too few voters for a commit; null if it has enough. */
function withoutVotersMs(context: Context, primary: string): number | null {
  const { voters, voterChange, term } = context.record;
  const own = context.report(primary);
  if (own?.inRecovery !== false || own.goalTerm !== term) return null;
  if (awaitsFirstReplica(context.record)) return null;
  const others = (voterChange?.to ?? voters).filter((name) => name !== primary);
  const needed = acknowledgementsOf(others.length + 1);
  // After a restore, commits wait as planned until enough voters have copied the new data.
  const joined = others.filter((name) => context.record.members[name]?.joined === true);
  if (context.record.restores !== undefined && joined.length < needed) return null;
  const confirming = others.filter((name) => {
    const report = context.known(name);
    return (
      own.followers.some((one) => one.name === name && one.term === term) &&
      (report === null || (report.streamingFrom !== null && (report.heardMs ?? 0) < HEARD_MS))
    );
  });
  if (confirming.length >= needed) return null;
  // A connection whose packets are dropped is noticed only after it has been silent for a while.
  const key = `${term}:${own.pid}`;
  const wasSilent = others.some((name) => (context.report(name)?.heardMs ?? 0) >= HEARD_MS);
  const before = context.recall(`silence-before:${key}`) ?? (wasSilent ? HEARD_MS : 0);
  context.remember(`silence-before:${key}`, before);
  return before + context.heldFor(`without-voters:${key}`, true);
}

/** A fault that the primary's agent reports as a problem, although the server answers. */
function refusalOf(context: Context, primary: string): Hang | null {
  const own = context.report(primary);
  if (own?.pid == null || own.goalTerm !== context.record.term) return null;
  const isReadOnly = problemOf(context, primary, 'disk-read-only') !== undefined;
  if (!isReadOnly && !refusesLogins(own.problems)) return null;
  const forMs = context.heldFor(`refusing:${context.record.term}:${own.pid}`, true);
  return { cause: isReadOnly ? 'read-only' : 'logins', forMs };
}

function hangOf(context: Context, primary: string): Hang | null {
  const forMs = withoutVotersMs(context, primary);
  const refusal = refusalOf(context, primary);
  const stall = reportedStall(context);
  if (stall !== null) return { cause: stallKindOf(stall), forMs: stall.forMs };
  return refusal ?? (forMs === null ? null : { cause: 'voters', forMs });
}

/** Whether the member has tried to connect to the primary, and has failed. */
const isCutOff = (context: Context, name: string): boolean =>
  context.report(name)?.reaches?.[context.record.primary ?? ''] === false;

/** Whether a promotion keeps all acknowledged commits, even if the primary acknowledges more. */
const losesNothing = (context: Context): boolean =>
  traitsOf(context.spec).readsLeftWal || arePromisesAFence(context);

const cutOffMs = (context: Context, primary: string): number =>
  context.heldFor(
    `cut-off:${primary}`,
    problemOf(context, primary, 'storage-silent') !== undefined,
  );

/** The member that could do better than the primary, or the reason why there is none. */
function successorOf(
  context: Context,
  primary: string,
  cause: Hang['cause'],
): { name: string } | { why: string } {
  const { spec } = context;
  if (!losesNothing(context))
    return { why: 'without quorum commit, a failover could lose commits' };
  // The storage host may be silent only to the primary. No member to which it is can be a candidate.
  const isSilent = problemOf(context, primary, 'storage-silent') !== undefined;
  const { movesImage } = traitsOf(spec);
  const mayBeCutOff = isSilent && (!movesImage || cutOffMs(context, primary) >= PROBED_MS);
  if (movesImage && cause === 'recovery' && !mayBeCutOff)
    return { why: 'a successor would have to replay the same WAL' };
  const isOfDisk = cause === 'disk' || cause === 'read-only';
  if (isOfDisk && traitsOf(spec).onVolume && !mayBeCutOff)
    return {
      why: movesImage
        ? 'no other member is known to reach Ceph, and enough voters that do'
        : 'the other members have the same disk',
    };
  const isSound = (name: string): boolean => {
    const member = context.record.members[name];
    const report = context.report(name);
    return (
      name !== primary &&
      member?.joined === true &&
      report?.ready === true &&
      report.disk?.full !== true &&
      report.incarnation === member.incarnation &&
      problemOf(context, name, 'disk-read-only') === undefined &&
      (!isOfDisk || member.host !== context.member(primary).host) &&
      (cause !== 'voters' || isCutOff(context, name))
    );
  };
  // The agent ends such a server, and its member soon votes again.
  const returning =
    (cause === 'postmaster' || cause === 'logins') && context.report(primary) !== null ? 1 : 0;
  const couldCommit = (candidate: string, voters: string[]): boolean =>
    voters.includes(candidate) &&
    voters.filter(
      (name) =>
        name !== candidate &&
        isSound(name) &&
        (cause !== 'voters' || context.report(name)?.reaches?.[candidate] === true),
    ).length +
      returning >=
      acknowledgementsOf(voters.length);
  const able = candidates(context).filter(
    (one) => isSound(one) && voterSets(context).every((voters) => couldCommit(one, voters)),
  );
  const name = able.find(
    (one) => cause !== 'logins' || problemOf(context, one, 'clients-refused') === undefined,
  );
  if (name !== undefined) return { name };
  if (able.length > 0) return { why: 'the replicas refuse the same login' };
  const others = Object.keys(context.record.members).filter((other) => other !== primary);
  const unknown = noNews(context, ...others);
  return {
    why:
      unknown === null
        ? 'no replica could take over and reach enough voters'
        : `no replica is known to be able to take over and reach enough voters, and ${unknown}`,
  };
}

function patienceOf({ spec, record }: Context): number {
  const doublings = Math.max(0, (record.stallFailovers ?? 0) + 1 - PROMPT_FAILOVERS);
  return stallTimeoutOf(spec) * 2 ** doublings + spec.electionDelayMs;
}

const automaticSuccessorOf: typeof successorOf = (context, primary, cause) => {
  if (context.record.pausedSince !== undefined) return { why: 'the cluster is paused' };
  if (isStopped(context, primary)) return { why: 'it is being stopped on request' };
  if (context.spec.failover !== 'automatic') return { why: 'failover is manual' };
  return successorOf(context, primary, cause);
};

export function primaryHung(context: Context): boolean {
  const { primary, promotion, operation, term, stallFailovers = 0 } = context.record;
  if (primary === null || promotion !== null) return false;
  cutOffMs(context, primary);
  const hang = hangOf(context, primary);
  if (hang === null) return calmDown(context, primary);
  const what = `${WHAT[hang.cause]} for ${Math.floor(hang.forMs / 1000)} s`;
  const tellOnce = (kind: 'commits-stalled' | 'failover-withheld', message: string): void => {
    if (context.recall(`${kind}:${term}`) === undefined)
      context.tell({ level: 'error', kind, member: primary, message });
    context.remember(`${kind}:${term}`, 1);
  };
  // After a restore, commits wait as planned until a voter has the new data.
  const isUnplanned = hang.forMs >= WAITING_MS && context.record.restore?.step !== 'switch';
  // The primary's agent reports its own findings.
  if (hang.cause === 'voters' ? isUnplanned : context.report(primary) === null)
    tellOnce('commits-stalled', `the primary ${primary} does not work: ${what}`);
  if (hang.forMs < stallTimeoutOf(context.spec) + context.spec.electionDelayMs) return false;
  if (hang.cause === 'logins' && hang.forMs < REPLICAS_TRIED_MS) return false;
  const next = automaticSuccessorOf(context, primary, hang.cause);
  if ('why' in next || hang.forMs < patienceOf(context)) {
    const why =
      'why' in next
        ? next.why
        : `after ${stallFailovers} such failovers in a row, the next one waits for ${patienceOf(context) / 1000} s`;
    tellOnce(
      'failover-withheld',
      `the primary ${primary} is not replaced, although ${what}: ${why}`,
    );
    return false;
  }
  startPromotion(context, next.name, { planned: false, operation: null });
  context.change({ stallFailovers: stallFailovers + 1 });
  context.tell({
    level: 'warning',
    kind: 'primary-hung',
    member: primary,
    message: `replacing the primary ${primary}, because ${what}; promoting ${next.name} in term ${context.record.term}`,
  });
  if (operation !== null) finish(context, false, `canceled because the primary ${primary} hangs`);
  return true;
}

/** Forgets the failovers so far once the primary has worked for long enough. */
function calmDown(context: Context, primary: string): boolean {
  const { stallFailovers, ...record } = context.record;
  const works = stallFailovers !== undefined && context.report(primary)?.ready === true;
  if (context.heldFor('calm', works) < CALM * stallTimeoutOf(context.spec)) return false;
  context.record = record;
  return true;
}

/**
 * The host of a primary that is about to be replaced because its disk hangs, or null. If the leading
 * agent runs there, it may be unable to store that decision.
 */
export function hostAboutToFail(context: Context): string | null {
  const { primary } = context.record;
  const stall = reportedStall(context);
  return primary !== null &&
    stall?.cause === 'disk' &&
    stall.forMs >= patienceOf(context) - AHEAD_MS &&
    'name' in automaticSuccessorOf(context, primary, 'disk')
    ? context.member(primary).host
    : null;
}

/**
 * For a user's request: whether the primary could not hand over to this member in an orderly way,
 * because it hangs, or because the member is a voter that can't reach it.
 */
export const cannotHandOver = (context: Context, name: string): boolean =>
  reportedStall(context) !== null ||
  (losesNothing(context) && context.record.voters.includes(name) && isCutOff(context, name));

/** For a user's request: whether commits hang, and a promotion would end that without a loss. */
export function isFailoverDue(context: Context): boolean {
  const { primary } = context.record;
  const hang = primary === null ? null : hangOf(context, primary);
  if (primary === null || hang === null) return false;
  // The agent's own session is enough for an orderly switchover.
  if (hang.cause === 'logins' && context.report(primary)?.ready === true) return false;
  return 'name' in successorOf(context, primary, hang.cause);
}
