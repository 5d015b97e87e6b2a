/** Finds differences between the primary and its copies. */
import { sleep } from '../src/system/lifecycle.ts';
import { formatLsn, minLsn, segmentEnd, type Lsn } from '../src/system/lsn.ts';
import { readHistory, SegmentReader } from '../src/wal/files.ts';

const SEGMENT_SIZE = 16 * 1024 ** 2;
const RETRY_MS = 200;

/**
 * Repeats `compare` until it finds no difference, and returns the last one after `withinMs`. An
 * error counts as a difference.
 */
export async function lastingDifference(
  withinMs: number,
  compare: () => Promise<string | null>,
): Promise<string | null> {
  const end = performance.now() + withinMs;
  for (;;) {
    const difference = await compare().catch(String);
    if (difference === null || performance.now() >= end) return difference;
    await sleep(RETRY_MS);
  }
}

/**
 * Compares the WAL in two folders byte for byte, along the history of `timeline`. Segments before
 * the last one are left out if one side has deleted them.
 */
export async function walDifference(
  original: string,
  copy: string,
  { timeline, from, to }: { timeline: number; from: Lsn; to: Lsn },
): Promise<string | null> {
  const history = await readHistory(original, timeline);
  const read = async (folder: string, start: Lsn, end: Lsn): Promise<Buffer | null> => {
    const reader = new SegmentReader(folder, history, SEGMENT_SIZE);
    const bytes = Buffer.alloc(Number(end - start));
    const length = await reader.read(start, bytes).finally(() => reader.close());
    return length === null ? null : bytes.subarray(0, length);
  };
  if (to <= from) return `the WAL ends at ${formatLsn(to)}, not after ${formatLsn(from)}`;
  for (let start = from; start < to; start = segmentEnd(start, SEGMENT_SIZE)) {
    const end = minLsn(to, segmentEnd(start, SEGMENT_SIZE));
    const [wanted, found] = [await read(original, start, end), await read(copy, start, end)];
    if (wanted === null || found === null) {
      if (end === to) return `the WAL before ${formatLsn(to)} is missing`;
    } else if (!wanted.equals(found)) {
      const offset = wanted.findIndex((byte, i) => byte !== found[i]);
      return `its WAL differs at ${formatLsn(start + BigInt(offset))}`;
    }
  }
  return null;
}
