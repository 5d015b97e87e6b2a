import { reload } from '../../control/operate/operate.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command
    .argument('[member]', 'the member, or group/member (default: all members of the group)')
    .option('-g, --group <name>', 'the group, if the cluster has several');
  command.example('pgorbit reload\npgorbit reload n2');
  command.run<{ group?: string }>(async (context, [member], { group }) =>
    printOperated(context, await reload(context, { member, group })),
  );
};
