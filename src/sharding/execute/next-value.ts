/**
 * Answers `SELECT nextval('name')`, which ORMs send before each INSERT. The same query reads the end of
 * the gtm's WAL, which mostly shows that the value is safe without another one (commit/draws.ts).
 */
import { WRITTEN } from '../../router/servers/durability.ts';
import { parseLsn } from '../../system/lsn.ts';
import { commandComplete, dataRow, INT8_OID, rowDescription } from '../../wire/backend.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM } from '../nodes.ts';
import type { Request } from '../session/request.ts';

const NEXT_VALUE =
  /^(\s*select\s+(?:pg_catalog\.)?nextval\s*\(\s*'[\w."]+'(?:::regclass)?\s*\)(?:\s+as\s+(\w{1,63}))?)\s*;?\s*$/i;

/** Returns null for any other statement. */
export function nextValue(request: Request, transaction: Transaction): Promise<Buffer> | null {
  const { text, maxRows, formats, types, parameters } = request;
  const isPlain = maxRows === 0 && formats.length < 2 && types.length + parameters.length === 0;
  const [, select, name = 'nextval'] = (isPlain && NEXT_VALUE.exec(text)) || [];
  if (select === undefined) return null;
  return transaction.on(GTM).then(async ({ backend: gtm }) => {
    // The expressions are evaluated from left to right.
    const [[value, written] = []] = await gtm.run(`${select}, ${WRITTEN}`);
    transaction.draws.add(gtm, parseLsn(written!));
    return answer(request, name.toLowerCase(), value!);
  });
}

function answer(request: Request, name: string, value: string): Buffer {
  const [format = 0] = request.formats;
  const description = rowDescription([{ name, type: INT8_OID }]);
  description.writeInt16BE(format, description.length - 2);
  const binary = Buffer.alloc(8);
  binary.writeBigInt64BE(BigInt(value));
  return Buffer.concat([
    request.opening(description),
    dataRow([format === 1 ? binary : value]),
    commandComplete('SELECT 1'),
  ]);
}
