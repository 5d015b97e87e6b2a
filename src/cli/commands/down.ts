import { down } from '../../control/machine/stop.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command.example('pgorbit down');
  command.run(async (context) => {
    const result = await down(context);
    context.out.text(
      `Cluster ${result.cluster} is stopped; its data stay. \`pgorbit up\` starts it again.\n`,
    );
    context.out.document(result);
  });
};
