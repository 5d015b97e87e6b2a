/**
 * A lock file that one process holds at a time, across all machines that share the folder. If the
 * holder was a process of this machine and has exited, the lock is taken over. So is a lease that
 * its holder no longer renews, because its machine is lost or suspended.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { hostname } from 'node:os';
import { link, open, rename, rm, stat, truncate, writeFile } from '../system/paths/fs.ts';
import { readText, readTextSync, withFile } from '../system/durable.ts';
import { bootId, identify, isAlive, pidNamespace } from '../system/proc.ts';
import { errnoOf, hasCode, ifMissing, PgorbitError } from '../system/errors.ts';
import { FOLDER_LOCK, type Grant, type FolderLock } from '../contract/backups.ts';
import { decodeIfSound } from '../contract/format.ts';
import { Lifecycle } from '../system/lifecycle.ts';
import type { Held } from './store.ts';
import { until } from '../system/wait.ts';

/** The same as for a claim in S3. */
const EXPIRY_MS = 90_000;
const RENEWALS = 9;

/**
 * On a full disk, a lease is a sparse file, which needs no room. Its random length tells one from
 * another. Otherwise no backup could be removed there.
 */
const isSparse = (text: string): boolean => /^\0+$/.test(text);

/**
 * Locks `file` for this process. Returns a function that releases the lock. Throws PgorbitError
 * `locked` while another process holds the lock, and system errors. With a grant, a lock that the
 * same cluster granted with a lower epoch is taken over, and so is one that another container has
 * left with the same epoch.
 */
export async function lockFile(
  file: string,
  what: string,
  grant?: Grant,
): Promise<() => Promise<void>> {
  const text = await acquire(file, { what, ...(grant && { grant }) });
  return () => release(file, text);
}

/** Locks `file` for as long as this process renews the lock. Throws like lockFile(). */
export async function leaseFile(file: string, what: string, expiryMs = EXPIRY_MS): Promise<Held> {
  const text = await acquire(file, { what, expiryMs });
  const lost = new AbortController();
  const check = async (): Promise<void> => {
    if (!lost.signal.aborted && (await readText(file)) !== text)
      lost.abort(
        new PgorbitError(
          'locked',
          `${file} could not be kept, and another process may hold it now`,
          {
            hint: 'no incomplete result will be used; run the command again',
          },
        ),
      );
    lost.signal.throwIfAborted();
  };
  // A renewal that fails is tried again, and check() notices if that comes too late.
  const life = new Lifecycle(() => {});
  life.every(expiryMs / RENEWALS, 'keeping the lock', async () => {
    const handle = await open(file, 'r+').catch(ifMissing(null));
    try {
      await check();
      // A write sets the time by the clock of the file server. A newer lock is another file.
      if ((await handle?.readFile('utf8')) !== text) return;
      await (isSparse(text) ? handle!.truncate(text.length) : handle!.write(text, 0));
    } finally {
      await handle?.close();
    }
  });
  return {
    lost: lost.signal,
    check,
    async release() {
      await life.stop();
      await release(file, text);
    },
  };
}

export const REMOVAL = 'the removal of backups';
const REMOVAL_MS = 20_000;

/**
 * Takes a lock of any store, but gives a removal that holds it some time. Retention follows each
 * backup unasked, and should not fail the next command of a script.
 */
export async function afterRemoval(lock: () => Promise<Held>): Promise<Held> {
  let held: Held | undefined;
  const unlessRemoval = (error: unknown): undefined => {
    if (!hasCode(error, 'locked') || error.subject !== REMOVAL) throw error;
  };
  const isTaken = async (): Promise<boolean> =>
    (held = await lock().catch(unlessRemoval)) !== undefined;
  await until(isTaken, REMOVAL_MS, 250);
  return held ?? lock();
}

/** Another process may have taken over the lock in the meantime. */
async function release(file: string, text: string): Promise<void> {
  if ((await readText(file)) === text) await rm(file, { force: true });
}

/** Returns the content of the lock file. */
async function acquire(
  file: string,
  terms: Pick<FolderLock, 'what' | 'grant' | 'expiryMs'>,
): Promise<string> {
  const self = identify(process.pid);
  if (self === null)
    throw new PgorbitError('internal', 'this process does not find itself in /proc', {
      hint: 'mount /proc',
    });
  const owner: FolderLock = {
    ...self,
    host: hostname(),
    pidNamespace: pidNamespace(),
    since: new Date().toISOString(),
    ...terms,
  };
  let text = JSON.stringify(owner);
  const aside = `${file}.${randomBytes(6).toString('hex')}.tmp`;
  try {
    await withFile(aside, 'wx', async (handle) => {
      await handle.writeFile(text);
      // Otherwise a power failure could leave zeros, which would count as a sparse lease.
      await handle.sync();
    }).catch(async (error: unknown) => {
      const isFull = ['ENOSPC', 'EDQUOT'].includes(errnoOf(error) ?? '');
      if (!isFull || terms.expiryMs === undefined) throw error;
      text = '\0'.repeat(randomInt(1, 65_536));
      await writeFile(aside, '', { mode: 0o600 });
      await truncate(aside, text.length);
    });
    const taker = { grant: terms.grant, now: (await stat(aside)).mtimeMs };
    while (!(await linked(aside, file))) await clearDead(file, taker);
  } finally {
    await rm(aside, { force: true });
  }
  return text;
}

/** The process that wants a lock. `now` is the time by the clock of the file system. */
interface Taker {
  grant: Grant | undefined;
  now: number;
}

/**
 * The grant and process ID of the lock's holder; null if `file` is not locked, or locked without a
 * grant. Synchronous, because it is called before each write.
 */
export function grantOf(file: string): (Grant & { pid: number }) | null {
  const text = readTextSync(file);
  const owner = text === null ? null : decodeIfSound(FOLDER_LOCK, text, file);
  return owner?.grant === undefined ? null : { ...owner.grant, pid: owner.pid };
}

/** Creates `file` atomically, as a hard link to `aside`. Returns false if it exists already. */
async function linked(aside: string, file: string): Promise<boolean> {
  try {
    await link(aside, file);
    return true;
  } catch (error) {
    if (errnoOf(error) === 'EEXIST') return false;
    throw error;
  }
}

async function clearDead(file: string, taker: Taker): Promise<void> {
  await refuseIfHeld(file, file, taker);
  const dead = `${file}.${randomBytes(6).toString('hex')}.tmp`;
  if ((await rename(file, dead).catch(ifMissing('missing'))) === 'missing') return;
  // Another process may have taken the lock between the check and the rename. In that case its lock
  // file is put back.
  try {
    await refuseIfHeld(dead, file, taker);
  } catch (error) {
    await linked(dead, file);
    throw error;
  } finally {
    await rm(dead, { force: true });
  }
}

async function refuseIfHeld(file: string, shown: string, { grant, now }: Taker): Promise<void> {
  const text = await readText(file);
  const renewed = (await stat(file).catch(ifMissing(null)))?.mtimeMs ?? now;
  if (text !== null && isSparse(text) && now - renewed <= EXPIRY_MS)
    throw new PgorbitError(
      'locked',
      `${shown} names no holder: another process has taken it while the disk was full, or it is damaged`,
      {
        hint: `wait until it has ended; the lock of a killed process expires ${EXPIRY_MS / 1000} s later`,
      },
    );
  const owner = text === null ? null : decodeIfSound(FOLDER_LOCK, text, shown);
  if (owner === null) return;
  const isHidden =
    owner.bootId === bootId() && (owner.pidNamespace ?? pidNamespace()) !== pidNamespace();
  const here = owner.host === hostname() && !isHidden;
  if (grant !== undefined && owner.grant?.clusterId === grant.clusterId) {
    // An epoch is granted to one host, on which the kernel admits one archiver (claimFolder()).
    const { epoch } = owner.grant;
    if (epoch < grant.epoch || (epoch === grant.epoch && !here)) return;
  }
  if (here && !isAlive(owner)) return;
  const { expiryMs } = owner;
  if (expiryMs !== undefined && now - renewed > expiryMs) return;
  const ifGone =
    expiryMs === undefined
      ? `if ${owner.host} is gone for good, delete ${shown}`
      : `the lock of a lost host expires ${Math.round(expiryMs / 1000)} s later`;
  throw new PgorbitError(
    'locked',
    `${owner.what} is running (process ${owner.pid} on ${owner.host}, since ${owner.since})`,
    {
      subject: owner.what,
      hint: here ? 'wait until it has ended and try again' : `wait until it has ended; ${ifGone}`,
    },
  );
}
