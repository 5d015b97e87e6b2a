import type { Command, Define } from '../command.ts';
import { followWith, type FollowRequest } from '../../control/sites/follow.ts';
import { reinitialize } from '../../control/operate/reinit.ts';
import { printOperated } from '../print/operated.ts';
import { reinitArguments, type ReinitOptions } from './reinit.ts';

export const define: Define = (command) => {
  follow(
    command.sub(
      'follow',
      'make the data of an old cluster a standby of the cluster that replaced it: rewind them, or copy them again',
    ),
  );
  reinit(command.sub('reinit', 'the same as `pgorbit reinit`').alias('rebuild'));
};

function reinit(command: Command): void {
  reinitArguments(command);
  command.run<ReinitOptions>(async (context, [member = ''], options) => {
    const result = await reinitialize(context, member, options);
    // Scripts that use this command expect this name.
    printOperated(context, { ...result, operation: 'reclone' });
  });
}

function follow(command: Command): void {
  command
    .argument('<old>', 'the old cluster, which is down')
    .option(
      '-m, --member <name>',
      'the member of the old cluster whose data are used (default: the member with the newest data)',
    )
    .option(
      '-n, --name <name>',
      'the name of the new standby (default: that of the old member, if it is free)',
    )
    .option(
      '--host <host>',
      'the host that it runs on, which must be on this machine (default: the host with the name of the old one, or else the one with the fewest members)',
    )
    .option('-g, --group <name>', 'the group that it follows, if the cluster has several');
  command.example('pgorbit standby follow shop --cluster dr');
  command.run<Omit<FollowRequest, 'old'>>(async (context, [old = ''], options) => {
    const { name, from, outcome } = await followWith(context, { ...options, old });
    context.out.text(
      `The data of ${from} of ${old} are now the standby ${name}. \`pgorbit destroy --cluster ${old}\` removes the rest of ${old}.\n`,
    );
    context.out.document({
      standby: name,
      from,
      changes: outcome.changes,
      status: outcome.status,
    });
  });
}
