/**
 * Collects the rows of queries on datanodes, for a statement that runs elsewhere. Few rows become a
 * part of that statement's text. Many rows go into a temporary table on the gtm.
 */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { parseDataRow } from '../../wire/backend.ts';
import { copyData, copyDone, copyFail, query as simpleQuery } from '../../wire/frontend.ts';
import { ClientError } from '../../wire/server.ts';
import type { Context } from '../session/context.ts';
import { exactly } from './exact-text.ts';
import { readTogether, type Reading } from '../commit/snapshot.ts';
import { MOST_MATCHED, type Heading, type Part } from '../plan/planner.ts';
import { arrayOf } from '../plan/row-changes.ts';
import { collateClause } from '../catalog/tables.ts';
import { GTM, onAll } from '../nodes.ts';

const MB = 1024 ** 2;
/** Up to this total size, rows are cheaper in a statement's text than in a temporary table. */
const FEW_BYTES = MB / 4;
/** The maximum total size of rows in a statement's text, and in a temporary table. */
export const TEXT_BYTES = 32 * MB;
const TABLE_BYTES = 4096 * MB;
const HEAD = 5;
/** The setting that has the values for the `match` of a part, and their types. */
const MATCHED = 'pgorbit.matched';
const ARRAYS = { integer: 'int8[]', text: 'text[]', uuid: 'uuid[]' };

export const tooManyRows = (limit: number): ClientError =>
  new ClientError('54000', `the statement has to copy more than ${limit / MB} MB between nodes`, {
    hint: 'Join tables on their distribution columns, distribute small tables by REPLICATION, or use fewer rows and columns.',
  });

/**
 * @param isForGtm whether the gtm is going to execute the statement
 * @returns a query for the collected rows of each part
 * @throws ClientError 54000 if there are too many rows
 */
export async function collect(
  parts: readonly Part[],
  context: Context,
  isForGtm: boolean,
): Promise<string[]> {
  const { transaction } = context;
  // All queries get their snapshots now, before it is known which of the two a part is going to use.
  const matching = parts.filter((one) => one.match !== undefined && one.withRights === undefined);
  const readings = await readTogether(context, [
    ...parts,
    ...matching.map((part) => ({ nodes: part.nodes, query: matchingQuery(part) })),
  ]);
  // A read-only transaction cannot create temporary tables.
  const gtm = isForGtm && !transaction.isReadOnly ? (await transaction.on(GTM)).backend : null;
  const collected: Collected[] = [];
  const choose = async (index: number): Promise<Reading[]> => {
    const [all, { match }] = [readings[index]!, parts[index]!];
    if (!matching.includes(parts[index]!)) return all;
    const few = readings[parts.length + matching.indexOf(parts[index]!)]!;
    const { rows } = await collectAt(match!.part);
    const isFew = rows !== null && rows.length <= MOST_MATCHED;
    const at = parts[match!.part]!.columns.findIndex(({ name }) => name === match!.partColumn);
    const set = isFew ? `set local ${MATCHED} = ${quoteLiteral(valuesIn(rows, at))}` : null;
    await onAll([
      ...(isFew ? all : few).map(({ discard }) => discard()),
      ...(set === null ? [] : few.map(({ backend }) => backend.run(set))),
    ]);
    return isFew ? few : all;
  };
  const collectAt = async (index: number): Promise<Collected> =>
    (collected[index] ??= await collectPart(await choose(index), parts[index]!, gtm, context));
  await exactly(
    transaction,
    [...new Set(readings.flat().map(({ backend }) => backend))],
    async () => {
      for (const index of parts.keys()) await collectAt(index);
    },
  );
  return collected.map(({ query }) => query);
}

/** A subquery reads the setting when the query is executed, and not when it gets its snapshot. */
const matchingQuery = ({ query, match }: Part): string =>
  `select * from (${query}) as part where ${quoteIdent(match!.column)} operator(pg_catalog.=) any (
    select pg_catalog.unnest((select pg_catalog.current_setting('${MATCHED}'))::pg_catalog.${ARRAYS[match!.family]}))`;

/** Returns the distinct values of a column of DataRow messages, as the text of an array. */
const valuesIn = (rows: readonly Buffer[], column: number): string =>
  arrayOf([...new Set(rows.map((row) => parseDataRow(row.subarray(HEAD))[column]))]);

interface Collected {
  query: string;
  /** The DataRow messages; null if they are in a temporary table. */
  rows: readonly Buffer[] | null;
}

async function collectPart(
  readings: readonly Reading[],
  { columns, key, copy, index }: Part,
  gtm: Backend | null,
  { newName, transaction, write }: Context,
): Promise<Collected> {
  const limit = gtm === null ? TEXT_BYTES : TABLE_BYTES;
  const table = `pg_temp.${newName()}`;
  let rows: Buffer[] = [];
  let [bytes, storedBytes] = [0, 0];
  /** Concurrent work to await at the end: the COPY into the table, and any cancel request. */
  const pending: Promise<unknown>[] = [];
  let storeError: unknown = null;
  let isStored = false;
  const store = (to: Backend): boolean => {
    if (!isStored) {
      isStored = true;
      const list = columns.map((one) => `${quoteIdent(one.name)} ${one.type}${collateClause(one)}`);
      if (key !== undefined) list.push(`primary key (${key.map(quoteIdent).join(', ')})`);
      const sql = `create temporary table ${table} (${list.join(', ')}) on commit drop; copy ${table} from stdin`;
      pending.push(
        to
          .exchange(simpleQuery(sql), () => undefined)
          .catch((error: unknown) => (storeError = error)),
      );
    }
    const data = copyData(asCopyText(rows, bytes - storedBytes));
    [rows, storedBytes] = [[], bytes];
    return to.send(data);
  };
  const results = await Promise.allSettled(
    readings.map(({ backend, fetch }) =>
      fetch((type, message) => {
        if (type === 'N') write(message);
        if (type !== 'D' || bytes > limit) return;
        bytes += message.length;
        rows.push(message);
        if (bytes > limit) pending.push(Promise.allSettled([transaction.cancel()]));
        else if (gtm !== null && bytes - storedBytes > FEW_BYTES && !store(gtm)) {
          backend.pause();
          void gtm.drained().then(() => backend.resume());
        }
      }),
    ),
  );
  const error: unknown =
    bytes > limit ? tooManyRows(limit) : results.find((one) => one.status === 'rejected')?.reason;
  if (isStored || (key !== undefined && gtm !== null)) {
    store(gtm!);
    gtm!.send(error === undefined ? copyDone() : copyFail('the rows could not be read'));
  }
  await Promise.all(pending);
  if ((error ?? storeError) !== null) throw error ?? storeError;
  if (!isStored) {
    const query = queryFor(rows, columns);
    return { query: key === undefined ? query : `(${query})`, rows };
  }
  const indexing = index === undefined ? '' : `create index on ${table} (${quoteIdent(index)}); `;
  if (copy !== undefined) await gtm!.run(`${indexing}analyze ${table}`);
  return { query: key === undefined ? `select * from ${table}` : table, rows: null };
}

/**
 * Returns the DataRow messages that `run` sends, and passes its notices on.
 * @throws ClientError 54000 if there are too many rows
 */
export async function collectAnswer(
  context: Context,
  run: (context: Context) => Promise<unknown>,
): Promise<Buffer[]> {
  const rows: Buffer[] = [];
  let bytes = 0;
  const write = (message: Buffer): boolean => {
    if (message.toString('latin1', 0, 1) !== 'D') return context.write(message);
    if ((bytes += message.length) <= TEXT_BYTES) rows.push(message);
    return true;
  };
  await run({ ...context, write });
  if (bytes > TEXT_BYTES) throw tooManyRows(TEXT_BYTES);
  return rows;
}

/** Returns a query that yields the given DataRow messages, from one text array for each column. */
export function queryFor(messages: readonly Buffer[], columns: Heading): string {
  const rows = messages.map((message) => parseDataRow(message.subarray(HEAD)));
  if (columns.length === 0) return `select from pg_catalog.generate_series(1, ${rows.length})`;
  const arrays = columns.map((_, i) => {
    const array = quoteLiteral(arrayOf(rows.map((row) => row[i])));
    return `pg_catalog.unnest(${array}::pg_catalog.text[])`;
  });
  const list = columns.map(
    (one, i) => `c${i}::${one.type}${collateClause(one)} as ${quoteIdent(one.name)}`,
  );
  const names = columns.map((_, i) => `c${i}`).join(', ');
  return `select ${list.join(', ')} from rows from (${arrays.join(', ')}) as collected(${names})`;
}

/** Returns an array of the distinct values in DataRow messages that have one column. */
export function arrayFor(messages: readonly Buffer[], type: string): string {
  const values = new Set(messages.map((message) => parseDataRow(message.subarray(HEAD))[0]));
  return `${quoteLiteral(arrayOf([...values]))}::pg_catalog.text[]::${type}[]`;
}

const [TAB, NEWLINE, RETURN, BACKSLASH] = [9, 10, 13, 92] as const;

/**
 * Converts DataRow messages to the "Text Format" in PostgreSQL's manual on COPY.
 * @param size the sum of their lengths
 */
function asCopyText(rows: readonly Buffer[], size: number): Buffer {
  const text = Buffer.allocUnsafe(size * 2);
  let to = 0;
  for (const row of rows) {
    for (let at = HEAD + 2; at < row.length;) {
      const length = row.readInt32BE(at);
      at += 4;
      if (length < 0) to += text.write('\\N', to);
      for (const end = at + length; at < end; at += 1) {
        const byte = row[at]!;
        if (byte === TAB || byte === NEWLINE || byte === RETURN || byte === BACKSLASH)
          text[to++] = BACKSLASH;
        text[to++] = byte;
      }
      if (at < row.length) text[to++] = TAB;
    }
    text[to++] = NEWLINE;
  }
  return text.subarray(0, to);
}
