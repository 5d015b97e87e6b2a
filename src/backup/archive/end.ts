/** Finds where exactly the WAL of a backup ends, and whether the archive once went further. */
import { formatLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { historyFileName, isAncestor, type TimelineHistory } from '../../wal/history.ts';
import { decodePageHeader, firstRecordOffset, WAL_PAGE } from '../../wal/page.ts';
import { RecordWalker } from '../../wal/walker.ts';
import type { Chain } from '../chain.ts';
import { generationIn } from '../incremental/lineage.ts';
import { ifDamaged } from '../info.ts';
import type { SystemFolder } from '../repository.ts';
import { PARTIAL } from './writer.ts';
import type { BackupInfo, Complete } from '../../contract/backups.ts';

/** A longer record than this many segments is not looked for. */
const MOST_SEGMENTS = 4;

/**
 * The chain with the end of its last whole record, in place of the end of that record's segment.
 * @param seen results that are shared between the backups of one listing
 */
export async function withExactEnd(
  system: SystemFolder,
  info: BackupInfo,
  chain: Chain,
  seen: Map<string, Lsn | null> = new Map(),
): Promise<Chain> {
  const own = generationIn(system.store, system.key('backups', info.label), info);
  const read = async ({ name, archived }: Chain['segments'][number]): Promise<Buffer | null> =>
    archived
      ? // The archiver may have completed the segment meanwhile.
        ((await system.wal(`${name}${PARTIAL}`)) ?? (await system.wal(name)))
      : own.get(`pg_wal/${name}`);
  const ends: Lsn[] = [parseLsn(info.stopLsn)];
  const last = chain.segments.filter(({ start }) => start < chain.end).slice(-MOST_SEGMENTS);
  for (const segment of last.toReversed()) {
    const key = `${system.name} ${segment.name} ${segment.archived || info.label}`;
    if (!seen.has(key)) {
      // Verification names the damage.
      const bytes = await read(segment).catch(ifDamaged(null));
      seen.set(key, bytes && endIn(bytes, segment.start, info, chain.history));
    }
    const end = seen.get(key) ?? null;
    if (end === null) continue;
    ends.push(end);
    break;
  }
  const end = ends.reduce((a, b) => (a > b ? a : b));
  return end < chain.end ? { ...chain, end } : chain;
}

/** The end of the last valid record that lies wholly in a segment, or null. Pure. */
function endIn(
  written: Buffer,
  start: Lsn,
  { segmentSize, systemIdentifier }: BackupInfo,
  history: TimelineHistory,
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
