/**
 * The settings that a group's `memory` stands for. None of them has to be the same on a standby and
 * its primary, so each host derives those of its own members. Pure.
 */
import type { DerivedSetting } from '../model/report.ts';
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { isLoopback } from '../system/addresses.ts';
import { formatSize, parseSize } from './units.ts';

const MB = 1024 ** 2;
const GB = 1024 ** 3;
export const LEAST_MEMORY = 128 * MB;
/** The limits of WAL that a server has unless they are set or derived. */
const WAL_LIMITS: Readonly<Record<string, number>> = {
  max_wal_size: GB,
  max_slot_wal_keep_size: 4 * GB,
};
/** Without `memory`, a disk that also has the data keeps these limits if they take at most half of it. */
const SMALL_DISK = 10 * GB;

/** The PostgreSQL servers that a manifest places on one machine. */
export interface Sharing {
  servers: number;
  /** The sum of the sizes that some of them have as `memory`. */
  claimedBytes: number;
  /** How many divide the rest. */
  shares: number;
}

/** Hosts are on one machine if they have the same address, or loopback addresses. */
export function machineOf({ hosts }: ClusterSpec, host: string): string {
  const address = hosts[host]?.address.toLowerCase() ?? '';
  return isLoopback(address) ? 'localhost' : address;
}

export function sharingOf(spec: ClusterSpec, host: string): Sharing {
  const { groups } = spec;
  const claims = Object.values(groups).flatMap(({ members, memory }) =>
    Object.values(members)
      .filter((one) => one.role !== 'logger' && machineOf(spec, one.host) === machineOf(spec, host))
      .map(() => (typeof memory === 'number' ? memory : 0)),
  );
  return {
    servers: Math.max(1, claims.length),
    claimedBytes: claims.reduce((sum, claim) => sum + claim, 0),
    shares: Math.max(1, claims.filter((claim) => claim === 0).length),
  };
}

/** @param whole the words for the machine's memory */
export function shareText({ claimedBytes, shares }: Sharing, whole: string): string {
  const rest = claimedBytes === 0 ? whole : `(${whole} - ${formatSize(claimedBytes)})`;
  return shares === 1 ? rest : `${rest} / ${shares} members`;
}

/** Total sizes in bytes. What is free changes all the time, and is never considered. */
export interface Capacity {
  memory: number;
  /** Null if it is not known. */
  disk: { bytes: number; servers: number } | null;
}

/** Keeps five binary digits, because the kernel's totals vary a little with each boot. */
function coarse(bytes: number): number {
  const step = Math.max(MB, 2 ** (Math.floor(Math.log2(bytes)) - 4));
  return Math.round(bytes / step) * step;
}

const sizeText = (bytes: number): string => formatSize(Math.floor(bytes / MB) * MB);

/** An amount, and where it comes from. */
type Basis = [bytes: number, text: string];

function memoryOf(wanted: 'auto' | number, sharing: Sharing, total: number): Basis {
  if (wanted !== 'auto' && wanted <= total) return [wanted, `memory: ${formatSize(wanted)}`];
  const machine = coarse(total);
  const whole = `${sizeText(machine)} of memory`;
  if (wanted !== 'auto') return [machine, `${whole}, which is all that the machine has`];
  const share = (machine - sharing.claimedBytes) / sharing.shares;
  return share < LEAST_MEMORY
    ? [LEAST_MEMORY, `${sizeText(LEAST_MEMORY)}, the least memory for a member`]
    : [share, shareText(sharing, whole)];
}

/** Those that the group has in `settings` are left out. */
export function deriveSettings(
  { memory: wanted, settings }: Pick<GroupSpec, 'memory' | 'settings'>,
  sharing: Sharing,
  { memory: total, disk }: Capacity,
): DerivedSetting[] {
  if (wanted === undefined)
    return disk !== null && disk.bytes < SMALL_DISK ? deriveWalLimits({ settings }, disk) : [];
  const memory = memoryOf(wanted, sharing, total);
  const connections = Number(settings['max_connections']) || 100;
  const session: Basis = [memory[0] / connections, `${memory[1]} / ${connections} connections`];
  const derived = [
    part('shared_buffers', 25, memory, 16 * MB, 1024 * GB),
    part('effective_cache_size', 75, memory, 16 * MB, 4096 * GB),
    // Each of the three workers of autovacuum may use as much.
    part('maintenance_work_mem', 5, memory, 16 * MB, 2 * GB),
    // A query may use it several times, and twice for each hash table.
    part('work_mem', 10, session, 4 * MB, 256 * MB),
  ];
  return [
    ...unset(derived, settings),
    ...(disk === null ? [] : deriveWalLimits({ memory: wanted, settings }, disk)),
  ];
}

/**
 * Without `memory`, the defaults are only lowered.
 * @param disk the one that has the WAL
 */
function deriveWalLimits(
  { memory, settings }: Pick<GroupSpec, 'memory' | 'settings'>,
  disk: NonNullable<Capacity['disk']>,
): DerivedSetting[] {
  const [bytes, shares] = [coarse(disk.bytes), disk.servers];
  const text = `${sizeText(bytes)} of disk${shares === 1 ? '' : ` / ${shares} members`}`;
  const limits = [
    // The upper limit bounds the time of a recovery.
    part('max_wal_size', 5, [bytes / shares, text], 128 * MB, 16 * GB),
    part('max_slot_wal_keep_size', 20, [bytes / shares, text], 256 * MB, 1024 * GB),
  ];
  return unset(limits, settings).filter(
    ({ name, value }) => memory !== undefined || parseSize(value)! < WAL_LIMITS[name]!,
  );
}

/** A successor replays the WAL since the last checkpoint with a cold cache, so its limit stays low. */
export function withCephImage(
  derived: readonly DerivedSetting[],
  { settings }: Pick<GroupSpec, 'settings'>,
  size: number,
): DerivedSetting[] {
  const image: Basis = [size, `the image of ${sizeText(size)}`];
  const limits = [
    part('max_wal_size', 10, image, 128 * MB, GB),
    part('max_slot_wal_keep_size', 20, image, 256 * MB, 1024 * GB),
  ];
  return [...derived, ...unset(limits, settings)];
}

/** Replaces the limits of WAL by those that suit a disk of its own. */
export const withWalDisk = (
  derived: readonly DerivedSetting[],
  ...rest: Parameters<typeof deriveWalLimits>
): DerivedSetting[] => [
  ...derived.filter(({ name }) => !(name in WAL_LIMITS)),
  ...deriveWalLimits(...rest),
];

const unset = (derived: DerivedSetting[], settings: GroupSpec['settings']): DerivedSetting[] =>
  derived.filter(({ name }) => !Object.hasOwn(settings, name));

function part(
  name: string,
  percent: number,
  [basis, text]: Basis,
  least: number,
  most: number,
): DerivedSetting {
  const bytes = (basis * percent) / 100;
  const value = sizeText(Math.min(most, Math.max(least, bytes)));
  const bound =
    bytes < least ? `, but at least ${value}` : bytes > most ? `, but at most ${value}` : '';
  return { name, value, reason: `${percent}% of ${text}${bound}` };
}
