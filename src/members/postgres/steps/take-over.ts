/**
 * Promotes a member on a shared volume. Each predecessor (a member that may have accepted writes)
 * is fenced and checked to be down, and its WAL is read up to the last valid record. This member
 * accepts writes only after it has replayed the WAL up to that position. Therefore no acknowledged
 * commit is lost, and two members never accept writes at the same time. Each step can be repeated
 * after a crash.
 */
import type { LeftWal, Successor } from '../../../engine/left-wal.ts';
import { allEnded } from '../../../system/all-ended.ts';
import { hasCode, PgorbitError, toReport } from '../../../system/errors.ts';
import { formatLsn, parseLsn } from '../../../system/lsn.ts';
import type { Goal } from '../../../model/record.ts';
import { acceptingLoss, type Predecessor } from '../../storage/storage.ts';
import type { Member } from '../member.ts';
import { keepClientsOut, notePromotion, promote, reserveTimelines } from './promote.ts';
import { replayed, replayTo } from './replay.ts';
import type { Marker } from '../../../contract/member-files.ts';

type Promote = Extract<Goal, { kind: 'promote' }>;

export async function takeOver(
  member: Member,
  goal: Promote,
  term: number,
  signal: AbortSignal,
): Promise<void> {
  const story: string[] = [];
  const fenced: { name: string; onlyFollowed: boolean; left: Predecessor }[] = [];
  // All predecessors must be down before the WAL of the first one is read.
  for (const { member: name, onlyFollowed = false } of goal.predecessors) {
    const started = member.now();
    member.nowDoing(`fencing ${name}`);
    const left = await member.storage.fence(name, term, goal.acceptLoss || onlyFollowed);
    fenced.push({ name, onlyFollowed, left });
    story.push(`fenced ${name} (${left.how}) in ${ms(member.now() - started)}`);
  }
  // This member has all the WAL of the primary that was promoted in this term; 0 if unknown.
  let replayedTerm = await termOfPromotion(goal, member.place.member, () =>
    member.environment.machine.readMarker(member.place.dir),
  );
  for (const { name, onlyFollowed, left } of fenced) {
    const promotedIn = onlyFollowed ? 0 : await termOfPromotion(goal, name, () => left.marker());
    const fate = await fateOfCandidate(left, goal.firstTried?.[name]);
    if (fate === 'promoted-by-hand') {
      story.push(`ignored the WAL of ${name}, which somebody has promoted by hand`);
      continue;
    }
    if (promotedIn < replayedTerm && (await isSuperseded(member, goal, left))) {
      story.push(`had ${name}'s WAL from a later primary`);
      continue;
    }
    member.nowDoing('replaying', { isLong: true });
    const neverWrote = onlyFollowed || fate === 'still-standby';
    const ifUnreadable = neverWrote ? 'ignore' : goal.acceptLoss ? 'report' : 'fail';
    const replay = await replayAll(member, name, left, ifUnreadable, signal);
    story.push(replay.story);
    // Trust `isComplete` only if the predecessor has left recovery: in a standby's data directory,
    // missing WAL goes unnoticed.
    if (promotedIn > replayedTerm && replay.isComplete && (await left.hasLeftRecovery()))
      replayedTerm = promotedIn;
  }
  await keepClientsOut(member);
  // Somebody may have promoted this member by hand before replay finished. Leave its term unmarked,
  // so that nextStep() stops the server.
  if (!(await member.sql().isInRecovery())) return;
  const promoting = member.now();
  member.nowDoing('promoting');
  // This is the last moment at which newer orders can cancel the promotion.
  signal.throwIfAborted();
  if (member.environment.superseded())
    throw new PgorbitError(
      'unsafe',
      `${member.place.member} is not promoted: the other site is the primary one now`,
    );
  await reserveTimelines(member, goal.timeline);
  // The term is written before the promotion. So if a member has left recovery and its marker file
  // holds this term, it finished replay before it was promoted.
  await allEnded([member.folder.markTerm(term), notePromotion(member)]);
  await promote(member, signal);
  await member.storage.releaseLeftWal();
  member.tell({
    level: 'info',
    kind: 'took-over',
    message: `${member.place.member} took over: ${story.join(', ') || 'nobody to take over from'}, promoted in ${ms(member.now() - promoting)}`,
  });
}

/**
 * What has become of the candidate of an earlier attempt if pgorbit has not promoted it, that is, if
 * its marker's term is older than `firstTried`. Null for all other predecessors.
 *
 * - `promoted-by-hand`: it has left recovery. Its WAL has diverged, possibly on a timeline with the
 *   same number as one of the group's. promotionFailed() makes the same check, but only if the
 *   candidate's agent answers.
 * - `still-standby`: it has acknowledged nothing. Its WAL may be incomplete, because PostgreSQL
 *   deletes a segment before it has stored the one that it restores in its place.
 * @param firstTried the term in which the predecessor first was a candidate
 */
async function fateOfCandidate(
  left: Predecessor,
  firstTried: number | undefined,
): Promise<'promoted-by-hand' | 'still-standby' | null> {
  if (firstTried === undefined) return null;
  const marker = await left.marker();
  if (marker === null || marker.term >= firstTried) return null;
  return (await left.hasLeftRecovery()) ? 'promoted-by-hand' : 'still-standby';
}

/**
 * The last term in which pgorbit promoted the old primary or a candidate. Returns 0 if the marker
 * is missing or predates the member's first candidacy. Also returns 0 during the first attempt,
 * because a single predecessor needs no comparison.
 */
async function termOfPromotion(
  { firstTried }: Promote,
  name: string,
  readMarker: () => Promise<Marker | null>,
): Promise<number> {
  if (firstTried === undefined) return 0;
  const term = (await readMarker())?.term ?? 0;
  return term >= (firstTried[name] ?? 0) ? term : 0;
}

/**
 * Whether to skip a predecessor's WAL. Call this only if this member already has all the WAL of a
 * later primary. That primary replayed all of the predecessor's WAL before it began its timeline.
 * Any further WAL of the predecessor comes from a promotion by hand, and may have the same timeline
 * number as that primary's WAL.
 */
async function isSuperseded(member: Member, goal: Promote, left: Predecessor): Promise<boolean> {
  const hasLaterTimeline = (await member.data.newestTimeline()) > (goal.formerTimeline ?? Infinity);
  // Do not skip a predecessor whose folder is missing: replayAll() has to report the loss.
  const exists = (await left.marker()) !== null;
  return hasLaterTimeline && exists && left.hasLeftRecovery();
}

/**
 * Replays the predecessor's WAL up to its last valid record.
 * @returns a description of what was done, and whether there is no sign of missing WAL
 * @throws `wal-invalid` if WAL is missing or can't be read, and `ifUnreadable` is `fail`
 */
async function replayAll(
  member: Member,
  name: string,
  predecessor: Predecessor,
  ifUnreadable: 'fail' | 'report' | 'ignore',
  signal: AbortSignal,
): Promise<{ story: string; isComplete: boolean }> {
  const started = member.now();
  // With the reloaded settings, replay does not wait for queries.
  await member.configurator.reload();
  await member.sql().resumeReplay();
  const successor = await asSuccessor(member);
  const left = await predecessor.leftWal(successor, signal).catch((error: unknown): LeftWal => {
    // Storage that is out of reach says nothing about the WAL.
    if (signal.aborted || hasCode(error, 'host-unreachable')) throw error;
    return { end: null, doubt: toReport(error).message };
  });
  if (left.doubt !== null && ifUnreadable === 'fail') {
    throw new PgorbitError(
      'wal-invalid',
      `commits that ${name} acknowledged can't be read: ${left.doubt}; restore that folder, or continue without it: ${acceptingLoss(member.place.member)}`,
    );
  }
  if (left.doubt !== null && ifUnreadable === 'report')
    member.tell({
      level: 'error',
      kind: 'loss-accepted',
      message: `commits that ${name} acknowledged are discarded because of --accept-loss: ${left.doubt}`,
    });
  const { end } = left;
  const isComplete = left.doubt === null && end?.laterSegment == null;
  if (end === null)
    return { story: isComplete ? `had all of ${name}'s WAL` : `gave up ${name}'s WAL`, isComplete };
  if (end.laterSegment !== null) {
    member.tell({
      level: 'error',
      kind: 'wal-gap',
      message: `WAL ends at ${end.lsn}, but the later segment ${end.laterSegment} also contains WAL: the WAL in between was damaged or never flushed`,
    });
  }
  const target = parseLsn(end.lsn);
  if ((await replayed(member)) < target) {
    await predecessor.offerWal();
    await replayTo(member, target, signal);
  }
  const story = `replayed ${name}'s WAL to ${end.lsn} in ${ms(member.now() - started)}`;
  return { story, isComplete };
}

async function asSuccessor(member: Member): Promise<Successor> {
  // This also updates the observed timeline, from which reserveTimelines() continues later.
  await member.observer.observe();
  return {
    systemIdentifier: member.observation?.systemIdentifier ?? null,
    replayed: formatLsn(await replayed(member)),
    timeline: await member.data.newestTimeline(),
  };
}

const ms = (duration: number): string => `${Math.round(duration)} ms`;
