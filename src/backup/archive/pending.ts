/**
 * Segments that are uploaded at the same time arrive in any order. Before one may overtake another,
 * the archiver leaves the mark `pending/SEGMENT` for the other, and it removes the mark when that
 * segment is stored. For readers, and for the next archiver, the archive ends before the first
 * marked segment that is missing, exactly as if the later ones had not been uploaded yet.
 */
import type { Store } from '../store.ts';

export const PENDING = 'pending';
/** An upload begins only when the segment this far before it is stored. */
export const MOST_UPLOADS = 8;
/** A segment that lies before this many files of its timeline is lost, whatever its mark says. */
const NEWEST = 2 * MOST_UPLOADS;

const SEGMENT = /^([0-9A-F]{8})[0-9A-F]{16}(\.partial)?$/;

/** The segments that have a mark. `folder` is that of the database system. */
export async function readPending(store: Store, folder: string): Promise<string[]> {
  const marks: string[] = [];
  for await (const name of store.names(`${folder}/${PENDING}`)) marks.push(name);
  return marks.sort();
}

/** The names of the archived files that count, in any order, with bounded memory. */
export async function* settledNames(store: Store, folder: string): AsyncIterable<string> {
  const newest = new Map<string, string[]>();
  for await (const name of store.names(`${folder}/wal`)) {
    const timeline = SEGMENT.exec(name)?.[1];
    if (timeline === undefined) {
      yield name;
      continue;
    }
    const names = newest.get(timeline) ?? [];
    newest.set(timeline, names);
    names.splice(names.findLastIndex((one) => one < name) + 1, 0, name);
    if (names.length > NEWEST) yield names.shift()!;
  }
  // The marks are read last. A segment that the list lacks then has its mark, or is stored by now.
  const marks = newest.size === 0 ? [] : await readPending(store, folder);
  for (const names of newest.values()) yield* beforePending(names, marks);
}

/**
 * Nothing overtakes the first segment of a timeline, so a mark before all names is left over from a
 * segment that retention has removed. Pure.
 * @param names the newest ones of one timeline, sorted
 */
function beforePending(names: readonly string[], marks: readonly string[]): readonly string[] {
  const open = marks.find((mark) => `${mark}.partial` >= names[0]! && !names.includes(mark));
  return open === undefined ? names : names.filter((name) => name <= `${open}.partial`);
}
