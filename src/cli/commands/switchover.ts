import { switchover } from '../../control/operate/operate.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command
    .argument('[member]', 'the new primary (default: the replica that has the most WAL)')
    .option('-t, --to <member>', 'the same as the argument')
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option(
      '--accept-loss',
      'accept that unlogged tables are emptied, and logical slots stay behind',
    );
  command.example('pgorbit switchover\npgorbit switchover n2');
  command.run<{ to?: string; group?: string; acceptLoss?: boolean }>(
    async (context, [named], options) => {
      const { to = named, group, acceptLoss } = options;
      if (named !== undefined && named !== to)
        throw new PgorbitError('usage', `the argument names ${named}, and --to names ${to}`, {
          hint: 'name the new primary once',
        });
      printOperated(context, await switchover(context, { member: to, group, acceptLoss }));
    },
  );
};
