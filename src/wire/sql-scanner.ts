/**
 * The SQL scanner of the router and the coordinator ("Lexical Structure" in PostgreSQL's manual).
 * Unlike PostgreSQL's own scanner, it accepts any text, and each sign of an operator is a token.
 * It assumes `standard_conforming_strings`. The text may also be UTF-8 that is read as latin1, so
 * that positions are in bytes, as in parse trees.
 */

export interface Scanned {
  /**
   * The token in lower case. It is `'` for a string constant of any form, `"` for a quoted
   * identifier, and empty for white space and comments. A comment that is never closed is an
   * error, and has the word `/*`.
   */
  word: string;
  end: number;
  /** Where the text between the quotes begins and ends; null if the token has no quotes. */
  content: { start: number; end: number } | null;
}

const TOKEN =
  /[ \t\n\r\f\v]+|--[^\n\r]*|\/\*|[eE]'|[uU]&["']|\$(?:[a-zA-Z_\x80-\uffff][\w\x80-\uffff]*)?\$|\$\d+|[\w\x80-\uffff][\w$\x80-\uffff]*|[^]/y;

/** Reads the token at `start`. A quote or a comment that is never closed ends with the text. */
export function tokenAt(text: string, start: number): Scanned {
  TOKEN.lastIndex = start;
  TOKEN.test(text);
  const end = TOKEN.lastIndex;
  if (text[start]! <= ' ' || text.startsWith('--', start)) return { word: '', end, content: null };
  const found = text.slice(start, end);
  if (found === '/*') return commentFrom(text, end);
  const last = text[end - 1]!;
  const isDollarQuote = last === '$' && found.length > 1 && found[0] === '$';
  if (!isDollarQuote && last !== "'" && last !== '"')
    return { word: found.toLowerCase(), end, content: null };
  const close = isDollarQuote
    ? text.indexOf(found, end)
    : closingQuote(text, end, last, found.length === 2);
  return {
    word: isDollarQuote ? "'" : last,
    end: close < 0 ? text.length : close + (isDollarQuote ? found.length : 1),
    content: { start: end, end: close < 0 ? text.length : close },
  };
}

/**
 * Replaces each comment by a blank.
 * @param depth how many levels of quoted text are taken for code, and lose their comments too
 */
export function withoutComments(text: string, depth = 0): string {
  if (!text.includes('--') && !text.includes('/*')) return text;
  let result = '';
  for (let start = 0; start < text.length;) {
    const { word, end, content } = tokenAt(text, start);
    if (content !== null && depth > 0)
      result +=
        text.slice(start, content.start) +
        withoutComments(text.slice(content.start, content.end), depth - 1) +
        text.slice(content.end, end);
    else result += word === '' && text[start]! > ' ' ? ' ' : text.slice(start, end);
    start = end;
  }
  return result;
}

function commentFrom(text: string, from: number): Scanned {
  let [end, depth] = [from, 1];
  while (depth > 0 && end < text.length) {
    const change = Number(text.startsWith('/*', end)) - Number(text.startsWith('*/', end));
    depth += change;
    end += change === 0 ? 1 : 2;
  }
  return { word: depth === 0 ? '' : '/*', end, content: null };
}

/** Returns -1 if the quote is never closed. */
function closingQuote(text: string, from: number, quote: string, hasEscapes: boolean): number {
  for (let at = from; at < text.length; at += 1) {
    if (hasEscapes && text[at] === '\\') at += 1;
    else if (text[at] === quote && text[(at += 1)] !== quote) {
      const next = hasEscapes ? continuationAt(text, at) : -1;
      if (next < 0) return at - 1;
      at = next;
    }
  }
  return -1;
}

/** A string that follows on another line continues an escape string. Returns its quote, or -1. */
function continuationAt(text: string, from: number): number {
  let at = from;
  while (text[at]! <= ' ' || text.startsWith('--', at)) at = tokenAt(text, at).end;
  return text[at] === "'" && /[\n\r]/.test(text.slice(from, at)) ? at : -1;
}
