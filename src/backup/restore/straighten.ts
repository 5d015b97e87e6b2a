/**
 * Tasks for the timeline that a restore begins. Its history file has to be corrected: PostgreSQL writes that the new
 * timeline branches off from the timeline that recovery was told to follow (writeTimeLineHistory()
 * with recoveryTargetTLI), even if recovery stopped before that timeline began. Then the switch
 * points are not in ascending order, so they do not show which timeline a position belongs to.
 */
import { task } from '../../system/account.ts';
import { join } from 'node:path';
import { readFile, rm } from '../../system/paths/fs.ts';
import { readControlFile } from '../../engine/control.ts';
import { timelinesOf } from '../../engine/wal-end.ts';
import { readHistory, segmentTimeline } from '../../wal/files.ts';
import { type Abandonment, withAbandonment } from './abandoned.ts';
import { replaceFile } from '../../system/files.ts';
import { ifMissing } from '../../system/errors.ts';
import { formatHistory, historyFileName, parseHistory, straightened } from '../../wal/history.ts';
import { segmentName, segmentStart } from '../../system/lsn.ts';

/**
 * Corrects the history file in the data directory of a stopped server.
 * @returns its text
 */
export const straightenHistory = task(
  'straighten-history',
  async ({
    dataDir,
    timeline,
    followed,
    note,
  }: {
    dataDir: string;
    timeline: number;
    /** The timeline that recovery followed, and the text of its history file. */
    followed: { timeline: number; text: string };
    /** Is added to the reason why the timeline began. */
    note: string;
  }) => {
    const file = join(dataDir, 'pg_wal', historyFileName(timeline));
    const text = await readFile(file, 'utf8');
    const history = straightened(
      timeline,
      text,
      parseHistory(followed.timeline, followed.text, 'the archive'),
    );
    history.parents.at(-1)!.reason += note;
    const right = formatHistory(history);
    if (right !== text) await replaceFile(file, right);
    return right;
  },
);

/**
 * Recovery reads a segment in which the timeline changes from the later timeline's file. If it stops
 * before the change, it looks for the records of prepared transactions in the earlier timeline's
 * file, which it has not restored (XlogReadTwoPhaseData()). This makes those files.
 */
export const shareForkSegments = task(
  'share-fork-segments',
  async ({ dataDir, timeline, text }: { dataDir: string; timeline: number; text: string }) => {
    const { walSegmentSize: size } = await readControlFile(dataDir);
    const history = parseHistory(timeline, text, 'the archive');
    for (const { timeline: earlier, switchpoint } of history.parents) {
      const start = segmentStart(switchpoint, size);
      const fileOn = (one: number): string =>
        join(dataDir, 'pg_wal', segmentName(one, start, size));
      const bytes = await readFile(fileOn(segmentTimeline(history, start, size))).catch(
        ifMissing(null),
      );
      if (bytes !== null && switchpoint > start)
        await replaceFile(fileOn(earlier), bytes.fill(0, Number(switchpoint - start)));
    }
  },
);

/**
 * Prepares a stopped server's data for a recovery that only replays their own WAL.
 * @returns their timeline, and the text of its history file
 */
export const reopenData = task('reopen-data', async ({ dataDir }: { dataDir: string }) => {
  const { walSegmentSize } = await readControlFile(dataDir);
  const walDir = join(dataDir, 'pg_wal');
  const [timeline = 1] = await timelinesOf(walDir, walSegmentSize);
  for (const name of ['standby.signal', 'postmaster.pid'])
    await rm(join(dataDir, name), { force: true });
  await replaceFile(join(dataDir, 'recovery.signal'), '');
  const text = timeline === 1 ? '' : formatHistory(await readHistory(walDir, timeline));
  return { timeline, text };
});

/** Records in the history of a cleanly stopped server that its timeline replaces another one. */
export const noteAbandonment = task(
  'note-abandonment',
  async ({ dataDir, left }: { dataDir: string; left: Abandonment }) => {
    const { timeline } = await readControlFile(dataDir);
    const walDir = join(dataDir, 'pg_wal');
    const history = withAbandonment(await readHistory(walDir, timeline), left);
    await replaceFile(join(walDir, historyFileName(timeline)), formatHistory(history));
  },
);
