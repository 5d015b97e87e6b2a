/** Finds the statements in the messages that a client sends together. */
import { USER_OID } from '../sql/code-query.ts';
import { traitsAt } from '../sql/statement.ts';
import type { Traits } from '../sql/traits.ts';

const HEAD = 5;
const STATEMENT = 'S'.charCodeAt(0);
/** The maximum number of statements to examine. A longer pipeline runs on the primary. */
const MOST = 100;

/** The messages up to the next ReadyForQuery. */
export interface Request {
  /** The statements that it runs, or else those that it parses or describes, as far as known. */
  statements: Traits[];
  /** Null if the messages have not all arrived, or their statements can't all be known. */
  bytes: Buffer | null;
}

/** @param prepared knows the statements that were prepared earlier */
export function requestAt(
  bytes: Buffer,
  first: number,
  prepared: { traitsOf(name: string): Traits | undefined },
  hasNonstandardBackslash: boolean,
): Request {
  const found: Traits[] = [];
  let parsed: Map<string, Traits> | undefined;
  const mentioned: Traits[] = [];
  const endingAt = (end: number | null): Request => ({
    statements: found.length > 0 ? found : mentioned,
    bytes: end === null ? null : part(bytes, first, end),
  });
  for (let at = first; bytes.length - at >= HEAD && found.length <= MOST;) {
    const end = at + 1 + bytes.readInt32BE(at + 1);
    if (end <= at + 4 || end > bytes.length) break;
    const body = at + HEAD;
    const type = String.fromCharCode(bytes[at]!);
    if (type === 'S') return endingAt(end);
    if (type === 'Q') {
      found.push(traitsAt(bytes, body, end - 1, hasNonstandardBackslash));
      return endingAt(at === first ? end : null);
    }
    if (type === 'P') {
      const text = endOfName(bytes, body, end) + 1;
      const traits = traitsAt(bytes, text, bytes.indexOf(0, text), hasNonstandardBackslash);
      (parsed ??= new Map()).set(nameAt(bytes, body, end), traits);
      mentioned.push(traits);
    } else if (type === 'B') {
      const name = boundAt(bytes, at, end);
      const traits = parsed?.get(name) ?? prepared.traitsOf(name);
      if (traits === undefined) break;
      found.push(traits);
    } else if (type === 'D' && bytes[body] === STATEMENT) {
      const traits = prepared.traitsOf(nameAt(bytes, body + 1, end));
      if (traits !== undefined) mentioned.push(traits);
    } else if (!'DECH'.includes(type)) break;
    at = end;
  }
  return endingAt(null);
}

/** The name of the statement in the Bind message from `at` to `end`. */
export const boundAt = (bytes: Buffer, at: number, end: number): string =>
  nameAt(bytes, endOfName(bytes, at + HEAD, end) + 1, end);

export const NOTHING = Buffer.alloc(0);
/** How much of a Bind, Describe, Execute or Close message is awaited in order to read the names in it. */
const NAMES_BYTES = 1024;
/** A longer statement is not read, which ties the session to its server connection. */
const READ_BYTES = 16 * 1024 * 1024;
/** How many bytes of a message must have arrived before it is forwarded. */
export function neededOf(type: string): number {
  if (type === 'Q' || type === 'P') return READ_BYTES;
  return type === 'B' || type === 'D' || type === 'E' || type === 'C' ? NAMES_BYTES : 0;
}

/** Like subarray(), but avoids the cost of a new object for an empty or complete range. */
export function part(bytes: Buffer, from: number, end: number): Buffer {
  if (from >= end) return NOTHING;
  return from === 0 && end === bytes.length ? bytes : bytes.subarray(from, end);
}

/** The position of a name's terminating zero byte, or else the end of the message so far. */
export function endOfName(bytes: Buffer, from: number, end: number): number {
  const limit = Math.min(end, bytes.length);
  while (from < limit && bytes[from] !== 0) from += 1;
  return from;
}

/** PostgreSQL compares only this many bytes of the name of a statement or a portal. */
const NAME_BYTES = 63;
/** Names by their hashes. Comparing is much faster than making a string. */
const RECENT_NAMES = Array<string>(1024).fill('');

/** The name that begins at `from`, in a message that ends at `end`, with a character for each byte. */
export function nameAt(bytes: Buffer, from: number, end: number): string {
  if (bytes[from] === 0) return '';
  const stop = endOfName(bytes, from, Math.min(end, from + NAME_BYTES));
  let hash = 0;
  for (let i = from; i < stop; i += 1) hash = (hash * 31 + bytes[i]!) & (RECENT_NAMES.length - 1);
  const recent = RECENT_NAMES[hash]!;
  let isSame = recent.length === stop - from;
  for (let i = from; isSame && i < stop; i += 1) isSame = recent.charCodeAt(i - from) === bytes[i];
  return isSame ? recent : (RECENT_NAMES[hash] = bytes.toString('latin1', from, stop));
}

/** A name from an SQL statement, in the form of nameAt(). */
export const nameOf = (text: string): string => nameAt(Buffer.from(text), 0, NAME_BYTES);

const [BIND, DESCRIBE] = ['B'.charCodeAt(0), 'D'.charCodeAt(0)];
/** Unlike readUInt16BE(), this does not throw if the message is malformed. */
const uint16At = (bytes: Buffer, at: number): number => (bytes[at]! << 8) | bytes[at + 1]!;

/** Where the parameter types of the Parse message at `at` begin. */
export const typesAt = (bytes: Buffer, at: number): number =>
  bytes.indexOf(0, bytes.indexOf(0, at + HEAD) + 1) + 1;

/** The user-defined ones among the parameter types of the Parse message from `at` to `end`. */
export function userTypesAt(bytes: Buffer, at: number, end: number): number[] {
  const oids: number[] = [];
  if (end > bytes.length) return oids;
  const count = typesAt(bytes, at);
  const last = Math.min(end - 4, count - 2 + 4 * uint16At(bytes, count));
  for (let next = count + 2; next <= last; next += 4) {
    const oid = bytes.readUInt32BE(next);
    if (oid >= USER_OID && !oids.includes(oid) && oids.push(oid) === MOST) break;
  }
  return oids;
}

/**
 * Whether the client's own messages after the Parse from `at` to `end` reveal all that it relies
 * on. That is so if it describes the statement. It is also so for the usual way to run a statement
 * once: it is unnamed, its portal is described, and each binary parameter has a declared type.
 */
export function describesItself(bytes: Buffer, at: number, end: number, name: string): boolean {
  if (bytes.length - end <= HEAD + 1) return false;
  const next = end + 1 + bytes.readInt32BE(end + 1);
  if (bytes[end] === DESCRIBE)
    return bytes[end + HEAD] === STATEMENT && nameAt(bytes, end + HEAD + 1, next) === name;
  if (name !== '' || bytes[end] !== BIND || bytes[next] !== DESCRIBE) return false;
  const formats = endOfName(bytes, endOfName(bytes, end + HEAD, next) + 1, next) + 1;
  const count = uint16At(bytes, formats);
  if (count === 0) return true;
  const types = typesAt(bytes, at);
  for (let i = uint16At(bytes, formats + 2 + 2 * count) - 1; i >= 0; i -= 1) {
    const isBinary = uint16At(bytes, formats + 2 + (count === 1 ? 0 : 2 * i)) !== 0;
    const type = uint16At(bytes, types + 2 + 4 * i) | uint16At(bytes, types + 4 + 4 * i);
    if (isBinary && (i >= uint16At(bytes, types) || type === 0)) return false;
  }
  return true;
}
