/**
 * Splits SQL into statements, for coordinators and `pgorbit sql`. It uses PostgreSQL's scanner, but
 * not its parser, which refuses the statements of Postgres-XC.
 */
import { loadModule, scanSync, type ScanToken } from 'libpg-query';
import { atOnce, type Work } from './turns.ts';

/** The scanner needs about 100 bytes for each token, so it gets a long text in pieces. */
const PIECE_BYTES = 16 * 1024;
const ROUTINE = /^create (?:or replace )?(?:function|procedure) /;

/** Has to be awaited before a text is split. */
export const loadScanner = loadModule;

/** Returns the statements of a simple query. A text that has at most one is returned as it is. */
export const statementsIn = (text: string): string[] => atOnce(findStatements(text));

/** Like statementsIn(), with pauses. */
export function* findStatements(text: string): Work<string[]> {
  const statements = /;[ \t\n\r]*[^ \t\n\r]/.test(text) ? yield* split(text, PIECE_BYTES) : [];
  return statements.length > 1 ? statements : [text];
}

/**
 * Returns the statements with their comments, but without their semicolons, and omits empty ones.
 * A statement that the scanner refuses extends to the end of the text; a server refuses it as well.
 */
export const splitStatements = (text: string, pieceBytes = PIECE_BYTES): string[] =>
  atOnce(split(text, pieceBytes));

function* split(text: string, pieceBytes: number): Work<string[]> {
  const bytes = Buffer.from(text);
  const statements: string[] = [];
  let from = 0;
  let isEmpty = true;
  const cut = (end: number): void => {
    if (!isEmpty) statements.push(trimmed(bytes, from, end));
    from = end + 1;
    isEmpty = true;
  };
  let parentheses = 0;
  /** The number of open BEGIN ATOMIC blocks, and the first words of the innermost statement. */
  let blocks = 0;
  let head: string[] = [];
  let previous = '';
  let pausedAt = 0;
  for (const { word, start } of wordsOf(bytes, pieceBytes)) {
    if (start - pausedAt > pieceBytes) {
      pausedAt = start;
      yield;
    }
    if (word === ';' && parentheses === 0) {
      [head, previous] = [[], word];
      if (blocks === 0) cut(start);
      continue;
    }
    isEmpty = false;
    // Elsewhere in a statement, END belongs to CASE or is the name of a column.
    if (word === 'end' && head.length === 0 && blocks > 0) blocks -= 1;
    if (head.length < 5) head.push(word);
    if (word === '(') parentheses += 1;
    else if (word === ')') parentheses = Math.max(0, parentheses - 1);
    const isAtomic = word === 'atomic' && previous === 'begin' && parentheses === 0;
    if (isAtomic && ROUTINE.test(head.join(' '))) [blocks, head] = [blocks + 1, []];
    previous = word;
  }
  cut(bytes.length);
  return statements;
}

/** Unlike String.trim(), this keeps the blanks of Unicode, which are letters to PostgreSQL. */
function trimmed(bytes: Buffer, from: number, to: number): string {
  const isBlank = (at: number): boolean => ' \t\n\r\f'.includes(String.fromCharCode(bytes[at]!));
  while (from < to && isBlank(from)) from += 1;
  while (from < to && isBlank(to - 1)) to -= 1;
  return bytes.toString('utf8', from, to);
}

/** Yields the tokens without comments, and an empty word for a rest that the scanner refuses. */
function* wordsOf(bytes: Buffer, pieceBytes: number): Generator<{ word: string; start: number }> {
  for (let from = 0, size = pieceBytes; ;) {
    const to = afterSeparator(bytes, from + size);
    const all = scan(bytes.toString('utf8', from, to));
    const tokens = all ?? scanBeforeError(bytes.subarray(from, to));
    const isComplete = all !== null && to === bytes.length;
    // A piece may end in a string or a comment. What follows its last separator is scanned again.
    const count = isComplete
      ? tokens.length
      : tokens.findLastIndex(({ text }) => text === ';' || text === ',') + 1;
    for (const { text, start, end, tokenName } of tokens.slice(0, count))
      // A comment that is never closed has to reach the server, which reports it.
      if (!tokenName.endsWith('_COMMENT') || from + end > to)
        yield { word: text.toLowerCase(), start: from + start };
    if (all === null) yield { word: '', start: to };
    if (all === null || isComplete) return;
    if (count === 0) size = 2 * (to - from);
    else [from, size] = [from + tokens[count - 1]!.end, pieceBytes];
  }
}

/** A cut after a comma or a semicolon never leaves half of a number or an operator. */
function afterSeparator(bytes: Buffer, from: number): number {
  let at = from;
  while (at < bytes.length && bytes[at] !== 0x2c && bytes[at] !== 0x3b) at += 1;
  return Math.min(at + 1, bytes.length);
}

/** The scanner does not say where an error is, so this searches for the longest part without one. */
function scanBeforeError(piece: Buffer): ScanToken[] {
  let best: ScanToken[] = [];
  for (let [low, high] = [0, piece.length]; low < high;) {
    const middle = (low + high) >> 1;
    const to = afterSeparator(piece, middle);
    const tokens = scan(piece.toString('utf8', 0, to));
    if (tokens === null) high = middle;
    else [best, low] = [tokens, to];
  }
  return best;
}

/** Returns the tokens of a text that may end in a string or a comment, or null if one is invalid. */
function scan(text: string): ScanToken[] | null {
  // Each closer is in a line comment, so it has no effect unless it is the one that is missing.
  const tags = [...new Set(text.match(/\$[\w\u0080-\uffff]*(?=\$)/g))].map((tag) => `${tag}$`);
  const closers = ["'", '"', ...tags, ...(text.match(/\/\*/g) ?? []).map(() => '*/')];
  // libpg-query fails on NUL, and on escapes that are valid only in other encodings.
  const plain = text
    .replaceAll(/[\f\v]/g, ' ')
    .replaceAll(/[^\t\n\r -\uffff]/g, '{')
    .replaceAll(/\\[0-7xu]/gi, '\\z');
  const length = Buffer.byteLength(text);
  try {
    return scanSync([plain, ...closers].join('\n--')).tokens.filter(({ start }) => start < length);
  } catch {
    return null;
  }
}
