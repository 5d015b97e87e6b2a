import { reinitialize } from '../../control/operate/reinit.ts';
import type { Command, Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => defineReinit(command, 'reinit');

/** @param operation its name in the JSON output, which `standby reinit` has to keep */
export function defineReinit(command: Command, operation: 'reinit' | 'reclone'): void {
  command
    .argument('<member>', 'a replica, logger or standby, or group/member')
    .option('--from <member>', 'the member to copy (default: its upstream, unless that is damaged)')
    .option('--force', 'also if commits need its vote, and so wait until the copy is complete');
  command.example('pgorbit reinit n2\npgorbit reinit n2 --from n3');
  command.run<{ from?: string; force?: boolean }>(async (context, [member = ''], options) =>
    printOperated(context, { ...(await reinitialize(context, member, options)), operation }),
  );
}
