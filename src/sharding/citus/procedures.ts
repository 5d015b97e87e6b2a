/**
 * Citus commits some transactions on several nodes in one phase, and before the gtm. A failure can then leave
 * a part of them, or make the gtm give out their values of sequences again. The coordinator prevents this in
 * a transaction block, so CALL and DO get one unless they end transactions themselves. Pure.
 */
import { withoutComments } from '../../wire/sql-scanner.ts';
import { callsIn } from '../catalog/routines.ts';
import { notSupported } from '../nodes.ts';
import { SqlText } from '../plan/sql-text.ts';
import { blockOf, CHANGES_ROWS, codeBehind, type Names } from './stored-code.ts';

const ENDS_TRANSACTION = /(?:\b|spi_)(?:commit|rollback)\s*(?:[;(]|and\s+(?:no\s+)?chain\b)/i;
const CALLED = /\bcall\s+([^\s(;]+\s*\()/gi;
const ASKS = / perform (?:pg_catalog \. )?pgxc_use_two_phases \( \) ;$/;
const ENDS = / (?:commit|rollback) (?:and (?:no )?chain )?;$/;

const codeOf = (text: string, tables: Names): string[] => [
  withoutComments(blockOf(text) ?? text),
  ...codeBehind(text, tables).bodies,
];

/** Whether a CALL or DO can run in a transaction block. A procedure in C may refuse that. */
export function fitsInBlock(text: string, tables: Names): boolean {
  const { routines } = tables;
  const isInC = (name: string): boolean =>
    routines.named(name).some(({ body }) => body === '') ||
    (routines.named(name).length === 0 && routines.isVolatile(name));
  return !codeOf(text, tables).some(
    (code) =>
      ENDS_TRANSACTION.test(code) ||
      [...code.matchAll(CALLED)].some(([, call]) => callsIn(call!).some(isInC)),
  );
}

const wordsOf = (code: string): string[] => new SqlText(code).tokens.map(({ word }) => word);

/** PL/pgSQL has no jump into a list of statements, so a statement runs only after the one before it. */
const before = (words: readonly string[], at: number): string =>
  ` ${words.slice(Math.max(0, at - 7), at).join(' ')}`;

function asksBeforeCommits(code: string): boolean {
  const words = wordsOf(code);
  const isCommit = (at: number): boolean =>
    /^(?:spi_)?commit$/.test(words[at]!) && /^(?:[;(]|and|)$/.test(words[at + 1] ?? '');
  return words.every((_, at) => !isCommit(at) || ASKS.test(before(words, at)));
}

/** Whether the last transaction asks for two phases, or is empty, however the code ends. */
function asksAtEnd(code: string): boolean {
  const words = wordsOf(code);
  const [, label] = /<<(.+?)>>/.exec(words.slice(0, words.indexOf('begin')).join('')) ?? [];
  let [depth, ends] = [0, 0];
  for (const [at, word] of words.entries()) {
    const next = words[at + 1] ?? '';
    if (word === 'begin' || (word === 'case' && words[at - 1] !== 'end')) depth += 1;
    if (word === 'end' && !/^(?:if|loop)$/.test(next)) depth -= 1;
    const isEnd = word === 'end' && depth === 0 && at > words.indexOf('begin');
    if (isEnd) ends += 1;
    if (depth === 1 && word === 'exception' && next === 'when') return false;
    if (word === 'exit' && next === label) return false;
    const last = before(words, at);
    if ((isEnd || word === 'return') && !ASKS.test(last) && !ENDS.test(last)) return false;
  }
  return ends > 0;
}

/**
 * @param text a CALL or DO outside a transaction block
 * @throws ClientError 0A000 if it would commit by itself what only the coordinator can commit safely
 */
export function refuseOwnCommits(text: string, tables: Names, isSerializable: boolean): void {
  const { routines } = tables;
  const all = codeOf(text, tables);
  if (!all.some((code) => ENDS_TRANSACTION.test(code))) return;
  const using = all.filter((code) => routines.namesTables(code));
  if (isSerializable && using.length > 0)
    throw notSupported(
      'code that ends serializable transactions cannot use distributed tables',
      'Let the client end the transactions.',
    );
  if (!using.some((code) => CHANGES_ROWS.test(code))) return;
  const block = blockOf(text);
  const outermost =
    block === null ? routines.named(callsIn(text)[0] ?? '').map(({ body }) => body) : [block];
  if (!all.every(asksBeforeCommits) || !outermost.every(asksAtEnd))
    throw notSupported(
      'Citus may commit only a part of a transaction that CALL or DO ends',
      'Write PERFORM pgxc_use_two_phases() directly before each COMMIT and RETURN and the last END, and put EXCEPTION into an inner block. Or let the client end the transactions.',
    );
}
