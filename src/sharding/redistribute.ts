/** Changes the distribution of a table, and moves its rows in the same transaction. */
import { quoteLiteral } from '../engine/quote.ts';
import { ClientError } from '../wire/server.ts';
import { chooseMethod, nodesOfGroup, record, verify } from './placement.ts';
import type { Context } from './context.ts';
import { nodesWithAllRows, type Distribution } from './distribution.ts';
import { createStage, distributeRows } from './staging.ts';
import { copyRows } from './copy-rows.ts';
import { namesIn, type ClusterCommand } from './syntax.ts';
import { columnList, fullName } from './tables.ts';
import { GTM } from './transaction.ts';

export async function redistribute(
  { table: written, clause, add, remove }: Extract<ClusterCommand, { kind: 'alter-table' }>,
  context: Context,
): Promise<void> {
  const { transaction, database } = context;
  const parts = namesIn(written);
  const { tables, path } = context.analyst();
  const table = tables.find(parts.length > 1 ? parts[0] : undefined, parts.at(-1)!, path);
  const old = table?.distribution;
  if (table === undefined || old == null)
    throw new ClientError('42P01', `distributed table ${written} does not exist`);
  const isImplicit = transaction.status === 'I';
  if (isImplicit) transaction.begin('begin');
  const { backend: gtm } = await transaction.on(GTM, true);
  const chosen =
    clause.nodes ?? (clause.group === null ? old.nodes : await nodesOfGroup(gtm, clause.group));
  const nodes = [...chosen.filter((node) => !remove.includes(node)), ...add];
  database.checkDatanodes([...nodes, ...remove]);
  if (nodes.length === 0 || new Set(nodes).size < nodes.length)
    throw new ClientError(
      '22023',
      'a table must have at least one datanode, and cannot have the same datanode twice',
    );
  const name = fullName(table);
  await gtm.run(`lock table ${name}`);
  const [[oid = ''] = []] = await gtm.run(
    `select ${quoteLiteral(name)}::pg_catalog.regclass::pg_catalog.oid`,
  );
  const method = clause.method === null ? old : await chooseMethod(gtm, oid!, clause, table.name);
  const next: Distribution = { ...method, nodes };
  const lines = new Map(
    await Promise.all(
      [...new Set([...old.nodes, ...nodes])].map(
        async (node) => [node, (await transaction.on(node, true)).backend] as const,
      ),
    ),
  );
  await Promise.all([...lines.values()].map((backend) => backend.run(`lock table ${name}`)));
  const stage = context.newName();
  await createStage(gtm, table, stage);
  const columns = columnList(table);
  await copyRows(
    gtm,
    `${stage} (${columns})`,
    nodesWithAllRows(old).map((node) => ({
      backend: lines.get(node)!,
      query: `select ${columns} from ${name}`,
    })),
  );
  await Promise.all(old.nodes.map((node) => lines.get(node)!.run(`delete from ${name}`)));
  await distributeRows(`pg_temp.${stage}`, table, next, context);
  await record(gtm, oid!, next);
  await verify(gtm);
  if (isImplicit) await transaction.commit();
  await context.definitionsChanged();
}
