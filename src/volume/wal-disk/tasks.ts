/** The work inside pg_wal, which PostgreSQL's account does. */
import { join } from 'node:path';
import { readControlFile } from '../../engine/control.ts';
import { readPidFile } from '../../engine/pidfile.ts';
import { positionOnDisk } from '../../engine/wal-end.ts';
import { task } from '../../system/account.ts';
import { syncFolder, withFile } from '../../system/durable.ts';
import { ifMissing, PgorbitError } from '../../system/errors.ts';
import { parseLsn, parseSegmentName, segmentEnd, segmentStart } from '../../system/lsn.ts';
import {
  constants,
  copyFile,
  lstat,
  mkdir,
  readdir,
  readlink,
  rename,
  rm,
  symlink,
} from '../../system/paths/fs.ts';

const namesIn = (data: string): Record<'wal' | 'next' | 'former', string> => ({
  wal: join(data, 'pg_wal'),
  next: join(data, 'pg_wal.next'),
  former: join(data, 'pg_wal.former'),
});

async function linkOf(data: string): Promise<string | null> {
  const { wal } = namesIn(data);
  return (await lstat(wal).catch(ifMissing(null)))?.isSymbolicLink() ? readlink(wal) : null;
}

/** Durably. `to` must exist. */
async function copyFolder(
  from: string,
  to: string,
  wants = (_name: string): boolean => true,
): Promise<void> {
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.name === 'lost+found') continue;
    if (entry.isDirectory()) {
      await mkdir(target, { mode: 0o700 });
      await copyFolder(source, target, wants);
    } else if (wants(entry.name)) {
      await copyFile(source, target, constants.COPYFILE_FICLONE);
      await withFile(target, 'r', (file) => file.sync());
    }
  }
  await syncFolder(to);
}

/**
 * Copies the WAL of a stopped server, and puts the copy in its place. settleWal() has to follow.
 * @param to an empty folder; null for the data directory itself
 */
export const switchWal = task(
  'switch-wal',
  async ({ data, to }: { data: string; to: string | null }) => {
    const { wal, next, former } = namesIn(data);
    await (to === null ? mkdir(next, { mode: 0o700 }) : symlink(to, next));
    await copyFolder(wal, to ?? next);
    await rename(wal, former);
    await syncFolder(data);
    await rename(next, wal);
    await syncFolder(data);
  },
);

/** Leaves one whole pg_wal, wherever switchWal() has ended. @returns where that leads, if it is a link */
export const settleWal = task('settle-wal', async ({ data }: { data: string }) => {
  const { wal, next, former } = namesIn(data);
  if ((await lstat(wal).catch(ifMissing(null))) === null) await rename(former, wal);
  // The choice must be durable before the other one is deleted.
  await syncFolder(data);
  for (const one of [next, former]) await rm(one, { recursive: true, force: true });
  await syncFolder(data);
  return linkOf(data);
});

/** Whether a segment from the redo point up to `reached` is absent on all timelines. */
export const lacksSegment = task(
  'lacks-segment',
  async ({ data, reached }: { data: string; reached: string }) => {
    const names = await readdir(namesIn(data).wal).catch(ifMissing([]));
    const { redo, walSegmentSize } = await readControlFile(data);
    const starts = new Set(names.map((name) => parseSegmentName(name, walSegmentSize)?.start));
    const [from, to] = [parseLsn(redo), parseLsn(reached)];
    for (let at = from; at < to; at = segmentEnd(at, walSegmentSize))
      if (!starts.has(segmentStart(at, walSegmentSize))) return true;
    return false;
  },
);

/** From where a clone needs the WAL of these data; null if the clone gets it by itself. */
export const outsideWal = task('outside-wal', async ({ data }: { data: string }) => {
  if ((await linkOf(data)) === null) return null;
  // The archive may still lack the older WAL of a server that has stopped.
  return (await readPidFile(data)) === null ? '0/0' : (await readControlFile(data)).redo;
});

/**
 * Replaces a clone's link to its source's WAL by a copy. A page is written only after its WAL, so the WAL
 * that the source has now covers all pages of the clone, and the two are a crash image together.
 *
 * The source may recycle segments meanwhile, but only those before its present redo point. So a scan that
 * passes this point has met no gap.
 * @param from the result of outsideWal() before the clone was made
 */
export const ownWal = task(
  'own-wal',
  async (
    { source, data, from }: { source: string; data: string; from: string | null },
    { signal },
  ) => {
    const link = await linkOf(data);
    if (link === null) return;
    const { walSegmentSize, redo } = await readControlFile(data);
    const endOfWal = async (): Promise<bigint> =>
      parseLsn((await positionOnDisk(data, null, signal)).lsn);
    const end = await endOfWal();
    const hasGap = end <= parseLsn((await readControlFile(source)).redo);
    const { wal, former } = namesIn(data);
    await rename(wal, former);
    await mkdir(wal, { mode: 0o700 });
    await copyFolder(former, wal, (name) => {
      const start = parseSegmentName(name.replace(/\.done$/, ''), walSegmentSize)?.start;
      return start === undefined
        ? /\.(history(\.done)?|summary)$/.test(name)
        : start <= end && start + BigInt(walSegmentSize) > parseLsn(from ?? redo);
    });
    await rm(former);
    await syncFolder(data);
    if (hasGap || (await endOfWal()) < end)
      throw new PgorbitError(
        'operation-failed',
        `${link} no longer has the WAL that the clone needs`,
        {
          hint: 'a checkpoint has removed it meanwhile; the next attempt begins at a later one',
        },
      );
  },
);
