import { isDetachable } from '../../control/sites/detachable.ts';
import { detachMember } from '../../control/sites/detach.ts';
import { promote } from '../../control/operate/operate.ts';
import type { Define } from '../command.ts';
import { primaryUri } from '../connect.ts';
import type { Context } from '../context.ts';
import { printOperated } from '../print/operated.ts';

interface Options {
  as?: string;
  force?: boolean;
  acceptLoss?: boolean;
}

export const define: Define = (command) => {
  command
    .argument(
      '<member>',
      'the member that becomes the primary, or group/member; a standby becomes a cluster of its own',
    )
    .option(
      '--as <name>',
      "for a standby, or the only copy that is left: the new cluster's name (default for a standby: CLUSTER-MEMBER)",
    )
    .option(
      '--force',
      'confirm that the old primary will be fenced and reinitialized as a replica; with --as, confirm that the old cluster is lost',
    )
    .option(
      '--accept-loss',
      "with --force, on a shared volume: give up what can't be read of the old primary's WAL",
    );
  command.example(
    'pgorbit promote n2 --force\npgorbit promote n2 --force --accept-loss\npgorbit promote s1 --as dr\npgorbit promote s1 --as dr --force\npgorbit promote n2 --as saved --force',
  );
  command.run<Options>(async (context, [wanted = ''], options) => {
    if (options.as !== undefined || (await isDetachable(context, wanted)))
      return detach(context, wanted, options);
    const { force, acceptLoss } = options;
    printOperated(
      context,
      await promote(context, wanted, { force: force === true, acceptLoss: acceptLoss === true }),
    );
  });
};

async function detach(context: Context, wanted: string, options: Options): Promise<void> {
  const { cluster, member, point, status, forgotten } = await detachMember(context, wanted, {
    name: options.as,
    force: options.force === true,
  });
  const shown = await primaryUri(context, cluster, status);
  context.out.text(
    [
      `${member} is the cluster ${cluster} now, and accepts writes:\n\n  ${shown}\n\n`,
      `Recovery point: ${point.lsn} on timeline ${point.timeline}; the last transaction it has ${point.time === null ? 'was there when it started: its time is not known' : `ended at ${point.time}`}.\n`,
      forgotten
        ? ''
        : `The old cluster still names ${member}. When it runs again, run \`pgorbit remove ${member}\` there, which does not affect ${cluster}.\n`,
      `To have the old site back as a copy of this one: \`pgorbit standby follow OLD --cluster ${cluster}\`.\n`,
    ].join(''),
  );
  context.out.document({ promoted: member, cluster, recoveryPoint: point, forgotten, status });
}
