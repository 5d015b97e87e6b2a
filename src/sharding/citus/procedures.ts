/**
 * Citus commits some transactions on several nodes in one phase, and before the gtm. A failure can then leave
 * a part of them, or make the gtm give out their values of sequences again. The coordinator prevents this in
 * a transaction block, so CALL and DO get one unless they end transactions themselves. Pure.
 */
import { withoutComments } from '../../wire/sql-scanner.ts';
import { callsIn, type Routines } from '../catalog/routines.ts';
import { notSupported } from '../nodes.ts';

const ENDS_TRANSACTION = /(?:\b|spi_)(?:commit|rollback)\s*(?:[;(]|and\s+(?:no\s+)?chain\b)/i;
const CALLED = /\bcall\s+([^\s(;]+\s*\()/gi;
const CHANGES_ROWS = /\b(?:insert|update|delete|merge|copy)\b/i;

const codeOf = (text: string, routines: Routines): string[] => [
  withoutComments(text, 1),
  ...routines
    .reachedFrom(callsIn(text))
    .flatMap((name) => routines.named(name).map(({ body }) => withoutComments(body))),
];

/** Whether a CALL or DO can run in a transaction block. A procedure in C may refuse that. */
export function fitsInBlock(text: string, routines: Routines): boolean {
  const isInC = (name: string): boolean =>
    routines.named(name).some(({ body }) => body === '') ||
    (routines.named(name).length === 0 && routines.isVolatile(name));
  return !codeOf(text, routines).some(
    (code) =>
      ENDS_TRANSACTION.test(code) ||
      [...code.matchAll(CALLED)].some(([, call]) => callsIn(call!).some(isInC)),
  );
}

/**
 * @param text a CALL or DO outside a transaction block
 * @throws ClientError 0A000 if it would commit by itself what only the coordinator can commit safely
 */
export function refuseOwnCommits(text: string, routines: Routines, isSerializable: boolean): void {
  const all = codeOf(text, routines);
  if (!all.some((code) => ENDS_TRANSACTION.test(code))) return;
  const using = all.filter((code) => routines.namesTables(code));
  if (isSerializable && using.length > 0)
    throw notSupported(
      'code that ends serializable transactions cannot use distributed tables',
      'Let the client end the transactions.',
    );
  const asksForTwoPhases = all.some((code) => callsIn(code).includes('pgxc_use_two_phases'));
  if (!asksForTwoPhases && using.some((code) => CHANGES_ROWS.test(code)))
    throw notSupported(
      'Citus may commit only a part of a transaction that CALL or DO ends',
      'Write PERFORM pgxc_use_two_phases() before each COMMIT and at the end of the code, or let the client end the transactions.',
    );
}
