import { serverAuthorities } from '../../common/client/access.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command.example('pgorbit ca >ca.crt\npgorbit uri --user shop --ca ca.crt');
  command.run(async (context) => {
    const ca = await withClusterToRead(context, async (cluster) =>
      serverAuthorities(cluster, (await cluster.document()).spec),
    );
    context.out.text(`${ca.trimEnd()}\n`);
    context.out.document({ ca });
  });
};
