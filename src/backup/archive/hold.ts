/**
 * The exclusive right to write to a group's archive, held as a lock in the repository. The cluster
 * grants this right to one archiver at a time, each time with a higher number, the epoch.
 */
import { dirname } from 'node:path';
import { mkdir } from '../../system/paths/fs.ts';
import { PgorbitError } from '../../system/errors.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { explainStore } from '../folder-store.ts';
import { grantOf, lockFile } from '../lock.ts';
import type { Held as StoreLock, Store } from '../store.ts';
import { GRANT, type Grant } from '../../contract/backups.ts';
import { decodeText } from '../../contract/format.ts';

/** An archiver of the group with a higher epoch is running: this archiver has to exit. */
export class Superseded extends PgorbitError {}

export interface Held extends StoreLock {
  /**
   * Must be called before WAL is reported as archived, and blocks. Throws Superseded if an archiver with a
   * higher epoch is running, PgorbitError `locked` if the lock was lost otherwise, and the errors
   * of the store.
   */
  check(): void;
}

/**
 * Locks a group's archive. It is harmless if an archiver still writes after losing the lock:
 * timeline numbers are never reused, so two archivers that write the same segment write the same
 * bytes.
 * @throws Superseded if an archiver with a higher epoch is running, PgorbitError `locked` while
 * another process holds the lock, and the errors of the store. In a folder, the lock of an archiver
 * with a lower epoch is taken over at once.
 */
export function holdArchive(store: Store, key: string, what: string, grant: Grant): Promise<Held> {
  const file = store.local(key);
  return file === null ? holdInStore(store, key, what, grant) : holdFile(file, what, grant);
}

const later = (epoch: number, grant: Grant): Superseded =>
  new Superseded(
    'locked',
    `archiver ${epoch} of the group is running, and this is archiver ${grant.epoch}`,
  );

/** The lock in a folder: a file, which an archiver with a higher epoch replaces with its own. */
async function holdFile(file: string, what: string, grant: Grant): Promise<Held> {
  const lost = new AbortController();
  const refuseLater = (): void => {
    const other = grantOf(file);
    if (other?.clusterId === grant.clusterId && other.epoch > grant.epoch)
      throw later(other.epoch, grant);
  };
  try {
    await mkdir(dirname(file), { recursive: true, mode: 0o711 });
    refuseLater();
    const release = await lockFile(file, what, grant);
    return {
      lost: lost.signal,
      release,
      check() {
        const now = readGrant(file);
        if (
          !lost.signal.aborted &&
          now?.pid === process.pid &&
          now.epoch === grant.epoch &&
          now.clusterId === grant.clusterId
        )
          return;
        lost.abort();
        refuseLater();
        throw new PgorbitError('locked', `${file} is no longer this archiver's`, {
          hint: 'the archiver takes the lock again as soon as it is free',
        });
      },
    };
  } catch (error) {
    throw explainStore(error, file);
  }
}

function readGrant(file: string): ReturnType<typeof grantOf> {
  try {
    return grantOf(file);
  } catch (error) {
    throw explainStore(error, file);
  }
}

/** How often to check for an archiver with a higher epoch. */
const LOOK_MS = 5_000;

/**
 * The lock in a store that is not a folder. The highest epoch is stored beside the lock. An
 * archiver with a lower epoch releases the lock when it reads this value. An archiver that was
 * killed, or can't reach the store, loses the lock when it expires (s3/claim.ts).
 */
async function holdInStore(store: Store, key: string, what: string, grant: Grant): Promise<Held> {
  const own = Buffer.from(JSON.stringify(grant));
  /** Stores this archiver's epoch. Throws Superseded if the stored epoch is higher. */
  const announce = async (): Promise<void> => {
    const text = await store.get(`${key}.epoch`);
    const newest = text === null ? null : decodeText(GRANT, text, store.path(`${key}.epoch`));
    if (newest?.clusterId === grant.clusterId && newest.epoch > grant.epoch)
      throw later(newest.epoch, grant);
    if (text?.equals(own) !== true) await store.put(`${key}.epoch`, own);
  };
  await announce();
  const lock: StoreLock = await store.lock(key, what);
  const lost = new AbortController();
  const life = new Lifecycle((error) => {
    // Errors of the store are ignored here: `lock.lost` aborts if the lock can't be renewed.
    if (error instanceof Superseded) lost.abort(error);
  });
  life.every(LOOK_MS, 'looking for a later archiver', announce);
  const signal = AbortSignal.any([lost.signal, lock.lost]);
  return {
    lost: signal,
    check: () => signal.throwIfAborted(),
    async release() {
      await life.stop();
      await lock.release();
    },
  };
}
