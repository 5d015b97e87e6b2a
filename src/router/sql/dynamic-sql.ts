/**
 * Finds the statements that code builds for EXECUTE. One is known only if it consists of constants
 * and of quoted names and values. Any other can do anything. Pure.
 */
import { tokenAt } from '../../wire/sql-scanner.ts';

/** The placeholder for an identifier that is known only at run time, as from quote_ident(). */
export const SOME_NAME = '"\ufffd"';
/** The placeholder for a literal that is known only at run time, as from quote_literal(). */
const SOME_VALUE = ' $0 ';

interface Token {
  /** A word in lower case, a quoted name or a sign; `'` for a string. */
  word: string;
  /** The value of a string; null if it has escapes. */
  value?: string | null;
}

const DEEPEST = 5;

function tokensOf(text: string): Token[] {
  const tokens: Token[] = [];
  for (let start = 0; start < text.length;) {
    const { word, end, content } = tokenAt(text, start);
    // With standard_conforming_strings off, this quote may be in a string. It must not hide the rest.
    if (word === '"' && content!.end === text.length) {
      tokens.push({ word });
      start = content!.start;
      continue;
    }
    if (content !== null) {
      const opening = text.slice(start, content.start);
      // Unicode escapes are not decoded. Their prefix stays visible, so that nothing relies on them.
      if (opening[1] === '&') tokens.push({ word: 'u' }, { word: '&' });
      tokens.push(
        word === '"'
          ? { word: text.slice(content.start - 1, end) }
          : { word, value: valueOf(opening, text.slice(content.start, content.end)) },
      );
    } else if (word === '|' && text[start - 1] === '|' && tokens.at(-1)?.word === '|')
      tokens.at(-1)!.word = '||';
    else if (word !== '') tokens.push({ word });
    start = end;
  }
  return tokens;
}

/** The value of a string constant; null if it has other escapes than white space, or is continued. */
function valueOf(opening: string, content: string): string | null {
  if (opening[0] === '$') return content;
  const value = content.replaceAll("''", "'");
  if (opening.length !== 2) return value;
  const unescaped = value.replaceAll(/\\[nr]/g, '\n').replaceAll('\\t', ' ');
  const isContinued = content.replaceAll("''", '').includes("'");
  return isContinued || unescaped.includes('\\') ? null : unescaped;
}

export interface Unfolded {
  /**
   * The code and the statements that it executes, with one blank between two tokens. Comments are
   * gone, and so are the strings that cannot be the name of a setting.
   */
  text: string;
  /** False if it executes further statements, which are not known. */
  isComplete: boolean;
}

export function unfold(code: string, depth = 0): Unfolded {
  const tokens = tokensOf(code);
  let text = tokens.map(spell).join(' ');
  let isComplete = !CALLS_SOME_NAME.test(text);
  for (const [at, { word }] of tokens.entries()) {
    if (word !== 'execute' && word !== 'do') continue;
    const next = tokens[at + 1]?.word ?? '';
    if (word === 'do' ? !/^(?:'|\$0|u|language)$/.test(next) : isClause(tokens, at)) continue;
    const built = builtAt(tokens, at + (word === 'do' && next === 'language' ? 3 : 1));
    const inner = built === null || depth === DEEPEST ? null : unfold(built, depth + 1);
    text += ` ; ${inner?.text ?? ''}`;
    isComplete &&= inner?.isComplete ?? false;
  }
  return { text, isComplete };
}

const spell = ({ word, value }: Token): string =>
  word !== "'" ? word : /^[\w$.\u0080-\uffff]{1,200}$/.test(value ?? '') ? `'${value}'` : '$0';

const CALLS_SOME_NAME = new RegExp(
  String.raw`${SOME_NAME} \((?<!\b(?:into|table|exists|on|references) (?:\S+ \. )?\S+ \()`,
);

/** Whether EXECUTE is part of GRANT or CREATE TRIGGER. */
const isClause = (tokens: readonly Token[], at: number): boolean =>
  /^(?:on |(?:function|procedure) [\w"])/.test(`${tokens[at + 1]?.word} ${tokens[at + 2]?.word}`);

/** The text that the expression at this position yields; null if it is not known. */
function builtAt(tokens: readonly Token[], at: number): string | null {
  for (let text = ''; at < tokens.length; at += 1) {
    if (tokens[at]!.word === 'pg_catalog') at += 2;
    const { word = '', value = null } = tokens[at] ?? {};
    let part = /^\d+$/.test(word) ? word : value;
    if (tokens[at + 1]?.word === '(') {
      const isConstant = /^[,)]$/.test(tokens[at + 3]?.word ?? '');
      part = resultOf(word, isConstant ? (tokens[at + 2]!.value ?? null) : null);
      if (part !== null) at = closing(tokens, at + 1);
    }
    if (part === null) return null;
    text += part;
    const next = tokens[(at += 1)]?.word ?? ';';
    if (next !== '||') return /^(?:;|into|using|loop|language)$/.test(next) ? text : null;
  }
  return null;
}

/** @param first the function's first argument, if that is a string */
function resultOf(name: string, first: string | null): string | null {
  if (name === 'quote_ident') return SOME_NAME;
  if (name === 'quote_literal' || name === 'quote_nullable') return SOME_VALUE;
  if (name !== 'format' || first === null) return null;
  const quoted = /%(?:%|(?:\d+\$)?([IL]))/g;
  if (first.replaceAll(quoted, '').includes('%')) return null;
  return first.replaceAll(quoted, (_, kind?: string) =>
    kind === undefined ? '%' : kind === 'I' ? SOME_NAME : SOME_VALUE,
  );
}

function closing(tokens: readonly Token[], at: number): number {
  for (let depth = 0; at < tokens.length; at += 1) {
    const { word } = tokens[at]!;
    depth += Number(word === '(') - Number(word === ')');
    if (depth === 0) break;
  }
  return at;
}
