/** What the supervisor of a PgBouncer decides. Pure. */
import { CUT_OFF_MS, FAILOVER_MS } from '../../router/index.ts';
import type { GroupTopology } from '../../topology/topology.ts';

/** `paused`: clients wait. `closed`: PgBouncer does not run, so that clients try another host. */
export type Phase = 'open' | 'paused' | 'closed';

export interface Situation {
  writes: GroupTopology['writes'];
  /** For how long the topology has paused the writes, and how long clients may wait. */
  pausedMs: number;
  waitMs: number;
  /** As in TopologyFollower. */
  uninformedMs: number;
  isLinkCut: boolean;
}

/** What is known of the last primary. */
export interface Sighting {
  /** `down`: it refuses connections, or is in recovery. `silent`: it may only be slow. */
  state: 'unknown' | 'answers' | 'down' | 'silent';
  /** Since its last answer, or since the pause began. */
  silentMs: number;
}

const isCutOff = ({ isLinkCut, uninformedMs }: Situation): boolean =>
  isLinkCut || uninformedMs >= CUT_OFF_MS;

/** A pause has a deadline, and ends sooner if no news of its end would arrive. */
export const awaitsAgents = (now: Situation): boolean =>
  now.writes === 'paused' &&
  now.pausedMs < Math.max(now.waitMs, FAILOVER_MS) &&
  now.uninformedMs < CUT_OFF_MS;

/** Like a router, it keeps the last primary for as long as that answers, and chooses no other. */
export function phaseOf(now: Situation, { state, silentMs }: Sighting): Phase {
  if (now.writes === 'closed') return 'closed';
  if (awaitsAgents(now) || state === 'unknown') return 'paused';
  if (state === 'answers') return 'open';
  if (silentMs >= (isCutOff(now) ? CUT_OFF_MS : FAILOVER_MS)) return 'closed';
  return state === 'down' ? 'paused' : 'open';
}

/**
 * PgBouncer has a pool for each role and database, and no limit for their sum. Returns the largest
 * size of a pool at which the sum fits. Pools that need less leave the rest to the others.
 * @param demands the connections that each pool has or waits for
 */
export function poolSize(connections: number, demands: readonly number[]): number {
  const sorted = demands.filter((one) => one > 0).sort((a, b) => a - b);
  let left = connections;
  for (const [i, demand] of sorted.entries()) {
    const share = Math.floor(left / (sorted.length - i));
    if (demand >= share || i === sorted.length - 1) return Math.max(1, share);
    left -= demand;
  }
  return connections;
}

/**
 * To shrink a busy pool costs all its connections. So pools do not grow by a tenth or less, which a
 * client that comes and goes would take away again.
 */
export const steadySize = (
  connections: number,
  current: number | undefined,
  fitting: number,
): number =>
  current !== undefined && fitting > current && fitting - current <= connections / 10
    ? current
    : fitting;
