/**
 * The fence mark is a file in a member's folder. It records the term (the number of the promotion)
 * in which another member took over from this one. PostgreSQL is never again started in this folder
 * as a primary of that term or an earlier one.
 */
import { join } from 'node:path';
import { readText, writeDurably } from '../system/durable.ts';
import { PgorbitError } from '../system/errors.ts';
import { decodeText } from '../contract/format.ts';
import { FENCE_MARK } from '../contract/member-files.ts';

export const FENCE_FILE = 'fenced';

/**
 * Marks the folder as fenced by `term`. The term in the mark never decreases, and the mark is never
 * removed: only a new clone replaces the folder.
 */
export async function setFenced(dir: string, term: number): Promise<void> {
  const before = await readFenced(dir);
  if (before !== null && before >= term) return;
  await writeDurably(join(dir, FENCE_FILE), `${JSON.stringify({ term })}\n`, { mode: 0o644 });
}

/**
 * The term that fenced the folder, or null. A mark that cannot be read counts as the highest
 * possible term, so that PostgreSQL stays down in case of doubt.
 */
export async function readFenced(dir: string): Promise<number | null> {
  const text = await readText(join(dir, FENCE_FILE));
  return text === null ? null : parseFence(text);
}

/**
 * A fenced folder may be started as a standby, never as a primary of the term that fenced it or of
 * an earlier one.
 *
 * @param term the term in which the server was ordered to start. A promotion in a later term may
 * have fenced the folder since then.
 * @throws `fenced`
 */
export async function refuseFenced(
  dir: string,
  term: number,
  read: typeof readFenced = readFenced,
): Promise<void> {
  const fenced = await read(dir);
  if (fenced === null || fenced < term) return;
  throw new PgorbitError(
    'fenced',
    `${dir} was fenced in term ${fenced} and may not accept writes in term ${term}`,
  );
}

function parseFence(text: string): number {
  try {
    return decodeText(FENCE_MARK, text, FENCE_FILE).term;
  } catch {
    return Number.MAX_SAFE_INTEGER;
  }
}
