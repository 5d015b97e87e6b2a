/**
 * The marks of a sharded cluster, in the folder of its gtm. Each is a moment to which all groups can be
 * restored together, once their WAL is archived. A file has the marks of some minutes, and is named
 * after the first one.
 */
import { MARKS, type Mark } from '../contract/backups.ts';
import type { SystemFolder } from './repository.ts';

const FOLDER = 'marks';
const MARKS_IN_FILE = 120;

/** Never changes a file that another writer has begun. */
export class MarkWriter {
  readonly #system: SystemFolder;
  #marks: Mark[] = [];

  constructor(system: SystemFolder) {
    this.#system = system;
  }

  async add(mark: Mark): Promise<void> {
    const last = this.#marks.at(-1);
    const isNext = this.#marks.length < MARKS_IN_FILE && mark.at > (last?.at ?? 0);
    const marks = (this.#marks = [...(isNext ? this.#marks : []), mark]);
    const file = this.#system.key(FOLDER, `${marks[0]!.at}.json`);
    await this.#system.store.put(file, Buffer.from(`${JSON.stringify({ format: 1, marks })}\n`));
  }
}

/** The time with which each file begins, from new to old. */
async function filesOf(system: SystemFolder): Promise<number[]> {
  const times: number[] = [];
  for await (const name of system.store.names(system.key(FOLDER)))
    if (/^\d+\.json$/.test(name)) times.push(Number.parseInt(name));
  return times.sort((a, b) => b - a);
}

export const hasMarks = async (system: SystemFolder): Promise<boolean> =>
  (await filesOf(system)).length > 0;

/** The marks up to a time, from new to old. Throws PgorbitError `backup-damaged`. */
export async function* marksUpTo(system: SystemFolder, ms: number): AsyncGenerator<Mark> {
  for (const time of await filesOf(system)) {
    const file = time <= ms ? await system.document(MARKS, FOLDER, `${time}.json`) : null;
    yield* (file?.marks ?? []).filter(({ at }) => at <= ms).toReversed();
  }
}

/** Removes the files that have only marks from before this time. */
export async function removeMarks(system: SystemFolder, ms: number): Promise<void> {
  for (const time of (await filesOf(system)).filter((one) => one < ms).slice(1))
    await system.store.delete(system.key(FOLDER, `${time}.json`));
}
