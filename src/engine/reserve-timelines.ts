/**
 * Makes a promotion create exactly the timeline that was assigned to it. PostgreSQL uses the first
 * number for which it finds no history file (findNewestTimeLine() in timeline.c). But a candidate
 * whose promotion was cancelled may have created a timeline that this server does not know. Such
 * numbers are therefore reserved, each by a history file without a parent timeline, which no
 * standby ever follows.
 */
import { join } from 'node:path';
import { rm } from '../system/paths/fs.ts';
import { exists } from '../system/durable.ts';
import { replaceFile } from '../system/files.ts';
import { readHistory } from '../wal/files.ts';
import { historyFileName, RESERVATION, skippedTimelines } from '../wal/history.ts';
import { historiesIn } from './wal-end.ts';

async function reserve(walDir: string, timeline: number): Promise<void> {
  const file = join(walDir, historyFileName(timeline));
  if (!(await exists(file))) await replaceFile(file, RESERVATION);
}

/**
 * Reserves the timelines between the server's timeline `present` and the assigned one, `wanted`.
 */
export async function reserveTimelines(
  dataDir: string,
  present: number,
  wanted: number,
): Promise<void> {
  for (let timeline = present + 1; timeline < wanted; timeline += 1)
    await reserve(join(dataDir, 'pg_wal'), timeline);
}

/**
 * Removes the reservations before a server starts as a standby. If the promotion has failed, they
 * are the newest history files. The server would then consider the newest one its own timeline, and
 * fail with "not a child of this server's history" (InitWalRecovery() in xlogrecovery.c).
 * Reservations below an existing timeline remain, because PostgreSQL's search for the newest
 * timeline ends at the first gap. They are added if a copy or a rewind has not brought them, because
 * this server may become the upstream of one that is still on an earlier timeline.
 */
export async function syncReservations(dataDir: string): Promise<void> {
  const walDir = join(dataDir, 'pg_wal');
  const found = await historiesIn(walDir);
  const newest = Math.max(1, ...found.filter(({ begun }) => begun).map(({ timeline }) => timeline));
  for (const { timeline, begun } of found)
    if (!begun && timeline > newest)
      await rm(join(walDir, historyFileName(timeline)), { force: true });
  for (const timeline of skippedTimelines(await readHistory(walDir, newest)))
    await reserve(walDir, timeline);
}
