import { isDetachable } from '../../control/sites/detachable.ts';
import { type Detached, detachMember } from '../../control/sites/detach.ts';
import { promote } from '../../control/operate/operate.ts';
import { rescueMember } from '../../control/sites/rescue.ts';
import { PgorbitError } from '../../system/errors.ts';
import { confirmer } from '../confirm.ts';
import type { Define } from '../command.ts';
import { primaryUri } from '../connect.ts';
import type { Context } from '../context.ts';
import { printOperated } from '../print/operated.ts';
import { isArchived } from '../../contract/repositories.ts';

interface Options {
  as?: string;
  force?: boolean;
  acceptLoss?: boolean;
  takeOver?: boolean;
  yes?: boolean;
}

export const define: Define = (command) => {
  command
    .argument(
      '<member>',
      'the member that becomes the primary, or group/member; a standby becomes a cluster of its own',
    )
    .option(
      '--as <name>',
      "for a standby, or the only copy that is left: the new cluster's name (default: CLUSTER-MEMBER for a standby)",
    )
    .option(
      '--force',
      'confirm that the old primary will be fenced and reinitialized as a replica, and that commits which only it has are given up; with --as, confirm that the old cluster is lost',
    )
    .option(
      '--accept-loss',
      "with --force, on a shared volume: give up what can't be read of the old primary's WAL; with --take-over: give up the archive's later transactions",
    )
    .option(
      '--take-over',
      "with --as and --force: also take over the lost cluster's router ports, declared roles, monitoring and backups",
    )
    .option('-y, --yes', "with --take-over: confirm that the lost machines can't start again");
  command.example(
    'pgorbit promote n2 --force\npgorbit promote n2 --force --accept-loss\npgorbit promote s1 --as dr\npgorbit promote s1 --as dr --force\npgorbit promote n2 --as saved --force --take-over',
  );
  command.run<Options>(async (context, [wanted = ''], options) => {
    if (options.takeOver === true) return takeOver(context, wanted, options);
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
  const detached = await detachMember(context, wanted, {
    name: options.as,
    force: options.force === true,
  });
  const { cluster, member, forgotten, leftBehind } = detached;
  await print(context, detached, [
    leftBehind.length > 0 &&
      `Left behind with the old cluster: ${leftBehind.join(', ')}. To have them again, add them to the manifest of ${cluster}; the old cluster holds its ports on this machine until it is stopped.`,
    options.force === true &&
      leftBehind.some((one) => /^the (backups|archiving) /.test(one)) &&
      `The old cluster's archive may have transactions that ${member} lacks: \`pgorbit restore --as NAME\` for that cluster replays them.`,
    !forgotten &&
      `The old cluster still names ${member}. When it runs again, run \`pgorbit remove ${member}\` there, which does not affect ${cluster}.`,
    `To have the old site back as a copy of this one, add its machine to ${cluster} with \`pgorbit host add\`, unless that is this machine, and run \`pgorbit standby follow OLD --cluster ${cluster}\` there.`,
  ]);
}

async function takeOver(context: Context, wanted: string, options: Options): Promise<void> {
  const { as: name, force } = options;
  if (name === undefined || force !== true)
    throw new PgorbitError('usage', '--take-over needs --as and --force', {
      hint: `if the other hosts are lost for good: pgorbit promote ${wanted} --as ${name ?? 'NAME'} --force --take-over`,
    });
  const rescued = await rescueMember(context, wanted, {
    name,
    acceptsLoss: options.acceptLoss === true,
    confirm: confirmer(context, options),
  });
  const { origin, takenOver, notLockedOut, status } = rescued;
  await print(context, rescued, [
    takenOver.length > 0 && `Taken over from ${origin}: ${takenOver.join(', ')}.`,
    notLockedOut !== undefined &&
      `${origin} is not locked out of ${notLockedOut.join(', ')}, which could not be reached.`,
    isArchived(status?.groups[0]) &&
      `Its backups begin anew: \`pgorbit backup ls\` shows whether it has one, and \`pgorbit backup\` takes one. Those of ${origin} stay until you remove them: \`pgorbit backup ls --repo REPOSITORY --cluster ${origin}\`.`,
    'It has one copy of the data: go on with `pgorbit host add` and `pgorbit add replica`. With three voters, it commits by quorum.',
    '`pgorbit agent install-service --now` starts it at every boot. The lost machines know its credentials until `pgorbit rotate credentials`.',
  ]);
}

async function print(
  context: Context,
  {
    cluster,
    member,
    point,
    status,
    forgotten,
    leftBehind,
    takenOver = [],
    notLockedOut,
  }: Detached & { takenOver?: string[]; notLockedOut?: string[] },
  notes: (string | false)[],
): Promise<void> {
  const shown = await primaryUri(context, cluster, status);
  const lines = [
    `${member} is the cluster ${cluster} now, and accepts writes:\n\n  ${shown}\n`,
    `Recovery point: ${point.lsn} on timeline ${point.timeline}; the last transaction it has ${point.time === null ? 'was there when it started: its time is not known' : `ended at ${point.time}`}.`,
    ...notes.filter(Boolean),
  ];
  context.out.text(`${lines.join('\n')}\n`);
  context.out.document({
    promoted: member,
    cluster,
    recoveryPoint: point,
    forgotten,
    takenOver,
    ...(notLockedOut && { notLockedOut }),
    leftBehind,
    status,
  });
}
