/** Reads the archived WAL from the start of one backup, and finds the commits in it. */
import { setImmediate } from 'node:timers/promises';
import type { BackupInfo } from '../../contract/backups.ts';
import { fillFrom, withFile } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { timelineSpans } from '../../wal/history.ts';
import { PAGE_MAGIC, WAL_PAGE } from '../../wal/page.ts';
import { RecordWalker } from '../../wal/walker.ts';
import { readAsReplayed, readSegment } from '../archive/end.ts';
import { type Chain, type Segment, segmentsOf } from '../chain.ts';
import { decompress, isCompressed } from '../pack/zstd.ts';
import type { SystemFolder } from '../repository.ts';
import type { Search } from '../restore/locate.ts';
import { sumOf } from '../sums.ts';
import { loadCatalogs } from './catalogs/load.ts';
import { noteGap } from '../gaps.ts';
import { Follower, type Following } from './follower.ts';

/** A backup, and the WAL that follows it without a gap. */
export interface Leg {
  info: BackupInfo;
  chain: Chain;
}

export interface Pass extends Pick<Following, 'onCommit'> {
  leastRows: number;
  /** The positions of the first and the last commit that are wanted. */
  from?: Lsn | undefined;
  to?: Lsn | undefined;
}

const PIECE_BYTES = 1 << 20;

const unreadable = (what: string): PgorbitError =>
  new PgorbitError('backup-damaged', what, {
    hint: '`pgorbit backup verify` shows what is damaged; a --since after the next backup leaves this WAL out',
  });

/**
 * @returns the end of the last record
 * @throws `backup-damaged`, `wal-invalid`, LostTrack
 */
export async function readLeg(
  system: SystemFolder,
  leg: Leg,
  { from = 0n, to, leastRows, onCommit }: Pass,
  { signal, onProgress }: Search,
): Promise<Lsn> {
  const { info, chain } = leg;
  const until = to ?? chain.end;
  onProgress?.(`the catalogs of backup ${info.label}`);
  const follower: Follower = new Follower({
    onCommit,
    base: await loadCatalogs(system, info, signal),
    consistentAt: parseLsn(info.stopLsn),
    position: () => walker.last,
  });
  const walker = new RecordWalker({
    start: parseLsn(info.startLsn),
    segmentSize: info.segmentSize,
    magic: PAGE_MAGIC[info.major] ?? 0,
    systemIdentifier: BigInt(info.systemIdentifier),
    timelines: new Set(timelineSpans(chain.history).map(({ timeline }) => timeline)),
    onWhole: (view, at) => follower.take(view, at),
  });
  const segments = segmentsOf(chain, { before: chain.end });
  const total = segments.filter(({ start }) => start <= until).length;
  // One segment is fetched while the other is read. New memory for each would cost page faults.
  const rooms = [0, 1].map(() => Buffer.allocUnsafeSlow(info.segmentSize));
  const fetch = (i: number): Promise<Fetched> | null => {
    if (i >= segments.length) return null;
    const fetching = fetchSegment(
      system,
      info,
      segments[i]!,
      i + 1 === segments.length,
      rooms[i % 2]!,
    );
    fetching.catch(() => {});
    return fetching;
  };
  let next = fetch(0);
  for (let i = 0; next !== null && walker.end <= until; i++) {
    signal.throwIfAborted();
    onProgress?.(`${i} of ${total} segments after backup ${info.label}`);
    const { bytes, sum } = await next;
    next = fetch(i + 1);
    const { name, start } = segments[i]!;
    if (sum !== undefined && sum !== sumOf(bytes)) {
      noteGap({ ...info, segment: name });
      throw unreadable(`${system.path('wal', name)} was changed: its checksum does not match`);
    }
    walker.trusts = sum !== undefined;
    for (
      let at = Number(walker.nextPage - start);
      at < bytes.length && walker.end <= until;
      at += PIECE_BYTES
    ) {
      if (start + BigInt(at + PIECE_BYTES) > from) follower.leastRows = leastRows;
      if (!walker.feed(bytes.subarray(at, at + PIECE_BYTES))) break;
      // Lets the next segment's requests go on.
      await setImmediate();
    }
    walker.skipToSegment();
    const isWhole = walker.nextPage === start + BigInt(info.segmentSize);
    if (!isWhole && walker.end <= until && (next !== null || walker.trusts))
      throw unreadable(
        `${system.path('wal', name)} has no valid WAL after ${formatLsn(walker.end)}`,
      );
  }
  return walker.end;
}

interface Fetched {
  /** Whole pages. */
  bytes: Buffer;
  /** The checksum of a complete segment. */
  sum: string | undefined;
}

async function fetchSegment(
  system: SystemFolder,
  info: BackupInfo,
  segment: Segment,
  isLast: boolean,
  room: Buffer,
): Promise<Fetched> {
  const { name, archived, partial } = segment;
  const isComplete = archived && !partial;
  const [direct, sum] = isComplete
    ? await Promise.all([readInto(room, system, name), system.store.get(system.key('sums', name))])
    : [];
  const bytes = direct ?? (await (isLast ? readAsReplayed : readSegment)(system, info, segment));
  if (bytes === null) throw unreadable(`${system.path('wal', name)} is missing`);
  const length = Math.ceil(bytes.length / WAL_PAGE) * WAL_PAGE;
  return {
    bytes: length === bytes.length ? bytes : Buffer.concat([bytes], length),
    sum: sum?.toString('latin1').trim(),
  };
}

/** Null unless the segment is in a folder, and is plain or only compressed. */
async function readInto(room: Buffer, system: SystemFolder, name: string): Promise<Buffer | null> {
  const { store } = system;
  const path = store.encryption === undefined ? store.local(system.key('wal', name)) : null;
  if (path === null) return null;
  try {
    const { length: bytesRead } = await withFile(path, 'r', (file) => fillFrom(file, room));
    if (isCompressed(room)) return decompress(Buffer.from(room.subarray(0, bytesRead)), room);
    return bytesRead === room.length ? room : null;
  } catch {
    // The store's own way of reading explains what is wrong.
    return null;
  }
}
