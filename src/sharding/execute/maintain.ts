/**
 * Executes statements that PostgreSQL does not allow in a transaction block, such as VACUUM and
 * CREATE DATABASE, on the gtm and then on the datanodes. If a datanode fails to create an object,
 * the other nodes drop it again.
 */
import { quoteIdent } from '../../engine/quote.ts';
import type { Context } from '../session/context.ts';
import { answerOf } from './define.ts';
import { forDatanodes } from '../plan/gtm-objects.ts';
import { verify } from '../catalog/placement.ts';
import type { Request } from '../session/request.ts';
import { SqlText } from '../plan/sql-text.ts';
import { GTM, onAll } from '../nodes.ts';
import { parseStatement } from '../plan/tree.ts';

const NEW_INDEX = `
select indexrelid::pg_catalog.regclass from pg_catalog.pg_index
where xmin operator(pg_catalog.=) pg_catalog.pg_current_xact_id()::pg_catalog.xid`;

export async function maintain(request: Request, context: Context): Promise<Buffer> {
  const { transaction, database } = context;
  const { text } = request;
  const statement = parseStatement(text);
  const remote = forDatanodes(text, statement, context.analyst());
  if (!('VacuumStmt' in statement)) await context.holdDatanodes();
  // Connecting to all nodes first means that nothing happens if one of them is down.
  const [gtm, ...datanodes] = await onAll(
    [GTM, ...(remote === null ? [] : database.datanodes)].map(
      async (node) => (await transaction.on(node, true)).backend,
    ),
  );
  let undo: string | null = null;
  if ('CreatedbStmt' in statement)
    undo = `drop database ${quoteIdent(statement.CreatedbStmt.dbname!)}`;
  if ('CreateTableSpaceStmt' in statement)
    undo = `drop tablespace ${quoteIdent(statement.CreateTableSpaceStmt.tablespacename!)}`;
  if ('IndexStmt' in statement && transaction.status === 'I') {
    // Try the index on the gtm's empty table, to check it against the distribution and get its
    // name.
    const sql = new SqlText(text);
    const at = sql.find(0, 'concurrently');
    try {
      await gtm!.run(`begin; ${sql.with([sql.replacement(at, at + 1, '')])}`);
      await verify(gtm!);
      const [[name] = []] = await gtm!.run(NEW_INDEX);
      if (name != null) undo = `drop index concurrently if exists ${name}`;
    } finally {
      await gtm!.run('rollback');
    }
  }
  const end = await answerOf(gtm!, text, context);
  const results = await Promise.allSettled(datanodes.map((backend) => backend.run(remote!)));
  const failure = results.find((one) => one.status === 'rejected');
  if (failure !== undefined) {
    // CREATE INDEX CONCURRENTLY leaves an invalid index where it fails.
    const changed = datanodes.filter(
      (_, i) => 'IndexStmt' in statement || results[i]!.status === 'fulfilled',
    );
    if (undo !== null) await Promise.allSettled([gtm!, ...changed].map((one) => one.run(undo)));
    throw failure.reason;
  }
  if (remote === null) context.sessionChanged();
  if ('AlterTableStmt' in statement) await context.definitionsChanged();
  return Buffer.concat([request.opening(null), end]);
}
