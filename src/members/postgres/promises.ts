/**
 * A member's promise in an election to ignore all earlier terms. It is stored in a small durable
 * file outside its data directory, which is kept when the member is reinitialized.
 */
import { join } from 'node:path';
import { readText, writeDurably } from '../../system/durable.ts';
import { PROMISE, type PromiseFile } from '../../contract/member-files.ts';
import { decodeText } from '../../contract/format.ts';

export const promiseFile = (homeDir: string): string => join(homeDir, 'promised.json');

/**
 * @throws `state-corrupt` if the file is damaged. Other members rely on the promise, so the agent
 * must not continue as if there were none.
 */
export async function readPromise(homeDir: string): Promise<PromiseFile> {
  const text = await readText(promiseFile(homeDir));
  return text === null
    ? { term: 0, position: null }
    : decodeText(PROMISE, text, promiseFile(homeDir));
}

export async function savePromise(homeDir: string, promise: PromiseFile): Promise<void> {
  await writeDurably(promiseFile(homeDir), `${JSON.stringify(promise)}\n`);
}
