/**
 * A lock file that one process holds at a time, across all machines that share the folder. If the
 * holder was a process of this machine and has exited, the lock is taken over.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { link, rename, rm, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { readText } from '../system/durable.ts';
import { identify, isAlive } from '../system/proc.ts';
import { errnoOf, PgorbitError, ifMissing } from '../system/errors.ts';
import { FOLDER_LOCK, type Grant, type FolderLock } from '../contract/backups.ts';
import { decodeIfSound } from '../contract/format.ts';

/**
 * Locks `file` for this process. Returns a function that releases the lock. Throws PgorbitError
 * `locked` while another process holds the lock, and system errors. With a grant, a lock that the
 * same cluster granted with a lower epoch is taken over.
 */
export async function lockFile(
  file: string,
  what: string,
  grant?: Grant,
): Promise<() => Promise<void>> {
  const self = identify(process.pid);
  if (self === null)
    throw new PgorbitError('internal', 'this process does not find itself in /proc', {
      hint: 'mount /proc',
    });
  const owner: FolderLock = {
    ...self,
    host: hostname(),
    what,
    since: new Date().toISOString(),
    ...(grant === undefined ? {} : { grant }),
  };
  const text = JSON.stringify(owner);
  const aside = `${file}.${randomBytes(6).toString('hex')}.tmp`;
  try {
    await writeFile(aside, text, { mode: 0o600, flag: 'wx' });
    while (!(await linked(aside, file))) await clearDead(file, grant);
  } finally {
    await rm(aside, { force: true });
  }
  // With a grant, another process may have taken over the lock in the meantime.
  return async () => {
    if (grant === undefined || (await readText(file)) === text) await rm(file, { force: true });
  };
}

/**
 * The grant and process ID of the lock's holder; null if `file` is not locked, or locked without a
 * grant. Synchronous, because it is called before each write.
 */
export function grantOf(file: string): (Grant & { pid: number }) | null {
  try {
    const owner = decodeIfSound(FOLDER_LOCK, readFileSync(file), file);
    return owner?.grant === undefined ? null : { ...owner.grant, pid: owner.pid };
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return null;
    throw error;
  }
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

async function clearDead(file: string, grant: Grant | undefined): Promise<void> {
  await refuseIfHeld(file, file, grant);
  const dead = `${file}.${randomBytes(6).toString('hex')}.tmp`;
  if ((await rename(file, dead).catch(ifMissing('missing'))) === 'missing') return;
  // Another process may have taken the lock between the check and the rename. In that case its lock
  // file is put back.
  try {
    await refuseIfHeld(dead, file, grant);
  } catch (error) {
    await linked(dead, file);
    throw error;
  } finally {
    await rm(dead, { force: true });
  }
}

async function refuseIfHeld(file: string, shown: string, grant: Grant | undefined): Promise<void> {
  const text = await readText(file);
  const owner = text === null ? null : decodeIfSound(FOLDER_LOCK, text, shown);
  if (owner === null) return;
  if (
    grant !== undefined &&
    owner.grant?.clusterId === grant.clusterId &&
    owner.grant.epoch < grant.epoch
  )
    return;
  const here = owner.host === hostname();
  if (here && !isAlive(owner)) return;
  throw new PgorbitError(
    'locked',
    `${owner.what} is running (process ${owner.pid} on ${owner.host}, since ${owner.since})`,
    {
      hint: here
        ? 'wait until it has ended and try again'
        : `wait until it has ended; if ${owner.host} is gone for good, delete ${shown}`,
    },
  );
}
