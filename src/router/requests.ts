/** Finds the statements in the messages that a client sends together. */
import { PARSED_BYTES, traitsOf, type Traits } from './statement.ts';

const HEAD = 5;
const STATEMENT = 'S'.charCodeAt(0);
/** The beginning of this many statements is looked at; a longer pipeline runs on the primary. */
const MOST = 100;

/**
 * Returns the traits of all statements up to the next ReadyForQuery, or null if they have not all
 * arrived, or can't be known.
 * @param bytes begins with a message
 * @param prepared the traits of a statement that was prepared earlier
 */
export function statementsIn(
  bytes: Buffer,
  prepared: (name: string) => Traits | undefined,
): Traits[] | null {
  const found: Traits[] = [];
  const parsed = new Map<string, Traits>();
  /** Statements that are prepared or described: best where they will run. */
  const mentioned: Traits[] = [];
  for (let at = 0; bytes.length - at >= HEAD && found.length <= MOST;) {
    const end = at + 1 + bytes.readInt32BE(at + 1);
    if (end <= at + 4 || end > bytes.length) return null;
    const body = bytes.subarray(at + HEAD, end);
    const first = body.indexOf(0);
    switch (String.fromCharCode(bytes[at]!)) {
      case 'Q':
        return at === 0 ? [traitsOf(textIn(body, 0, body.length - 1))] : null;
      case 'P': {
        const traits = traitsOf(textIn(body, first + 1, body.indexOf(0, first + 1)));
        parsed.set(body.toString('utf8', 0, first), traits);
        mentioned.push(traits);
        break;
      }
      case 'B': {
        const name = body.toString('utf8', first + 1, body.indexOf(0, first + 1));
        const traits = parsed.get(name) ?? prepared(name);
        if (traits === undefined) return null;
        found.push(traits);
        break;
      }
      case 'S':
        return found.length > 0 ? found : mentioned;
      case 'D': {
        const traits =
          body[0] === STATEMENT ? prepared(body.toString('utf8', 1, first)) : undefined;
        if (traits !== undefined) mentioned.push(traits);
        break;
      }
      case 'E':
      case 'C':
      case 'H':
        break;
      default:
        return null;
    }
    at = end;
  }
  return null;
}

export const NOTHING = Buffer.alloc(0);
/** Portals and statements with longer names are refused. Bytes. */
const NAMES_BYTES = 1024;
/** A longer Parse message is not kept, so the session can't leave its server connection. Bytes. */
const KEPT_PARSE_BYTES = 16 * 1024 * 1024;
/** How much of a message has to be there before it is forwarded, bytes. */
export function neededOf(type: string): number {
  if (type === 'Q') return PARSED_BYTES;
  if (type === 'P') return KEPT_PARSE_BYTES;
  return type === 'B' || type === 'D' || type === 'C' ? NAMES_BYTES : 0;
}

/** Like subarray(), which takes noticeable time, but without a new object in the usual cases. */
export function part(bytes: Buffer, from: number, end: number): Buffer {
  if (from >= end) return NOTHING;
  return from === 0 && end === bytes.length ? bytes : bytes.subarray(from, end);
}

/** The position of the zero byte after a name, or else the end of what there is of the message. */
export function endOfName(bytes: Buffer, from: number, end: number): number {
  const limit = Math.min(end, bytes.length);
  while (from < limit && bytes[from] !== 0) from += 1;
  return from;
}

/** The text of a statement; null if it is too long to be parsed, or has not arrived completely. */
export const textIn = (bytes: Buffer, from: number, end: number): string | null =>
  end < from || end >= bytes.length || end - from > PARSED_BYTES
    ? null
    : bytes.toString('utf8', from, end);
