/**
 * A member's promise in an election to ignore all earlier terms. It is stored in a small durable
 * file outside its data directory, which is kept when the member is reinitialized.
 */
import { join } from 'node:path';
import { readText, writeDurably } from '../../system/durable.ts';
import type { PromisedPosition } from '../../model/record.ts';
import { PgorbitError } from '../../system/errors.ts';

export interface PromiseFile {
  /** The member no longer acknowledges WAL, or obeys orders, of a lower term. */
  term: number;
  /**
   * The member's WAL position, read after the member could no longer send such acknowledgements.
   * Null until it has been read.
   */
  position: PromisedPosition | null;
}

export const promiseFile = (homeDir: string): string => join(homeDir, 'promised.json');

/**
 * @throws `state-corrupt` if the file is damaged. Other members rely on the promise, so the agent
 * must not continue as if there were none.
 */
export async function readPromise(homeDir: string): Promise<PromiseFile> {
  const text = await readText(promiseFile(homeDir));
  if (text === null) return { term: 0, position: null };
  try {
    const { term, position } = JSON.parse(text) as PromiseFile;
    if (Number.isSafeInteger(term)) return { term, position: position ?? null };
  } catch {
    // Fall through to the error below. The file is replaced atomically, so invalid JSON is damage.
  }
  throw new PgorbitError(
    'state-corrupt',
    `${promiseFile(homeDir)} is damaged: what this member has promised is not known`,
    { hint: 'remove the member and add it again' },
  );
}

export async function savePromise(homeDir: string, promise: PromiseFile): Promise<void> {
  await writeDurably(promiseFile(homeDir), `${JSON.stringify(promise)}\n`);
}
