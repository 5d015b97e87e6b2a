/** Executes statements on nodes, and combines their answers into one for the client. */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend, Hear } from '../../router/servers/backend.ts';
import { commandComplete } from '../../wire/backend.ts';
import { ClientError } from '../../wire/server.ts';
import type { Context } from '../session/context.ts';
import { fetchRows, portalOnServer, type Wanted } from '../session/exchange.ts';
import { NOTHING } from '../session/request.ts';
import { fullName, type Relation } from '../catalog/tables.ts';
import { onAll } from '../nodes.ts';

const HEAD = 5;

/** Reads the command tag in a CommandComplete message, such as `UPDATE 5`. */
export const parseTag = (message: Buffer): { command: string; count: number } => {
  const [, command = '', count = '0'] =
    /^(.*?) ?(\d*)\0$/.exec(message.toString('latin1', HEAD)) ?? [];
  return { command, count: Number(count) };
};

/** Adds up the rows in the CommandComplete messages of several nodes. */
export function sumOfTags(ends: readonly Buffer[]): Buffer {
  const total = ends.reduce((sum, end) => sum + parseTag(end).count, 0);
  return commandComplete(`${parseTag(ends[0]!).command} ${total}`);
}

/**
 * Sends the rows and notices of an answer to the client, without the description of the rows.
 * @returns the last message, such as CommandComplete
 */
export async function relay(
  backend: Backend,
  fetch: (hear: Hear) => Promise<void>,
  write: Context['write'],
): Promise<Buffer> {
  let end = NOTHING;
  await fetch((type, bytes) => {
    if ('CsI'.includes(type)) end = bytes;
    else if ('DNd'.includes(type) && !write(bytes)) backend.pause();
  });
  return end;
}

/** Executes a statement on one node, and relays its answer. */
export async function runOn(
  node: string,
  sql: string,
  wanted: Wanted,
  { transaction, write }: Context,
  writes: boolean,
): Promise<Buffer> {
  const { backend } = await transaction.on(node, writes);
  if (wanted.maxRows > 0)
    transaction.portals.set(wanted.portal, { node, portal: portalOnServer(wanted.portal) });
  return relay(backend, (hear) => fetchRows(backend, sql, wanted, hear), write);
}

/**
 * Lets only one transaction at a time change a replicated table. Otherwise its datanodes could
 * apply the changes in different orders, and end up with different rows.
 */
export async function lockCopies(table: Relation, { transaction }: Context): Promise<void> {
  if (table.distribution!.method !== 'replication') return;
  const name = `${quoteLiteral(fullName(table))}::pg_catalog.regclass`;
  const key = `coalesce(pg_catalog.pg_partition_root(${name}), ${name})::pg_catalog.int8`;
  for (const node of table.distribution!.nodes) {
    const { backend } = await transaction.on(node, true);
    await backend.run(`select pg_catalog.pg_advisory_xact_lock(${key})`);
  }
}

/**
 * Executes a statement that changes `table` on all of its datanodes, in the open transaction.
 * @param run executes it on one datanode
 * @returns CommandComplete with the number of rows
 */
export async function runOnAll(
  table: Relation,
  sql: string,
  wanted: Wanted,
  context: Context,
  run = runOn,
): Promise<Buffer> {
  const { method, nodes } = table.distribution!;
  const silent = method === 'replication' ? { ...context, write: () => true } : context;
  const ends = await onAll(
    nodes.map((node, i) =>
      run(node, sql, { ...wanted, maxRows: 0 }, i === 0 ? context : silent, true),
    ),
  );
  if (method !== 'replication') return sumOfTags(ends);
  if (ends.every((end) => end.equals(ends[0]!))) return ends[0]!;
  throw new ClientError(
    '40001',
    `the statement has changed different rows in the copies of table "${table.name}"`,
    { hint: 'Run the transaction again.' },
  );
}
