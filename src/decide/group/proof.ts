/**
 * Decides which members' acknowledgements count for commits.
 *
 * A member is *proven* in a term when its WAL is known to be a prefix of the primary's. Only a
 * proven member follows with an application_name that contains the term, so only such members match
 * synchronous_standby_names.
 *
 * This is needed because a standby may have replayed WAL beyond the point where the primary's
 * timeline forked. The first message that it sends after it has connected reports that replay
 * position, and PostgreSQL counts it as an acknowledgement on the new timeline, although the
 * standby does not have that WAL. See WalReceiverMain in walreceiver.c, which begins at
 * GetXLogReplayRecPtr(), and SyncRepGetCandidateStandbys in syncrep.c, which looks only at the name
 * and the state.
 */
import { covers, type Context } from './context.ts';
import { forgetDamage } from './damage.ts';
import { keepIfLeftBehind } from './keep.ts';
import { NO_TERM } from './quorum.ts';
import { awaitsReplica } from './upgrade-followers.ts';
import type { MemberRecord, WalPosition } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';

const isProven = ({ record }: Context, member: MemberRecord): boolean =>
  member.provenIn === record.term;

/** The application_name with which a member follows. */
export function followerName(context: Context, member: MemberRecord): string {
  const counts = isProven(context, member) && !awaitsReplica(context.record, member);
  return `${member.name}@${counts ? context.record.term : NO_TERM}`;
}

/** Whether the data of the member's present incarnation are to be kept as `wal-lost`. */
export const isToBeKept = ({ incarnation, kept }: MemberRecord): boolean =>
  incarnation <= (kept?.incarnation ?? 0) && kept?.unlessRewound !== true;

type Repair = Partial<Pick<MemberRecord, 'reinitAttempts' | 'reinitMethod' | 'automatic'>>;

/**
 * Has the member reinitialized by increasing its incarnation. The new data come from a member whose
 * WAL is a prefix of the primary's, so the reinitialized member is proven.
 */
export function startNewIncarnation(context: Context, name: string, how: Repair = {}): void {
  const { former: _, automatic: __, ...member } = context.member(name);
  context.change({ members: { ...context.record.members, [name]: member } });
  context.changeMember(name, {
    incarnation: member.incarnation + 1,
    joined: false,
    provenIn: context.record.term,
    ...how,
    // An election may have recalled data that are to be kept, and a rewind would erase their WAL.
    ...(isToBeKept(member) && { reinitMethod: 'copy' }),
  });
  // A rewind replaces only some of the pages.
  if (context.member(name).reinitMethod === 'copy') forgetDamage(context, name);
}

/**
 * Like startNewIncarnation(), for data that belong to the group's history at least up to a fork.
 * Until the repair begins, an election can recall them (recall.ts).
 */
export function startRepair(context: Context, name: string, how: Repair = {}): void {
  const { incarnation, joined } = context.member(name);
  keepIfLeftBehind(context, name);
  startNewIncarnation(context, name, how);
  const forked = context.member(name).reinitMethod === 'rewind';
  if (joined && !traitsOf(context.spec).readsLeftWal)
    context.changeMember(name, {
      former: { incarnation, replacedBy: incarnation + 1, ...(forked && { forked }) },
    });
}

/**
 * After an election: a member is proven if it promised a position on the same timeline as `best`,
 * and not beyond `best`. A member on an older timeline may have WAL from after the fork.
 */
export function proveByPromise(
  context: Context,
  promised: readonly { member: MemberRecord; position: WalPosition }[],
  best: WalPosition,
): void {
  for (const { member, position } of promised) {
    if (covers(best, position)) prove(context, member.name);
  }
}

/**
 * The primary of the new term has all WAL that the primary of `term` had, so every member that was
 * proven then is proven now.
 */
export function carryProofOver(context: Context, term: number): void {
  for (const { name, provenIn } of Object.values(context.record.members))
    if (provenIn === term) prove(context, name);
}

/**
 * Proves the members that are on the same timeline as the member `leading`. This is safe because a
 * standby switches to a timeline only at its fork point.
 * @returns whether any member was newly proven
 */
export function proveByTimeline(context: Context, leading: string): boolean {
  const timeline = context.report(leading)?.timeline ?? null;
  if (timeline === null) return false;
  const found = Object.values(context.record.members).filter((member) => {
    const report = context.report(member.name);
    return (
      !isProven(context, member) &&
      report?.incarnation === member.incarnation &&
      report.timeline === timeline
    );
  });
  for (const { name } of found) prove(context, name);
  return found.length > 0;
}

/**
 * The rule that proves members which reach the primary's timeline after the election, for example
 * because they were down.
 */
export function proven(context: Context): boolean {
  const { primary, promotion } = context.record;
  return primary !== null && promotion === null && proveByTimeline(context, primary);
}

const prove = (context: Context, name: string): void =>
  context.changeMember(name, { provenIn: context.record.term });
