/**
 * The account of space: what a piece of work needs on each disk, and the words for a disk that lacks
 * it. All sizes are in bytes. Pure.
 */
import { PgorbitError, type ErrorReport } from '../system/errors.ts';
import type { MemberStatus } from './api.ts';
import type { DiskSpace } from './disk.ts';

const MB = 2 ** 20;
const GB = 2 ** 30;

export interface Disk extends DiskSpace {
  /** For people: a folder, or words such as "the disk of n1". */
  place: string;
}

/** What is written to one place. A need without `dataBytes` is one for a disk that has only WAL. */
export interface Need {
  disk: Disk;
  dataBytes?: number;
  /** The most by which a replay makes tables and indexes larger. */
  growthBytes?: number;
  walBytes?: number;
  /** What is deleted first, or is there already. Data that are set aside free nothing. */
  freedBytes?: number;
}

/** What a temporary copy, a branch or a backup of the default schedule leaves free, because members may need it. */
export const reserveOf = (totalBytes: number): number => Math.min(totalBytes / 10, 10 * GB);

/** A server that gets its WAL onto a disk has to write on there until its next checkpoints. */
const walSpare = (totalBytes: number): number => Math.max(64 * MB, Math.min(totalBytes / 10, GB));

/**
 * What each kind of work leaves free after it has written `bytes`, for what was not counted and for
 * the servers that run. It never depends on the free space, so freeing what is missing is enough.
 */
const SPARE = {
  restore: (bytes) => bytes / 10 + 256 * MB,
  upgrade: (bytes) => bytes / 10 + 256 * MB,
  copy: (_, totalBytes) => reserveOf(totalBytes),
  backup: (_, totalBytes) => reserveOf(totalBytes),
  undo: (bytes) => Math.min(bytes, GB) + 32 * MB,
  reclone: (bytes) => bytes / 10 + 64 * MB,
  rewind: () => 32 * MB,
  databases: (bytes) => bytes / 10 + 32 * MB,
} satisfies Record<string, (bytes: number, totalBytes: number) => number>;
export type Work = keyof typeof SPARE;

export const withSpare = (work: 'restore', bytes: number): number => bytes + SPARE[work](bytes);

/** Work is given up below this, because no estimate knows all that it and others write. */
export const leastFree = (work: Work, totalBytes: number): number => SPARE[work](0, totalBytes) / 2;

export interface Shortage extends Required<Need> {
  work: Work;
  spareBytes: number;
  neededBytes: number;
}

/**
 * The first disk that lacks room; null if all have enough. Needs on one file system add up, and the
 * first of them says what is free there.
 */
export function shortageOf(work: Work, needs: readonly Need[]): Shortage | null {
  for (const { disk } of needs) {
    const here = needs.filter(
      (one) => one.disk === disk || (disk.id !== undefined && one.disk.id === disk.id),
    );
    if (here[0]!.disk !== disk) continue;
    const sum = (part: Exclude<keyof Need, 'disk'>): number =>
      here.reduce((all, need) => all + (need[part] ?? 0), 0);
    const parts = {
      dataBytes: sum('dataBytes'),
      growthBytes: sum('growthBytes'),
      walBytes: sum('walBytes'),
      freedBytes: sum('freedBytes'),
    };
    const net = parts.dataBytes + parts.growthBytes + parts.walBytes - parts.freedBytes;
    const isForWal = work !== 'undo' && here.every(({ dataBytes }) => dataBytes === undefined);
    const bytes = isForWal ? net : Math.max(0, net);
    const spareBytes = isForWal ? walSpare(disk.totalBytes) : SPARE[work](bytes, disk.totalBytes);
    const neededBytes = bytes + spareBytes;
    if (neededBytes > disk.freeBytes) return { work, disk, ...parts, spareBytes, neededBytes };
  }
  return null;
}

/** The ways to make room, besides the obvious one. */
export interface Advice {
  /** Whether `restore --discard` would delete something. Undefined if that is not known. */
  hasAside?: boolean | undefined;
  /** Another way out, as a clause. */
  otherwise?: string | undefined;
}

const mb = (bytes: number): string => `${Math.ceil(bytes / MB)} MB`;

/** @param first how much to free, and where */
export function makeRoom(first: string, { hasAside, otherwise }: Advice): string {
  const which = hasAside === true ? 'the data that' : 'any data that';
  return [
    first,
    hasAside !== false &&
      `\`pgorbit restore --discard\` deletes ${which} a restore in place or an upgrade has set aside, with their WAL`,
    otherwise,
  ]
    .filter(Boolean)
    .join('; ');
}

const WORDS: Partial<Record<Work, string>> = {
  reclone: 'new copy',
  databases: 'creation of the databases',
};

export function refusalOf(shortage: Shortage, advice: Advice): Required<Refusal> {
  const { work, disk, neededBytes, freedBytes } = shortage;
  const parts: [bytes: number, what: string][] = [
    [shortage.dataBytes, 'of data'],
    [shortage.growthBytes, 'that the replay adds to them'],
    [shortage.walBytes, 'of WAL'],
    [shortage.spareBytes, 'to spare'],
  ];
  const counted = parts.flatMap(([bytes, what]) => (bytes > 0 ? `${mb(bytes)} ${what}` : []));
  const less = freedBytes > 0 ? `, less ${mb(freedBytes)} that it reuses` : '';
  const free = Math.floor(disk.freeBytes / MB);
  const closer =
    shortage.growthBytes > 0 ? '; a backup that is closer to the target has less to replay' : '';
  return {
    code: 'volume-full',
    message: `the ${WORDS[work] ?? work} does not fit: it needs ${mb(neededBytes)} on ${disk.place}, where ${free} MB are free (${counted.join(', ')}${less})`,
    hint: makeRoom(`free ${mb(neededBytes - free * MB)} there`, advice) + closer,
  };
}
type Refusal = Pick<ErrorReport, 'code' | 'message' | 'hint'>;

/** @throws `volume-full` */
export function requireRoom(work: Work, needs: readonly Need[], advice: Advice): void {
  const shortage = shortageOf(work, needs);
  if (shortage !== null) throw PgorbitError.fromReport(refusalOf(shortage, advice));
}

/**
 * The refusal for a member that tries again by itself; null if there is room. It has only one figure,
 * which is rounded up, because each new message is an event.
 */
export function waitForRoom(
  work: 'reclone' | 'rewind',
  needs: readonly Need[],
  advice: Advice,
): ErrorReport | null {
  const shortage = shortageOf(work, needs);
  if (shortage === null) return null;
  const step = MB * 10 ** Math.max(1, Math.floor(Math.log10(shortage.neededBytes / MB)) - 1);
  const waits = `waits for about ${mb(Math.ceil(shortage.neededBytes / step) * step)} of free space`;
  return {
    code: 'volume-full',
    message:
      work === 'reclone'
        ? `it needs a new copy, which ${waits}`
        : `it keeps its data, and ${waits} to be rewound`,
    hint: makeRoom(`free that much on ${shortage.disk.place}`, advice),
  };
}

export interface MemberDisks {
  data: Disk;
  /** Absent if the WAL is with the data. */
  wal?: Disk | undefined;
}

/** The disks of a member as its agent reports them. */
export function disksOf(
  member: string,
  { wal, ...data }: DiskSpace & { wal?: DiskSpace | undefined },
): MemberDisks {
  return {
    data: { ...data, place: `the disk of ${member}` },
    wal: wal && { ...wal, place: `the WAL disk of ${member}` },
  };
}

/** A server moves its WAL to its own disk when it starts, beside the WAL of data that are set aside. */
export const movedWal = (disk: Disk | undefined, walBytes: number, freedBytes = 0): Need[] =>
  disk === undefined ? [] : [{ disk, walBytes, freedBytes }];

/**
 * A new copy of a member lies beside its old data until it streams.
 * @param freedBytes the old data, if they are deleted first with their WAL
 */
export const recloneNeeds = (
  { data, wal }: MemberDisks,
  dataBytes: number,
  freedBytes = 0,
): Need[] => [{ disk: data, dataBytes, freedBytes }, ...(freedBytes > 0 ? [] : movedWal(wal, 0))];

/** The way out if the copies of other members keep a restore in place from fitting. */
export const withoutFollowers = (followers: readonly MemberDisks[]): string | undefined =>
  followers.length === 0
    ? undefined
    : 'the copy of another member does not count after `pgorbit stop MEMBER`';

/** What a member's status says about its disks. */
export type Reported = Pick<MemberStatus, 'name' | 'role' | 'state' | 'diskFreeBytes' | 'disk'>;

/** Null if they are unknown, or if it gets nothing now. A failed member waits for room by itself. */
export function disksInUse({
  name,
  role,
  state,
  diskFreeBytes: freeBytes,
  disk,
}: Reported): MemberDisks | null {
  const works = role === 'primary' || state === 'streaming' || state === 'catching-up';
  return works && freeBytes !== undefined
    ? disksOf(name, disk ?? { freeBytes, totalBytes: 0 })
    : null;
}
