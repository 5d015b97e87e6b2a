import type { Command, Define } from '../command.ts';
import { followWith, type FollowRequest } from '../../control/sites/follow.ts';
import { reinitializeStandby } from '../../control/operate/operate.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  follow(
    command.sub(
      'follow',
      'make the data of an old cluster a standby of the cluster that replaced it: rewind them, or copy them again',
    ),
  );
  reinit(command.sub('reinit', 'reinitialize a standby from its source').alias('rebuild'));
};

function reinit(command: Command): void {
  command.argument('<member>', 'the standby, or group/member');
  command.example('pgorbit standby reinit s1');
  command.run(async (context, [wanted = '']) =>
    printOperated(context, await reinitializeStandby(context, wanted)),
  );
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
      'the name of the new standby (default: that of the old member, where it is free)',
    )
    .option('--host <host>', 'the host that it runs on, one of this machine')
    .option('-g, --group <name>', 'the group that it follows, where the cluster has several');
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
