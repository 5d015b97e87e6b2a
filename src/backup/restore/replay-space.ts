/** How a replay keeps its WAL small, and how much space it needs beyond the files of its backup. */
import { type Lsn, parseLsn, segmentStart } from '../../system/lsn.ts';
import { malformed, RecordLayout } from '../../wal/blocks.ts';
import { Growth } from '../../wal/growth.ts';
import { timelineSpans } from '../../wal/history.ts';
import { PAGE_MAGIC, WAL_PAGE } from '../../wal/page.ts';
import { endTimeAt, isTransactionEnd, RM_XLOG_ID } from '../../wal/record.ts';
import { RecordWalker } from '../../wal/walker.ts';
import { readAsReplayed, readSegment } from '../archive/end.ts';
import { segmentsOf } from '../chain.ts';
import { BLOCK_BYTES } from '../incremental/header.ts';
import { restoredSizes } from '../incremental/sizes.ts';
import { checkLineage } from '../incremental/lineage.ts';
import { damaged } from '../info.ts';
import type { SystemFolder } from '../repository.ts';
import type { Verdict } from '../verify.ts';
import { positionOf, type Target } from './target.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { isFileOf } from '../database-files.ts';
import type { Omission } from './partial.ts';

const MB = 1024 ** 2;
/** After this much WAL, a replay asks for a restartpoint. It also keeps this much in any case. */
const RESTARTPOINT_BYTES = 128 * MB;
/** XLOG_CHECKPOINT_SHUTDOWN and XLOG_CHECKPOINT_ONLINE (catalog/pg_control.h). */
const CHECKPOINTS = new Set([0x00, 0x10]);

/** These take the place of the source's settings, which may have been made for another disk. */
export const smallWalSettings = (major: number, segmentSize: number): Record<string, string> => ({
  max_wal_size: `${Math.max(RESTARTPOINT_BYTES, 2 * segmentSize) / MB}MB`,
  checkpoint_completion_target: '0',
  wal_keep_size: `${RESTARTPOINT_BYTES / MB}MB`,
  // It reads ahead by records, and so fetches any number of segments that were switched early.
  recovery_prefetch: 'off',
  // WAL stays until it is summarized, and no summarizer runs without hot_standby.
  ...(major >= 17 && { summarize_wal: 'off' }),
});

export interface ReplaySpace {
  /** The backup's files, combined with those on which it builds. */
  dataBytes: number;
  /** The most by which the replay makes tables and indexes larger. */
  growthBytes: number;
  /** The most WAL in the data directory, beyond that of the backup itself. */
  walBytes: number;
  /** The most WAL that is left there afterwards. */
  leftWalBytes: number;
}

interface Checkpoint {
  redo: Lsn;
  /** The position of its record. */
  at: Lsn;
}

/**
 * A restartpoint is possible only at a checkpoint of the source, and removes the WAL before that
 * checkpoint's redo point. The replay goes on meanwhile, and is given until the next checkpoint. Pure.
 * @param checkpoints the first is that of the backup, which begins at `start`
 */
export function mostWalKept(start: Lsn, checkpoints: readonly Checkpoint[], end: Lsn): number {
  const longest = checkpoints.reduce(
    (most, { redo }, i) => Math.max(most, Number((checkpoints[i + 2]?.at ?? end) - redo)),
    0,
  );
  return Math.min(Number(end - start), longest + RESTARTPOINT_BYTES);
}

/**
 * Tables grow faster than a WAL with compressed images of pages. A restore for which even this is
 * too little is given up when its disk runs low (copy/room.ts), or when its result does not fit on
 * the disks of the other members.
 */
const GROWTH_PER_WAL = 2;

/** Generous figures, for which nothing has to be read. Pure. */
export function boundReplay({ info, lineage, chain }: Verdict, target: Target): ReplaySpace {
  const until = untilOf(info, target) ?? chain!.end;
  const walBytes = segmentsOf(chain!, { before: until }).length * info.segmentSize;
  const dataBytes = sum(lineage.map((one) => one.info.bytes));
  // A single record can copy a database.
  const growthBytes = GROWTH_PER_WAL * walBytes + dataBytes;
  return { dataBytes, growthBytes, walBytes, leftWalBytes: walLeftOf(walBytes, info) };
}

const untilOf = (info: BackupInfo, target: Target): Lsn | null =>
  target.kind === 'end' ? parseLsn(info.stopLsn) : positionOf(target);

/** The last checkpoint keeps `wal_keep_size` behind it, and recycles up to `max_wal_size` ahead. */
const walLeftOf = (replayed: number, { segmentSize }: BackupInfo): number =>
  Math.min(replayed, 2 * RESTARTPOINT_BYTES) + 2 * segmentSize;

interface Measuring {
  omission?: Omission | undefined;
  signal: AbortSignal;
  onProgress: (segments: number) => void;
}

/**
 * Reads the WAL up to the target.
 * @param verdict it must have a chain
 */
export async function measureReplay(
  system: SystemFolder,
  { info, lineage, chain }: Verdict,
  target: Target,
  { omission, signal, onProgress }: Measuring,
): Promise<ReplaySpace> {
  const { segmentSize } = info;
  const [{ history }, segments] = [chain!, segmentsOf(chain!)];
  const sizes = await restoredSizes(system, await checkLineage(lineage), signal);
  const growth = new Growth(sizes);
  const omitted = new Set(omission?.databases);
  const omittedBytes = sum(
    [...sizes].flatMap(([path, size]) => (isFileOf(omission?.databases, path) ? size : [])),
  );
  // The files of an omitted database are sparse, and get each page of which the WAL has an image.
  let filledBytes = 0;
  const checkpoints: Checkpoint[] = [];
  const record = new RecordLayout();
  const until = untilOf(info, target);
  let isAtTarget = false;
  const walker = new RecordWalker({
    start: parseLsn(info.startLsn),
    segmentSize,
    magic: PAGE_MAGIC[info.major] ?? 0,
    systemIdentifier: BigInt(info.systemIdentifier),
    timelines: new Set(timelineSpans(history).map(({ timeline }) => timeline)),
    onWhole: (view, at) => {
      isAtTarget ||= until !== null && walker.last >= until;
      if (isAtTarget) return;
      const why = record.read(view, at, view.getUint32(at, true));
      if (why !== null) throw malformed(walker.last, why, 'restore without --delta');
      const [kind, rmid] = [view.getUint8(at + 16), view.getUint8(at + 17)];
      growth.take(rmid, kind, record);
      for (let i = 0; i < record.count; i++) {
        const { database, imageLength } = record.blocks[i]!;
        if (imageLength > 0 && omitted.has(database)) filledBytes += BLOCK_BYTES;
      }
      if (rmid === RM_XLOG_ID && CHECKPOINTS.has(kind & 0xf0))
        checkpoints.push({ redo: view.getBigUint64(record.dataAt, true), at: walker.last });
      // `ms` lacks the microseconds.
      if (target.kind === 'time' && isTransactionEnd(rmid, kind))
        isAtTarget = endTimeAt(view, record.dataAt) > target.ms + 1;
    },
  });
  const start = segmentStart(parseLsn(info.startLsn), segmentSize);
  let end = start;
  for (const [i, segment] of segments.entries()) {
    if (isAtTarget || segment.start !== end || (until !== null && end >= until)) break;
    signal.throwIfAborted();
    onProgress(i);
    const read = i + 1 === segments.length ? readAsReplayed : readSegment;
    const bytes = await read(system, info, segment);
    if (bytes === null) throw damaged(`${system.path('wal', segment.name)} is missing`);
    end += BigInt(segmentSize);
    const pages = Buffer.concat([bytes], Math.ceil(bytes.length / WAL_PAGE) * WAL_PAGE);
    if (!walker.feed(pages.subarray(Number(walker.nextPage - segment.start)))) break;
    walker.skipToSegment();
  }
  const ownWal = sum(info.wal.map(({ size }) => size));
  return {
    dataBytes: sum([...sizes.values()]) - omittedBytes + ownWal,
    growthBytes: growth.peakBytes + Math.min(filledBytes, omittedBytes),
    walBytes: Math.max(0, mostWalKept(start, checkpoints, end) - ownWal),
    leftWalBytes: walLeftOf(Number(end - start), info),
  };
}

const sum = (sizes: readonly number[]): number => sizes.reduce((all, size) => all + size, 0);
