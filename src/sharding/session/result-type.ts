/** Keeps a prepared statement from returning other columns than the client has been told. Pure. */
import { UpstreamError } from '../../wire/client.ts';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import { GTM } from '../nodes.ts';
import type { ResultColumn } from './exchange.ts';

interface Expected {
  columns?: readonly ResultColumn[] | undefined;
}

/** Drivers recognize this error by its routine, and then prepare the statement again. */
export const resultChanged = (): UpstreamError =>
  new UpstreamError(GTM, {
    severity: 'ERROR',
    code: '0A000',
    message: 'cached plan must not change result type',
    others: { R: 'RevalidateCachedQuery' },
  });

/** @param isFromGtm false if user-defined types may have the OIDs of a datanode in `found` */
export function hasColumns(
  { columns }: Expected,
  found: readonly ResultColumn[],
  isFromGtm: boolean,
): boolean {
  const typeOf = ({ type, modifier }: ResultColumn): string =>
    `${isFromGtm ? type : Math.min(type, FIRST_USER_OID)}(${modifier})`;
  return (
    columns === undefined ||
    (columns.length === found.length &&
      columns.every((one, i) => one.name === found[i]!.name && typeOf(one) === typeOf(found[i]!)))
  );
}

/** @throws UpstreamError unless hasColumns() */
export function checkColumns(
  expected: Expected,
  found: readonly ResultColumn[],
  isFromGtm = true,
): void {
  if (!hasColumns(expected, found, isFromGtm)) throw resultChanged();
}
