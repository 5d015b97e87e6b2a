/**
 * The place of a test restore or an undo. One of each runs at a time in a PGORBIT_HOME, so that they
 * do not pile up. It holds the lock of `.test-restore` or `.undo` there, and notes in that folder
 * where its data are. Whoever gets the lock next removes what a killed one has left.
 */
import { hash } from 'node:crypto';
import { dirname, join } from 'node:path';
import { chmod, readdir, stat } from '../../system/paths/fs.ts';
import type { Account } from '../../system/account.ts';
import { exists, readText, writeDurably } from '../../system/durable.ts';
import { hasCode, ifCode, PgorbitError } from '../../system/errors.ts';
import { makePassable, removeTree } from '../../system/files.ts';
import { alreadyRuns, lockFolder } from '../../system/process-lock.ts';
import { maySearch, release } from '../../system/reach.ts';
import { openVolume, type Volume } from '../../volume/volume.ts';
import type { Marker } from '../../contract/member-files.ts';
import { Copy } from './copy.ts';
import { ownFolder } from '../../system/paths/walk.ts';
import { isLooseName } from '../../system/paths/held.ts';

export interface Scratch {
  /** Removes the last copy, and creates an empty folder for the next one in `folder`. */
  create(folder: string, marker: Marker): Promise<Copy>;
  /** Removes everything, and releases the lock. */
  close(): Promise<void>;
}

const USES = ['undo', 'test-restore'] as const;
export type ScratchUse = (typeof USES)[number];

const scratchDir = (home: string, use: ScratchUse): string => ownFolder(join(home, `.${use}`));

const isScratch = (name: string): boolean =>
  /^(run|copy|folder|postgresql\.log|owner\.json.*|\.(copy|folder)\..*|\.pgorbit-.*)$/.test(name);

/** @returns null while another process has it */
export async function openScratch(
  home: string,
  account: Account,
  use: ScratchUse,
): Promise<Scratch | null> {
  const top = scratchDir(home, use);
  const note = join(top, 'folder');
  await makePassable(top);
  // If another account owns the home, it can give this name to any folder in there.
  if ((await isLooseName(top)) && !(await readdir(top)).every(isScratch))
    throw new PgorbitError('unsafe', `${top} has content that pgorbit did not make`, {
      hint: 'move it away',
    });
  const lock = await lockFolder(top, {
    file: 'owner.json',
    details: {},
    mode: 0o755,
    refusal: alreadyRuns(use, top),
  }).catch(ifCode(null, 'locked'));
  if (lock === null) return null;
  await chmod(top, 0o755);
  const open = async (dir: string): Promise<{ copy: Copy; volume: Volume }> => ({
    copy: new Copy(
      { dir, runDir: join(top, 'run'), logFile: join(top, 'postgresql.log') },
      account,
    ),
    volume: await openVolume(dirname(dir), 'copy', account),
  });
  /** The volume is kept, because opening one needs free space. */
  let own: { copy: Copy; volume: Volume } | null = null;
  const clear = async (): Promise<void> => {
    const dir = await readText(note);
    if (dir === null || !(await exists(dirname(dir)))) return;
    const { copy, volume } = own ?? (await open(dir));
    await copy.remove(volume);
    own = null;
    await unmount(dir, account);
  };
  return {
    async create(folder, marker) {
      await clear();
      const dir =
        folder === home
          ? join(top, 'copy')
          : join(folder, `pgorbit-test-${hash('sha256', home).slice(0, 8)}`);
      await writeDurably(note, dir);
      own = await open(dir);
      await own.volume.createMember(dir, marker);
      return own.copy;
    },
    async close() {
      try {
        await clear();
        await unmount(top, account);
        for (const name of (await readdir(top)).filter(isScratch))
          await removeTree(join(top, name));
        await removeTree(top);
      } finally {
        await lock.release();
      }
    },
  };
}

/** Removes the bind mount that reach() has made for this very folder, if it has needed one. */
async function unmount(dir: string, { user }: Account): Promise<void> {
  if (user !== null && !maySearch(await stat(dirname(dir)), user)) await release(dir, user);
}

/** Removes what a killed test restore or undo has left. One that still runs is left alone. */
export async function clearScratch(home: string, account: Account): Promise<void> {
  for (const use of USES) {
    if ((await stat(scratchDir(home, use)).catch(() => null))?.isDirectory() !== true) continue;
    const scratch = await openScratch(home, account, use).catch((error: unknown) => {
      // Neither has left a folder that root refuses.
      if (hasCode(error, 'unsafe')) return null;
      throw error;
    });
    await scratch?.close();
  }
}
