/** Executes the statements that only Postgres-XC has, such as CREATE NODE and EXECUTE DIRECT. */
import { quoteLiteral } from '../../engine/quote.ts';
import { ClientError } from '../../wire/server.ts';
import { commandComplete, noticeResponse } from '../../wire/backend.ts';
import type { Context } from '../session/context.ts';
import { define } from './define.ts';
import { redistribute } from './redistribute.ts';
import { planNodeCommand, type KnownNode } from '../plan/node-command.ts';
import { namesIn, readClusterCommand, type ClusterCommand } from '../plan/syntax.ts';
import type { Request } from '../session/request.ts';
import { fetchRows } from '../session/exchange.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import { Late } from '../commit/barrier.ts';

export async function runClusterCommand(request: Request, context: Context): Promise<Buffer> {
  const command = readClusterCommand(request.text)!;
  const { transaction, database, write } = context;
  const done = (tag: string): Buffer =>
    Buffer.concat([request.opening(null), commandComplete(tag)]);
  switch (command.kind) {
    case 'unsupported':
      throw notSupported(command.message, command.hint);
    case 'create-table':
      return define(request, context, command.sql, command.clause);
    case 'alter-table':
      if (!(await isSkipped(command, context))) await redistribute(command, context);
      return done('ALTER TABLE');
    case 'node':
      await runNodeCommand(command, context);
      return done(`${command.action} NODE`);
    case 'barrier':
      await createBarrier(command.name, context);
      await markBarrier(command.name, context);
      return done('BARRIER');
    case 'group': {
      database.checkDatanodes(command.nodes);
      const gtm = (await transaction.on(GTM, true)).backend;
      await gtm.run(
        command.action === 'CREATE'
          ? `insert into pg_catalog.pgxc_group values (${quoteLiteral(command.name)}, array[${command.nodes.map(quoteLiteral).join(', ')}]::name[])`
          : `delete from pg_catalog.pgxc_group where group_name = ${quoteLiteral(command.name)}`,
      );
      return done(`${command.action} NODE GROUP`);
    }
    case 'execute-direct': {
      await requireSuperuser('EXECUTE DIRECT', context);
      await checkTargets(command.nodes, context);
      if (!/^\s*(?:select|show|explain|table|values|analyze|vacuum)\b/i.test(command.sql))
        throw new ClientError(
          '0A000',
          'EXECUTE DIRECT supports only statements that do not change rows',
          { detail: 'Each row has to stay on the datanode that its distribution selects.' },
        );
      let end = commandComplete('EXECUTE DIRECT');
      for (const [i, node] of command.nodes.entries()) {
        const { backend } = await transaction.on(node);
        await fetchRows(
          backend,
          command.sql,
          { ...request, portal: '', maxRows: 0 },
          (type, bytes) => {
            if (type === 'C') end = Buffer.from(bytes);
            else if (type !== 'T' && type !== 'n') write(bytes);
            else if (i === 0) write(request.opening(type === 'T' ? bytes : null));
          },
        );
      }
      return end;
    }
  }
}

/** Whether the table of ALTER TABLE IF EXISTS is missing, of which the client gets a notice. */
export async function isSkipped(
  { table, ifExists }: Extract<ClusterCommand, { kind: 'alter-table' }>,
  { transaction, notice }: Context,
): Promise<boolean> {
  if (!ifExists) return false;
  const { backend: gtm } = await transaction.on(GTM);
  const [[found] = []] = await gtm.run(`select pg_catalog.to_regclass(${quoteLiteral(table)})`);
  if (found === null)
    notice({ message: `relation "${namesIn(table).at(-1)}" does not exist, skipping` });
  return found === null;
}

/** @throws ClientError unless all nodes of EXECUTE DIRECT are datanodes */
async function checkTargets(names: readonly string[], context: Context): Promise<void> {
  const other = names.find((name) => !context.database.datanodes.includes(name));
  if (other !== undefined && (await knownNodes(context)).some(({ name }) => name === other))
    throw notSupported(
      `EXECUTE DIRECT cannot run on "${other}", which is not a datanode`,
      'Name a datanode. Without EXECUTE DIRECT, a query of the catalogs runs on the gtm.',
    );
  context.database.checkDatanodes(names);
}

async function requireSuperuser(statement: string, { transaction }: Context): Promise<void> {
  const { backend } = await transaction.reach(GTM);
  const [[isSuperuser] = []] = await backend.run('show is_superuser');
  if (isSuperuser !== 'on') throw new ClientError('42501', `must be superuser to use ${statement}`);
}

/** The coordinators and datanodes, the gtm, and the members of these groups (KnownNode). */
const NODES = `
with members as (select * from pgorbit.members)
select pg_catalog.json_build_object('name', name, 'group', "group", 'role', role, 'port', port,
  'hosts', pg_catalog.array_remove(array[address, host], null))
from (
  select node_name::pg_catalog.text, null::pg_catalog.text, null, node_host, null, node_port
  from pg_catalog.pgxc_node where node_type operator(pg_catalog.=) 'C'
  union all select "group", "group", null, address, host, port from members where role operator(pg_catalog.=) 'primary'
  union all select member, "group", role, address, host, port from members
) as nodes(name, "group", role, address, host, port)`;

async function knownNodes({ transaction, database }: Context): Promise<KnownNode[]> {
  const { backend: gtm } = await transaction.reach(GTM);
  const [[hasViews] = []] = await gtm.run("select pg_catalog.to_regclass('pg_catalog.pgxc_node')");
  const rows = hasViews === null ? [] : await gtm.run(NODES);
  const known = rows.map(([json]) => JSON.parse(json!) as KnownNode);
  // The views lack a group that has no primary, and are missing for a moment in a new database.
  const others = [GTM, ...database.datanodes]
    .filter((name) => !known.some((one) => one.name === name))
    .map((name) => ({ name, group: name, role: null, hosts: [], port: null }));
  return [...known, ...others];
}

async function runNodeCommand(
  command: Extract<ClusterCommand, { kind: 'node' }>,
  context: Context,
): Promise<void> {
  const { transaction, database, notice } = context;
  await requireSuperuser(`${command.action} NODE`, context);
  const nodes = await knownNodes(context);
  const { notices, promote } = planNodeCommand(command, nodes, database.datanodes);
  const hint = 'The manifest defines the nodes.';
  for (const message of notices) notice({ message, hint });
  if (promote === null) return;
  // A rollback could not undo the switchover.
  if (transaction.status !== 'I')
    throw new ClientError('25001', 'ALTER NODE with PROMOTE cannot run inside a transaction block');
  await context.switchOver(promote.group, promote.member);
}

/** Creates a restore point on all nodes while no transaction commits (jobs/backup/sharded.ts). */
async function createBarrier(name: string, context: Context): Promise<void> {
  const { transaction, database, barrier } = context;
  await requireSuperuser('CREATE BARRIER', context);
  const lines = await onAll([GTM, ...database.datanodes].map((node) => transaction.reach(node)));
  const sql = `select pg_catalog.pg_create_restore_point(${quoteLiteral(name)})`;
  try {
    await barrier.run('snapshot', () => onAll(lines.map(({ backend }) => backend.run(sql))));
  } catch (error) {
    if (!(error instanceof Late)) throw error;
    throw new ClientError(
      '40001',
      `barrier "${name}" is not usable, because a node has answered too late`,
      {
        hint: 'Create a barrier with another name.',
      },
    );
  }
}

/** The barrier of a backup, which holds the decisions back itself, and needs no mark. */
const OF_BACKUP = /^pgorbit_[\da-f]{12}$/;

/** Makes a barrier the name of a mark, for `pgorbit restore --at`. */
export async function markBarrier(name: string, context: Context): Promise<void> {
  if (OF_BACKUP.test(name)) return;
  await requireSuperuser('CREATE BARRIER', context);
  if (await context.markBarrier(name, (ms) => context.transaction.pause(ms))) return;
  context.write(
    noticeResponse({
      severity: 'WARNING',
      code: '01000',
      message: `the cluster cannot be restored to barrier "${name}", because no moment could be marked`,
      hint: '"pgorbit status" shows why. Create the barrier again afterwards.',
    }),
  );
}
