/**
 * Marks a transaction in the WAL as pgorbit's own, so that it is not taken for a write of a client
 * (later-writes.ts). The mark is a restore point: its record carries the id of the transaction,
 * only a superuser can write it, and logical decoding does not show it to subscribers.
 */

export const OWN_MARK = 'pgorbit: own transaction';

export const MARK_AS_OWN = `select pg_catalog.pg_create_restore_point('${OWN_MARK}') from pg_catalog.pg_current_xact_id()`;

/** Several statements in one simple query are one transaction. */
export const asOwn = (statement: string): string => `${statement}; ${MARK_AS_OWN}`;
