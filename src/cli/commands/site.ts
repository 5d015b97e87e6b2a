import { detachSite } from '../../control/sites/detach-site.ts';
import type { Command, Define } from '../command.ts';
import { promoteSite, switchSites } from '../../control/sites/sites.ts';

export const define: Define = (command) => {
  switchover(command.sub('switchover', 'make the other site the primary site, without data loss'));
  promote(command.sub('promote', 'make this site the primary one after the other was lost'));
  detach(
    command.sub(
      'detach',
      'make the two sites clusters on their own; a standby site begins to accept writes',
    ),
  );
};

function switchover(command: Command): void {
  command.option(
    '-t, --to <cluster>',
    'the new primary site; naming the site that is handing over cancels the hand-over (default: the standby site)',
  );
  command.option(
    '--accept-loss',
    'accept that unlogged tables are emptied, and logical slots stay behind',
  );
  command.example('pgorbit site switchover\npgorbit site switchover --cluster shop --to shop-b');
  command.run<{ to?: string; acceptLoss?: boolean }>(
    async (context, _operands, { to, acceptLoss }) => {
      const { primary, epoch, status } = await switchSites(
        context,
        to ?? null,
        acceptLoss === true,
      );
      context.out.text(`${primary} is the primary site now, in epoch ${epoch}.\n`);
      context.out.document({ primary, epoch, status });
    },
  );
}

function promote(command: Command): void {
  command.option(
    '--force',
    'confirm that the other site is lost, with all transactions that this site has not received',
  );
  command.example('pgorbit site promote --cluster shop-b --force');
  command.run<{ force?: boolean }>(async (context, _operands, { force }) => {
    const { cluster, epoch, points, status } = await promoteSite(context, force === true);
    context.out.text(
      `${cluster} is the primary site now, in epoch ${epoch}.\n${Object.entries(points)
        .map(
          ([group, { timeline, lsn, time }]) =>
            `Recovery point of group ${group}: ${lsn} on timeline ${timeline}; the last transaction it has ${time === null ? 'was there when its server started: its time is not known' : `ended at ${time}`}.\n`,
        )
        .join('')}`,
    );
    context.out.document({ cluster, epoch, points, status });
  });
}

function detach(command: Command): void {
  command.option(
    '--yes',
    'confirm that the sites become independent clusters, which both accept writes',
  );
  command.example('pgorbit site detach --cluster shop-b --yes');
  command.run<{ yes?: boolean }>(async (context, _operands, { yes }) => {
    const { cluster, peer, told } = await detachSite(context, yes === true);
    context.out.text(`${cluster} is a cluster on its own now.\n`);
    context.out.document({ cluster, peer, told });
  });
}
