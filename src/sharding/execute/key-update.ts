/**
 * Replicates a small table whose distribution column a statement updates, if the coordinator has chosen
 * that column. Migration tools keep their version in such a table.
 */
import { isAutomatic, replicationStep, type Remedy } from '../catalog/placement.ts';
import { lookUp, type Relation } from '../catalog/tables.ts';
import { GTM, onAll } from '../nodes.ts';
import { KeyUpdate } from '../plan/key-update.ts';
import type { Context } from '../session/context.ts';
import { moveAutomatically, tellOfMove } from './redistribute.ts';

/** A larger table would be locked for long, and may be one that has to stay distributed. */
const MOST_BYTES = 1024 ** 2;

async function bytesOf(table: Relation, { analyst, transaction }: Context): Promise<number> {
  const family = analyst().tables.familyOf(table).map(lookUp);
  const sql = `select pg_catalog.sum(pg_catalog.pg_table_size(id)) from pg_catalog.unnest(array[${family.join(', ')}]) as id`;
  const sizes = await onAll(
    table.distribution!.nodes.map(async (node) => (await transaction.on(node)).backend.run(sql)),
  );
  return sizes.reduce((sum, rows) => sum + Number(rows[0]![0]), 0);
}

/** @throws KeyUpdate if the table has to keep its distribution */
export async function replicateForUpdate(refusal: KeyUpdate, context: Context): Promise<void> {
  const { transaction, database } = context;
  const { table } = refusal;
  if (!(await isAutomatic((await transaction.reach(GTM)).backend, table.oid))) throw refusal;
  const withAdvice = new KeyUpdate(
    table,
    'The coordinator has chosen this column. Choose another distribution with ALTER TABLE … DISTRIBUTE BY.',
  );
  if (transaction.isolated || transaction.isSerializable) throw withAdvice;
  const approve = async ({ table: { oid } }: Remedy): Promise<void> => {
    const moving = context.analyst().tables.withOid(oid);
    if (moving === undefined || (await bytesOf(moving, context)) > MOST_BYTES) throw withAdvice;
  };
  await transaction.within(async () => {
    const { backend: gtm } = await transaction.on(GTM);
    for (;;) {
      await context.readDefinitions();
      const step = await replicationStep(gtm, table.oid, database.datanodes);
      if (step?.table.isOwned !== true) throw withAdvice;
      if (step.table.method === 'replication') return;
      await approve(step);
      await moveAutomatically(step, context, approve);
      tellOfMove(step, refusal, context);
    }
  }, 'begin isolation level read committed');
}
