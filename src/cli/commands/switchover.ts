import { switchover } from '../../control/operate/operate.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command
    .option('-t, --to <member>', 'the new primary (default: the replica that has the most WAL)')
    .option('-g, --group <name>', 'the group, where the cluster has several');
  command.example('pgorbit switchover\npgorbit switchover --to n2');
  command.run<{ to?: string; group?: string }>(async (context, _operands, { to, group }) =>
    printOperated(context, await switchover(context, { member: to, group })),
  );
};
