import { isHalfRestored } from '../../control/backup/restoring.ts';
import { down } from '../../control/machine/stop.ts';
import type { Define } from '../command.ts';

export const define: Define = (command) => {
  command.example('pgorbit down');
  command.run(async (context) => {
    const result = await down(context);
    const next = (await isHalfRestored(context.home, result.cluster))
      ? 'It is only half restored: run `pgorbit restore` again, or `pgorbit destroy`.'
      : '`pgorbit up` starts it again.';
    context.out.text(
      result.untold.length === 0
        ? `Cluster ${result.cluster} is stopped; its data stay. ${next}\n`
        : `Nothing of cluster ${result.cluster} runs on this machine. Nothing is known about ${result.untold.join(', ')}.\n`,
    );
    context.out.document(result);
  });
};
