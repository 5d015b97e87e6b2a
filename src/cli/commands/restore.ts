import { describeTarget, parseTarget } from '../../backup/restore/target.ts';
import { storedOptions } from '../backup-options.ts';
import type { StoredOptions } from '../../control/backup/stored.ts';
import { chooseRestore, restoreAs } from '../../control/backup/restore.ts';
import type { Define } from '../command.ts';
import { requireName } from '../../manifest/names.ts';
import { primaryUri } from '../connect.ts';
import { asPort } from '../quantities.ts';

interface Options extends StoredOptions {
  as: string;
  to: string;
  port?: number;
}

export const define: Define = (command) => {
  storedOptions(
    command.argument(
      '[backup]',
      'its name, or latest: the newest that ended before the target',
      'latest',
    ),
  )
    .requiredOption('--as <cluster>', 'the name of the new cluster')
    .option(
      '--to <target>',
      "a time ('2026-11-21 11:30:00+01'), a WAL position, the name of a restore point, or latest",
      'latest',
    )
    .option('-p, --port <port>', 'the port of PostgreSQL (default: a free one)', asPort);
  command.example(
    "pgorbit restore --as rescue\npgorbit restore --from /srv/backups --as rescue --to '2026-11-21 11:30:00'",
  );
  command.run<Options>(async (context, [wanted = 'latest'], options) => {
    requireName(options.as, 'cluster', '--as');
    const { port = null } = options;
    const { parts, target } = await chooseRestore(
      context,
      options,
      wanted,
      parseTarget(options.to),
    );
    const { system, info } = parts[0]!;
    const { status } = await restoreAs(context, { parts, target, cluster: options.as, port });
    const uri = await primaryUri(context, options.as, status);
    context.out.text(
      `Cluster ${options.as} runs with what ${info.cluster} had at ${describeTarget(target)}:\n\n  ${uri}\n\nYou can change it like any other cluster, for example with \`pgorbit --cluster ${options.as} add replica\`.\n`,
    );
    context.out.document({
      cluster: options.as,
      repository: system.store.where,
      backup: info,
      target,
      status,
      uri,
    });
  });
};
