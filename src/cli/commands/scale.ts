import { scale } from '../../control/change/members.ts';
import type { Define } from '../command.ts';
import { confirmChange } from '../confirm.ts';
import { parseCount } from '../quantities.ts';

/** A group may have room for fewer (decide/cluster/replication-limits.ts). */
const MOST = 15;

export const define: Define = (command) => {
  command
    .argument('[group]', 'the group, if the cluster has several')
    .requiredOption('-r, --replicas <count>', 'the number of replicas, not counting the primary')
    .option('-y, --yes', 'confirm that the group no longer commits by quorum');
  command.example('pgorbit scale --replicas 5\npgorbit scale main --replicas 1');
  command.run<{ replicas: string; yes?: boolean }>(async (context, [group], options) => {
    const wanted = parseCount(options.replicas, '--replicas', 0, MOST);
    const { added, removed, changes, status } = await scale(
      context,
      { replicas: wanted, group },
      { confirm: (losses) => confirmChange(context, options, losses) },
    );
    const done =
      added.length > 0
        ? `added ${added.join(', ')}`
        : removed.length > 0
          ? `removed ${removed.join(', ')}`
          : 'nothing had to change';
    context.out.text(`${wanted} ${wanted === 1 ? 'replica' : 'replicas'}: ${done}.\n`);
    context.out.document({
      replicas: wanted,
      added,
      removed,
      changes,
      status,
    });
  });
};
