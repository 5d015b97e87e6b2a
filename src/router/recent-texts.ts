/**
 * Decodes texts that come again and again, such as the names of prepared statements. Comparing a few
 * bytes takes less time than toString(), and a Map finds a string faster that it has seen before.
 */

/** Longer texts are not kept. */
export const RECENT_BYTES = 1024;
/** A power of two. */
const SLOTS = 1024;
const recent = Array.from({ length: SLOTS }, () => '');

/** Returns the same as `bytes.toString('utf8', from, end)`. */
export function recentText(bytes: Buffer, from: number, end: number): string {
  const length = end - from;
  if (length <= 0) return '';
  if (length > RECENT_BYTES) return bytes.toString('utf8', from, end);
  let hash = 0;
  for (let at = from; at < end; at += 1) hash = (Math.imul(hash, 31) + bytes[at]!) | 0;
  const slot = hash & (SLOTS - 1);
  const kept = recent[slot]!;
  let equal = 0;
  if (kept.length === length)
    while (equal < length && kept.charCodeAt(equal) === bytes[from + equal]) equal += 1;
  if (equal === length) return kept;
  const text = bytes.toString('utf8', from, end);
  // Characters of several bytes can't be compared like this.
  if (text.length === length) recent[slot] = text;
  return text;
}
