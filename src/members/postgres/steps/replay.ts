/** Determines how far a standby has replayed its WAL, and waits for a position to be replayed. */
import { PgorbitError } from '../../../system/errors.ts';
import { formatLsn, parseLsn, type Lsn } from '../../../system/lsn.ts';
import type { PromisedPosition } from '../../../model/record.ts';
import type { Member } from '../member.ts';

/** If replay makes no progress for this long although WAL is missing, it has failed. */
const STALLED_MS = 10_000;
const POLL_MS = 10;

/** How long replay may stand still before the sessions that hold it up are terminated. */
const CONFLICT_MS = 50;

/**
 * Returns a function to call whenever replay has made no progress since `since`, which terminates
 * the sessions that hold it up. A candidate has max_standby_streaming_delay = 0, but replay that is
 * already waiting for a query does not load new settings.
 */
export function conflictEnder(
  member: Member,
  what = 'its promotion',
): (since: number) => Promise<void> {
  const ended = new Set<number>();
  let askedAt = -Infinity;
  return async (since) => {
    if (member.now() - Math.max(since, askedAt) < CONFLICT_MS) return;
    const pids = (await member.sql().endConflicts()).filter((pid) => !ended.has(pid));
    askedAt = member.now();
    for (const pid of pids) ended.add(pid);
    if (pids.length > 0)
      member.tell({
        level: 'warning',
        kind: 'queries-canceled',
        message: `${member.place.member}: terminated the sessions that held up ${what} (process IDs ${pids.join(', ')})`,
      });
  };
}

/**
 * A standby connects to its upstream only when it has replayed the WAL that it has. Commits wait for
 * the voters, so a query must not keep one from that, for example after a failover.
 */
export async function freeVoter(member: Member): Promise<void> {
  const { goal, spec, record } = member.orders;
  if (goal.kind !== 'follow' || spec.commit !== 'quorum' || record.role !== 'replica') return;
  await conflictEnder(
    member,
    'its connection to the primary',
  )(-Infinity).catch((error: unknown) =>
    member.environment.log.warn({ err: error }, 'could not end the queries that hold up replay'),
  );
}

export async function replayed(member: Member): Promise<Lsn> {
  const lsn = await member.sql().replayed();
  if (!lsn)
    throw new PgorbitError(
      'postgres-failed',
      `${member.place.member} does not say how far it has replayed`,
    );
  return parseLsn(lsn);
}

/**
 * Waits until the standby has replayed its WAL up to `end`. There is no time limit as long as
 * replay makes progress.
 * @throws `postgres-failed` if replay makes no progress for 10 s
 */
export async function replayTo(member: Member, end: Lsn, signal: AbortSignal): Promise<void> {
  let last = await replayed(member);
  let movedAt = member.now();
  const endConflicts = conflictEnder(member);
  while (last < end) {
    signal.throwIfAborted();
    await endConflicts(movedAt);
    await member.sleep(POLL_MS, signal);
    const now = await replayed(member);
    if (now > last) movedAt = member.now();
    else if (member.now() - movedAt > STALLED_MS) {
      throw new PgorbitError(
        'postgres-failed',
        `${member.place.member} has replayed to ${formatLsn(now)} and makes no progress: it has to reach ${formatLsn(end)}`,
        {
          hint: `pgorbit logs ${member.place.member}`,
        },
      );
    }
    last = now;
  }
}

/**
 * The end of the WAL on a running standby. The standby may be receiving more WAL at the same time.
 */
export async function positionOfStandby(
  member: Member,
  signal: AbortSignal,
): Promise<PromisedPosition> {
  return member.data.walEnd(formatLsn(await replayed(member)), signal);
}
