/** Translates the errors of Citus into those that clients get from the default engine. */
import { lossError } from '../../router/session/lost-backend.ts';
import type { ServerError } from '../../wire/backend.ts';
import { rolledBack } from '../nodes.ts';

/** Citus reports many errors without an SQLSTATE of their own. */
const INTERNAL = 'XX000';
const NOT_SUPPORTED = /not supported|unsupported|requires repartitioning/;
/** Matches the error of a running server that refuses a login. Retrying would not help. */
const LOGIN_REFUSED = /FATAL: +(?!the database system|terminating connection)/;

/** These replace Citus's hints. For joins, Citus suggests repartitioning, which is very slow. */
const HINTS: readonly [RegExp, string][] = [
  [
    /requires repartitioning/,
    'Join on the distribution columns, or read one table in WITH name AS MATERIALIZED (...).',
  ],
  [
    /^database .* is being accessed/,
    'The nodes of Citus have sessions in every database. Use DROP DATABASE with FORCE, and repeat it if one of them does not end in time.',
  ],
  [
    /^COPY FROM not supported with row-level security/,
    'Citus moves rows with COPY. To distribute a table, its owner can run ALTER TABLE with NO FORCE ROW LEVEL SECURITY before, and with FORCE ROW LEVEL SECURITY afterwards, all in one transaction. To load rows, use INSERT.',
  ],
  [
    /is not permitted to log in/,
    'Citus logs in to the datanodes as the current role. Give it LOGIN; it needs no password.',
  ],
];

/** Whether Citus has lost its connection to a node, or has found the node down. */
export const hasLostNode = ({ code, message }: ServerError): boolean =>
  code === INTERNAL
    ? /server closed the connection|connection not open|no connection to|marked as essential|^SSL |^postmaster was shut down/.test(
        message,
      )
    : /^(?:0800[0-6]|57P0)/.test(code) && !LOGIN_REFUSED.test(message);

export const outcomeUnknown = (cause: ServerError): ServerError => lossError(true, cause);

/** @param failedCommit if COMMIT has failed, the notices that came before the error; otherwise null */
export function translate(
  error: ServerError,
  failedCommit: readonly ServerError[] | null,
): ServerError {
  const { code, message } = error;
  // If the only datanode of a transaction fails to commit it, Citus gives the reason as a warning.
  if (message.startsWith('could not commit transaction for shard'))
    return failedCommit?.find((one) => /^(?:23|40)/.test(one.code)) ?? outcomeUnknown(error);
  // The gtm's postmaster may have died in either phase of the commit, so the outcome is unknown.
  if (failedCommit !== null && code === INTERNAL && hasLostNode(error))
    return outcomeUnknown(error);
  if (hasLostNode(error))
    return { ...rolledBack().report('ERROR'), detail: `Citus said: ${message}` };
  const [, hint] = HINTS.find(([pattern]) => pattern.test(message)) ?? [];
  return {
    ...error,
    ...(hint && { hint }),
    code: code === INTERNAL && NOT_SUPPORTED.test(message) ? '0A000' : code,
  };
}
