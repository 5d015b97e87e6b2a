/**
 * A crash of the gtm would reset an unlogged sequence, such as that of an unlogged table's `serial`
 * column, while the datanodes keep the rows with its values. So the gtm logs all sequences.
 */
import type { Node } from 'libpg-query';
import type { Backend } from '../../router/servers/backend.ts';

const UNLOGGED = `
select pg_catalog.format('alter sequence %s set logged', seqrelid::pg_catalog.regclass)
from pg_catalog.pg_sequence join pg_catalog.pg_class as c on c.oid operator(pg_catalog.=) seqrelid
where relpersistence operator(pg_catalog.=) 'u' and pg_catalog.age(c.xmin) operator(pg_catalog.<=) 0
  and pg_catalog.pg_has_role(relowner, 'USAGE')`;

/** To be called after a DDL statement, in its transaction. */
export async function logSequences(gtm: Backend, statement: Node, sql: string): Promise<void> {
  const words = 'AlterTableStmt' in statement ? /unlogged|serial|identity/i : /unlogged/i;
  if (words.test(sql)) for (const [command] of await gtm.run(UNLOGGED)) await gtm.run(command!);
}
