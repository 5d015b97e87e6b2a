import { reinitialize } from '../../control/operate/reinit.ts';
import type { Command, Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export interface ReinitOptions {
  source?: string;
  force?: boolean;
  acceptLoss?: boolean;
}

export const define: Define = (command) => {
  reinitArguments(command);
  command.run<ReinitOptions>(async (context, [member = ''], options) =>
    printOperated(context, await reinitialize(context, member, options)),
  );
};

export function reinitArguments(command: Command): void {
  command
    .argument('<member>', 'a replica, logger or standby, or group/member')
    .option(
      '--source <member>',
      'the member to copy (default: its upstream, unless that is damaged)',
    )
    .formerly('from')
    .option(
      '--force',
      'go on even if the copy may not fit, or if commits need the vote of this member and would wait for it',
    )
    .option(
      '--accept-loss',
      'delete its data before the copy, even if they have commits that the group lacks',
    );
  command.example('pgorbit reinit n2\npgorbit reinit n2 --source n3');
}
