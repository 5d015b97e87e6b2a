/**
 * A name that DDL gives to a table with another distribution counts as a move of rows. So not even a
 * coordinator that is cut off from the gtm can misplace a row.
 */
import type { Node } from 'libpg-query';
import type { Relation } from '../catalog/tables.ts';
import type { Transaction } from '../commit/transaction.ts';
import { GTM } from '../nodes.ts';
import { mayReplaceTables } from '../plan/definition-scope.ts';
import type { Context } from '../session/context.ts';

const LOCKED = `select relation from pg_catalog.pg_locks
where pid operator(pg_catalog.=) pg_catalog.pg_backend_pid() and mode operator(pg_catalog.=) 'AccessExclusiveLock'`;

/** An INSERT without a list of columns is routed by the position of the key. */
const routingOf = ({ distribution, columns }: Relation): string =>
  JSON.stringify([distribution, columns.findIndex(({ name }) => name === distribution?.column)]);

/** To be called when the gtm has executed a statement. */
export function noteReplacing(statement: Node, context: Context): void {
  const { transaction, database } = context;
  const { state } = transaction;
  if (mayReplaceTables(statement, (name) => database.tables.named(name).length > 0))
    transaction.beforeMoves = () => guardReplacingTables(context, state);
}

async function guardReplacingTables(context: Context, state: Transaction['state']): Promise<void> {
  const { transaction, database } = context;
  await context.readDefinitions();
  const { tables } = context.analyst();
  const { tables: shared } = database;
  const changed = tables.relations.filter((table) => {
    const former = shared.named(table.name).find(({ schema }) => schema === table.schema) ?? table;
    const areTables = former.kind === 'table' && table.kind === 'table';
    return former !== table && areTables && routingOf(former) !== routingOf(table);
  });
  if (changed.length === 0) return;
  // Other transactions have made the other changes. Only the renaming of a schema locks no table.
  const locked = new Set((await (await transaction.on(GTM)).backend.run(LOCKED)).flat());
  const replacing = changed
    .filter(
      ({ oid, schema }) => locked.has(oid) || (shared.withOid(oid)?.schema ?? schema) !== schema,
    )
    .flatMap((one) => tables.familyOf(one))
    .map(({ oid }) => oid);
  if (replacing.length === 0) return;
  // An older routing can lead to any datanode, also to one that a move has not concerned.
  const { datanodes: nodes, hasScopes } = database;
  transaction.moves.push({ tables: [...new Set(replacing)], nodes, state, hasScopes });
}
