/**
 * Keeps space for pgorbit's own small files, in a file that PostgreSQL can't write. Space that was
 * released for good would soon be PostgreSQL's. So a write that finds the disk full gets a small
 * piece of the reserve, and what it leaves of that piece is taken back at once.
 *
 * btrfs frees only whole extents, so there the file consists of one extent for each piece.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { divideReserve } from './compat.ts';
import { diskSpace } from './disk-space.ts';
import { hasCode, isFull } from './errors.ts';
import { constants, open, stat, statfs, truncate, type FileHandle } from './paths/fs.ts';
import { pathOf } from './paths/held.ts';
import { run } from './programs.ts';
import { SerialQueue } from './serial-queue.ts';

export const RESERVE_FILE = 'pgorbit.reserve';
/** Tells a router or an archiver the folder of its agent's reserve. */
const VARIABLE = 'PGORBIT_RESERVE';
const MB = 2 ** 20;
/** The first piece that a write gets. Each further one is twice as large. */
const PIECE = MB / 4;
/** A reserve does not grow into this much free space, which PostgreSQL needs to go on. */
const SPARED = 64 * MB;

const BTRFS = 0x9123683e;

/** The share of the reserve that a write leaves to more urgent ones. */
const LEAVES = { vital: 0, normal: 0.25, minor: 0.75 };
type Urgency = keyof typeof LEAVES;

/** 0.5 % of the disk, between 4 and 64 MB. */
export const reserveSize = (totalBytes: number): number =>
  Math.min(64, Math.max(4, Math.round(totalBytes / 200 / MB))) * MB;

class Reserve {
  readonly file: string;
  #borrowers = 0;
  #lent = 0;
  #isChecked = false;
  readonly #changes = new SerialQueue();

  constructor(dir: string) {
    this.file = join(dir, RESERVE_FILE);
  }

  /** Takes back what has been released when the last of the concurrent calls ends. */
  async borrow<T>(work: () => Promise<T>): Promise<T> {
    this.#borrowers += 1;
    try {
      return await work();
    } finally {
      this.#borrowers -= 1;
      // What can't be taken back now is left to fill().
      await this.#changes.run(() => this.#takeBack()).catch(() => undefined);
    }
  }

  /** @returns false if nothing is left for this urgency */
  release(bytes: number, urgency: Urgency): Promise<boolean> {
    return this.#changes
      .run(async () => {
        const floor = reserveSize((await diskSpace(this.file)).totalBytes) * LEAVES[urgency];
        const { size } = await stat(this.file);
        if (size <= floor) return false;
        const left = Math.max(floor, size - bytes);
        await truncate(this.file, left);
        this.#lent += size - left;
        return true;
      })
      .catch(() => false);
  }

  fill(): Promise<void> {
    return this.#changes.run(async () => {
      if (
        !this.#isChecked &&
        this.#borrowers === 0 &&
        (await isOnBtrfs(this.file).catch(() => false))
      )
        await this.#withFile(0, (handle) => divideReserve(handle, append));
      const { freeBytes, totalBytes } = await diskSpace(this.file);
      const { size = 0, blocks = 0 } = (await stat(this.file).catch(() => null)) ?? {};
      // A copy of the folder may have made the file sparse.
      const has = this.#isChecked ? size : Math.min(size, blocks * 512);
      const wanted = Math.min(reserveSize(totalBytes), has + freeBytes - SPARED);
      if (has >= wanted || this.#borrowers > 0) return;
      await this.#withFile(constants.O_CREAT, (handle) => allocate(this.file, handle, has, wanted));
      this.#isChecked = true;
    });
  }

  async #takeBack(): Promise<void> {
    const bytes = this.#lent;
    if (this.#borrowers > 0 || bytes === 0) return;
    this.#lent = 0;
    await this.#withFile(0, (handle) => append(handle, bytes));
  }

  async #withFile(flags: number, work: (handle: FileHandle) => Promise<void>): Promise<void> {
    const handle = await open(this.file, constants.O_RDWR | constants.O_APPEND | flags, 0o600);
    await work(handle).finally(() => handle.close());
  }
}

const isOnBtrfs = async (file: string): Promise<boolean> => (await statfs(file)).type === BTRFS;

/** Some file systems lack fallocate(2), ZFS only pretends to have it, and btrfs makes one extent. */
async function allocate(
  file: string,
  handle: FileHandle,
  has: number,
  wanted: number,
): Promise<void> {
  if (!(await isOnBtrfs(file))) {
    await run('fallocate', ['-l', String(wanted), pathOf(handle)]).catch(() => undefined);
    if ((await handle.stat()).blocks * 512 >= wanted) return;
  }
  await handle.truncate(has);
  await append(handle, wanted - has);
}

/**
 * The bytes are random, so that no compression saves their space. Pieces that were flushed together
 * would become one extent.
 */
async function append(handle: FileHandle, bytes: number): Promise<void> {
  for (let left = bytes; left > 0; left -= PIECE) {
    await handle.appendFile(randomBytes(Math.min(left, PIECE)));
    await handle.datasync();
  }
}

/** The reserves that this process may use, by their folders. */
const reserves = new Map<string, Reserve>();

/** Lets this process draw on the reserve in `dir`, whenever there is one. */
export function useReserve(dir: string): Pick<Reserve, 'fill'> {
  const reserve = reserves.get(dir) ?? new Reserve(dir);
  reserves.set(dir, reserve);
  return reserve;
}

export const forgetReserve = (dir: string): void => void reserves.delete(dir);

/** For the environment of a program that calls inheritReserve(). */
export function reserveVariable(): Record<string, string> {
  const [first] = reserves.keys();
  return first === undefined ? {} : { [VARIABLE]: first };
}

export function inheritReserve(): void {
  const dir = process.env[VARIABLE];
  if (dir !== undefined) useReserve(dir);
}

/** The file system of a path; null if the path does not exist. */
export const deviceOf = async (path: string): Promise<number | null> =>
  (await stat(path).catch(() => null))?.dev ?? null;

async function reserveFor(dir: string): Promise<Reserve | null> {
  const device = await deviceOf(dir);
  for (const reserve of device === null ? [] : reserves.values())
    if ((await deviceOf(reserve.file)) === device) return reserve;
  return null;
}

const lacksSpace = (error: unknown): boolean => isFull(error) || hasCode(error, 'volume-full');

/**
 * Calls `write`, and again with more of the reserve for as long as it finds the disk full.
 * @param dir an existing folder on that disk
 */
export async function withReserve<T>(
  dir: string,
  write: () => Promise<T>,
  urgency: Urgency = 'normal',
): Promise<T> {
  let failure: unknown;
  try {
    return await write();
  } catch (error) {
    failure = error;
  }
  const reserve = lacksSpace(failure) ? await reserveFor(dir) : null;
  if (reserve === null) throw failure;
  return reserve.borrow(async () => {
    for (let bytes = PIECE; await reserve.release(bytes, urgency); bytes *= 2) {
      try {
        return await write();
      } catch (error) {
        if (!lacksSpace(error)) throw error;
      }
    }
    throw failure;
  });
}

/** Releases `bytes` for the duration of `work` if less is free. For work that can't be repeated. */
export async function withRoom<T>(dir: string, bytes: number, work: () => Promise<T>): Promise<T> {
  const space = await diskSpace(dir).catch(() => null);
  const reserve = space !== null && space.freeBytes < bytes ? await reserveFor(dir) : null;
  if (reserve === null) return work();
  return reserve.borrow(() => reserve.release(bytes, 'normal').then(work));
}
