/** How often an agent polls a member that has reached its goal. Pure. */
import { isArchiveSlot } from '../../model/backups.ts';
import { HEARD_MS } from '../../decide/group/promotion.ts';
import { countsForCommits } from '../../decide/group/quorum.ts';
import type { Goal } from '../../model/record.ts';
import { WAITING_MS } from '../loop.ts';
import { PING_AFTER_MS } from './silent-streams.ts';

/**
 * The polling interval: normally, and while the leading agent waits for a change on this member. If
 * somebody changes a setting in the running server, the change remains in force for up to IDLE_MS
 * before it is reverted.
 */
export const IDLE_MS = 1_000;
const EXPECTING_MS = 200;
/**
 * For this long after a change of the voters, the primary is polled more often. The change is
 * confirmed by the WAL positions that the new voters have flushed.
 */
const CONFIRMING_MS = 3_000;

/**
 * @param followers the number of members that stream from the primary
 * @param changedFor how long the goal has asked for the current voters, in ms
 */
export function restAsPrimary(
  goal: Extract<Goal, { kind: 'primary' }>,
  followers: number,
  changedFor: number,
): number {
  const awaited = goal.slots.filter((slot) => !isArchiveSlot(slot)).length;
  return followers < awaited || changedFor < CONFIRMING_MS ? EXPECTING_MS : IDLE_MS;
}

/**
 * The leading agent has to know when this member has heard nothing from its upstream for HEARD_MS,
 * so the next poll is due at that time. A member that has no vote yet is polled more often, because
 * it gets its vote as soon as it is seen on the primary's timeline.
 * @param heardMs the time since the last message from the upstream, in ms
 */
export function restAsFollower(
  goal: Extract<Goal, { kind: 'follow' }>,
  heardMs: number | null,
): number {
  const silence = heardMs ?? 0;
  // An upstream that has fallen quiet has to be pinged first.
  const due = silence < PING_AFTER_MS ? PING_AFTER_MS : HEARD_MS;
  return Math.min(
    countsForCommits(goal.name) ? IDLE_MS : EXPECTING_MS,
    Math.max(WAITING_MS, due - silence),
  );
}
