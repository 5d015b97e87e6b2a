/**
 * Computes each member's goal from the group's record. Rules only change the record and never set a
 * goal themselves, so that goals and record can't disagree.
 */
import { same } from '../../system/same.ts';
import { covers, positionOf, type Context } from './context.ts';
import { HICCUP_MS } from './news.ts';
import { followerName, startNewIncarnation } from './proof.ts';
import { synchronousNames } from './quorum.ts';
import { triesData } from './recall.ts';
import { restoreGoal } from './restore-goals.ts';
import { baseOf, upstreamOf } from './source.ts';
import { hasSeveralDisks } from './witnesses.ts';
import { archiveSlot } from '../../model/backups.ts';
import type { Endpoint, Goal, MemberRecord } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { archiversOf } from '../../contract/repositories.ts';

/**
 * The name of a member's physical replication slot. PostgreSQL allows lower-case letters, digits
 * and underscores.
 */
export const slotName = (member: string): string => `pgorbit_${member.replaceAll('-', '_')}`;

/** The step that a candidate reports once it has all WAL and its data are marked with the term. */
export const PROMOTING = 'promoting';

/** Recomputes the goals of all members from the record. */
export function settleGoals(context: Context): void {
  for (const member of Object.values(context.record.members)) {
    const goal = goalOf(context, member);
    if (same(goal, member.goal)) continue;
    context.changeMember(member.name, { goal });
    // During a pause, a server that pgorbit has stopped starts again only on request.
    if (context.record.pausedSince !== undefined && hasStopped(context, member))
      context.changeMember(member.name, { restarts: member.restarts + 1 });
    // A server whose data are not consistent yet learns of its upstream only by a restart.
    const isStarting = !member.joined && context.known(member.name)?.state === 'starting';
    if (isStarting && member.goal.kind === 'promise' && goal.kind === 'follow')
      context.changeMember(member.name, { restarts: member.restarts + 1 });
    if (goal.kind === 'remove') {
      const removal = (context.record.removals ?? 0) + 1;
      context.change({ removals: removal });
      context.changeMember(member.name, { removal });
    }
    // The member was added to the manifest again before its removal was finished. Its data may be
    // half deleted, so they are replaced, and reports about the old data no longer count.
    if (member.goal.kind === 'remove') startNewIncarnation(context, member.name);
  }
}

/** Whether the member's present goal has stopped its server. */
const hasStopped = (context: Context, { name, goal, stoppedSince }: MemberRecord): boolean =>
  stoppedSince === undefined &&
  (goal.kind === 'stop' || (goal.kind === 'drain' && context.report(name)?.state !== 'streaming'));

/** The conditions are checked in order; the first that applies determines the goal. */
function goalOf(context: Context, member: MemberRecord): Goal {
  const { record, spec } = context;
  const operation = record.operation;
  const restoring = restoreGoal(context, member);
  if (restoring !== null) return restoring;
  // Not in the manifest any more: remove it, unless the group still depends on it.
  if (spec.members[member.name] === undefined && !isNeeded(context, member.name))
    return { kind: 'remove' };
  // Stopped on request. A replica still promises, for which its server need not run.
  if (member.stoppedSince !== undefined) {
    const isAsked = record.promotion?.phase === 'promise' && member.role === 'replica';
    return { kind: isAsked ? 'promise' : 'stop' };
  }
  // The candidate needs this member's WAL.
  if (record.promotion?.phase === 'promise' && record.promotion.source === member.name)
    return { kind: 'promise', serves: true };
  if (triesData(context, member)) return { kind: 'promise', serves: true };
  // The group does not exist yet: its first member creates it.
  if (record.systemIdentifier === null)
    return { kind: context.input.site?.role === 'standby' ? 'stop' : 'create' };
  // Following would overwrite the WAL that has yet to be compared with the group's.
  if (
    member.unheard !== undefined &&
    member.name !== (record.promotion?.candidate ?? record.primary)
  )
    return { kind: 'promise' };
  // On a standby site one member follows the other site, and the rest follow that member.
  if (record.standbySite === true) return standbySiteGoal(context, member);
  if (record.promotion !== null) {
    const { candidate, phase, predecessors, acceptLoss, timeline, catchUp, atLeast } =
      record.promotion;
    const elects = !traitsOf(spec).readsLeftWal;
    // A standby does not vote. It keeps its goal, as all members do on shared storage.
    if (phase === 'promise' && member.role !== 'standby') {
      const likely =
        member.name === candidate && predecessors.every((one) => one.member !== candidate);
      return likely
        ? {
            kind: 'promise',
            synchronousNames: namesFor(context, candidate),
            slots: slots(context, candidate, candidate),
          }
        : { kind: 'promise' };
    }
    if (phase === 'promote' && member.name === candidate) {
      return {
        kind: 'promote',
        predecessors,
        acceptLoss,
        synchronousNames: namesFor(context, candidate),
        timeline,
        catchUp,
        atLeast,
        ...(record.promotion.acceptAstray && { acceptAstray: true }),
        ...(record.promotion.firstTried && {
          firstTried: record.promotion.firstTried,
          formerTimeline: record.timelines.at(-1)?.timeline ?? 1,
        }),
        slots: slots(context, candidate, candidate),
        ...(hasSeveralDisks(context) && { verify: true }),
      };
    }
    if (elects && predecessors.some((one) => one.member === member.name))
      return { kind: 'promise' };
    // A repair needs a source that accepts writes, and must not begin before it has all WAL.
    const awaitsRepair = !member.joined || record.promotion.recalled?.includes(member.name);
    if (awaitsRepair && member.goal.kind === 'promise') return { kind: 'promise' };
    // On local storage the members follow the candidate as soon as it is being promoted, since its
    // first commit needs their acknowledgements. If they followed earlier, and somebody promoted
    // the candidate by hand while it still lacked WAL, a logger would discard that WAL.
    if (elects && member.role !== 'standby') {
      if (isBeingPromoted(context, candidate)) return followOf(context, member, candidate);
      if (member.goal.kind === 'promise') return { kind: 'promise' };
      const mayLack = atLeast !== null && !covers(positionOf(context.report(candidate)), atLeast);
      return mayLack && member.goal.kind === 'follow'
        ? member.goal
        : followOf(context, member, candidate);
    }
    // A member that may have accepted writes stays down until there is a new primary to follow.
    if (predecessors.some((one) => one.member === member.name)) return { kind: 'stop' };
    // The others keep their goal: until the promotion is done, it is not certain whom they will
    // follow.
    return member.goal.kind === 'follow' ? member.goal : { kind: 'stop' };
  }
  // The site is handing over: the primary runs a checkpoint, then it is shut down cleanly.
  const handOver = context.input.site?.handOver ?? null;
  if (handOver !== null && member.name === record.primary) return { kind: handOver };
  if (operation?.kind === 'switchover') {
    if (
      operation.step === 'checkpoint' &&
      (member.name === operation.from || member.name === operation.to)
    )
      return { kind: 'checkpoint' };
    if (operation.step === 'stop' && member.name === operation.from) return { kind: 'stop' };
    // Slots and synchronous names take a moment to set up, so this is done before the promotion.
    if (operation.step === 'stop' && member.name === operation.to && record.primary !== null) {
      const next = {
        slots: slots(context, operation.to, operation.to),
        synchronousNames: namesFor(context, operation.to, record.term + 1),
      };
      return { ...followOf(context, member, record.primary), ...next };
    }
  }
  if (
    operation?.kind === 'reclone' &&
    operation.step === 'drain' &&
    !operation.moving &&
    member.name === operation.current
  ) {
    return operation.reinit ? { kind: 'stop' } : { kind: 'drain', patient: !operation.cut };
  }
  if (member.name === record.primary)
    return {
      kind: 'primary',
      slots: slots(context, record.primary, record.primary),
      synchronousNames: namesFor(context, record.primary),
      change: record.voterChanges,
      ...(record.voters.length === 1 &&
        record.voterChange?.to.length === 2 && { firstQuorum: true }),
      ...(hasSeveralDisks(context) && { verify: true }),
    };
  if (record.primary === null)
    return member.goal.kind === 'follow' ? member.goal : { kind: 'stop' };
  return followOf(context, member, record.primary);
}

function isBeingPromoted(context: Context, candidate: string): boolean {
  const report = context.report(candidate);
  return report?.goalTerm === context.record.term && report.step === PROMOTING;
}

function followOf(
  context: Context,
  member: MemberRecord,
  primary: string,
): Extract<Goal, { kind: 'follow' }> {
  const upstream = context.member(upstreamOf(context, member, primary));
  const kept = slots(context, member.name, primary);
  return {
    kind: 'follow',
    upstream: endpoint(upstream),
    slot: slotName(member.name),
    name: followerName(context, member),
    ...baseFor(context, member, primary),
    ...(upstream.role === 'logger' ? { makesSlot: true } : {}),
    ...(watches(context, member, upstream.name) && { watch: true }),
    ...(kept.length === 0 ? {} : { slots: kept }),
  };
}

/** The replicas watch a primary whose own agent is silent. */
const watches = (context: Context, { role }: MemberRecord, upstream: string): boolean =>
  role === 'replica' &&
  upstream === context.record.primary &&
  context.record.standbySite !== true &&
  context.record.pausedSince === undefined &&
  context.silence(upstream) > HICCUP_MS;

function baseFor(context: Context, member: MemberRecord, primary: string): { base?: Endpoint } {
  const base = baseOf(context, member, primary);
  return base === null ? {} : { base: endpoint(context.member(base)) };
}

/** The value of synchronous_standby_names. During a change of the voters it names the new set. */
function namesFor({ record }: Context, primary: string, term = record.term): string {
  return synchronousNames(record.voterChange?.to ?? record.voters, primary, term);
}

/**
 * Whether the group still depends on a member that is no longer in the manifest: the primary, a
 * voter, the candidate of a promotion, and a predecessor whose WAL the candidate has yet to read.
 * Before the group exists this includes its first member, since clients may use that member before
 * the leader learns that it is ready.
 */
function isNeeded({ record }: Context, name: string): boolean {
  const { primary, promotion, systemIdentifier, voters, voterChange } = record;
  if (voters.includes(name) || voterChange?.to.includes(name)) return true;
  return (
    systemIdentifier === null ||
    name === primary ||
    name === promotion?.candidate ||
    promotion?.predecessors.some(({ member }) => member === name) === true
  );
}

/**
 * The replication slots to keep on `holder`: one for each member that follows it. A member that is
 * being removed gets none, so that it does not retain WAL, unless it still votes. A logger's
 * followers create their slots themselves. Members that may be promoted also hold the slot for the
 * archive, so that a new primary has the WAL that is not archived yet.
 */
function slots(context: Context, holder: string, primary: string): string[] {
  const role = context.record.members[holder]?.role;
  if (role === 'logger') return [];
  const followers = Object.values(context.record.members)
    .filter(
      ({ name }) =>
        name !== holder &&
        name !== primary &&
        (context.spec.members[name] !== undefined || isNeeded(context, name)),
    )
    .filter((member) => upstreamOf(context, member, primary) === holder)
    .map(({ name }) => slotName(name));
  const archivers = role === 'standby' ? [] : archiversOf(context.record);
  return [
    ...followers,
    ...archivers.flatMap(({ host }, index) => (host === null ? [] : archiveSlot(index))),
    ...(holder === primary ? siteSlots(context) : []),
  ].sort();
}

export function endpoint(member: MemberRecord): Endpoint {
  return { member: member.name, address: member.address, port: member.port };
}

/** The name shown to users: `n1`, or `a/n1` for a member of the other site a. */
export const displayName = ({ site, member }: Endpoint): string =>
  site === undefined ? member : `${site}/${member}`;

function standbySiteGoal(context: Context, member: MemberRecord): Goal {
  const { record, input } = context;
  const { operation, primary } = record;
  if (input.site?.source?.abandoned === true) return { kind: 'stop' };
  if (
    operation?.kind === 'reclone' &&
    operation.step === 'drain' &&
    !operation.moving &&
    member.name === operation.current
  )
    return { kind: 'drain', patient: !operation.cut };
  const stay: Goal = member.goal.kind === 'follow' ? member.goal : { kind: 'stop' };
  const upstream = input.site?.upstream ?? null;
  if (primary === null) return stay;
  // Copying and rewinding need a server that accepts writes. On Ceph, the leader's image is enough.
  const usesImage = traitsOf(context.spec).movesImage && member.name !== primary;
  const hasSource = usesImage ? context.member(primary).joined : upstream?.writable === true;
  if (!member.joined && !hasSource) return usesImage ? { kind: 'stop' } : stay;
  const other = upstream?.endpoint ?? null;
  if (member.name !== primary) {
    const goal = followOf(context, member, primary);
    return goal.kind === 'follow' && member.role !== 'logger' && other !== null
      ? { ...goal, rewindFrom: other }
      : goal;
  }
  if (other === null || input.site === null) return stay;
  const kept = slots(context, member.name, primary);
  return {
    kind: 'follow',
    upstream: other,
    slot: input.site.slot,
    name: input.site.name,
    ...(kept.length === 0 ? {} : { slots: kept }),
  };
}

/** The slot from which the other site streams. It is kept on the member `record.primary`. */
const siteSlots = ({ input }: Context): string[] =>
  input.site?.peerSlot == null ? [] : [input.site.peerSlot];
