/** The coordinator's side of the guards against stored code that reaches distributed tables. */
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { GUARD_DETAIL, TOUCHED_SEQUENCES } from '../catalog/guards.sql.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import type { Context } from '../session/context.ts';
import type { Line } from '../session/line.ts';
import { UNREPEATED, unrepeatedChanges } from './reference-systems.ts';

type Uses = (string | null)[][];

const queryFor = ({ node }: Line, context: Context): string =>
  node === GTM
    ? `select * from pg_catalog.pgxc_touched()${unrepeatedChanges(context)}`
    : TOUCHED_SEQUENCES;

/** Gives the error of a datanode's guard the SQLSTATE feature_not_supported. */
export const asRefusal = (error: unknown): unknown =>
  error instanceof UpstreamError && error.error.detail === GUARD_DETAIL
    ? new UpstreamError(GTM, { ...error.error, code: '0A000' })
    : error;

/**
 * Runs a statement that may call stored code, in the open transaction. It fails if a server says that
 * it has used a distributed table on the gtm, or a sequence on a datanode. That also replaces any
 * other error, because an empty table may have caused it.
 * @param isAlone whether the transaction consists of this statement
 */
export async function guarded<T>(
  context: Context,
  work: () => Promise<T>,
  isAlone = false,
): Promise<T> {
  const { transaction } = context;
  transaction.noteCode();
  if (transaction.onUse !== null || !context.analyst().tables.isCurrent) return work();
  const { tables, readableCopies } = context.database;
  if (context.analyst().tables.routines.hasMarked)
    await readableCopies.open(
      tables,
      tables.datanodes.filter((node) => transaction.connections.nodes.isUp(node)),
    );
  const before = new Map<Line, Promise<Uses>>();
  transaction.onUse = (line) => {
    // A server resets the counts from time to time between transactions, so also after a restart().
    if (before.has(line) && line.backend.status !== 'I') return;
    const uses = line.backend.run(queryFor(line, context));
    // The statement itself fails then, too.
    uses.catch(() => undefined);
    before.set(line, uses);
  };
  const check = async (): Promise<void> => {
    transaction.onUse = null;
    const used = [...before].filter(([{ node }]) => transaction.has(node));
    await onAll(used.map(async ([line, uses]) => compare(line, await uses, context)));
  };
  const result = await work().catch(async (error: unknown) => {
    transaction.onUse = null;
    if (!(error instanceof UpstreamError)) throw error;
    // A guard's own query has aborted the transaction, and its error says why.
    if (error.state === '25P02') await Promise.all(before.values());
    await check().catch((other: unknown) => {
      if (other instanceof ClientError) throw other;
    });
    throw error.state === '2D000' && isAlone
      ? notSupported(
          'procedures and DO blocks that may use distributed tables cannot end a transaction',
        )
      : error;
  });
  await check();
  return result;
}

async function compare(line: Line, before: Uses, context: Context): Promise<void> {
  const { backend, node } = line;
  const undo = backend.status === 'E' ? `${context.transaction.afterError}; ` : '';
  const counts = new Map(before.map(([name, count]) => [name, Number(count)]));
  const after = await backend.run(undo + queryFor(line, context));
  const [name] = after.find(([one, count]) => Number(count) > (counts.get(one) ?? 0)) ?? [];
  if (name === undefined) return;
  if (name === UNREPEATED)
    throw notSupported(
      'a trigger, a rule or dynamic SQL cannot change the reference systems of PostGIS',
      'Change the table in a statement of its own, so that the datanodes get the change.',
    );
  // The next call of nextval() could take a cached value, which would not be counted.
  if (node !== GTM) await backend.run('discard sequences');
  throw refusedUse(name!, node);
}

/** @param name a table or sequence, with that word before it */
export function refusedUse(name: string, node: string): ClientError {
  return new ClientError(
    '0A000',
    `a function, trigger, rule, view or DO block cannot use ${name} on ${node === GTM ? 'the gtm' : 'a datanode'}`,
    {
      detail: node === GTM ? 'Its rows are on the datanodes.' : 'Its values are on the gtm.',
      hint: 'Send the statements of the code to the coordinator one by one.',
    },
  );
}
