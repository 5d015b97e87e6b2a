/**
 * Promotes a member on local storage, after the voters have promised the term and this member was
 * chosen. The member fetches the WAL that it lacks from another member, disconnects from its
 * upstream, and accepts writes on the timeline that was assigned for this term.
 */
import { allEnded } from '../../../system/all-ended.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { parseLsn } from '../../../system/lsn.ts';
import { covers } from '../../../decide/group/context.ts';
import { PROMOTING } from '../../../decide/group/goals.ts';
import type { CatchUp, Goal, WalPosition } from '../../../model/record.ts';
import type { Member } from '../member.ts';
import { sameSlots } from '../slots.ts';
import { cutUpstream } from './promise.ts';
import { keepClientsOut, notePromotion, promote, reserveTimelines } from './promote.ts';
import { conflictEnder, positionOfStandby, replayed, replayTo } from './replay.ts';

type Promote = Extract<Goal, { kind: 'promote' }>;

const PREPARING = 'preparing its promotion';
const POLL_MS = 10;
/** If the catch-up makes no progress for this long, it has failed. */
const STALLED_MS = 10_000;

export async function takeOverElected(
  member: Member,
  goal: Promote,
  term: number,
  signal: AbortSignal,
): Promise<void> {
  const story: string[] = [];
  const started = member.now();
  if (goal.catchUp !== null) {
    member.nowDoing('catching up', { isLong: true });
    await catchUp(member, goal.catchUp, term, signal);
    story.push(
      `fetched WAL up to ${goal.catchUp.lsn} from ${goal.catchUp.upstream.member} in ${ms(member.now() - started)}`,
    );
  }
  member.nowDoing(PREPARING, { publish: false });
  // The observation from just before this step is still valid, unless the member had to catch up.
  const seen = goal.catchUp === null ? member.observation : null;
  const [end] = await allEnded([
    disconnect(member, goal, term, signal),
    seen !== null && sameSlots(seen.slots, goal.slots) ? null : member.sql().syncSlots(goal.slots),
    reserveTimelines(member, goal.timeline),
    seen?.replayPaused === false ? null : member.sql().resumeReplay(),
  ]);
  // Replay is completed before the promotion is requested. Otherwise a server that has much WAL to
  // replay could not be distinguished from one that hangs.
  if (parseLsn(seen?.lsn ?? '0/0') < parseLsn(end.lsn)) {
    member.nowDoing('replaying', { isLong: true });
    // Somebody may have paused replay since the last observation.
    await member.sql().resumeReplay();
    await replayTo(member, parseLsn(end.lsn), signal);
    member.nowDoing(PREPARING, { publish: false });
  }
  await keepClientsOut(member);
  // The server may have been promoted by hand before it had all WAL. The next round handles that.
  if (!(await member.sql().isInRecovery())) return;
  const promoting = member.now();
  signal.throwIfAborted();
  await allEnded([member.folder.markTerm(term), notePromotion(member)]);
  // This is the last moment at which newer orders can cancel the promotion.
  signal.throwIfAborted();
  if (member.environment.lease.leftIn(term) <= 0 || member.environment.superseded()) {
    throw new PgorbitError(
      'unsafe',
      `${member.place.member} is not promoted: no leading agent has answered in time, so another member may have been chosen`,
    );
  }
  member.nowDoing(PROMOTING);
  member.guard.update();
  await promote(member, signal);
  member.tell({
    level: 'info',
    kind: 'took-over',
    message: `${member.place.member} took over: ${[...story, `promoted in ${ms(member.now() - promoting)}`].join(', ')}`,
  });
}

/**
 * Disconnects the member from its upstream, and puts the configuration of a primary in force.
 * synchronous_standby_names, in particular, must be in force before the first commit.
 * @returns the end of the member's WAL
 * @throws `unsafe` if the member lacks WAL of the primary that was shut down. A primary that shuts
 * down waits for its standbys, but not for one that is disconnected at that moment.
 */
async function disconnect(
  member: Member,
  goal: Promote,
  term: number,
  signal: AbortSignal,
): Promise<WalPosition> {
  const { atLeast } = goal;
  const promised = await member.environment.machine.readPromise(member.place.homeDir);
  if (
    promised.term === term &&
    promised.position !== null &&
    goal.catchUp === null &&
    atLeast === null
  ) {
    // The member disconnected before it promised this term, and has received nothing since.
    if (!(await member.configurator.isInForce(goal))) await member.configurator.reload(goal);
    return promised.position;
  }
  // If the old primary was shut down, there is nothing to disconnect from.
  if (atLeast === null || (await member.sql().synchronousNames()) !== goal.synchronousNames)
    await cutUpstream(member, goal, signal);
  // Usually everything is replayed already, and the WAL files need not be read.
  if (
    atLeast !== null &&
    member.observation?.timeline === atLeast.timeline &&
    (await replayed(member)) >= parseLsn(atLeast.lsn)
  )
    return atLeast;
  const own = await positionOfStandby(member, signal);
  if (atLeast === null || covers(own, atLeast)) return own;
  throw new PgorbitError(
    'unsafe',
    `${member.place.member} has WAL up to ${own.lsn} of timeline ${own.timeline}, and the primary was stopped at ${atLeast.lsn} of timeline ${atLeast.timeline}: it can't be promoted without the rest`,
  );
}

/**
 * Streams WAL until the member has the target position. If the upstream is a logger, it sends the
 * WAL that it received from the old primary.
 */
async function catchUp(
  member: Member,
  target: CatchUp,
  term: number,
  signal: AbortSignal,
): Promise<void> {
  await member.configurator.reload({
    kind: 'follow',
    upstream: target.upstream,
    slot: '',
    name: `${member.place.member}@${term}`,
  });
  // A standby connects only when it has replayed its own WAL.
  await member.sql().resumeReplay();
  const end = parseLsn(target.lsn);
  let last = -1n;
  let movedAt = member.now();
  const endConflicts = conflictEnder(member);
  for (;;) {
    signal.throwIfAborted();
    const progress = await member.sql().progress();
    const { timeline, received } = progress;
    const now = [received, progress.replayed]
      .map((lsn) => (lsn === null ? 0n : parseLsn(lsn)))
      .reduce((a, b) => (a > b ? a : b));
    // Use the received position: a logger's WAL may end within a record, which can't be replayed.
    if (timeline !== null && received !== null && covers({ timeline, lsn: received }, target))
      return;
    if (now >= end && covers(await positionOfStandby(member, signal), target)) return;
    if (now > last) movedAt = member.now();
    else if (member.now() - movedAt > STALLED_MS) {
      throw new PgorbitError(
        'postgres-failed',
        `${member.place.member} lacks WAL up to ${target.lsn} and does not get it from ${target.upstream.member}`,
        { hint: `pgorbit logs ${member.place.member}` },
      );
    }
    last = now;
    // It is the startup process that starts the WAL receiver.
    await endConflicts(movedAt);
    await member.sleep(POLL_MS, signal);
  }
}

const ms = (duration: number): string => `${Math.round(duration)} ms`;
