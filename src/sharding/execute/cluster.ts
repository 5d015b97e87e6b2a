/** Executes the statements that only Postgres-XC has, such as CREATE NODE and EXECUTE DIRECT. */
import { quoteLiteral } from '../../engine/quote.ts';
import { ClientError } from '../../wire/server.ts';
import { commandComplete } from '../../wire/backend.ts';
import type { Context } from '../session/context.ts';
import { define } from './define.ts';
import { redistribute } from './redistribute.ts';
import { readClusterCommand, type ClusterCommand } from '../plan/syntax.ts';
import type { Request } from '../session/request.ts';
import { fetchRows } from '../session/exchange.ts';
import { GTM, onAll } from '../nodes.ts';
import { Late } from '../commit/barrier.ts';

export async function runClusterCommand(request: Request, context: Context): Promise<Buffer> {
  const command = readClusterCommand(request.text)!;
  const { transaction, database, write } = context;
  const done = (tag: string): Buffer =>
    Buffer.concat([request.opening(null), commandComplete(tag)]);
  switch (command.kind) {
    case 'create-table':
      return define(request, context, command.sql, command.clause);
    case 'alter-table':
      await redistribute(command, context);
      return done('ALTER TABLE');
    case 'node':
      await confirmNode(command, context);
      return done(`${command.action} NODE`);
    case 'barrier':
      await createBarrier(command.name, context);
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
      database.checkDatanodes(command.nodes);
      await requireSuperuser('EXECUTE DIRECT', context);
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

async function requireSuperuser(statement: string, { transaction }: Context): Promise<void> {
  const { backend } = await transaction.reach(GTM);
  const [[isSuperuser] = []] = await backend.run('show is_superuser');
  if (isSuperuser !== 'on') throw new ClientError('42501', `must be superuser to use ${statement}`);
}

/**
 * The manifest defines the nodes. CREATE NODE and ALTER NODE succeed without an effect for those that
 * exist, and for the replicas of datanodes, so that scripts for Postgres-XC continue to work.
 */
async function confirmNode(
  { action, name, options }: Extract<ClusterCommand, { kind: 'node' }>,
  context: Context,
): Promise<void> {
  await requireSuperuser(`${action} NODE`, context);
  const { backend: gtm } = await context.transaction.reach(GTM);
  const [[hasViews] = []] = await gtm.run("select pg_catalog.to_regclass('pg_catalog.pgxc_node')");
  const others = async (): Promise<unknown[]> =>
    (
      await gtm.run(
        'select node_name::pg_catalog.text from pg_catalog.pgxc_node union all select member from pgorbit.members',
      )
    ).flat();
  const exists =
    name === GTM ||
    context.database.datanodes.includes(name) ||
    (hasViews !== null && (await others()).includes(name));
  const useInstead = (what: string, command: string): ClientError =>
    new ClientError('0A000', `${action} NODE cannot ${what}`, {
      hint: `Run "pgorbit ${command}".`,
    });
  if (!exists && action === 'CREATE')
    throw useInstead(
      'start a new node',
      `add ${/coordinator/i.test(options) ? 'coordinator' : 'datanode'} --name ${name}`,
    );
  if (!exists) throw new ClientError('42704', `node "${name}" does not exist`);
  if (action === 'DROP') throw useInstead('remove a node', `remove ${name}`);
  if (/\bpromote\b/i.test(options))
    throw useInstead('promote a replica', `switchover --to ${name}`);
}

/** Creates a restore point on all nodes while no transaction commits (control/shards/backup.ts). */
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
