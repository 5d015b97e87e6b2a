/** Refuses DDL after which a unique index would hold only within each shard, or the copies of a replicated table would differ. */
import type { AlterTableStmt, ColumnDef, IndexElem, Node } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { GTM, notSupported } from '../nodes.ts';
import { computedColumns } from '../plan/definition-scope.ts';
import { functionsIn, type Scope } from '../plan/inspect.ts';
import { targetOf } from '../plan/plan.ts';
import { lastName } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import type { Definition } from './wrong-answers.ts';

const IS = 'operator(pg_catalog.=)';

/** What shows that a table is empty: that it has no visible rows, that it has no pages, or nothing. */
type Evidence = 'rows' | 'pages' | 'none';

/** An ALTER TABLE that calls a function which may have another result on each node. */
interface Filling {
  /** As the statement names it. */
  table: string;
  /** Its OID before the statement, which may rename it. Null if it does not exist yet. */
  oid: string | null;
  routine: string;
}

/**
 * Citus computes a new column in each copy of a replicated table, which is right only while that is empty.
 * Code can fill it first, and so can a transaction for which the statement waits. The table is therefore
 * checked again afterwards, when it is locked.
 * @param all the DDL that a statement may run
 * @param word the statement's first word
 * @returns the check that has to follow the statement, in its transaction
 * @throws ClientError 0A000, as does that check
 */
export async function refuseWrongDefinitions(
  all: readonly Definition[],
  word: string,
  context: Context,
): Promise<() => Promise<void>> {
  const { transaction } = context;
  const keepsColumns = !all.some(({ text }) => /\b(?:drop|rename)\b/i.test(text));
  const fillings: Filling[] = [];
  for (const { statement } of all)
    if ('AlterTableStmt' in statement)
      fillings.push(...(await fillingsOf(statement.AlterTableStmt, keepsColumns, context)));
    else refuseLocalIndex(statement, context.analyst());
  if (fillings.length === 0) return async () => undefined;
  const refuse = async (evidence: Evidence): Promise<void> => {
    for (const one of fillings) await refuseFilling(one, evidence, context);
  };
  // No check can follow code that commits by itself, or that runs later.
  await refuse(transaction.status === 'I' || /^(?:prepare|declare)$/.test(word) ? 'none' : 'rows');
  // Code may have deleted rows by their new values, and an earlier snapshot lacks rows.
  return () => refuse(word === 'alter' && !transaction.isolated ? 'rows' : 'pages');
}

function refuseLocalIndex(statement: Node, scope: Scope): void {
  if (!('IndexStmt' in statement) || statement.IndexStmt.unique !== true) return;
  const table = targetOf(statement, scope);
  if (table === null) return;
  for (const one of statement.IndexStmt.indexParams ?? []) {
    const { name, collation, opclass } = (one as { IndexElem: IndexElem }).IndexElem;
    const isUsual =
      /^(?:|C|POSIX|default)$/.test(lastName(collation)) &&
      /^(?:|(?:int[248]|uuid|(?:text|varchar)(?:_pattern)?)_ops)$/.test(lastName(opclass));
    if (name === table.distribution!.column && !isUsual)
      throw notSupported(
        `a unique index cannot have another collation or operator class for distribution column "${name}"`,
        'Citus would enforce it only within each shard.',
      );
  }
}

async function fillingsOf(
  statement: AlterTableStmt,
  keepsColumns: boolean,
  { transaction, analyst }: Context,
): Promise<Filling[]> {
  const { tables } = analyst();
  const { schemaname, relname } = statement.relation!;
  const table = [schemaname ?? [], relname!].flat().map(quoteIdent).join('.');
  const found: Filling[] = [];
  for (const command of computedColumns(statement)) {
    const routine = functionsIn(command, tables).find((one) => !tables.routines.isPortable(one));
    if (routine === undefined) continue;
    const { backend: gtm } = await transaction.on(GTM);
    const { colname = '' } = (command.def as { ColumnDef: ColumnDef }).ColumnDef;
    const [[oid = null, hasColumn] = []] = await gtm.run(
      `select id::pg_catalog.oid, exists (select from pg_catalog.pg_attribute
        where attrelid ${IS} id and attname ${IS} ${quoteLiteral(colname)})
      from pg_catalog.to_regclass(${quoteLiteral(table)}) as id`,
    );
    // If the column exists, the command does nothing, or fails.
    if (!keepsColumns || command.subtype !== 'AT_AddColumn' || hasColumn !== 't')
      found.push({ table, oid, routine });
  }
  return found;
}

/** @throws ClientError 0A000 if the table is replicated, and not known to be empty */
async function refuseFilling(
  { table, oid, routine }: Filling,
  evidence: Evidence,
  { transaction }: Context,
): Promise<void> {
  const { backend: gtm } = await transaction.on(GTM);
  const replicated = await gtm.run(
    `select logicalrelid,
      pg_catalog.pg_relation_size(pg_catalog.to_regclass(pg_catalog.shard_name(logicalrelid, shardid, false)))
    from pg_catalog.pg_dist_partition join pg_catalog.pg_dist_shard using (logicalrelid)
    where repmodel ${IS} 't' and logicalrelid::pg_catalog.oid ${IS} any (
      array[${oid}, pg_catalog.to_regclass(${quoteLiteral(table)})]::pg_catalog.oid[])`,
  );
  for (const [name, bytes] of replicated) {
    if (evidence === 'pages' && bytes === '0') continue;
    if (evidence === 'rows' && (await gtm.run(`select from ${name} limit 1`)).length === 0)
      continue;
    throw notSupported(
      `Citus would call ${routine} for each copy of replicated table ${name}`,
      'Add the column without a default, then set the default, and update the rows with constants.',
    );
  }
}
