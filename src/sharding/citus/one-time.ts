/** Gives all existing rows the gtm's time in an ALTER TABLE. Each node would read its own clock. */
import type { ColumnDef, Constraint, Node } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { GTM } from '../nodes.ts';
import { computedColumns } from '../plan/definition-scope.ts';
import { SqlText } from '../plan/sql-text.ts';
import { mentionsTime, withTimes } from '../plan/time.ts';
import { isTime, walk } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';

const IS = 'operator(pg_catalog.=)';

/** Returns the statement with constants for the time, and those that then set the defaults as they were written. */
export async function withOneTime(
  text: string,
  statement: Node,
  { transaction, analyst }: Context,
): Promise<{ text: string; defaults: string[] } | null> {
  if (!('AlterTableStmt' in statement) || !mentionsTime(text)) return null;
  const { relation, cmds = [] } = statement.AlterTableStmt;
  const table = [relation!.schemaname ?? [], relation!.relname!].flat().map(quoteIdent).join('.');
  const { backend: gtm } = await transaction.on(GTM);
  const [row] = await gtm.run(
    `select pg_catalog.to_json(pg_catalog.now()), pg_catalog.to_json(array(
      select attname from pg_catalog.pg_attribute where attrelid ${IS} logicalrelid::pg_catalog.oid))
    from pg_catalog.pg_dist_partition
    where logicalrelid::pg_catalog.oid ${IS} pg_catalog.to_regclass(${quoteLiteral(table)})::pg_catalog.oid`,
  );
  if (row === undefined) return null;
  const [time, existing] = row.map((json) => JSON.parse(json!) as unknown) as [string, string[]];
  const has = (subtype: string, name: string): boolean =>
    cmds.some(
      (one) =>
        'AlterTableCmd' in one &&
        one.AlterTableCmd.subtype === subtype &&
        one.AlterTableCmd.name === name,
    );
  const sql = new SqlText(text);
  const locations = new Set<unknown>();
  const defaults: string[] = [];
  for (const { def } of computedColumns(statement.AlterTableStmt)) {
    const column = (def as { ColumnDef: ColumnDef }).ColumnDef;
    const { colname = '', raw_default: using, collClause } = column;
    const clauses = (column.constraints ?? []).map(
      (one) => (one as { Constraint: Constraint }).Constraint,
    );
    const clause = clauses.find(({ contype }) => contype === 'CONSTR_DEFAULT');
    // If the column exists, the command does nothing, or fails.
    if (existing.includes(colname) && !has('AT_DropColumn', colname)) continue;
    const { size } = locations;
    walk([using, clause?.raw_expr], (kind, fields) => {
      if (isTime(kind, fields)) locations.add(fields['location']);
    });
    if (clause === undefined || locations.size === size || has('AT_ColumnDefault', colname))
      continue;
    const at = sql.find(sql.at(clause.location), 'default');
    const ends = [...clauses, collClause].map((one) => sql.at(one?.location));
    const end = Math.min(sql.find(at, ','), ...ends.filter((one) => one > at));
    defaults.push(`alter table ${table} alter ${quoteIdent(colname)} set ${sql.slice(at, end)}`);
  }
  if (locations.size === 0) return null;
  const isUsers = (name: string): boolean => analyst().tables.routines.named(name).length > 0;
  const times = { transaction: time, statement: () => time };
  return { text: withTimes(text, times, isUsers, (at) => locations.has(at)), defaults };
}
