import { restart } from '../../control/operate/operate.ts';
import { restartRouter } from '../../control/operate/restart-router.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command
    .argument(
      '[member]',
      'the member, group/member, a coordinator, router@HOST or pgbouncer@HOST (default: all members of the group, replicas first)',
    )
    .option('-g, --group <name>', 'the group, if the cluster has several');
  command.example('pgorbit restart\npgorbit restart n2\npgorbit restart co1');
  command.run<{ group?: string }>(async (context, [member], { group }) =>
    printOperated(
      context,
      (await restartRouter(context, { member, group })) ??
        (await restart(context, { member, group })),
    ),
  );
};
