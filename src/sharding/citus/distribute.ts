/** Translates the statements of Postgres-XC that work differently with Citus. */
import type { IntoClause, RangeVar } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { commandComplete } from '../../wire/backend.ts';
import { runOn } from '../execute/answers.ts';
import { isSkipped, markBarrier, runClusterCommand } from '../execute/cluster.ts';
import { logSequences } from '../execute/unlogged-sequences.ts';
import type { Context } from '../session/context.ts';
import { ALL_AS_TEXT } from '../session/exchange.ts';
import { GTM, notSupported } from '../nodes.ts';
import { literal } from '../execute/parameter.ts';
import type { Request } from '../session/request.ts';
import { readClusterCommand, type DistributionClause } from '../plan/syntax.ts';
import { LOCATORS } from '../catalog/tables.ts';
import { parseStatement } from '../plan/tree.ts';

const NOTICES: Record<string, string | undefined> = {
  modulo: 'Citus does not distribute by MODULO, so the table is distributed by HASH',
  roundrobin: 'Citus does not distribute by ROUNDROBIN, so the table is stored on one datanode',
};

const noChoiceOfNodes = (): Error =>
  notSupported(
    'the datanodes of a table cannot be chosen with Citus',
    'Citus uses all datanodes. "pgorbit rebalance" moves shards to new ones.',
  );

/** Executes a Postgres-XC statement, such as CREATE TABLE with DISTRIBUTE BY, with Citus. */
export async function runCitusCommand(request: Request, context: Context): Promise<Buffer> {
  const command = readClusterCommand(request.text)!;
  const { transaction } = context;
  if (
    command.kind === 'node' ||
    command.kind === 'execute-direct' ||
    command.kind === 'unsupported'
  )
    return runClusterCommand(request, context);
  if (command.kind === 'group') throw noChoiceOfNodes();
  context.write(request.opening(null));
  if (command.kind === 'barrier') {
    // Citus's locks would keep the mark out until the transaction ends.
    await markBarrier(command.name, context);
    await onGtm(
      `select pg_catalog.citus_create_restore_point(${quoteLiteral(command.name)})`,
      context,
    );
    return commandComplete('BARRIER');
  }
  const { clause } = command;
  const changesNodes = 'add' in command && command.add.length + command.remove.length > 0;
  if (changesNodes || (clause.nodes ?? clause.group) !== null) throw noChoiceOfNodes();
  return transaction.within(async () => {
    // Citus refuses foreign keys to replicated tables once it has used parallel connections.
    await onGtm('set local citus.multi_shard_modify_mode = sequential', context);
    if (command.kind === 'create-table') return createTable(command.sql, clause, context);
    if (!(await isSkipped(command, context))) await distribute(command.table, clause, context);
    return commandComplete('ALTER TABLE');
  });
}

const onGtm = async (sql: string, { transaction }: Context): Promise<(string | null)[]> =>
  (await (await transaction.on(GTM, true)).backend.run(sql)).flat();

async function createTable(
  sql: string,
  clause: DistributionClause,
  context: Context,
): Promise<Buffer> {
  let wasSkipped = false;
  const write = (notice: Buffer): boolean => {
    // IF NOT EXISTS reports the SQLSTATE duplicate_table as a notice.
    wasSkipped ||= notice.includes('\0C42P07\0');
    return context.write(notice);
  };
  // With this setting on, a new table cannot reference both a replicated and a distributed table.
  const setting = 'set local citus.enable_local_reference_table_foreign_keys';
  await onGtm(`${setting} = off`, context);
  const end = await runOn(GTM, sql, ALL_AS_TEXT, { ...context, write }, true);
  await onGtm(`${setting} to default`, context);
  if (wasSkipped) return end;
  const parsed = parseStatement(sql);
  await logSequences((await context.transaction.on(GTM)).backend, parsed, sql);
  const [statement] = Object.values(parsed) as [{ relation?: RangeVar; into?: IntoClause }];
  const { schemaname, relname } = statement.relation ?? statement.into!.rel!;
  const schema = schemaname ?? context.analyst().path.schemas[0]!;
  await distribute(`${quoteIdent(schema)}.${quoteIdent(relname!)}`, clause, context);
  return end;
}

async function distribute(
  table: string,
  { method, column }: DistributionClause,
  context: Context,
): Promise<void> {
  const locator = LOCATORS[method === 'modulo' ? 'hash' : method!];
  await onGtm(
    `select pg_catalog.pgxc_distribute(${quoteLiteral(table)}, '${locator}', ${literal(column)})`,
    context,
  );
  const message = NOTICES[method!];
  if (message !== undefined) context.notice({ message });
}
