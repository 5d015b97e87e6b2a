/**
 * The lock of a member's folder, which keeps two PostgreSQL servers from running on one data
 * directory.
 *
 * Node has no flock(2), and such a lock would be released when the agent exits, while PostgreSQL
 * continues to run. So the lock is a file that names its owner. Every change creates a file with
 * the next number: `lock.7` is followed by `lock.8`. The file is created by link(2), which succeeds
 * for one process only. The file with the highest number is valid; `owner: null` in it means that
 * the lock is free.
 *
 * Old files are removed. A slow process may therefore create a file whose number others have
 * already used and removed. It then finds a higher number and knows that it has failed.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { link, readdir, rm, writeFile } from '../system/paths/fs.ts';
import { errnoOf, ifMissing, PgorbitError } from '../system/errors.ts';
import { readText } from '../system/durable.ts';
import { isOneMachineOnly } from '../system/filesystem.ts';
import { judgeLock, ownerOf, sameOwner, surroundings, type Surroundings } from './lock-owner.ts';
import type { LockOwner } from '../contract/member-files.ts';
import { withReserve } from '../system/reserve.ts';

export { lockOwner } from './lock-owner.ts';

/** How many lock files are kept. While a file exists, a slow process cannot reuse its number. */
const KEPT = 3;

interface Held {
  generation: number;
  owner: LockOwner | null;
}

/**
 * Takes the lock for `owner`. The lock of a dead process, or from before the last boot of this
 * machine, is taken over. If `owner` already holds the lock, its term is updated. @throws `locked`
 * with the host, process and term of the holder.
 */
export async function acquireLock(
  dir: string,
  owner: LockOwner,
  here?: Surroundings,
): Promise<void> {
  const around = here ?? (await surroundings(dir));
  for (;;) {
    const held = await current(dir);
    if (held.owner && !sameOwner(held.owner, owner) && judgeLock(held.owner, around) === 'held') {
      throw lockedError(dir, held.owner);
    }
    if (await advance(dir, held.generation, owner)) return;
  }
}

/** The owner of the lock, dead or alive, or null if the lock is free. */
export async function readLock(dir: string): Promise<LockOwner | null> {
  return (await current(dir)).owner;
}

/**
 * Transfers the lock from the agent, which starts PostgreSQL, to the postmaster, so that the lock
 * is not free in between. @throws `locked` if `from` does not hold it.
 */
export async function transferLock(dir: string, from: LockOwner, to: LockOwner): Promise<void> {
  const held = await current(dir);
  if (held.owner && sameOwner(held.owner, from) && (await advance(dir, held.generation, to)))
    return;
  const now = await readLock(dir);
  throw now
    ? lockedError(dir, now)
    : new PgorbitError('locked', `the lock of ${dir} was released by another process`);
}

/** Releases the lock if `owner` holds it. Returns whether it did. */
export async function releaseLock(dir: string, owner: LockOwner): Promise<boolean> {
  const held = await current(dir);
  return held.owner !== null && sameOwner(held.owner, owner) && advance(dir, held.generation, null);
}

/** Frees the lock, whoever holds it. The caller knows that no other process can reach the folder. */
export async function clearLock(dir: string): Promise<void> {
  for (const generation of (await generations(dir).catch(ifMissing([]))).toReversed())
    await rm(join(dir, `lock.${generation}`), { force: true });
}

export function lockedError(dir: string, owner: LockOwner): PgorbitError {
  return new PgorbitError(
    'locked',
    `${dir} is in use by process ${owner.process.pid} on host ${owner.host} (machine ${owner.machine}), term ${owner.term}`,
    {
      hint: `stop it there first; if that machine or container no longer exists, remove ${join(dir, 'lock.*')}`,
    },
  );
}

async function generations(dir: string): Promise<number[]> {
  const names = await readdir(dir);
  return names
    .flatMap((name) => /^lock\.(\d+)$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => b - a);
}

async function current(dir: string): Promise<Held> {
  for (;;) {
    const [generation] = await generations(dir);
    if (generation === undefined) return { generation: 0, owner: null };
    const text = await readText(join(dir, `lock.${generation}`));
    // If the file has been removed in the meantime, there is one with a higher number.
    if (text === null) continue;
    // A file is complete before it gets its name. A blank one is from before a power failure.
    const isFromEarlierBoot = /^\0*$/.test(text) && (await isOneMachineOnly(dir));
    return { generation, owner: isFromEarlierBoot ? null : ownerOf(dir, text) };
  }
}

/**
 * Makes `owner` the holder by creating the lock file after number `from`. Returns false if another
 * process was faster.
 */
async function advance(dir: string, from: number, owner: LockOwner | null): Promise<boolean> {
  const next = from + 1;
  const aside = join(dir, `.lock.${process.pid}.${randomBytes(6).toString('hex')}.tmp`);
  // Without the flush, a power failure could leave an empty lock file.
  await withReserve(dir, () =>
    writeFile(aside, `${JSON.stringify({ format: 1, owner })}\n`, {
      flag: 'wx',
      flush: true,
    }).catch(async (error: unknown) => {
      await rm(aside, { force: true });
      throw error;
    }),
  );
  try {
    await link(aside, join(dir, `lock.${next}`));
  } catch (error) {
    if (errnoOf(error) === 'EEXIST') return false;
    throw error;
  } finally {
    await rm(aside, { force: true });
  }
  const there = await generations(dir);
  if (there[0] !== next) {
    await rm(join(dir, `lock.${next}`), { force: true });
    return false;
  }
  await Promise.all(
    there
      .filter((generation) => generation <= next - KEPT)
      .map((generation) => rm(join(dir, `lock.${generation}`), { force: true })),
  );
  return true;
}
