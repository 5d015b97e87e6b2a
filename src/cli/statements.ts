/**
 * Splits SQL into statements like psql (src/fe_utils/psqlscan.l): at semicolons outside of quotes,
 * dollar quotes, comments and parentheses. The body of `CREATE FUNCTION … BEGIN ATOMIC … END` is
 * not split. Statements are returned without the semicolon; statements that contain only blanks and
 * comments are omitted. Pure.
 */
const TOKEN =
  /--[^\n]*|\/\*|'|"|\$(?:[A-Za-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$|[A-Za-z_\u0080-\uffff][\w$\u0080-\uffff]*|[();]/g;

export function splitStatements(text: string): string[] {
  const statements: string[] = [];
  let from = 0;
  let parentheses = 0;
  let begins = 0;
  let words: string[] = [];
  let content = false;
  let at = 0;
  const cut = (end: number): void => {
    if (content) statements.push(text.slice(from, end).trim());
    content = false;
    words = [];
    parentheses = 0;
    begins = 0;
  };
  for (;;) {
    TOKEN.lastIndex = at;
    const match = TOKEN.exec(text);
    const end = match?.index ?? text.length;
    content ||= text.slice(at, end).trim() !== '';
    if (match === null) break;
    const token = match[0];
    at = end + token.length;
    if (token.startsWith('--')) continue;
    if (token === '/*') at = endOfComment(text, at);
    else if (token === ';') {
      if (parentheses > 0 || begins > 0) continue;
      cut(end);
      from = at;
    } else {
      content = true;
      if (token === '(') parentheses += 1;
      else if (token === ')') parentheses = Math.max(0, parentheses - 1);
      else if (token === "'")
        at = endOfQuote(
          text,
          at,
          "'",
          /[eE]/.test(text.charAt(end - 1)) && !/\w/.test(text.charAt(end - 2)),
        );
      else if (token === '"') at = endOfQuote(text, at, '"', false);
      else if (token.startsWith('$')) {
        const close = text.indexOf(token, at);
        at = close === -1 ? text.length : close + token.length;
      } else {
        const word = token.toLowerCase();
        words.push(word);
        begins = atomicDepth(begins, words);
      }
    }
  }
  cut(text.length);
  return statements;
}

/** What only psql can run, if this is such a statement: a backslash command, or COPY with its data. */
export function needsPsql(statement: string): string | null {
  const text = statement.replace(/^(?:\s|--[^\n]*|\/\*.*?\*\/)*/s, '');
  return /^\\\S*|^copy\s[^']*\sfrom\s+stdin\b/i.exec(text)?.[0] ?? null;
}

/**
 * Returns the nesting depth of BEGIN blocks by psql's rule: in CREATE [OR REPLACE] FUNCTION or
 * PROCEDURE, BEGIN and CASE increase the depth, and END decreases it.
 */
function atomicDepth(depth: number, words: readonly string[]): number {
  const [first, second, third, fourth] = words;
  if (first !== 'create') return depth;
  const kind = second === 'or' && third === 'replace' ? fourth : second;
  if (kind !== 'function' && kind !== 'procedure') return depth;
  const word = words.at(-1);
  if (word === 'begin') return depth + 1;
  if (word === 'case' && depth > 0) return depth + 1;
  return word === 'end' && depth > 0 ? depth - 1 : depth;
}

function endOfQuote(text: string, from: number, quote: string, backslash: boolean): number {
  for (let at = from; at < text.length; at += 1) {
    if (backslash && text[at] === '\\') at += 1;
    else if (text[at] === quote && text[(at += 1)] !== quote) return at;
  }
  return text.length;
}

/** Returns the end of a block comment. Comments can be nested. */
function endOfComment(text: string, from: number): number {
  let depth = 1;
  const mark = /\/\*|\*\//g;
  mark.lastIndex = from;
  for (let match = mark.exec(text); match !== null; match = mark.exec(text)) {
    depth += match[0] === '/*' ? 1 : -1;
    if (depth === 0) return mark.lastIndex;
  }
  return text.length;
}
