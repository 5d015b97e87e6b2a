import { withCluster } from '../../common/client/cluster.ts';
import { lookAtTop } from '../../control/top/look.ts';
import { signalSession } from '../../control/top/signal.ts';
import {
  STATEMENT_ORDERS,
  type Signal,
  type StatementOrder,
  type TopDocument,
} from '../../model/top.ts';
import { printable } from '../../system/printable.ts';
import type { Command, Define } from '../command.ts';
import { confirm } from '../confirm.ts';
import { renderTop } from '../print/top.ts';
import { parseChoice } from '../quantities.ts';
import { showLive } from '../top-screen.ts';

interface Options {
  group?: string;
  member?: string;
  db?: string;
  sort?: string;
  once?: boolean;
}

export const define: Define = (command) => {
  command
    .option('--group <name>', 'show only this group')
    .option('-m, --member <name>', 'show only this member, or group/member')
    .option('-d, --db <name>', 'show only this database')
    .option('--sort <order>', 'sort the statements by total, mean, calls or rows (default: total)')
    .option('--once', 'print everything once, as happens without a terminal');
  command.example('pgorbit top\npgorbit top --json | jq .counts\npgorbit top end 3fa91c07be');
  command.run<Options>(async (context, _operands, { group, member, db, sort, once }) => {
    const { out, env, style } = context;
    const first = parseChoice(sort ?? 'total', '--sort', STATEMENT_ORDERS);
    await withCluster(context, async (cluster) => {
      const look = async (order: StatementOrder): Promise<TopDocument> =>
        (await lookAtTop(context, cluster, { group, member, database: db, order })).top;
      if (out.isTerminal && !once && env['TERM'] !== 'dumb') return showLive(context, look, first);
      const top = await look(first);
      if (out.json) out.document(top);
      else out.text(`${renderTop(top, style, { order: first }).join('\n')}\n`);
    });
  });
  signaling(command.sub('cancel', "cancel a session's statement"), 'cancel');
  signaling(command.sub('end', 'end a session, and roll its transaction back'), 'end');
  enabling(command.sub('enable', 'turn pg_stat_statements on, for the costliest statements'));
};

function signaling(command: Command, signal: Signal): void {
  command.argument('<id>', 'the ID that `pgorbit top` shows');
  command.example(`pgorbit top ${signal} 3fa91c07be`);
  command.run(async (context, [id]) => {
    const session = await withCluster(context, (one) => signalSession(context, one, id!, signal));
    const who = printable(`${id} of ${session.user} in ${session.database}`);
    context.out.text(
      `Told session ${who} to ${signal === 'end' ? 'end' : 'cancel its statement'}.\n`,
    );
    context.out.document({ signal, session });
  });
}

function enabling(command: Command): void {
  command
    .option('--group <name>', 'only in this group (default: all)')
    .option('--no-restart', 'leave the restart of the members to `pgorbit restart`')
    .option('-y, --yes', 'do not ask before the restart');
  command.example('pgorbit top enable');
  command.run<{ group?: string; restart: boolean; yes?: boolean }>(async (context, _, options) => {
    // It loads all that a change needs, which would slow the start of `top`.
    const { enableStatements } = await import('../../control/top/enable.ts');
    const outcome = await withCluster(context, (cluster) =>
      enableStatements(context, cluster, {
        group: options.group,
        restart: options.restart,
        confirm: (consequences) => confirm(context, consequences, options),
      }),
    );
    context.out.text(
      outcome.pending.map(({ group, reason }) => `In group ${group}, ${reason}.\n`).join('') ||
        'pg_stat_statements is on. `pgorbit top` shows the costliest statements.\n',
    );
    context.out.document(outcome);
  });
}
