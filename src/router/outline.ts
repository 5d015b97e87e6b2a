/**
 * Recognizes a short statement by its outline, which is its text without numbers and the contents of
 * strings. This does the work of shapeOf() on the bytes of a message, and allocates nothing.
 */
import { RECENT_BYTES, recentText } from './recent-texts.ts';
import { hasPlainLiterals, PARSED_BYTES, traitsOf, type Traits } from './statement.ts';

const KEPT_OUTLINES = 2_000;
/** Null stands for an outline that does not decide the traits. */
const known = new Map<string, Traits | null>();

/** Returns the traits of the statement from `from` to `end`, which may not have arrived completely. */
export function traitsAt(bytes: Buffer, from: number, end: number): Traits {
  if (end < from || end >= bytes.length || end - from > PARSED_BYTES) return traitsOf(null);
  const outline = end - from <= RECENT_BYTES ? outlineOf(bytes, from, end) : null;
  let traits = outline === null ? null : known.get(outline);
  if (outline !== null && traits === undefined) {
    traits = hasPlainLiterals(outline) ? traitsOf(outline) : null;
    if (known.size >= KEPT_OUTLINES) known.clear();
    known.set(outline, traits);
  }
  return traits ?? traitsOf(bytes.toString('utf8', from, end));
}

const [QUOTE, DOUBLE_QUOTE, BACKSLASH, ZERO, NINE] = [0x27, 0x22, 0x5c, 0x30, 0x39];
/** The bytes after which a digit is a part of a name or of a parameter. */
const IN_WORD = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(/[\w$\u0080-\u00ff]/.test(String.fromCharCode(byte))),
);
const OUTLINE = Buffer.alloc(RECENT_BYTES);

/** Null if a backslash makes it uncertain where a string ends. */
function outlineOf(bytes: Buffer, from: number, end: number): string | null {
  let length = 0;
  let openQuote = 0;
  let previous = 0;
  for (let at = from; at < end; at += 1) {
    let byte = bytes[at]!;
    if (byte === BACKSLASH) return null;
    if (openQuote !== 0) {
      if (byte === openQuote) openQuote = 0;
      else if (openQuote === QUOTE) continue;
    } else if (byte === QUOTE || byte === DOUBLE_QUOTE) openQuote = byte;
    else if (isDigit(byte) && IN_WORD[previous] === 0) {
      while (at + 1 < end && isDigit(bytes[at + 1]!)) at += 1;
      byte = ZERO;
    }
    OUTLINE[length] = previous = byte;
    length += 1;
  }
  return recentText(OUTLINE, 0, length);
}

const isDigit = (byte: number): boolean => byte >= ZERO && byte <= NINE;
