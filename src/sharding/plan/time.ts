/**
 * Replaces now() and its relatives by constants. Each node has its own clock, and begins its part of
 * a transaction at another moment.
 */
import type { Node, ResTarget } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { SqlText } from './sql-text.ts';
import { isTime, parseStatement, walk, type Fields } from './tree.ts';

/** Values of the type timestamptz, as text. */
export interface Times {
  transaction: string;
  statement(): string;
}

/** The type of each keyword's value. */
const KEYWORDS = new Map([
  ['current_timestamp', 'timestamptz'],
  ['localtimestamp', 'timestamp'],
  ['current_date', 'date'],
  ['current_time', 'timetz'],
  ['localtime', 'time'],
]);
const FUNCTIONS = ['now', 'transaction_timestamp', 'statement_timestamp'];
const NAMES = new Set([...FUNCTIONS, ...KEYWORDS.keys()]);
const ANY =
  /\b(?:now|(?:transaction|statement|current)_timestamp|current_(?:date|time)|localtime)/i;

/** @param name a function as functionsIn() returns it */
export const isTimeFunction = (name: string): boolean => FUNCTIONS.includes(name);

/** Whether an expression may call now() or a relative. */
export const mentionsTime = (expression: string): boolean => ANY.test(expression);

interface Call {
  name: string;
  /** The tokens from `from` up to `to`. */
  from: number;
  to: number;
  type: string;
}

/** @param isUsers whether a user has a function of this name, which the search path may prefer */
function callsIn(sql: SqlText, isUsers: (name: string) => boolean): Call[] {
  return sql.tokens.flatMap(({ word: name }, at): Call[] => {
    if (!NAMES.has(name)) return [];
    const isQualified = sql.word(at - 1) === '.';
    const hasArguments = sql.word(at + 1) === '(';
    const type = KEYWORDS.get(name);
    if (type !== undefined) {
      if (isQualified || sql.word(at - 1) === 'as') return [];
      const to = at + (hasArguments ? 4 : 1);
      return [{ name, from: at, to, type: type + sql.slice(at + 1, to) }];
    }
    if (!hasArguments || sql.word(at + 2) !== ')') return [];
    if (isQualified ? sql.word(at - 2) !== 'pg_catalog' : isUsers(name)) return [];
    return [{ name, from: isQualified ? at - 2 : at, to: at + 3, type: 'timestamptz' }];
  });
}

/** Returns the calls after which PostgreSQL names a column, and whether each is the whole column. */
function namingCalls(statement: Node): Map<number, boolean> {
  const found = new Map<number, boolean>();
  const search = (node: Node | undefined, isWhole: boolean): void => {
    const [kind, fields] = Object.entries(node ?? {})[0] ?? [];
    if (kind === undefined) return;
    const { arg, defresult, location } = fields as Fields;
    if (isTime(kind, fields as Fields)) found.set(location as number, isWhole);
    else if (/^(?:TypeCast|CollateClause|CaseExpr)$/.test(kind))
      search((kind === 'CaseExpr' ? defresult : arg) as Node | undefined, false);
  };
  walk([statement], (kind, fields) => {
    const { name, val } = fields as ResTarget;
    if (kind === 'ResTarget' && name === undefined) search(val, true);
  });
  return found;
}

/**
 * @param text a statement, or an expression without subqueries
 * @param isWanted whether the call at this position of the text is to be replaced
 */
export function withTimes(
  text: string,
  times: Times,
  isUsers: (name: string) => boolean,
  isWanted: (location: number) => boolean = () => true,
): string {
  if (!ANY.test(text)) return text;
  const sql = new SqlText(text);
  const calls = callsIn(sql, isUsers).filter(({ from }) => isWanted(sql.tokens[from]!.start));
  if (calls.length === 0) return text;
  const hasColumns = sql.tokens.some(({ word }) => word === 'select' || word === 'returning');
  const naming = hasColumns ? namingCalls(parseStatement(text)) : null;
  return sql.with(
    calls.map(({ name, from, to, type }) => {
      const time = name === 'statement_timestamp' ? times.statement() : times.transaction;
      const value = `cast('${time}'${type === 'timestamptz' ? '' : '::pg_catalog.timestamptz'} as pg_catalog.${type})`;
      const isWhole = naming?.get(sql.tokens[from]!.start);
      if (isWhole === undefined) return sql.replacement(from, to, value);
      const named = `${value} as ${quoteIdent(name)}`;
      const isInParentheses = sql.word(from - 1) === '(';
      return sql.replacement(from, to, isWhole && !isInParentheses ? named : `(select ${named})`);
    }),
  );
}
