/**
 * Follows a group's changes of primary, and times their phases. A pure state machine. Every agent
 * runs it on the records, and so knows that a change took place; only the leading agent has the
 * reports that time it.
 */
import { keepsCommits } from '../../decide/group/commit-safety.ts';
import { FRESH_MS } from '../../decide/group/context.ts';
import { PROMOTING } from '../../decide/group/goals.ts';
import { acknowledgementsOf, countsForCommits } from '../../decide/group/quorum.ts';
import type { ChangeInProgress, ChangeOfPrimary, Phase, PhaseName } from '../../model/live.ts';
import type { MemberReport } from '../../model/report.ts';
import { traitsOf } from '../../model/storage.ts';
import { troubleOf, UNKNOWN_HEALTH, watchHealth, type Health, type Sight } from './trouble.ts';

const HOLDS_WRITES: Readonly<Record<PhaseName, boolean>> = {
  checkpoint: false,
  stop: true,
  detect: true,
  elect: true,
  fence: true,
  replay: true,
  promote: true,
  retry: true,
  acknowledge: true,
  follow: false,
  rebuild: false,
  rejoin: false,
};

/** By the first word of the step that the candidate reports. */
const PHASE_OF_STEP: Readonly<Record<string, PhaseName>> = {
  fencing: 'fence',
  catching: 'replay',
  replaying: 'replay',
  [PROMOTING]: 'promote',
};

/** After this many phases, further attempts count as one. */
const PHASES_AT_MOST = 10;

interface Open {
  name: PhaseName;
  member: string;
  since: number;
}

interface Run {
  change: Omit<ChangeOfPrimary, 'time'>;
  /** When the new primary was recorded; null before. */
  time: string | null;
  /** The monotonic time of `change.began`. */
  origin: number;
  /** Whether one leading agent has seen all of it so far. */
  isTimed: boolean;
  waitingSince: number | null;
  /** The phase on the way to the new primary, and that of the old one's return. */
  main: Open | null;
  back: Open | null;
}

export interface Timing {
  /** Those of the last sight. */
  leads: number | null;
  wasSteady: boolean;
  health: Health;
  run: Run | null;
  /** The last change that was completed. It gains phases until the old primary is back. */
  last: ChangeOfPrimary | null;
}

export const NO_TIMING: Timing = {
  leads: null,
  wasSteady: false,
  health: UNKNOWN_HEALTH,
  run: null,
  last: null,
};

export function advance(timing: Timing, sight: Sight): Timing {
  const { record, leads } = sight;
  const stays = leads === timing.leads;
  let health = stays ? timing.health : UNKNOWN_HEALTH;
  let { run, last } = timing;
  if (run !== null && !stays) run = run.time === null ? untimed(run) : null;
  if (run !== null && !belongs(run, sight)) run = null;
  run = run?.time === null ? run : (begin(timing, health, sight) ?? run);
  if (run !== null) {
    const before = run;
    run = proceed(run, sight);
    const isNews = run.time !== before.time || run.change.phases !== before.change.phases;
    if (run.time !== null && isNews) last = { ...run.change, time: run.time };
    if (run.time !== null && (!run.isTimed || isOver(run, sight))) run = null;
  }
  health =
    record.primary === null || record.standbySite ? UNKNOWN_HEALTH : watchHealth(health, sight);
  return { leads, wasSteady: record.promotion === null, health, run, last };
}

/** The change for which writes wait, or are about to. */
export function inProgress({ run }: Timing, now: number): ChangeInProgress | null {
  if (run?.main == null || run.main.name === 'follow') return null;
  const { waitedMs: _waitedMs, ...change } = run.change;
  // An election before a restart in place.
  if (change.from === change.to) return null;
  const since = (at: number | null): number | null =>
    run.isTimed && at !== null ? Math.round(now - at) : null;
  return {
    ...change,
    phase: { name: run.main.name, ms: since(run.main.since) },
    waitingMs: since(run.waitingSince),
  };
}

const untimed = (run: Run): Run => ({
  ...run,
  isTimed: false,
  waitingSince: null,
  change: { ...run.change, phases: [] },
});

/** False if the change was called off, or has given way to another one, a restore or a site's. */
function belongs({ change, time }: Run, { record }: Sight): boolean {
  const { promotion, operation, primary, term, standbySite } = record;
  if (standbySite) return false;
  if (time !== null) return term === change.term;
  if (promotion !== null)
    return change.kind === 'failover' || promotion.operation === change.operation;
  if (primary === change.from)
    return change.kind === 'switchover' && operation?.id === change.operation;
  return primary === change.to && term === change.term;
}

function begin(timing: Timing, health: Health, sight: Sight): Run | null {
  const { record, now, date, leads } = sight;
  const { promotion, operation } = record;
  const switchover = operation?.kind === 'switchover' ? operation : null;
  // A site that takes over has no old primary, and a standby site has none at all.
  const from = promotion === null ? switchover?.from : promotion.primary;
  if (from == null || record.standbySite || (promotion === null && from !== record.primary))
    return null;
  const isPlanned = promotion === null || promotion.operation === switchover?.id;
  const sawStart =
    promotion === null ? switchover?.step === 'checkpoint' : timing.wasSteady && !isPlanned;
  const isTimed = leads !== null && leads === timing.leads && sawStart;
  const asked = promotion === null ? switchover!.id : promotion.operation;
  const { cause, since } =
    isTimed && !isPlanned
      ? troubleOf(health, sight, from)
      : { cause: isPlanned ? ('request' as const) : ('unknown' as const), since: null };
  const origin = since ?? now;
  return {
    change: {
      group: record.group,
      kind: isPlanned ? 'switchover' : 'failover',
      cause,
      term: record.term + (promotion === null ? 1 : 0),
      from,
      to: promotion?.candidate ?? switchover!.to,
      operation: asked,
      keepsCommits: true,
      began: new Date(date - (now - origin)).toISOString(),
      phases: [],
      waitedMs: null,
    },
    time: null,
    origin,
    isTimed,
    waitingSince: since,
    main: origin < now ? { name: 'detect', member: from, since: origin } : null,
    back: null,
  };
}

function proceed(before: Run, sight: Sight): Run {
  const { spec, record, now, date } = sight;
  const { promotion, term } = record;
  let run = before;
  if (promotion !== null) {
    const isSafe = run.change.keepsCommits && keepsCommits(promotion, spec, record, sight.seen);
    run = {
      ...run,
      change: { ...run.change, to: promotion.candidate, term, keepsCommits: isSafe },
    };
  } else if (run.time === null && record.primary === run.change.to)
    run = { ...run, time: new Date(date).toISOString() };
  const name = mainPhase(run, sight, term !== before.change.term);
  run = enter(run, 'main', name, now);
  if (name === 'stop' && run.isTimed) run = { ...run, waitingSince: run.waitingSince ?? now };
  if (run.time === null) return run;
  if (name !== 'acknowledge' && run.waitingSince !== null) {
    const waitedMs = Math.round(now - run.waitingSince);
    run = { ...run, waitingSince: null, change: { ...run.change, waitedMs } };
  }
  return enter(run, 'back', backPhase(run, sight), now);
}

/** Ends the present phase of the line, unless it goes on, and begins the next. */
function enter(run: Run, line: 'main' | 'back', name: PhaseName | null, now: number): Run {
  const open = run[line];
  const isOfOld = line === 'back' || name === 'stop' || name === 'fence';
  const member = isOfOld ? run.change.from : run.change.to;
  if (open?.name === name || (open === null && name === null))
    return open === null || open.member === member ? run : { ...run, [line]: { ...open, member } };
  const next = { ...run, [line]: name === null ? null : { name, member, since: now } };
  if (open === null || !run.isTimed) return next;
  const startMs = Math.round(open.since - run.origin);
  const phase: Phase = {
    name: open.name,
    member: open.member,
    startMs,
    ms: Math.round(now - run.origin) - startMs,
    holdsWrites: HOLDS_WRITES[open.name],
  };
  return { ...next, change: { ...run.change, phases: [...run.change.phases, phase] } };
}

function mainPhase(run: Run, sight: Sight, isNewTerm: boolean): PhaseName | null {
  const { promotion, operation } = sight.record;
  const present = run.main?.name ?? null;
  if (run.time !== null) {
    if (present === null) return null;
    if (present !== 'follow' && !isAcknowledged(sight)) return 'acknowledge';
    return followers(sight, run.change.from).every((name) => follows(sight, name))
      ? null
      : 'follow';
  }
  if (promotion === null)
    return operation?.kind === 'switchover' && operation.step === 'checkpoint'
      ? 'checkpoint'
      : 'stop';
  if (run.change.phases.length >= PHASES_AT_MOST) return 'retry';
  if (promotion.phase === 'promise') return 'elect';
  const [step = ''] = reportOf(sight, promotion.candidate)?.step?.split(' ') ?? [];
  if (Object.hasOwn(PHASE_OF_STEP, step)) return PHASE_OF_STEP[step]!;
  if (!isNewTerm && present !== null && Object.values(PHASE_OF_STEP).includes(present))
    return present;
  return traitsOf(sight.spec).readsLeftWal ? 'fence' : 'replay';
}

/** The old primary may be away for any time. That is no phase. */
function backPhase({ change, back }: Run, sight: Sight): PhaseName | null {
  const report = reportOf(sight, change.from);
  if (follows(sight, change.from) || change.phases.some(({ name }) => name === 'rejoin'))
    return null;
  if (back?.name === 'rejoin') return 'rejoin';
  if (report?.goalTerm !== change.term) return back?.name ?? null;
  if (report.state === 'attaching') return 'rebuild';
  const hasData = report.incarnation === sight.record.members[change.from]?.incarnation;
  const starts = report.state === 'starting' || report.state === 'catching-up';
  return hasData && starts ? 'rejoin' : (back?.name ?? null);
}

const isOver = ({ main, back, change }: Run, sight: Sight): boolean =>
  main === null &&
  (sight.record.members[change.from] === undefined ||
    (back === null && follows(sight, change.from)));

function reportOf({ seen, now }: Sight, member: string): MemberReport | null {
  const last = seen[member];
  return last !== undefined && now - last.at <= FRESH_MS ? last.report : null;
}

/** The running members that have to follow the new primary. */
const followers = (sight: Sight, old: string): string[] =>
  Object.values(sight.record.members)
    .filter(({ name, joined }) => name !== old && name !== sight.record.primary && joined)
    .filter(({ name, goal }) => goal.kind === 'follow' && reportOf(sight, name)?.pid != null)
    .map(({ name }) => name);

/** By the word of the member or of its upstream, whichever comes first. */
function follows(sight: Sight, name: string): boolean {
  const { members, term } = sight.record;
  const goal = members[name]?.goal;
  if (goal?.kind !== 'follow') return false;
  const { member, address, port } = goal.upstream;
  const own = reportOf(sight, name);
  const listed = reportOf(sight, member)?.followers ?? [];
  return (
    (own?.goalTerm === term && own.streamingFrom === `${address}:${port}`) ||
    listed.some((one) => one.name === name && one.term === term && one.flush !== null)
  );
}

/** Whether as many voters follow the new primary as a commit needs. */
function isAcknowledged(sight: Sight): boolean {
  const { voters, voterChange, primary, members } = sight.record;
  const others = (voterChange?.to ?? voters).filter((name) => name !== primary);
  const counting = others.filter((name) => {
    const goal = members[name]?.goal;
    return goal?.kind === 'follow' && countsForCommits(goal.name) && follows(sight, name);
  });
  return counting.length >= acknowledgementsOf(others.length + 1);
}
