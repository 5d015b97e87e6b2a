/** The input of a decision about a group, and the queries on it that several rules share. */
import { isResorted } from '../../model/sort-order.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import type { Running } from '../operation/running.ts';
import type { EventDraft } from '../../system/event.ts';
import { traitsOf } from '../../model/storage.ts';
import { NO_TERM } from './quorum.ts';
import type { VolumeStatus } from '../../model/api.ts';
import type { Goal, GroupRecord, MemberRecord, WalPosition } from '../../model/record.ts';
import type { ArchiveReport, MemberProblem, MemberReport } from '../../model/report.ts';
import type { EngineSpec, GroupSpec } from '../../model/spec.ts';
import type { SiteView } from './site-view.ts';

/** A member's report and the time at which it arrived. */
export interface Seen {
  report: MemberReport;
  /** In milliseconds, on the decider's monotonic clock. */
  at: number;
}

/**
 * For each named condition, the time in milliseconds at which it became true, and the numbers that
 * rules remember. Passed from one decision to the next, and lost when another agent becomes the
 * leader.
 */
export type Timers = Readonly<Record<string, number>>;

/** What the members of a group occupy on its volume. */
export interface GroupUsage {
  members: VolumeStatus['members'];
  /** The bytes of all members, with shared ones counted once. */
  occupied: number;
  /** Whether the volume has the space that a new clone requires. */
  hasRoom: boolean;
  hasSnapshots: boolean;
  /** Whether a part of the primary is to be rewritten before the next reclone (`compact: true`). */
  compactsFirst?: boolean;
}

export interface DecisionInput {
  spec: GroupSpec;
  /** The engine of the manifest. Only major upgrades need it. */
  engine?: EngineSpec;
  /** Milliseconds since 1970. It is only recorded, and decides nothing. */
  date?: number;
  record: GroupRecord | null;
  seen: Readonly<Record<string, Seen>>;
  /** In milliseconds, on the decider's monotonic clock. */
  now: number;
  timers: Timers;
  /** The address of each host in the spec. */
  addresses: Readonly<Record<string, string>>;
  /** The hosts that are there for standbys. */
  standbyHosts?: readonly string[];
  /**
   * How long this agent has been the leader, in milliseconds. A lease that a previous leader
   * granted may still be valid until this time exceeds the lease's duration.
   */
  leaderFor: number;
  /**
   * By host, for how many milliseconds its agent had been silent when the leader's mandate last
   * lapsed, if the leader has been the same since and has not heard from it.
   */
  silentBefore?: ReadonlyMap<string, number>;
  /** Null if the group's volume has not been measured, or if its members can share nothing. */
  usage: GroupUsage | null;
  /** The members that leave the group with their machine, so that no agent deletes their files. */
  abandoned?: readonly string[];
  /** The hosts that are about to shut down. Absent unless the group can go on without them. */
  stopping?: readonly string[];
  /** The last report of each archiver, by index; null if it is missing or too old. */
  archives?: readonly (ArchiveReport | null)[];
  /** This cluster's role as one of two sites; null if it has no second site. */
  site: SiteView | null;
  /** The operations of the whole cluster. Only requests get them: a failover waits for none. */
  running?: Running | undefined;
}

export interface Decision {
  record: GroupRecord | null;
  timers: Timers;
  events: EventDraft[];
}

type Timed = Pick<GroupRecord, 'electionTimeoutMs'> | null;

/** A record without a timeout counts as having this one, whatever the manifest's default is. */
export const recordedTimeoutMs = (record: Timed): number => record?.electionTimeoutMs ?? 5_000;

/**
 * The duration of the primary's lease, in milliseconds. While `election_timeout` changes, the
 * shorter of the two values is granted, and the longer one is waited for.
 */
export const leaseMs = (spec: GroupSpec, record: Timed): number =>
  0.8 * Math.min(spec.electionTimeoutMs, recordedTimeoutMs(record));
/** After this many milliseconds of silence, the lease has expired and the primary is suspended. */
export const leaseOverMs = (spec: GroupSpec, record: Timed): number =>
  0.95 * Math.max(spec.electionTimeoutMs, recordedTimeoutMs(record));

/** A report older than this is ignored, because it may no longer describe the current state. */
export const FRESH_MS = 3_000;

/** Whether this is one of the first reports of an agent, which has not looked at its member yet. */
export const isBlank = (report: MemberReport): boolean =>
  report.state === 'starting' &&
  report.incarnation === 0 &&
  !report.empty &&
  report.error === null &&
  report.stall === undefined;

export class Context {
  readonly input: DecisionInput;
  record: GroupRecord;
  readonly events: EventDraft[] = [];
  readonly #timers: Record<string, number> = {};

  constructor(input: DecisionInput, record: GroupRecord) {
    this.input = input;
    this.record = record;
  }

  get spec(): GroupSpec {
    return this.input.spec;
  }

  /** The member's last report, or null if there is none or it is too old. */
  report(member: string): MemberReport | null {
    const seen = this.input.seen[member];
    return seen !== undefined && this.input.now - seen.at <= FRESH_MS ? seen.report : null;
  }

  /** Like report(), but also null if the report says nothing about the member. See news.ts. */
  known(member: string): MemberReport | null {
    const report = this.report(member);
    return report === null || isBlank(report) ? null : report;
  }

  /**
   * How long the member's agent has been silent, in milliseconds. A new leader that has not heard
   * from that agent counts from the moment at which it became the leader.
   */
  silence(member: string): number {
    const seen = this.input.seen[member];
    return seen === undefined ? this.input.leaderFor : this.input.now - seen.at;
  }

  /**
   * Like silence(), but a lapse of the mandate only interrupts the count. On a busy machine such
   * lapses come more often than a long timeout ends. It says nothing about a lease.
   */
  absence(member: string): number {
    const host = this.record.members[member]?.host ?? '';
    return this.silence(member) + (this.input.silentBefore?.get(host) ?? 0);
  }

  member(name: string): MemberRecord {
    const found = this.record.members[name];
    if (found === undefined)
      throw new Error(`no member ${name} in the record of ${this.record.group}`);
    return found;
  }

  /**
   * How long `condition` has held without interruption, in milliseconds, counted from the first
   * decision that found it true.
   */
  heldFor(name: string, condition: boolean): number {
    if (!condition) return 0;
    const since = this.input.timers[name] ?? this.input.now;
    this.#timers[name] = since;
    return this.input.now - since;
  }

  /** Keeps a number until the next decision, which has to remember it again. */
  remember(name: string, value: number): void {
    this.#timers[name] = value;
  }

  recall(name: string): number | undefined {
    return this.#timers[name] ?? this.input.timers[name];
  }

  /** Remembers these numbers again, if there are any. */
  keep(...names: string[]): void {
    for (const name of names) {
      const value = this.recall(name);
      if (value !== undefined) this.remember(name, value);
    }
  }

  get timers(): Timers {
    return this.#timers;
  }

  change(patch: Partial<GroupRecord>): void {
    this.record = { ...this.record, ...patch };
  }

  changeMember(name: string, patch: Partial<MemberRecord>): void {
    this.change({
      members: { ...this.record.members, [name]: { ...this.member(name), ...patch } },
    });
  }

  tell(event: EventDraft): void {
    this.events.push({
      group: this.record.group,
      operation: this.record.operation?.id ?? null,
      ...event,
    });
  }
}

export const problemOf = (
  context: Context,
  member: string,
  code: ProblemCode,
): MemberProblem | undefined =>
  context.report(member)?.problems.find((problem) => problem.code === code);

/** Whether the member is in both the manifest and the record. */
export const isMember = (context: Context, name: string): boolean =>
  context.spec.members[name] !== undefined && context.record.members[name] !== undefined;

/** Throws `no-such-member` unless the record has all these members. */
export function known(context: Context, members: string[]): void {
  for (const name of members) {
    if (context.record.members[name] === undefined) {
      throw new PgorbitError(
        'no-such-member',
        `group ${context.record.group} has no member ${name}`,
        { hint: `Its members are ${Object.keys(context.record.members).sort().join(', ')}.` },
      );
    }
  }
}

/** Whether `pgorbit stop` has been run for the member, and `pgorbit start` has not. */
export const isStopped = ({ record }: Context, name: string | null): boolean =>
  name !== null && record.members[name]?.stoppedSince !== undefined;

/**
 * Whether the administrator lets the member become the primary. `promote: false` does not depose a
 * primary that got it during its promotion, nor keep it from starting again.
 */
export const mayBePromoted = (context: Context, name: string): boolean =>
  !isStopped(context, name) &&
  (context.spec.members[name]?.promote !== false || name === context.record.promotion?.primary);

/**
 * Whether the member is fit for a promotion: a running standby with complete data that are not
 * about to be deleted.
 */
export function isElectable(context: Context, name: string): boolean {
  const member = context.record.members[name];
  const report = context.report(name);
  return (
    member !== undefined &&
    report !== null &&
    member.role === 'replica' &&
    context.spec.members[name] !== undefined &&
    member.joined &&
    member.goal.kind !== 'remove' &&
    member.stoppedSince === undefined &&
    report.incarnation === member.incarnation &&
    report.pid !== null &&
    report.ready &&
    report.inRecovery === true &&
    problemOf(context, name, 'disk-read-only') === undefined &&
    storageTroubleOf(context, name) === undefined
  );
}

/** On Ceph a successor needs no data of its own, only an agent that reaches the image. */
export function canTakeImage(context: Context, name: string): boolean {
  const { members, primary, promotion } = context.record;
  const member = members[name];
  return (
    traitsOf(context.spec).movesImage &&
    context.record.systemIdentifier !== null &&
    member?.role === 'replica' &&
    name !== primary &&
    promotion?.predecessors.some((one) => one.member === name) !== true &&
    isMember(context, name) &&
    member.goal.kind !== 'remove' &&
    member.stoppedSince === undefined &&
    context.known(name) !== null &&
    storageTroubleOf(context, name) === undefined
  );
}

/** What the primary on Ceph has last said of a tablespace that no successor would have. */
export const outsideTablespaceOf = ({ record, input }: Context): MemberProblem | undefined =>
  input.seen[record.primary ?? '']?.report.problems.find(
    ({ code }) => code === 'tablespace-outside',
  );

/** Why the member of a network volume or of Ceph could not fence a primary now. */
export const storageTroubleOf = (context: Context, name: string): MemberProblem | undefined =>
  problemOf(context, name, 'storage-silent') ?? problemOf(context, name, 'fence-unavailable');

/**
 * Whether the member receives WAL from its upstream. The upstream has to confirm it, because a WAL
 * receiver whose slot is missing reports "streaming" between its failing attempts.
 */
export function streams(context: Context, name: string): boolean {
  const report = context.report(name);
  if (report?.streamingFrom == null) return false;
  const goal = context.record.members[name]?.goal;
  if (goal?.kind === 'follow' && goal.upstream.site !== undefined) return true;
  const followed = followedBy(goal) ?? context.record.primary;
  const upstream = followed === null ? null : context.known(followed);
  const present = new Set([null, NO_TERM, context.record.term]);
  return (
    upstream === null ||
    upstream.followers.some((follower) => follower.name === name && present.has(follower.term))
  );
}

/**
 * The member of this group that the goal makes the member follow; null if it follows none, or a
 * server of the other site.
 */
export const followedBy = (goal: Goal | undefined): string | null =>
  goal?.kind === 'follow' && goal.upstream.site === undefined ? goal.upstream.member : null;

/**
 * Compares two WAL positions. The later timeline is ahead, which is well-defined because no two
 * promotions begin the same timeline.
 */
export function comparePositions(a: WalPosition, b: WalPosition): number {
  return a.timeline !== b.timeline ? a.timeline - b.timeline : lsnNumber(a.lsn) - lsnNumber(b.lsn);
}

/**
 * Whether a member at `own` has all WAL up to `wanted`. That is certain only on the same timeline:
 * at the same LSN, a member whose timeline was abandoned has different WAL.
 */
export const covers = (own: WalPosition, wanted: WalPosition): boolean =>
  own.timeline === wanted.timeline && lsnNumber(own.lsn) >= lsnNumber(wanted.lsn);

/** How many forks a record keeps, for members that were down for a long time. */
export const TIMELINES_KEPT = 50;

/**
 * Whether no promotion in the record began this timeline. Somebody then promoted a member by hand,
 * or the promotion was cancelled. Nothing is known of timelines older than those that are kept.
 */
export const isUnknownTimeline = (timelines: GroupRecord['timelines'], timeline: number): boolean =>
  timeline > (timelines.length < TIMELINES_KEPT ? 1 : timelines[0]!.timeline) &&
  !timelines.some((one) => one.timeline === timeline);

/** Sorts the members with a full disk last. */
export const byRoom = (a: MemberReport | null, b: MemberReport | null): number =>
  Number(a?.disk?.full === true) - Number(b?.disk?.full === true);

/** Sorts the members first that have replayed furthest. One that does not answer comes last. */
export const byReplay = (a: MemberReport | null, b: MemberReport | null): number =>
  lsnNumber(b?.lsn ?? null) - lsnNumber(a?.lsn ?? null);

/** Sorts the members last that would write their indexes in another order. */
export const bySortOrder = (context: Context, a: string, b: string): number =>
  Number(isResorted(context.report(a))) - Number(isResorted(context.report(b)));

/** A member that has replayed this much less than another one is not preferred for its slots. */
const SLOTS_WORTH_BYTES = 64 * 2 ** 20;

/** Sorts the members first that have complete copies of the most logical slots, unless far behind. */
export function bySlots(context: Context, a: MemberReport | null, b: MemberReport | null): number {
  const standbys = Object.keys(context.record.members)
    .map((name) => context.report(name))
    .filter((report) => report?.inRecovery === true);
  const furthest = Math.max(...standbys.map((report) => lsnNumber(report!.lsn)));
  const copies = (report: MemberReport | null): number =>
    report === null || furthest - lsnNumber(report.lsn) > SLOTS_WORTH_BYTES
      ? 0
      : (report.logicalSlots ?? []).filter(({ lasts }) => lasts).length;
  return copies(b) - copies(a);
}

/**
 * The members that can be promoted, the quickest first. Members that somebody has promoted by hand
 * come last, and before them those with another sort order, and those with a full disk.
 * @param by `received` puts those with the most WAL first, for callers that can't fetch the rest
 */
export function candidates(context: Context, by: 'replayed' | 'received' = 'replayed'): string[] {
  const { members, timelines } = context.record;
  const onUnknownTimeline = (name: string): number =>
    Number(isUnknownTimeline(timelines, positionOf(context.report(name)).timeline));
  const bySpeed: typeof byReplay = (a, b) =>
    positionOf(b).timeline - positionOf(a).timeline ||
    byRoom(a, b) ||
    bySlots(context, a, b) ||
    byReplay(a, b);
  if (outsideTablespaceOf(context) !== undefined) return [];
  const allowed = Object.keys(members).filter((name) => mayBePromoted(context, name));
  const running = allowed.filter((name) => isElectable(context, name));
  if (running.length === 0) return allowed.filter((name) => canTakeImage(context, name)).sort();
  return running.sort(
    (a, b) =>
      onUnknownTimeline(a) - onUnknownTimeline(b) ||
      (by === 'replayed'
        ? bySortOrder(context, a, b) || bySpeed(context.report(a), context.report(b))
        : 0) ||
      comparePositions(positionOf(context.report(b)), positionOf(context.report(a))) ||
      a.localeCompare(b),
  );
}

export const isStopping = (context: Context, name: string): boolean =>
  context.input.stopping?.includes(context.member(name).host) === true;

/** The end of the WAL that a member has, according to its report. */
export function positionOf(report: MemberReport | null): WalPosition {
  return { timeline: report?.timeline ?? 0, lsn: report?.received ?? report?.lsn ?? '0/0' };
}

/**
 * An LSN as a number, for comparisons and distances. Exact up to 2^53, which is eight petabytes of
 * WAL.
 */
export function lsnNumber(text: string | null): number {
  const [high, low] = (text ?? '0/0').split('/');
  return Number.parseInt(high ?? '0', 16) * 2 ** 32 + Number.parseInt(low ?? '0', 16);
}

export interface Rule {
  name: string;
  /**
   * Present if the rule also applies during a pause: it records facts, protects commits, completes
   * a promotion, or carries out a request. A rule that fails over, restarts or repairs does not.
   */
  whilePaused?: true;
  /** Returns whether it changed the record. */
  apply: (context: Context) => boolean;
}
