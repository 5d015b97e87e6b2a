/** Lets a cluster that is being restored continue the backups of a source whose machines are lost. */
import { hasCode, PgorbitError } from '../system/errors.ts';
import { sleep } from '../system/lifecycle.ts';
import { readComplete } from './archive/complete.ts';
import { takeOverSystem, type Writer } from './owner.ts';
import type { SystemFolder } from './repository.ts';

/** Longer than the locks of a lost machine last. */
const SILENCE_MS = 100_000;
/** Longer than an archiver needs to take its lock again. */
const RETURN_MS = 5_000;
/** Twice the interval at which an archiver records that the archive is complete. */
const SIGNS_MS = 30_000;
const POLL_MS = 1_000;

/** A repository that does not answer must not pass for one in which nobody archives. */
const lastSign = async (system: SystemFolder): Promise<number | undefined> =>
  readComplete(system).then(
    (complete) => complete?.at,
    (error: unknown) => {
      if (hasCode(error, 'timed-out', 'host-unreachable')) throw error;
      return undefined;
    },
  );

/** Whether an archiver still follows a primary. It waits only if the last sign of that is recent. */
export async function isArchiving(system: SystemFolder, signal: AbortSignal): Promise<boolean> {
  const first = await lastSign(system);
  const end = Math.min(Date.now(), first ?? 0) + SIGNS_MS;
  while (Date.now() < end) {
    await sleep(POLL_MS, signal);
    signal.throwIfAborted();
    if ((await lastSign(system)) !== first) return true;
  }
  return false;
}

export interface Waiting {
  signal: AbortSignal;
  onWait: (why: string) => void;
}

/**
 * Returns when the source holds no lock. In a folder, the lock of an archiver does not expire, so it
 * is deleted after a long silence. Throws PgorbitError `unsafe` if the source is at work.
 */
export async function awaitSourceGone(
  system: SystemFolder,
  { signal, onWait }: Waiting,
): Promise<void> {
  const [began, first] = [Date.now(), await lastSign(system)];
  let isBroken = false;
  for (;;) {
    const holder = (await holderOf(system, 'archive.lock')) ?? (await holderOf(system, 'lock'));
    if (holder === null) return;
    if ((await lastSign(system)) !== first || Date.now() - began > SILENCE_MS + 2 * RETURN_MS)
      throw new PgorbitError(
        'unsafe',
        `the cluster that has written ${system.path()} is still at work: ${holder}`,
        { hint: 'stop it for good, or rehearse without --take-over' },
      );
    onWait(holder);
    const isSilent = Date.now() - Math.min(began, first ?? began) > SILENCE_MS;
    const breaks: boolean = isSilent && !isBroken && system.store.local('.') !== null;
    if (breaks) await system.store.delete(system.key('archive.lock'));
    isBroken ||= breaks;
    await sleep(breaks ? RETURN_MS : POLL_MS, signal);
    signal.throwIfAborted();
  }
}

async function holderOf(system: SystemFolder, lock: string): Promise<string | null> {
  try {
    await (await system.store.lock(system.key(lock), 'the change of the owner')).release();
    return null;
  } catch (error) {
    if (!hasCode(error, 'locked')) throw error;
    return error.message;
  }
}

/** Throws the errors of awaitSourceGone() and takeOverSystem(). */
export async function takePlaceOfSource(
  system: SystemFolder,
  writer: Writer,
  waiting: Waiting,
): Promise<void> {
  await awaitSourceGone(system, waiting);
  const held = await system.lock('the change of the owner');
  await takeOverSystem(system, writer).finally(() => held.release());
}
