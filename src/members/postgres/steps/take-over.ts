/**
 * Promotes a member on a shared volume. Each predecessor (a member that may have accepted writes)
 * is fenced and checked to be down, and its WAL is read up to the last valid record. This member
 * accepts writes only after it has replayed the WAL up to that position. Therefore no acknowledged
 * commit is lost, and two members never accept writes at the same time. Each step can be repeated
 * after a crash.
 */
import { join } from 'node:path';
import type { LeftWal, Successor } from '../../../engine/left-wal.ts';
import { allEnded } from '../../../system/all-ended.ts';
import { PgorbitError, toReport } from '../../../system/errors.ts';
import { formatLsn, parseLsn } from '../../../system/lsn.ts';
import type { Goal } from '../../../model/record.ts';
import type { Machine } from '../../machine.ts';
import type { Member } from '../member.ts';
import { notePromotion, promote, reserveTimelines } from './promote.ts';
import { replayed, replayTo } from './replay.ts';

type Promote = Extract<Goal, { kind: 'promote' }>;

export async function takeOver(
  member: Member,
  goal: Promote,
  term: number,
  signal: AbortSignal,
): Promise<void> {
  const { dirOf } = member.place;
  const story: string[] = [];
  const dirs =
    dirOf === null
      ? []
      : goal.predecessors.map(({ member: name, onlyFollowed = false }) => ({
          name,
          dir: dirOf(name),
          onlyFollowed,
        }));
  // All predecessors must be down before the WAL of the first one is read.
  for (const { name, dir, onlyFollowed } of dirs) {
    const started = member.now();
    member.nowDoing(`fencing ${name}`);
    const how = await fencePredecessor(member, dir, name, term, goal.acceptLoss || onlyFollowed);
    story.push(`fenced ${name} (${how}) in ${ms(member.now() - started)}`);
  }
  // This member has all the WAL of the primary that was promoted in this term; 0 if unknown.
  let replayedTerm = await termOfPromotion(member, goal, member.place.member, member.place.dir);
  for (const { name, dir, onlyFollowed } of dirs) {
    const promotedIn = onlyFollowed ? 0 : await termOfPromotion(member, goal, name, dir);
    if (await wasPromotedByHand(member, dir, goal.firstTried?.[name])) {
      story.push(`ignored the WAL of ${name}, which somebody has promoted by hand`);
      continue;
    }
    if (promotedIn < replayedTerm && (await isSuperseded(member, goal, dir))) {
      story.push(`had ${name}'s WAL from a later primary`);
      continue;
    }
    member.nowDoing('replaying');
    const ifUnreadable = onlyFollowed ? 'ignore' : goal.acceptLoss ? 'report' : 'fail';
    const replay = await replayAll(member, name, join(dir, 'data'), ifUnreadable, signal);
    story.push(replay.story);
    // Trust `isComplete` only if the predecessor has left recovery: in a standby's data directory,
    // missing WAL goes unnoticed.
    if (promotedIn > replayedTerm && replay.isComplete && (await hasLeftRecovery(member, dir)))
      replayedTerm = promotedIn;
  }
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
  await member.environment.machine.closeRestore(member.place.homeDir);
  member.tell({
    level: 'info',
    kind: 'took-over',
    message: `${member.place.member} took over: ${story.join(', ') || 'nobody to take over from'}, promoted in ${ms(member.now() - promoting)}`,
  });
}

/**
 * Fences a predecessor. First its folder is marked, so that the predecessor is not started again.
 * Then its local processes are killed. Fencing fails if the folder's lock shows that it may still
 * run on another machine.
 * @returns a description of what was done
 */
async function fencePredecessor(
  member: Member,
  dir: string,
  name: string,
  term: number,
  mayBeMissing: boolean,
): Promise<string> {
  const { machine } = member.environment;
  const marker = await machine.readMarker(dir);
  const gone = marker === null && mayBeMissing;
  if (
    !gone &&
    (marker === null || marker.clusterId !== member.place.clusterId || marker.member !== name)
  ) {
    throw new PgorbitError(
      'fence-failed',
      `the data of ${name} are not at ${dir}: what it acknowledged can't be read. Mount the volume or restore that folder, or go on without it: ${anyway(member)}`,
    );
  }
  // A folder that does not exist can't be marked, and no server can start there.
  if (!gone) await machine.setFenced(dir, term);
  const cgroup = member.place.cgroupOf(name);
  const result = await machine.fence(join(dir, 'data'), cgroup);
  // Remove the cgroup, so that a server that is just starting cannot come up after the fence.
  await machine.removeCgroup(cgroup);
  if (!gone) await refuseRunningElsewhere(machine, dir, name);
  return result.how === 'nothing-ran'
    ? 'it was down'
    : `${result.killed} ${result.killed === 1 ? 'process' : 'processes'} killed`;
}

/**
 * Whether the candidate of an earlier attempt was promoted by hand: it has left recovery, but its
 * marker's term is older than `firstTried`. Its WAL has then diverged, possibly on a timeline with
 * the same number as one of the group's. promotionFailed() makes the same check, but only if the
 * candidate's agent answers.
 * @param firstTried the term in which the predecessor first was a candidate
 */
async function wasPromotedByHand(
  member: Member,
  dir: string,
  firstTried: number | undefined,
): Promise<boolean> {
  if (firstTried === undefined) return false;
  const marker = await member.environment.machine.readMarker(dir);
  return marker !== null && marker.term < firstTried && hasLeftRecovery(member, dir);
}

/**
 * The last term in which pgorbit promoted the old primary or a candidate. Returns 0 if the marker
 * is missing or predates the member's first candidacy. Also returns 0 during the first attempt,
 * because a single predecessor needs no comparison.
 */
async function termOfPromotion(
  member: Member,
  { firstTried }: Promote,
  name: string,
  dir: string,
): Promise<number> {
  if (firstTried === undefined) return 0;
  const term = (await member.environment.machine.readMarker(dir))?.term ?? 0;
  return term >= (firstTried[name] ?? 0) ? term : 0;
}

/**
 * Whether to skip a predecessor's WAL. Call this only if this member already has all the WAL of a
 * later primary. That primary replayed all of the predecessor's WAL before it began its timeline.
 * Any further WAL of the predecessor comes from a promotion by hand, and may have the same timeline
 * number as that primary's WAL.
 */
async function isSuperseded(member: Member, goal: Promote, dir: string): Promise<boolean> {
  const hasLaterTimeline = (await member.data.newestTimeline()) > (goal.formerTimeline ?? Infinity);
  // Do not skip a predecessor whose folder is missing: replayAll() has to report the loss.
  const exists = (await member.environment.machine.readMarker(dir)) !== null;
  return hasLaterTimeline && exists && hasLeftRecovery(member, dir);
}

async function hasLeftRecovery({ environment }: Member, dir: string): Promise<boolean> {
  const data = environment.machine.openData(environment.account, join(dir, 'data'));
  return !(await data.look({ written: null, quorum: false })).standbySignal;
}

const anyway = (member: Member): string =>
  `pgorbit promote ${member.place.member} --force --accept-loss`;

/**
 * Checks the lock of a predecessor's folder. A server on another machine can't be fenced from here.
 * @throws `fence-failed`
 */
async function refuseRunningElsewhere(machine: Machine, dir: string, name: string): Promise<void> {
  const owner = await machine.userOf(dir);
  if (owner === null) return;
  throw new PgorbitError(
    'fence-failed',
    `${name} may still run on ${owner.machine} (process ${owner.process.pid}), where it can't be fenced from here`,
    {
      hint: 'stop it there first; then run the promotion again',
    },
  );
}

/**
 * Replays the predecessor's WAL up to its last valid record.
 * @returns a description of what was done, and whether there is no sign of missing WAL
 * @throws `wal-invalid` if WAL is missing or can't be read, and `ifUnreadable` is `fail`
 */
async function replayAll(
  member: Member,
  name: string,
  dataDir: string,
  ifUnreadable: 'fail' | 'report' | 'ignore',
  signal: AbortSignal,
): Promise<{ story: string; isComplete: boolean }> {
  const started = member.now();
  const { account, machine } = member.environment;
  // With the reloaded settings, replay does not wait for queries.
  await member.configurator.reload();
  await member.sql().resumeReplay();
  const successor = await asSuccessor(member);
  const left = await machine
    .openData(account, dataDir)
    .leftWal(successor, signal)
    .catch((error: unknown): LeftWal => {
      if (signal.aborted) throw error;
      return { end: null, doubt: toReport(error).message };
    });
  if (left.doubt !== null && ifUnreadable === 'fail') {
    throw new PgorbitError(
      'wal-invalid',
      `commits that ${name} acknowledged can't be read: ${left.doubt}; restore that folder, or continue without it: ${anyway(member)}`,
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
    await machine.openRestore(
      member.place.homeDir,
      join(await machine.reach(dataDir, account.user), 'pg_wal'),
    );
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
