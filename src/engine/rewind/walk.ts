/**
 * Reads the WAL of the member that is being rewound (the target) to find the checkpoint from which
 * to replay, the end of the WAL, and the changed blocks.
 */
import { join } from 'node:path';
import { PgorbitError } from '../../system/errors.ts';
import { SegmentReader, readFirstHeader, segmentsOn } from '../../wal/files.ts';
import { type Lsn, formatLsn, minLsn, parseLsn, segmentStart } from '../../system/lsn.ts';
import { firstRecordIn, readRecords } from '../../wal/records.ts';
import { versionOfMagic } from '../../wal/page.ts';
import type { ControlData } from '../control.ts';
import {
  ChangedBlocks,
  type CheckpointRecord,
  checkpointOf,
  turnsFullPageWritesOff,
} from './changes.ts';
import type { WalkedRecord } from '../../wal/walker.ts';
import { refusal } from './refusal.ts';

const FRESH = 'reinitialize this member';

/** Where replay starts. */
export interface StartPoint {
  checkpoint: Lsn;
  redo: Lsn;
  timeline: number;
}

/** The checkpoint in a control file. */
export function startOf(control: ControlData): StartPoint {
  return {
    checkpoint: parseLsn(control.checkpoint),
    redo: parseLsn(control.redo),
    timeline: control.timeline,
  };
}

/**
 * Finds the newest checkpoint before `fork` that the target has completed, so that all of its files
 * are at least as new.
 *
 * This is the checkpoint in the control file if it is before the fork. A later checkpoint record in
 * a standby's WAL cannot be used, because a standby writes its pages only at restartpoints.
 * Otherwise it is the last checkpoint in the WAL before the fork, since the target has completed a
 * later one. Throws `wal-invalid` if the WAL does not reach back that far.
 */
export async function findStart(
  reader: SegmentReader,
  control: ControlData,
  fork: Lsn | null,
  signal: AbortSignal,
): Promise<StartPoint> {
  const own = startOf(control);
  if (fork === null || own.checkpoint < fork) return own;
  const size = BigInt(reader.segmentSize);
  for (let segment = segmentStart(fork - 1n, reader.segmentSize); segment >= 0n; segment -= size) {
    const first = await firstRecordIn(reader, segment);
    if (first === null) break;
    const until = minLsn(segment + size, fork);
    if (first >= until) continue;
    let found: CheckpointRecord | null = null;
    await readRecords(reader, {
      start: first,
      until,
      signal,
      systemIdentifier: BigInt(control.systemIdentifier),
      onRecord: (record) => {
        if (record.start < until && record.end <= fork) found = checkpointOf(record) ?? found;
      },
    });
    if (found !== null) return toStart(found);
  }
  throw new PgorbitError(
    'wal-invalid',
    `${reader.walDir} contains no checkpoint before ${formatLsn(fork)}, where the timelines fork, because older WAL was removed`,
    {
      hint: `${FRESH}; a higher wal_keep_size prevents this`,
    },
  );
}

function toStart(record: CheckpointRecord): StartPoint {
  return { checkpoint: record.start, redo: record.redo, timeline: record.timeline };
}

/** The folder that PostgreSQL creates in each tablespace (TABLESPACE_VERSION_DIRECTORY). */
export async function versionFolder(reader: SegmentReader, control: ControlData): Promise<string> {
  const header = await readFirstHeader(reader.path(parseLsn(control.redo)));
  return `PG_${versionOfMagic(header?.magic ?? 0)}_${control.catalogVersion}`;
}

/** Whether the segment that contains `lsn` exists, so that replay could start there. */
export async function hasSegment(reader: SegmentReader, lsn: Lsn): Promise<boolean> {
  return (
    (await readFirstHeader(reader.path(lsn)))?.address === segmentStart(lsn, reader.segmentSize)
  );
}

/**
 * Reads the WAL from the redo point to its end. Returns the end, and the blocks changed since the
 * checkpoint record. As in pg_rewind, this includes blocks that were changed only before the fork,
 * although replay would repair these.
 *
 * Throws `wal-invalid` if WAL is missing that the target's files may depend on: the last checkpoint
 * and the minimum recovery point must be before the end, and there must be no WAL after it. Throws
 * `unsafe` if full_page_writes was off, because torn pages could not be repaired.
 */
export async function readTarget(
  reader: SegmentReader,
  control: ControlData,
  start: StartPoint,
  signal: AbortSignal,
  onRecord?: (record: WalkedRecord) => void,
): Promise<{ end: Lsn; changed: ChangedBlocks }> {
  const systemIdentifier = BigInt(control.systemIdentifier);
  const own = parseLsn(control.checkpoint);
  const changed = new ChangedBlocks(await versionFolder(reader, control));
  let first: CheckpointRecord | null = null;
  let sawOwn = false;
  let torn = false;
  const { end, stop } = await readRecords(reader, {
    start: start.redo,
    systemIdentifier,
    signal,
    onRecord: (record) => {
      if (record.start >= start.checkpoint) changed.add(record);
      onRecord?.(record);
      torn ||= turnsFullPageWritesOff(record);
      if (record.start === start.checkpoint) first = checkpointOf(record);
      if (record.start === own) sawOwn = checkpointOf(record) !== null;
    },
  });
  const broken = (what: string): PgorbitError =>
    refusal(
      'wal-invalid',
      `the WAL in ${reader.walDir} can be read only to ${formatLsn(end)} (${stop ?? 'stopped'}), ${what}`,
    );
  const { redo } = first ?? { redo: null };
  if (redo !== start.redo)
    throw broken(
      `and there is no checkpoint at ${formatLsn(start.checkpoint)} with the redo point ${formatLsn(start.redo)}`,
    );
  if (!sawOwn)
    throw broken(`but this member had completed the checkpoint at ${control.checkpoint}`);
  if (end < parseLsn(control.minRecoveryPoint))
    throw broken(
      `but the files of this member may contain changes up to ${control.minRecoveryPoint}`,
    );
  for (const segment of await segmentsOn(reader)) {
    if (segment.start <= end) continue;
    const header = await readFirstHeader(join(reader.walDir, segment.name));
    if (header?.address === segment.start && header.long?.systemIdentifier === systemIdentifier)
      throw broken(`but continues in ${segment.name}, so that it is damaged in between`);
  }
  if (torn || !(first as unknown as CheckpointRecord).fullPageWrites) {
    throw refusal(
      'unsafe',
      `${reader.walDir} was written with full_page_writes off, so that torn pages cannot be repaired`,
    );
  }
  return { end, changed };
}
