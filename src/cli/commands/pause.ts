import { pause } from '../../control/operate/maintain.ts';
import type { Define } from '../command.ts';
import { printOperated } from '../print/operated.ts';

export const define: Define = (command) => {
  command.example('pgorbit pause');
  command.run(async (context) => printOperated(context, await pause(context)));
};
