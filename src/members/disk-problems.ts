/** Judges the space on a member's disk, and says what takes it. Pure. */
import { formatBytes } from '../common/units.ts';
import type { DiskSpace, DiskUsage } from '../model/disk.ts';
import type { Finding } from './postgres/problems.ts';
import { makeRoom } from '../model/space.ts';

/** The replication slot that keeps the most WAL. */
export interface WalHolder {
  slot: string;
  bytes: number;
}

/** `home-low` concerns the disk of the member's log and of its agent, if the data are elsewhere. */
export type Shortage = 'full' | 'low' | 'wal-low' | 'home-low';

const MB = 2 ** 20;
const LOW = { ofDisk: 0.2, bytes: 10_240 * MB, ofFiles: 0.25 };
/** A warning ends only with this many times the space, so that it does not come and go. */
const HYSTERESIS = 1.2;
/** Every slot keeps a little. */
const HELD_BYTES = 32 * MB;

export const READ_ONLY: Finding = {
  code: 'disk-read-only',
  level: 'warning',
  message: 'the disk is read-only: nothing can be written',
  hint: "the kernel's log (`dmesg`) on its machine says why; repair the file system, and mount it again",
  stops: 'writes',
};

const sumOf = (usage: DiskUsage | null): number =>
  Object.values<number>(usage ?? {}).reduce((sum, bytes) => sum + bytes, 0);

/** A large disk that is mostly in use is not low as long as it has much room for a small database. */
export function isLow(
  { freeBytes, totalBytes }: DiskSpace,
  usage: DiskUsage | null,
  wasLow: boolean,
): boolean {
  const limit = Math.min(totalBytes * LOW.ofDisk, Math.max(LOW.bytes, sumOf(usage) * LOW.ofFiles));
  return freeBytes < limit * (wasLow ? HYSTERESIS : 1);
}

export function diskProblem(
  shortage: Shortage,
  space: DiskSpace,
  usage: DiskUsage | null,
  holder: WalHolder | null,
  { isLogger = false, isOfWal = false, hasAside = false, isOnCeph = false } = {},
): Finding {
  const disk = isOfWal ? 'the disk of its WAL' : 'the disk';
  const free = `${formatBytes(space.freeBytes)} of ${formatBytes(space.totalBytes)}`;
  if (shortage === 'home-low')
    return {
      code: 'disk-low',
      level: 'info',
      message: `the disk of its log${isOnCeph ? ', its overlay' : ''} and its agent has only ${free} free`,
      hint: 'free space on the disk of PGORBIT_HOME',
    };
  const held = holder !== null && holder.bytes >= HELD_BYTES ? holder : null;
  const taken = usage === null ? '' : ` (${takenBy(space, usage, held)})`;
  const hint = isLogger
    ? 'free space on it, enlarge it, or lower `logger.keep` in the manifest, but delete no WAL yourself'
    : makeRoom(
        `${isOnCeph ? 'enlarge the image with `pgorbit volume grow`' : 'free space on it or enlarge it'}, but delete nothing in pg_wal`,
        {
          hasAside,
          otherwise: held === null ? undefined : remedyFor(held),
        },
      );
  return shortage === 'full'
    ? {
        code: 'disk-full',
        level: 'warning',
        message: `${disk} is full: writes fail, and PostgreSQL may stop${taken}`,
        hint,
      }
    : { code: 'disk-low', level: 'info', message: `${disk} has only ${free} free${taken}`, hint };
}

/** The largest part comes first. */
function takenBy(space: DiskSpace, usage: DiskUsage, held: WalHolder | null): string {
  const holds =
    held === null ? '' : ` with ${formatBytes(held.bytes)} held by the slot ${held.slot}`;
  const parts: [what: string, bytes: number, note?: string][] = [
    ['tables', usage.tables],
    ['WAL', usage.wal, holds],
    ['temporary files', usage.temporary],
    ['logs', usage.logs],
    ['data set aside', usage.aside],
    ['other files', space.totalBytes - space.freeBytes - sumOf(usage)],
  ];
  return parts
    .sort((a, b) => b[1] - a[1])
    .filter(([, bytes], rank) => bytes >= MB || rank === 0)
    .map(([what, bytes, note = '']) => `${what} ${formatBytes(bytes)}${note}`)
    .join(', ');
}

const remedyFor = ({ slot }: WalHolder): string =>
  slot.startsWith('pgorbit_')
    ? `the WAL of ${slot} is freed by this server's first checkpoint after that member or the archive has caught up`
    : `if nobody needs the slot, run \`select pg_drop_replication_slot('${slot}')\` on this member while it runs`;
