/** Executes Citus's create_distributed_table() and create_reference_table() as ALTER TABLE. */
import type { FuncCall, Node } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { commandComplete, dataRow } from '../../wire/backend.ts';
import type { Context } from '../session/context.ts';
import { deparseExpression } from '../plan/deparse.ts';
import { GTM, notSupported } from '../nodes.ts';
import { lastName } from '../plan/tree.ts';

/** Returns the call if the statement consists of a call of one of these functions. */
export function citusCallIn(statement: Node): FuncCall | null {
  if (!('SelectStmt' in statement)) return null;
  const { targetList: [first, second] = [], fromClause, whereClause } = statement.SelectStmt;
  const value = first !== undefined && 'ResTarget' in first ? first.ResTarget.val! : null;
  if (value === null || !('FuncCall' in value) || (second ?? fromClause ?? whereClause))
    return null;
  const isCitus = /^create_(?:distributed|reference)_table$/.test(
    lastName(value.FuncCall.funcname),
  );
  return isCitus ? value.FuncCall : null;
}

/**
 * `colocate_with` and `shard_count` are ignored: a table has one part on each datanode, and tables
 * with the same kind of distribution column are always co-located.
 * @returns the function's row and CommandComplete
 */
export async function runCitusCall({ args = [] }: FuncCall, context: Context): Promise<Buffer> {
  const argument = (position: number, name: string, otherwise: string): string => {
    const [found] = args.flatMap((one, i) => {
      if ('NamedArgExpr' in one)
        return one.NamedArgExpr.name === name ? [one.NamedArgExpr.arg!] : [];
      return i === position ? [one] : [];
    });
    return found === undefined ? otherwise : deparseExpression(found);
  };
  const { backend: gtm } = await context.transaction.reach(GTM);
  const [[table, column, type] = []] = await gtm.run(
    `select ${argument(0, 'table_name', 'null')}::pg_catalog.regclass,
      ${argument(1, 'distribution_column', 'null')}, ${argument(2, 'distribution_type', "'hash'")}`,
  );
  if (type !== 'hash') throw notSupported(`distribution type "${type}" is not supported`);
  const byColumn = column == null ? 'roundrobin' : `hash (${quoteIdent(column)})`;
  await context.run(
    `alter table ${table} distribute by ${args.length === 1 ? 'replication' : byColumn}`,
  );
  return Buffer.concat([dataRow(['']), commandComplete('SELECT 1')]);
}
