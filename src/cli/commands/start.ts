import { start } from '../../control/operate/maintain.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command.argument('<member>', 'the member, or group/member');
  command.example('pgorbit start n3');
  command.run(async (context, [member]) => printOperated(context, await start(context, member!)));
};
