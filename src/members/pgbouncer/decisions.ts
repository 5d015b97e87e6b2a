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
 * The same for session mode, in which a pool can't give up a connection that a client has. The others
 * get only what is left, and come to their share as those sessions end.
 */
export function sessionPoolSize(
  connections: number,
  pools: readonly { active: number; demand: number }[],
): number {
  const sumAt = (size: number): number =>
    pools.reduce((sum, { active, demand }) => sum + Math.max(active, Math.min(demand, size)), 0);
  let size = poolSize(
    connections,
    pools.map(({ demand }) => demand),
  );
  while (size > 1 && sumAt(size) > connections) size -= 1;
  return size;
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

/** How many more connections the server accepts, and its max_connections. */
export interface Room {
  free: number;
  all: number;
}

/** This part of max_connections is never borrowed. */
const RESERVE = 1 / 4;

/**
 * How many connections a PgBouncer may hold. A few pools more than `connections` keep theirs while
 * the server has room. Each PgBouncer borrows only its share of that room, so all can do so at once.
 */
export const ceilingOf = (connections: number, held: number, room: Room | null): number =>
  Math.max(connections, room === null ? 0 : held + connections * (room.free / room.all - RESERVE));

/** `near`: idle connections are closed soon. `over`: each is closed at the end of its transaction. */
export type Pressure = 'none' | 'near' | 'over';

export interface Usage {
  /** The server connections, the pools that have some, and the pools that have only idle ones. */
  held: number;
  pools: number;
  idlePools: number;
  /** The pools that have had a connection within the last moment, and those that had none before it. */
  recent: number;
  arrived: number;
}

/**
 * `over` costs busy pools a login for each transaction. So it needs many idle pools, and a few large
 * ones are left to poolSize(). If pools arrive quickly, it begins well below the ceiling, which the
 * PgBouncers of all hosts would pass before their supervisors have looked again.
 */
export function pressureOf(connections: number, ceiling: number, usage: Usage): Pressure {
  const { held, pools, idlePools, recent, arrived } = usage;
  const isRush = arrived > connections / 2 || recent > ceiling;
  if (isRush && idlePools > connections / 2) return 'over';
  if (held > ceiling && idlePools > 1 + connections / 4) return 'over';
  const isNear = held > ceiling - connections / 4 && pools > 1 + connections / 8;
  return isRush || isNear ? 'near' : 'none';
}
