import { withClusterToRead } from '../../control/observe/host-view.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command.example('pgorbit ca >ca.crt\npgorbit uri --user shop --ca ca.crt');
  command.run(async (context) => {
    const ca = await withClusterToRead(context, async ({ authorities }) => authorities);
    context.out.text(`${ca.trimEnd()}\n`);
    context.out.document({ ca });
  });
};
