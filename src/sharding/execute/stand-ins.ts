/** Keeps a rewritten statement from needing other rights than the client's (catalog/stand-ins.sql.ts). */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { STAND_IN } from '../catalog/stand-ins.sql.ts';
import { fullName, lookUp, type Relation } from '../catalog/tables.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import { hashOf } from '../plan/identity.ts';
import type { Context } from '../session/context.ts';
import { exactly } from './exact-text.ts';

const current = new WeakSet<Backend>();

/** Whether a datanode has the functions of this release. During an upgrade, it may not. */
export async function isUpgraded(backend: Backend): Promise<boolean> {
  if (current.has(backend)) return true;
  const [[found] = []] = await backend.run(
    "select pg_catalog.to_regproc('pg_catalog.pgxc_drop_stand_in')",
  );
  if (found !== null) current.add(backend);
  return found !== null;
}

/**
 * Calls a function that only coordinators may call, in the open transaction.
 * @returns null if the datanode does not have it yet
 */
export async function callOn(
  node: string,
  call: string,
  { transaction, database }: Context,
): Promise<string | null> {
  const { backend } = await transaction.on(node);
  const proof = await database.proofs.for(node, backend);
  if (proof === null || !(await isUpgraded(backend))) return null;
  return (await backend.run(`${STAND_IN} ${proof}; select pg_catalog.${call}`))[0]![0]!;
}

/** After an error, the rollback does this. */
export const dropStandIn = (node: string, table: Relation, context: Context): Promise<unknown> =>
  callOn(node, `pgxc_drop_stand_in(${lookUp(table)})`, context);

/** Returns the name of a stand-in with all rights on a copy; null if the datanode can't create one. */
export const standInForCopy = (
  node: string,
  table: Relation,
  context: Context,
): Promise<string | null> =>
  callOn(node, `pgxc_stand_in_for_copy(${lookUp(table)}, current_user)`, context);

/**
 * Reads or locks a table's rows on one datanode, without those of child tables, whatever privileges and
 * policies the role has. A function with more rights would not do, because the planner evaluates parts
 * of the owner's index expressions.
 * @param queryFor must qualify all functions and operators
 */
export async function onWholeCopy(
  node: string,
  table: Relation,
  queryFor: (from: string) => string,
  context: Context,
): Promise<(string | null)[][]> {
  const { backend } = await context.transaction.on(node);
  const entitled = await backend.run(
    `select from ${lookUp(table)} as c where pg_catalog.has_table_privilege(oid, 'select') and pg_catalog.has_table_privilege(oid, 'update')
    and pg_catalog.has_schema_privilege(${quoteLiteral(table.schema)}, 'usage') and not pg_catalog.row_security_active(oid)`,
  );
  const standIn = entitled.length > 0 ? null : await standInForCopy(node, table, context);
  if (entitled.length === 0 && standIn === null) await refuseIfHidden(backend, table);
  const query = queryFor(standIn ?? `${table.isPartitioned ? '' : 'only '}${fullName(table)}`);
  const rows = await exactly(context.transaction, [backend], () => backend.run(query));
  if (standIn !== null) await dropStandIn(node, table, context);
  return rows;
}

async function refuseIfHidden(backend: Backend, table: Relation): Promise<void> {
  const active = await backend.run(`select where pg_catalog.row_security_active(${lookUp(table)})`);
  if (active.length > 0)
    throw notSupported(
      `the statement needs all rows of table "${table.name}", which has row security`,
      '"pgorbit upgrade" must have reached all datanodes.',
    );
}

/** Returns the tables for which onWholeCopy() has to be called to reach all rows of this one. */
export const withChildren = (table: Relation, { analyst }: Context): Relation[] =>
  table.isPartitioned ? [table] : analyst().tables.familyOf(table);

/** The transaction must have the table to itself. */
export async function hasEqualCopies(table: Relation, context: Context): Promise<boolean> {
  const sum = (from: string): string =>
    `select pg_catalog.sum(${hashOf('t', table.columns)}) from ${from} as t`;
  const sums = await onAll(
    table.distribution!.nodes.map((node) => onWholeCopy(node, table, sum, context)),
  );
  return new Set(sums.flat(2)).size === 1;
}

/** Returns the columns, also those of the system, that a role with privileges on columns may not use. */
export async function deniedColumns(
  { oid, hasColumnGrants }: Relation,
  privilege: 'select' | 'insert',
  { transaction }: Context,
): Promise<string[]> {
  if (!hasColumnGrants) return [];
  const { backend: gtm } = await transaction.reach(GTM);
  const rows = await gtm.run(
    `select attname from pg_catalog.pg_attribute where attrelid operator(pg_catalog.=) '${oid}'
    and not pg_catalog.has_column_privilege(attrelid, attnum, '${privilege}')`,
  );
  return rows.map(([name]) => name!);
}

/** @throws the error of PostgreSQL if the role lacks a privilege that the statement needs */
export async function checkPrivileges(statement: string, { transaction }: Context): Promise<void> {
  const { backend: gtm } = await transaction.reach(GTM);
  await gtm.run(`explain (costs off) ${statement}`);
}
