/**
 * The text of a statement as a list of tokens, for cutting it and replacing parts of it. Positions
 * are in bytes, as in parse trees.
 */
import { tokenAt } from '../../wire/sql-scanner.ts';
import { LONG_TEXT } from './turns.ts';

export interface Token {
  start: number;
  end: number;
  /** The token in lower case. For string constants and quoted identifiers, only the quote. */
  word: string;
  /** The number of parentheses and brackets around the token. */
  depth: number;
}

export interface Replacement {
  start: number;
  end: number;
  text: string;
}

export class SqlText {
  /** Without comments, and without semicolons at the end. */
  readonly tokens: Token[] = [];
  readonly #bytes: Buffer;

  /** The steps of a plan read the same long text again and again. */
  static #last: { text: string; tokens: Token[] } | null = null;

  constructor(text: string) {
    this.#bytes = Buffer.from(text);
    if (SqlText.#last?.text === text) {
      this.tokens = SqlText.#last.tokens;
      return;
    }
    if (text.length > LONG_TEXT) SqlText.#last = { text, tokens: this.tokens };
    const source = this.#bytes.toString('latin1');
    let depth = 0;
    for (let start = 0, end = 0; start < source.length; start = end) {
      const token = tokenAt(source, start);
      const { word } = token;
      end = token.end;
      if (word === '') continue;
      if (word === ')' || word === ']') depth -= 1;
      this.tokens.push({ start, end, word, depth });
      if (word === '(' || word === '[') depth += 1;
    }
    while (this.tokens.at(-1)?.word === ';') this.tokens.pop();
  }

  word(index: number): string {
    return this.tokens[index]?.word ?? '';
  }

  /** Returns the index of the token at a location of the parse tree. */
  at(location = 0): number {
    let [low, high] = [0, this.tokens.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.tokens[middle]!.end <= location) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Returns the index of the first of `words` from the token `from` on, outside further
   * parentheses, or the number of tokens if there is none.
   */
  find(from: number, ...words: string[]): number {
    const depth = this.tokens[from]?.depth;
    let at = from;
    while (at < this.tokens.length) {
      if (this.tokens[at]!.depth === depth && words.includes(this.word(at))) break;
      at += 1;
    }
    return at;
  }

  /** Returns the index after the name, which may be qualified, that begins with the token `from`. */
  afterName(from: number): number {
    let at = from + 1;
    while (this.word(at) === '.') at += 2;
    return at;
  }

  /** Returns the text of the tokens from `from` up to, but not including, `to`. */
  slice(from: number, to = this.tokens.length): string {
    if (from >= to) return '';
    return this.#bytes.toString('utf8', this.tokens[from]!.start, this.tokens[to - 1]!.end);
  }

  /** Returns the items of the list in the parentheses that the token `open` opens. */
  list(open: number): string[] {
    const close = this.find(open, ')');
    const items: string[] = [];
    const depth = this.tokens[open]!.depth + 1;
    for (let from = open + 1, at = from; at <= close; at += 1) {
      if (at < close && (this.word(at) !== ',' || this.tokens[at]!.depth !== depth)) continue;
      items.push(this.slice(from, at));
      from = at + 1;
    }
    return items;
  }

  /** Replaces the tokens from `from` up to `to`. If both are equal, inserts text before `from`. */
  replacement(from: number, to: number, text: string): Replacement {
    const { start } = this.tokens[from]!;
    return { start, end: from === to ? start : this.tokens[to - 1]!.end, text: ` ${text} ` };
  }

  /** Returns the text after the replacements, which must not overlap. */
  with(replacements: readonly Replacement[]): string {
    let result = '';
    let at = 0;
    for (const { start, end, text } of replacements.toSorted(
      (a, b) => a.start - b.start || a.end - b.end,
    )) {
      result += this.#bytes.toString('utf8', at, start) + text;
      at = end;
    }
    return result + this.#bytes.toString('utf8', at, this.tokens.at(-1)?.end);
  }
}

/** Returns an upper bound for the depth of a statement's parse tree. Long lists do not add to it. */
export function depthOf(text: string): number {
  /** Within one pair of parentheses: `chain` counts words such as UNION, which nest across lists. */
  const open = { chain: 1, operators: 0, inner: 0 };
  const levels = [{ ...open, deepest: 0 }];
  const close = (): number => {
    const { chain, operators, inner, deepest } = levels.pop()!;
    return chain + Math.max(deepest, operators + inner);
  };
  for (const { word } of new SqlText(text).tokens) {
    const level = levels.at(-1)!;
    if (/^(?:[([]|case)$/.test(word)) levels.push({ ...open, deepest: 0 });
    else if (/^(?:[)\]]|end)$/.test(word) && levels.length > 1) {
      const depth = close();
      levels.at(-1)!.inner = Math.max(levels.at(-1)!.inner, depth);
    } else if (/^(?:union|except|intersect|join|between)$/.test(word)) level.chain += 1;
    else if (/^(?:,|and|or|when)$/.test(word)) {
      level.deepest = Math.max(level.deepest, level.operators + level.inner);
      level.operators = level.inner = 0;
    } else level.operators += 1;
  }
  let depth = 0;
  while (levels.length > 0) depth += close();
  return depth;
}

/** @param values an SQL expression for each parameter */
export function replaceParameters(text: string, values: readonly string[]): string {
  const sql = new SqlText(text);
  return sql.with(
    sql.tokens.flatMap(({ word }, at) =>
      /^\$\d/.test(word) ? [sql.replacement(at, at + 1, values[Number(word.slice(1)) - 1]!)] : [],
    ),
  );
}
