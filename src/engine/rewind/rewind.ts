/**
 * Makes a diverged member follow its new primary again without copying all data. This is the
 * algorithm of pg_rewind, which the embedded PostgreSQL lacks. As in pg_rewind, the member is
 * called the target, and the new primary the source.
 *
 * Unlike pg_rewind, this does not need to start and stop a crashed server first. A page is never
 * written before its WAL is flushed, so the WAL up to its last valid record contains every block
 * that may have changed. Pages that the crash tore before the fork are repaired by full-page images
 * during replay, which starts at a checkpoint that the member had completed.
 *
 * Configuration files are copied from the source as in pg_rewind, except pgorbit's own
 * (`pgorbit.*`), pg_hba.conf and standby.signal.
 */
import { join } from 'node:path';
import { chmod, realpath, stat } from '../../system/paths/fs.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { syncFolder, writeDurably, withFile } from '../../system/durable.ts';
import { SegmentReader, readHistory, segmentTimeline } from '../../wal/files.ts';
import { type TimelineHistory, forkPoint, historyFileName, isAncestor } from '../../wal/history.ts';
import { type Lsn, formatLsn, parseLsn, segmentName, segmentOffset } from '../../system/lsn.ts';
import { LONG_HEADER, SHORT_HEADER, WAL_PAGE } from '../../wal/page.ts';
import { type ControlData, readControlFile } from '../control.ts';
import { syncTree } from '../../system/files.ts';
import { ClientCommits } from '../../wal/writes.ts';
import { OWN_MARK } from '../own-transaction.ts';
import { lastTimeline } from '../wal-end.ts';
import { copyFiles } from './copy.ts';
import { backupLabel, rewoundControl } from './finish.ts';
import { type RewindPlan, growthOf, planRewind } from './plan.ts';
import { type AskSource, RewindSource } from './source.ts';
import { checkTarget, listTarget } from './target.ts';
import {
  type StartPoint,
  findStart,
  hasSegment,
  readTarget,
  startOf,
  versionFolder,
} from './walk.ts';
import { type CutOptions, type Fork, cutWal } from './wal-cut.ts';
import { refusal } from './refusal.ts';
import { whenSpace } from '../../system/disk-space.ts';

export interface RewindOptions {
  /** The data directory of the member. Its server must not be running. */
  dataDir: string;
  /** Sends queries to the new primary. */
  source: AskSource;
  /** The name of the source, for error messages. */
  sourceName: string;
  /** Called with the number of bytes received, and the total. */
  onProgress: (progress: { done: number; total: number }) => void;
  /**
   * Awaited before anything in the data directory is changed, with the bytes by which it grows, and
   * the number of clients' commits that are undone.
   */
  beforeWriting: (growth: number, commits: number) => Promise<void>;
  signal: AbortSignal;
}

export interface RewindResult {
  /**
   * Where the member's WAL diverges from the source's, as `X/Y`. If it does not diverge, this is
   * its end.
   */
  fork: string;
  /** The timeline of the member before the rewind. */
  from: number;
  /** The timeline of the source. */
  to: number;
  /** The number of bytes received from the source. */
  bytes: number;
  /** The number of files that were changed, created or removed, except in pg_wal. */
  files: number;
  /**
   * `cut` means that the member's WAL had not diverged, but ended with an incomplete record, which
   * was removed.
   */
  how: 'nothing-to-do' | 'cut' | 'rewound';
  /** The commits of clients after the fork, with the times of the first and last; absent if none. */
  discarded?: { commits: number; firstMs: number; lastMs: number };
}

/**
 * Rewinds `dataDir`, which can then be started as a standby (with standby.signal and
 * primary_conninfo). The standby replays its own WAL from the last common checkpoint to the fork,
 * and streams the rest. It is consistent when it has replayed everything that the source had
 * written by the end of the copy.
 *
 * Errors before the call of `beforeWriting` leave the data directory unchanged: `other-cluster`;
 * `unsafe` and `wal-invalid` if a rewind would not be safe and the member has to be reinitialized;
 * the signal's reason. After a later error, the data directory must not be started.
 */
export async function rewind(options: RewindOptions): Promise<RewindResult> {
  const { dataDir, signal } = options;
  const source = new RewindSource(options.source, options.sourceName);
  const control = await readControlFile(dataDir);
  const timeline = await source.timeline();
  // The source's control file must be read first, so that all files read later are at least as new
  // as the checkpoint in it.
  const sourceControl = (await source.control()).data;
  await checkTarget(dataDir, control, sourceControl, options.sourceName);

  const walDir = await realpath(join(dataDir, 'pg_wal'));
  const from = await lastTimeline(dataDir, signal);
  const targetHistory = await ownHistory(walDir, from);
  const { history, text } = await source.history(timeline);
  const common = forkPoint(targetHistory, history);
  if (common === null)
    throw refusal('wal-invalid', `${dataDir} and ${options.sourceName} have no timeline in common`);
  const { walSegmentSize: segmentSize } = control;
  const reader = new SegmentReader(walDir, targetHistory, segmentSize);
  try {
    const own = await findStart(reader, control, common.lsn, signal);
    const commits = new ClientCommits(OWN_MARK);
    const discarded = { commits: 0, firstMs: 0, lastMs: 0 };
    const { end, changed } = await readTarget(reader, control, own, signal, (record) => {
      const at = commits.take(record);
      if (at === null || common.lsn === null || record.start < common.lsn) return;
      discarded.commits += 1;
      discarded.firstMs ||= at.getTime();
      discarded.lastMs = at.getTime();
    });
    const nothing: RewindResult = {
      fork: formatLsn(end),
      from,
      to: timeline,
      bytes: 0,
      files: 0,
      how: 'nothing-to-do',
    };
    if (common.lsn === null) {
      if (end <= (await source.insertEnd(segmentSize))) return nothing;
      throw refusal(
        'wal-invalid',
        `${dataDir} has WAL up to ${formatLsn(end)} on timeline ${timeline}, which is more than that of its primary ${options.sourceName}`,
      );
    }
    const fork: Fork = { timeline: common.timeline, lsn: common.lsn };
    const cutting = async (): Promise<CutOptions> => ({
      walDir,
      history,
      targetHistory,
      fork,
      segmentSize,
      historyFiles: await histories(source, history, text),
    });
    if (isAncestor(history, { timeline: from, lsn: end })) {
      if (end !== fork.lsn || !(await hasPartialRecord(reader, end))) return nothing;
      const cut = await cutting();
      await options.beforeWriting(0, 0);
      await whenSpace(() => cutWal(cut), signal);
      await syncTree(walDir);
      return { ...nothing, how: 'cut' };
    }

    await source.requireSegment(
      segmentName(segmentTimeline(history, fork.lsn, segmentSize), fork.lsn, segmentSize),
      fork.lsn,
    );
    const start = await startForBoth(
      reader,
      source,
      own,
      { target: control, source: sourceControl },
      signal,
    );
    const version = await versionFolder(reader, control);
    const listing = await listTarget(dataDir, version, signal);
    const plan = planRewind(listing, await source.list(version, signal), changed);
    const cut = await cutting();
    signal.throwIfAborted();

    await options.beforeWriting(growthOf(plan, listing), discarded.commits);
    const bytes = await perform(options, source, sourceControl, plan, start, cut);
    return {
      ...nothing,
      fork: formatLsn(fork.lsn),
      bytes,
      files: plan.files,
      how: 'rewound',
      ...(discarded.commits > 0 && { discarded }),
    };
  } finally {
    await reader.close();
  }
}

/**
 * Whether an incomplete record follows `end`. The first field of a record is its length, which is
 * never 0 (see access/xlogrecord.h). If the segment ends within that record, replay requests only
 * the next segment from the source, and never receives the source's record at this position.
 */
async function hasPartialRecord(reader: SegmentReader, end: Lsn): Promise<boolean> {
  const header =
    segmentOffset(end, reader.segmentSize) === 0
      ? LONG_HEADER
      : end % BigInt(WAL_PAGE) === 0n
        ? SHORT_HEADER
        : 0;
  const length = Buffer.alloc(4);
  return (
    (await reader.read(end + BigInt(header), length)) === length.length &&
    length.readUInt32LE() !== 0
  );
}

/** Changes the data directory. Returns the number of bytes received. */
async function perform(
  options: RewindOptions,
  source: RewindSource,
  sourceControl: ControlData,
  plan: RewindPlan,
  start: StartPoint,
  cut: CutOptions,
): Promise<number> {
  const { dataDir, signal } = options;
  const mode = ((await stat(dataDir)).mode & 0o040) !== 0 ? 0o640 : 0o600;
  const onProgress = (done: number): void => options.onProgress({ done, total: plan.bytes });
  // pg_tblspc is read-only on a standby (tablespaces.ts), but the copy may have to write there.
  await chmod(join(dataDir, 'pg_tblspc'), 0o700);
  const bytes = await copyFiles({
    dataDir,
    source,
    plan,
    mode,
    waitsForSpace: true,
    onProgress,
    signal,
  });
  const { timeline } = cut.history;
  const finished = await verifySourceStillPrimary(source, sourceControl, timeline, cut.segmentSize);
  await syncTree(dataDir);
  // The label precedes the changes to WAL and pg_control, so a later rewind detects a crash here.
  const label = backupLabel(start, cut.segmentSize, new Date());
  await whenSpace(() => writeDurably(join(dataDir, 'backup_label'), label, { mode }), signal);
  await whenSpace(() => cutWal(cut), signal);
  await syncTree(cut.walDir);
  await writeControl(
    dataDir,
    rewoundControl(finished.bytes, { timeline, lsn: finished.end }, new Date()),
  );
  await syncTree(dataDir);
  return bytes;
}

/**
 * Determines where replay has to start, given that the data directory now contains files from both
 * sides. This is the member's checkpoint `own`, or the source's restartpoint if that is older,
 * because the source may not have flushed its later changes. If the member has no usable WAL
 * from there, the source performs a checkpoint.
 */
async function startForBoth(
  reader: SegmentReader,
  source: RewindSource,
  own: StartPoint,
  control: { target: ControlData; source: ControlData },
  signal: AbortSignal,
): Promise<StartPoint> {
  const older = startOf(control.source);
  if (older.redo >= own.redo) return own;
  if (await hasSegment(reader, older.redo)) {
    try {
      // Verify that the WAL is complete from there on.
      await readTarget(reader, control.target, older, signal);
      return older;
    } catch (error) {
      // The restartpoint may be the checkpoint of pg_upgrade, which has full_page_writes off.
      if (!hasCode(error, 'unsafe', 'wal-invalid')) throw error;
    }
  }
  await source.checkpoint();
  const { redo } = (await source.control()).data;
  if (parseLsn(redo) < own.redo)
    throw new PgorbitError(
      'operation-failed',
      `${source.name} made a checkpoint, but its control file says ${redo}`,
    );
  return own;
}

/**
 * The history of the member's timeline. Every timeline except the first must have a history file.
 */
async function ownHistory(walDir: string, timeline: number): Promise<TimelineHistory> {
  const history = await readHistory(walDir, timeline);
  if (timeline !== 1 && history.parents.length === 0) {
    throw refusal(
      'wal-invalid',
      `${walDir} has no ${historyFileName(timeline)}, so that the start of this timeline is unknown`,
    );
  }
  return history;
}

/** The history files of the source's timeline and of its ancestors, if the source has them. */
async function histories(
  source: RewindSource,
  history: TimelineHistory,
  own: string,
): Promise<Map<string, string>> {
  const files = new Map<string, string>();
  if (history.timeline !== 1) files.set(historyFileName(history.timeline), own);
  for (const { timeline } of history.parents) {
    const text = await source.historyText(timeline);
    if (text !== null) files.set(historyFileName(timeline), text);
  }
  return files;
}

/**
 * Verifies that the source has been the primary during the whole copy. Returns its control file and
 * the position up to which WAL must be replayed to make the files consistent.
 */
async function verifySourceStillPrimary(
  source: RewindSource,
  before: ControlData,
  timeline: number,
  segmentSize: number,
): Promise<{ bytes: Buffer; end: Lsn }> {
  const { data, bytes } = await source.control();
  if (
    (await source.timeline()) !== timeline ||
    data.systemIdentifier !== before.systemIdentifier ||
    data.state !== 'in production'
  ) {
    throw new PgorbitError(
      'operation-failed',
      `${source.name} stopped being the primary of timeline ${timeline} while its files were copied`,
      { hint: 'try again with the new primary' },
    );
  }
  return { bytes, end: await source.insertEnd(segmentSize) };
}

/** Overwrites the file in place, as the server does: it fits into one disk sector. */
async function writeControl(dataDir: string, bytes: Buffer): Promise<void> {
  await withFile(join(dataDir, 'global', 'pg_control'), 'r+', async (handle) => {
    await handle.write(bytes, 0, bytes.length, 0);
    await handle.sync();
  });
  await syncFolder(join(dataDir, 'global'));
}
