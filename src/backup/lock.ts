/**
 * A lock file that one process holds at a time, across all machines that share the folder. If the
 * holder was a process of this machine and has exited, the lock is taken over.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { link, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { readText } from '../system/durable.ts';
import { identify, isAlive, type ProcessId } from '../system/proc.ts';
import { errnoOf, PgorbitError, ifMissing } from '../system/errors.ts';

/**
 * The right to hold a lock, which a cluster grants to one of its hosts at a time. A process with a
 * higher epoch takes the lock from a holder with a lower epoch, even if that holder is running.
 */
export interface Grant {
  clusterId: string;
  epoch: number;
}

interface Owner extends ProcessId {
  host: string;
  what: string;
  since: string;
  grant?: Grant;
}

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
  const owner: Owner = {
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
    const { grant, pid } = JSON.parse(readFileSync(file, 'utf8')) as Owner;
    return grant === undefined ? null : { ...grant, pid };
  } catch (error) {
    if (errnoOf(error) === 'ENOENT' || error instanceof SyntaxError) return null;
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
  let owner: Owner;
  try {
    owner = JSON.parse(await readFile(file, 'utf8')) as Owner;
  } catch (error) {
    if (errnoOf(error) === 'ENOENT' || error instanceof SyntaxError) return;
    throw error;
  }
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
