/** Finds where exactly the WAL of a backup, or its last transaction, ends. */
import { formatLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { decodeRecord } from '../../wal/blocks.ts';
import { historyFileName, isAncestor, type TimelineHistory } from '../../wal/history.ts';
import { decodePageHeader, firstRecordOffset, WAL_PAGE } from '../../wal/page.ts';
import { endTimeAt, isTransactionEnd } from '../../wal/record.ts';
import { RecordWalker, type WalkedRecord } from '../../wal/walker.ts';
import { type Chain, type Segment, segmentsOf } from '../chain.ts';
import { generationIn } from '../incremental/lineage.ts';
import { damaged, ifDamaged } from '../info.ts';
import type { SystemFolder } from '../repository.ts';
import { PARTIAL } from './writer.ts';
import type { BackupInfo, Complete } from '../../contract/backups.ts';

/** A longer record than this many segments is not looked for. */
const MOST_SEGMENTS = 4;
/** The last transaction is looked for in this many segments. */
const MOST_SILENT = 16;

/**
 * The chain with the end of its last whole record, in place of the end of that record's segment. If a
 * gap begins with an incomplete segment, its records count, because a restore replays them.
 * @param seen results that are shared between the backups of one listing
 */
export async function withExactEnd(
  system: SystemFolder,
  info: BackupInfo,
  chain: Chain,
  seen: Map<string, Lsn | null> = new Map(),
): Promise<Chain> {
  const ends: Lsn[] = [parseLsn(info.stopLsn)];
  const endsInPartial = chain.runs.some(({ from, partial }) => partial && from === chain.end);
  const limit = chain.end + BigInt(endsInPartial ? info.segmentSize : 0);
  const last = segmentsOf(chain, { before: limit, last: MOST_SEGMENTS });
  for (const segment of last.toReversed()) {
    // A replica's backup ends within a segment, of which the archive may have more.
    for (const archived of new Set([true, segment.archived])) {
      const key = `${system.name} ${segment.name} ${archived || info.label}`;
      if (!seen.has(key)) {
        // Verification names the damage.
        const bytes = await readSegment(system, info, { ...segment, archived }).catch(
          ifDamaged(null),
        );
        seen.set(key, bytes && walk(bytes, segment.start, info, chain.history));
      }
      const end = seen.get(key) ?? null;
      if (end !== null) ends.push(end);
    }
    if (ends.length > 1) break;
  }
  const end = ends.reduce((a, b) => (a > b ? a : b));
  return end < limit ? { ...chain, end } : chain;
}

/**
 * The end of the last commit or abort that lies before `before`, or the end of the backup if that
 * is later. Throws PgorbitError `backup-damaged`.
 */
export async function endOfLastTransaction(
  system: SystemFolder,
  info: BackupInfo,
  chain: Chain,
  before: Lsn,
): Promise<Lsn> {
  let found = parseLsn(info.stopLsn);
  let next: Buffer = Buffer.alloc(0);
  for (const segment of segmentsOf(chain, { before }).toReversed()) {
    const bytes = await readAsReplayed(system, info, segment);
    if (bytes === null) throw damaged(`${system.path('wal', segment.name)} is missing`);
    // The last record may continue in the next segment.
    walk(Buffer.concat([bytes, next]), segment.start, info, chain.history, ({ head, end }) => {
      if (endsTransaction(head) && end <= before && end > found) found = end;
    });
    if (found > segment.start) break;
    next = bytes;
  }
  return found;
}

/**
 * The time of the last commit or abort that a replay of the chain finds, in milliseconds since 1970.
 * Null if its last segments have none.
 * @param seen results that are shared between the backups of one listing
 */
export async function lastTransactionTime(
  system: SystemFolder,
  info: BackupInfo,
  chain: Chain,
  seen: Map<string, number | null>,
): Promise<number | null> {
  // A restore also replays the incomplete segment with which a gap begins.
  const last = segmentsOf(chain, { before: chain.end + 1n, last: MOST_SILENT });
  const key = `${last[0]?.name} ${last.at(-1)?.name}`;
  if (seen.has(key)) return seen.get(key) ?? null;
  let found: number | null = null;
  let next: Buffer = Buffer.alloc(0);
  for (const segment of last.toReversed()) {
    // PostgreSQL prefers the archive's copy to that of the backup.
    const bytes =
      (await readSegment(system, info, { ...segment, archived: true }).catch(ifDamaged(null))) ??
      (await readSegment(system, info, segment).catch(ifDamaged(null))) ??
      Buffer.alloc(0);
    walk(Buffer.concat([bytes, next]), segment.start, info, chain.history, (record) => {
      if (endsTransaction(record.head)) found = Math.max(found ?? 0, timeOfEnd(record));
    });
    if (found !== null) break;
    next = bytes;
  }
  seen.set(key, found);
  return found;
}

export const endsTransaction = (head: Uint8Array): boolean =>
  isTransactionEnd(head[17]!, head[16]!);

/** Milliseconds since 1970. */
export function timeOfEnd(record: WalkedRecord): number {
  const { buffer, byteOffset } = record.head;
  return endTimeAt(new DataView(buffer, byteOffset), decodeRecord(record).dataAt);
}

export async function readSegment(
  system: SystemFolder,
  info: BackupInfo,
  { name, archived }: Segment,
): Promise<Buffer | null> {
  if (!archived)
    return generationIn(system.store, system.key('backups', info.label), info).get(
      `pg_wal/${name}`,
    );
  // The archiver may complete the segment meanwhile.
  return (await system.wal(name)) ?? (await system.wal(`${name}${PARTIAL}`)) ?? system.wal(name);
}

/** PostgreSQL prefers the archive's copy, which may have more than the backup's last segment. */
export const readAsReplayed: typeof readSegment = async (system, info, segment) =>
  (await readSegment(system, info, { ...segment, archived: true })) ??
  readSegment(system, info, segment);

/** Reads from the first record that begins in `written`. Returns the end of the last one, or null. */
export function walk(
  written: Buffer,
  start: Lsn,
  { segmentSize, systemIdentifier }: BackupInfo,
  history: TimelineHistory,
  onRecord?: (record: WalkedRecord) => void,
): Lsn | null {
  const bytes = Buffer.concat([written], Math.ceil(written.length / WAL_PAGE) * WAL_PAGE);
  for (let page = 0; page < bytes.length; page += WAL_PAGE) {
    const header = decodePageHeader(bytes, page);
    if (header.address !== start + BigInt(page)) return null;
    const offset = firstRecordOffset(header);
    if (offset >= WAL_PAGE) continue;
    const walker = new RecordWalker({
      start: header.address + BigInt(offset),
      segmentSize,
      ...(onRecord && { onRecord }),
      magic: header.magic,
      systemIdentifier: BigInt(systemIdentifier),
      timelines: new Set([history, ...history.parents].map(({ timeline }) => timeline)),
    });
    walker.feed(bytes.subarray(page));
    return walker.records === 0 ? null : walker.end;
  }
  return null;
}

/**
 * Says what is wrong if the newest files of the archive are gone, which no gap would show. `complete`
 * must have been read before the names in `chain`.
 */
export async function lostEnd(
  system: SystemFolder,
  chain: Chain,
  complete: Complete | null,
): Promise<string | null> {
  if (complete === null || chain.pruned || chain.missing.length > 0) return null;
  const { timeline } = complete;
  const lsn = parseLsn(complete.lsn);
  if (timeline > chain.history.timeline) {
    const history = system.key('wal', historyFileName(timeline));
    return (await system.store.stat(history)) === null
      ? `${system.store.path(history)} is missing: the WAL of timeline ${timeline} can't be replayed without it`
      : null;
  }
  return isAncestor(chain.history, { timeline, lsn }) && lsn > chain.end
    ? `${system.path('wal')} lacks its newest files: WAL was archived up to ${formatLsn(lsn)} on timeline ${timeline}`
    : null;
}
