/**
 * Distributes new rows to the datanodes through a staging table: a temporary table on the gtm with
 * the columns and defaults of the real table, so that PostgreSQL computes the values to store.
 */
import { quoteIdent } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { copyData, copyDone, copyFail, query } from '../../wire/frontend.ts';
import { parseTag } from './answers.ts';
import type { Context } from '../session/context.ts';
import { placeExpression, type Distribution } from '../catalog/distribution.ts';
import { withTimesOf } from './planner.ts';
import { exactly } from './exact-text.ts';
import { columnList, fullName, type Relation } from '../catalog/tables.ts';
import { GTM, onAll } from '../nodes.ts';

const HEAD = 5;
const TAB = '\t'.charCodeAt(0);

/** Creates an empty staging table for `relation`. */
export async function createStage(
  relation: Relation,
  name: string,
  context: Context,
): Promise<void> {
  const { backend: gtm } = await context.transaction.on(GTM, true);
  // The datanodes check constraints and compute generated columns.
  const columns = relation.columns.map(
    (one) =>
      `${quoteIdent(one.name)} ${one.generated ? one.baseType : one.type}` +
      (one.generated ? ' generated always as (null) stored' : '') +
      (one.default === null ? '' : ` default (${withTimesOf(context, one.default)})`),
  );
  // The user's default privileges may withhold privileges even from the owner.
  await gtm.run(
    `create temporary table ${name} (${columns.join(', ')}) on commit drop; grant all on pg_temp.${name} to current_user`,
  );
}

/** Returns an SQL expression for the index of a row's datanode. */
function placeOf(distribution: Distribution): string {
  const { method, column, nodes } = distribution;
  if (method === 'roundrobin') return `pg_catalog.floor(pg_catalog.random() * ${nodes.length})`;
  return method === 'replication' ? '0' : placeExpression(distribution, quoteIdent(column!));
}

/**
 * Copies the rows of a table on the gtm to their datanodes.
 * @param from the name of the table
 * @returns the number of rows that the datanodes have stored, because triggers may skip some
 */
export async function distributeRows(
  from: string,
  relation: Relation,
  { transaction, write }: Context,
): Promise<number> {
  const distribution = relation.distribution!;
  const { nodes, method } = distribution;
  const columns = columnList(relation);
  const { backend: gtm } = await transaction.on(GTM);
  const targets = await onAll(nodes.map((node) => transaction.on(node, true)));
  const backends = targets.map(({ backend }) => backend);
  const stored = await onAll(
    backends.map((backend) =>
      beginCopy(backend, `copy ${fullName(relation)} (${columns}) from stdin`, write),
    ),
  );
  try {
    await exactly(transaction, [gtm], () =>
      gtm.exchange(
        query(`copy (select ${placeOf(distribution)}, ${columns} from ${from}) to stdout`),
        (type, bytes) => {
          if (type !== 'd') return;
          const batches = new Map(backends.map((backend): [Backend, Buffer[]] => [backend, []]));
          for (let at = 0; at < bytes.length;) {
            const end = at + 1 + bytes.readInt32BE(at + 1);
            const tab = bytes.indexOf(TAB, at + HEAD);
            const place = Number(bytes.toString('latin1', at + HEAD, tab));
            const row = bytes.subarray(tab + 1, end);
            for (const backend of method === 'replication' ? backends : [backends[place]!])
              batches.get(backend)!.push(row);
            at = end;
          }
          for (const [backend, rows] of batches)
            if (!backend.send(copyData(Buffer.concat(rows)))) {
              gtm.pause();
              void backend.drained().then(() => gtm.resume());
            }
        },
      ),
    );
  } catch (error) {
    for (const backend of backends) backend.send(copyFail('the rows could not be read'));
    await Promise.allSettled(stored.map(({ end }) => end));
    throw error;
  }
  for (const backend of backends) backend.send(copyDone());
  return countOf(await onAll(stored.map(({ end }) => end)), distribution);
}

/** @param counts the number of rows on each datanode */
export const countOf = (counts: readonly number[], { method }: Distribution): number =>
  method === 'replication' ? counts[0]! : counts.reduce((all, count) => all + count, 0);

/**
 * Begins a COPY FROM STDIN. Resolves when the server waits for rows or has reported an error.
 * @param notice receives the server's notices
 * @returns `end`, which resolves to the number of rows when the server has stored them
 */
export async function beginCopy(
  backend: Backend,
  sql: string,
  notice?: (bytes: Buffer) => unknown,
): Promise<{ end: Promise<number> }> {
  let end: Promise<number> = Promise.resolve(0);
  await new Promise<void>((resolve) => {
    let rows = 0;
    end = backend
      .exchange(query(sql), (type, bytes) => {
        if (type === 'G') resolve();
        if (type === 'N') notice?.(bytes);
        if (type === 'C') rows = parseTag(bytes).count;
      })
      .then(() => rows);
    // The caller gets the error from `end`.
    end.catch(() => resolve());
  });
  return { end };
}
