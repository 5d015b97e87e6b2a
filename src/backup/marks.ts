/**
 * The marks of a sharded cluster, in the folder of its gtm. Each is a moment to which all groups can be
 * restored together, once their WAL is archived. A file has the marks of some minutes, and is named
 * after the first one. A barrier has a file of its own, whose name also has a hash of the barrier's.
 */
import { hash } from 'node:crypto';
import { MARKS, type Mark } from '../contract/backups.ts';
import type { SystemFolder } from './repository.ts';

const FOLDER = 'marks';
const MARKS_IN_FILE = 120;

/** Never changes a file that another writer has begun. */
export class MarkWriter {
  readonly #system: SystemFolder;
  #marks: Mark[] = [];
  /** The files of barriers that an earlier writer has stored. */
  #barriers: Set<string> | undefined;

  constructor(system: SystemFolder) {
    this.#system = system;
  }

  async add(mark: Mark): Promise<void> {
    const last = this.#marks.at(-1);
    const isNext = this.#marks.length < MARKS_IN_FILE && mark.at > (last?.at ?? 0);
    const marks = (this.#marks = [...(isNext ? this.#marks : []), mark]);
    await this.#put(`${marks[0]!.at}.json`, marks);
  }

  async addBarrier(mark: Mark, barrier: string): Promise<void> {
    const file = `${mark.at}${suffixOf(barrier)}`;
    this.#barriers ??= new Set(await barrierFiles(this.#system));
    if (!this.#barriers.has(file)) await this.#put(file, [{ ...mark, barrier }]);
  }

  #put(file: string, marks: readonly Mark[]): Promise<void> {
    const text = `${JSON.stringify({ format: 1, marks })}\n`;
    return this.#system.store.put(this.#system.key(FOLDER, file), Buffer.from(text));
  }
}

const suffixOf = (barrier: string): string => `-${hash('sha256', barrier).slice(0, 32)}.json`;

/** From new to old. */
async function barrierFiles(system: SystemFolder): Promise<string[]> {
  const files: string[] = [];
  for await (const name of system.store.names(system.key(FOLDER)))
    if (/^\d+-[\da-f]+\.json$/.test(name)) files.push(name);
  return files.sort((a, b) => Number.parseInt(b) - Number.parseInt(a));
}

/** The last barrier of this name, or null. Throws PgorbitError `backup-damaged`. */
export async function findBarrier(system: SystemFolder, barrier: string): Promise<Mark | null> {
  const file = (await barrierFiles(system)).find((name) => name.endsWith(suffixOf(barrier)));
  if (file === undefined) return null;
  return (await system.document(MARKS, FOLDER, file))?.marks[0] ?? null;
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

/** The time of the first mark after `ms`, or null. Throws PgorbitError `backup-damaged`. */
export async function firstMarkAfter(system: SystemFolder, ms: number): Promise<number | null> {
  const files = await filesOf(system);
  const begun = files.find((time) => time <= ms);
  const file = begun === undefined ? null : await system.document(MARKS, FOLDER, `${begun}.json`);
  return file?.marks.find(({ at }) => at > ms)?.at ?? files.findLast((time) => time > ms) ?? null;
}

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
  for (const file of await barrierFiles(system))
    if (Number.parseInt(file) < ms) await system.store.delete(system.key(FOLDER, file));
}
