/**
 * Says which replicas share too little of their data with the other members, and what keeps them
 * from being recloned. reclone.ts acts on it, and the status reports it.
 */
import type { VolumeStatus } from '../../model/api.ts';
import { reason, type Reason, type SharingObstacle } from '../../model/health.ts';
import { traitsOf } from '../../model/storage.ts';
import { followedBy, isElectable, lsnNumber, streams } from './context.ts';
import type { Context, GroupUsage } from './context.ts';
import { isDamaged } from './damage.ts';
import { hasReadyPrimary } from './members.ts';
import { othersHave, votes } from './reinit.ts';

const MB = 1024 * 1024;
/** A reclone has to free at least this many bytes. */
export const WORTH_BYTES = 256 * MB;
/** A member that lacks more WAL than this does not keep up. */
const LAG_BYTES = 16 * MB;

/** The part of a volume's measurement that concerns these members; null if nothing can be shared. */
export function groupUsage(
  { driver, bytes, members }: VolumeStatus,
  names: readonly string[],
  hasRoom: boolean,
): GroupUsage | null {
  if (driver === 'copy') return null;
  const own = members.filter(({ name }) => names.includes(name));
  const sharedBy = (some: typeof members): number =>
    some.reduce((sum, { logical, exclusive }) => sum + logical - exclusive, 0);
  // The shared bytes are known only for the whole volume, which may have several groups.
  const shared = (bytes.shared * sharedBy(own)) / Math.max(1, sharedBy(members));
  const occupied = own.reduce((sum, { exclusive }) => sum + exclusive, shared);
  return { members: own, occupied, hasRoom, hasSnapshots: driver === 'btrfs' || driver === 'rbd' };
}

export interface Drift {
  name: string;
  /** The bytes that only this member has, and their part of its data. */
  exclusive: number;
  share: number;
}

/** The replicas whose present data have been measured, the one with the most own bytes first. */
export const drifts = ({ input, record }: Context): Drift[] =>
  (input.usage?.members ?? [])
    .filter(({ name, incarnation }) => {
      const member = record.members[name];
      const isReplica = member?.role === 'replica' && name !== record.primary;
      return isReplica && member.incarnation === incarnation;
    })
    .map(({ name, exclusive, logical }) => ({ name, exclusive, share: exclusive / logical }))
    .sort((a, b) => b.exclusive - a.exclusive);

export const exceeds = ({ exclusive, share }: Drift, limit: number): boolean =>
  limit > 0 && exclusive > WORTH_BYTES && share > limit;

/**
 * The replicas that are worth a reclone. Those of the same age would reach `reclone_above` together,
 * and go on growing while they wait for their turn. So the limit is halved while the group's excess
 * over one copy is twice that limit.
 */
export function drifted(context: Context): Drift[] {
  const { record, spec, input } = context;
  const { members = [], occupied = 0 } = input.usage ?? {};
  const copy = members.find(({ name }) => name === record.primary)?.logical ?? Infinity;
  const isCrowded =
    members.every(({ name, incarnation }) => record.members[name]?.incarnation === incarnation) &&
    occupied > copy * (1 + 2 * spec.recloneAbove);
  return drifts(context).filter((one) => exceeds(one, spec.recloneAbove / (isCrowded ? 2 : 1)));
}

/** Why the group can't do without the replica's data now; null if it can. */
export function whyNeeded(context: Context, name: string): SharingObstacle | null {
  const { record, input } = context;
  const { primary } = record;
  if (primary === null || !hasReadyPrimary(context) || isDamaged(context, primary))
    return 'primary';
  if (input.usage?.hasRoom === false) return 'volume-full';
  const recent = lsnNumber(context.report(primary)?.lsn ?? null) - LAG_BYTES;
  if (votes(context, name) && !othersHave(context, name, recent)) return 'quorum';
  const others = Object.values(record.members).filter(
    (one) => one.role === 'replica' && one.name !== name && one.name !== primary,
  );
  const isLast = others.length > 0 && !others.some((one) => isElectable(context, one.name));
  return isLast || others.some(({ joined }) => !joined) ? 'other-replicas' : null;
}

/** Why the running replica must not be stopped for a reclone, whatever its clients do. */
export function obstacleTo(context: Context, name: string): SharingObstacle | null {
  const { record } = context;
  const report = context.report(name);
  if (record.pausedSince !== undefined) return 'paused';
  // On Ceph, an overlay and its snapshot would grow to the size of the data.
  if (record.standbySite === true && !traitsOf(context.spec).movesImage) return 'standby-site';
  if (record.restore !== undefined) return 'restore';
  if (!isElectable(context, name) || !streams(context, name) || report?.server?.replayPaused)
    return 'not-replaying';
  if (report?.hasGuests) return 'backup';
  return whyNeeded(context, name) ?? (hasNeededSlots(context, name) ? 'slots' : null);
}

/**
 * A clone has no slots. These are a user's own, hold WAL that a follower lacks, or are the only
 * copies for a failover.
 */
function hasNeededSlots(context: Context, name: string): boolean {
  const { members, primary } = context.record;
  const others = Object.values(members).filter((one) => one.name !== name && one.name !== primary);
  const received = (member: string): number => lsnNumber(context.report(member)?.received ?? null);
  const copies = (member: string): string[] =>
    (context.report(member)?.logicalSlots ?? []).flatMap((slot) => (slot.lasts ? slot.name : []));
  return (
    (context.report(name)?.userSlots ?? []).some(({ isCopy, lost }) => !isCopy && !lost) ||
    others.some(
      (one) => followedBy(one.goal) === name && received(name) - received(one.name) > LAG_BYTES,
    ) ||
    (!traitsOf(context.spec).movesImage &&
      copies(name).some((slot) => !others.some((one) => copies(one.name).includes(slot))))
  );
}

/** What only an attempt shows, and the longest pause after it. The pause doubles with each attempt. */
const LONGEST_PAUSE_MS = { clients: 30 * 60_000, futile: 24 * 3_600_000 } as const;
const FIRST_PAUSE_MS = 120_000;
type Setback = keyof typeof LONGEST_PAUSE_MS;
const SETBACKS = Object.keys(LONGEST_PAUSE_MS) as Setback[];

/** How many attempts in a row have ended in this way. A new leading agent begins at 0. */
export const setbacks = (context: Context, kind: Setback, name: string): number =>
  context.recall(`setbacks:${kind}:${name}`) ?? 0;

export function noteAttempt(context: Context, kind: Setback, name: string, failed: boolean): void {
  const before = setbacks(context, kind, name);
  const pause = Math.min(FIRST_PAUSE_MS * 2 ** before, LONGEST_PAUSE_MS[kind]);
  context.remember(`setbacks:${kind}:${name}`, failed ? before + 1 : 0);
  context.remember(`retry:${kind}:${name}`, failed ? context.input.now + pause : 0);
}

/** Passes what is known of the replica's attempts on to the next decision. */
export function keepSetbacks(context: Context, name: string): void {
  for (const kind of SETBACKS)
    if (setbacks(context, kind, name) > 0)
      context.keep(`setbacks:${kind}:${name}`, `retry:${kind}:${name}`);
}

export const awaitsRetry = (context: Context, name: string): boolean =>
  SETBACKS.some((kind) => (context.recall(`retry:${kind}:${name}`) ?? 0) > context.input.now);

/** The notices of the status. A replica that only waits for its turn has none. */
export const sharingReasons = (context: Context): Reason[] =>
  drifted(context).flatMap(({ name, share }) => {
    const cause =
      (context.record.operation === null ? obstacleTo(context, name) : null) ??
      SETBACKS.find((kind) => setbacks(context, kind, name) > 0);
    const percent = String(Math.round(share * 100));
    return cause === undefined ? [] : reason('sharing-lost', name, { percent, cause });
  });

/** A replica that could not be recloned after a compaction, and so would keep the old extents. */
export function compactionObstacle(
  context: Context,
): { name: string; cause: SharingObstacle } | null {
  const { members, primary } = context.record;
  for (const { name, role } of Object.values(members)) {
    const cause = role === 'replica' && name !== primary ? obstacleTo(context, name) : null;
    if (cause !== null) return { name, cause };
  }
  return null;
}

/** Whether reclone.ts waits for a compaction. */
export const isRecloneDue = (context: Context): boolean => context.recall('compact-first') === 1;
