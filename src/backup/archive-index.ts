/** The names in a WAL archive, arranged so that a chain need not visit each of its segments. Pure. */
import { compareLsn, type Lsn, parseSegmentName } from '../system/lsn.ts';
import { segmentTimeline } from '../wal/files.ts';
import type { TimelineHistory } from '../wal/history.ts';

/** What an archive has of one history. */
export interface ArchivedLine {
  /** The start of its last segment, complete or not; 0 if there is none. */
  last: Lsn;
  /** Its stretches of complete segments that retention has not given up, in order. */
  stretches: { from: Lsn; to: Lsn }[];
}

export class ArchiveIndex {
  /** For each timeline, the position before which retention has removed its archived WAL. */
  readonly horizon: ReadonlyMap<number, Lsn>;
  readonly #names: Set<string>;
  readonly #lines = new Map<string, ArchivedLine>();

  /** @param names those of the archived files, including `.partial` and `.history` files */
  constructor(names: Iterable<string>, horizon: ReadonlyMap<number, Lsn> = new Map()) {
    this.#names = new Set(names);
    this.horizon = horizon;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  add(name: string): void {
    this.#names.add(name);
    this.#lines.clear();
  }

  lineOf(history: TimelineHistory, segmentSize: number): ArchivedLine {
    const forks = history.parents.map(({ timeline, switchpoint }) => `${timeline}@${switchpoint}`);
    const key = [segmentSize, history.timeline, ...forks].join();
    const line = this.#lines.get(key) ?? this.#arrange(history, segmentSize);
    this.#lines.set(key, line);
    return line;
  }

  #arrange(history: TimelineHistory, size: number): ArchivedLine {
    const line: ArchivedLine = { last: 0n, stretches: [] };
    const starts: Lsn[] = [];
    for (const name of this.#names) {
      const whole = name.replace(/\.partial$/, '');
      const start = startIn(history, whole, size);
      if (start === null) continue;
      if (start > line.last) line.last = start;
      const horizon = this.horizon.get(segmentTimeline(history, start, size)) ?? 0n;
      if (whole === name && start >= horizon) starts.push(start);
    }
    for (const start of starts.sort(compareLsn)) {
      const [before, to] = [line.stretches.at(-1), start + BigInt(size)];
      if (before?.to === start) before.to = to;
      else line.stretches.push({ from: start, to });
    }
    return line;
  }
}

/** Where the segment with this name begins; null unless a replay of `history` would read it. */
export function startIn(history: TimelineHistory, name: string, size: number): Lsn | null {
  const id = parseSegmentName(name, size);
  return id !== null && id.timeline === segmentTimeline(history, id.start, size) ? id.start : null;
}
