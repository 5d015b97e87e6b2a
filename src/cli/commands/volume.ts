import { resolve } from 'node:path';
import type { Command, Define } from '../command.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { formatBytes } from '../../common/units.ts';
import {
  checkVolumes,
  createVolume,
  growVolume,
  measureVolumes,
  reclaimVolumes,
} from '../../control/machine/volumes.ts';
import { growOnCeph } from '../../control/machine/ceph.ts';
import { PgorbitError } from '../../system/errors.ts';
import { imageFileOf } from '../../volume/image-record.ts';
import { renderVolume } from '../print/status.ts';
import { renderTable } from '../print/table.ts';
import { parseChoice, parseSize, parseSpan } from '../quantities.ts';

export const define: Define = (command) => {
  create(command.sub('create', 'make a volume in an image file and mount it (root)'));
  list(command.sub('ls', 'the volumes of the cluster'));
  usage(command.sub('du', 'what each member occupies alone, and what they share'));
  reclaim(command.sub('reclaim', 'give space back: share WAL again, reclone large replicas'));
  grow(command.sub('grow', 'make an image volume larger, while it is used (root)'));
  check(command.sub('check', 'look for damage'));
};

function create(command: Command): void {
  command
    .argument('<path>', 'the folder on which the volume is mounted')
    .requiredOption('-s, --size <size>', 'the size, such as 10GB, which is allocated in full')
    .option(
      '--fs <type>',
      'btrfs, which attaches replicas fastest, or xfs, which writes fastest (default: btrfs, or xfs if only that is available)',
    )
    .option('--image <file>', 'the image file (default: PATH.img)');
  command.example('pgorbit volume create /srv/pgorbit --size 10GB');
  command.run<{ size: string; fs?: string; image?: string }>(
    async (context, [path = ''], options) => {
      const mountPoint = resolve(context.cwd, path);
      const record = await createVolume(context, {
        mountPoint,
        imageFile:
          options.image === undefined
            ? imageFileOf(mountPoint)
            : resolve(context.cwd, options.image),
        size: parseSize(options.size, '--size'),
        fs:
          options.fs === undefined ? undefined : parseChoice(options.fs, '--fs', ['btrfs', 'xfs']),
      });
      context.out.text(
        `The volume is ready. In a manifest:\n\n  volumes:\n    main: ${mountPoint}\n`,
      );
      context.out.document(record);
    },
  );
}

function list(command: Command): void {
  command.example('pgorbit volume ls');
  command.run(async (context) => {
    const { volumes } = await withCluster(context, (cluster) => cluster.status());
    context.out.text(
      renderTable(volumes, (volume) => ({
        volume: volume.name,
        path: volume.path,
        driver: volume.driver,
        size: { right: formatBytes(volume.bytes.total) },
        free: { right: formatBytes(volume.bytes.free) },
        members: { right: String(volume.members.length) },
      })),
    );
    context.out.document({ volumes });
  });
}

function usage(command: Command): void {
  command.argument('[volume]', 'one volume (default: all)');
  command.example('pgorbit volume du');
  command.run(async (context, [wanted]) => {
    const volumes = await measureVolumes(context, wanted);
    context.out.text(volumes.map((volume) => renderVolume(volume, context.style)).join('\n'));
    context.out.document({ volumes });
  });
}

function reclaim(command: Command): void {
  command
    .argument('[volume]', 'one volume (default: all)')
    .option(
      '--reclone',
      'also reclone every replica, one after the other, each when no client uses it',
    )
    .option(
      '--compact',
      "on btrfs: rewrite the primary's most wasteful files part by part, and reclone after each",
    )
    .option(
      '--drain <span>',
      'with --reclone or --compact: how long to wait for the clients of a replica before they are cut off',
      '60s',
    );
  command.example('pgorbit volume reclaim\npgorbit volume reclaim --reclone --drain 5min');
  command.run<{ reclone?: boolean; compact?: boolean; drain: string }>(
    async (context, [wanted], options) => {
      const drainMs = parseSpan(options.drain, '--drain');
      const { shared, recloned, compacted } = await reclaimVolumes(
        context,
        wanted,
        options.reclone || options.compact ? drainMs : null,
        options.compact,
      );
      const freed = shared.reduce((sum, one) => sum + one.freed, 0);
      context.out.text(
        `${formatBytes(freed)} of WAL shared again${compacted === undefined ? '' : `; ${formatBytes(compacted)} rewritten`}${recloned.length === 0 ? '' : `; recloned the running replicas of ${recloned.join(', ')}`}. \`pgorbit volume du\` shows what is left; the space can take a minute to become free.\n`,
      );
      if (compacted === 0)
        context.out.text(
          'Nothing was worth rewriting. What a branch, a standby or kept data still hold is skipped, because it would not be freed.\n',
        );
      context.out.document({ shared, recloned, compacted });
    },
  );
}

function grow(command: Command): void {
  command
    .argument('<path>', 'where the volume is mounted, its image file, or the name of one on Ceph')
    .requiredOption('-s, --size <size>', 'its new size, such as 20GB');
  command.example('pgorbit volume grow /srv/pgorbit --size 20GB');
  command.run<{ size: string }>(async (context, [path = ''], options) => {
    const size = parseSize(options.size, '--size');
    const grown = path.includes('/') ? null : await growOnCeph(context, path, size);
    if (grown !== null) {
      context.out.text(`Each image of volume ${grown.volume} has ${formatBytes(size)} now.\n`);
      return context.out.document(grown);
    }
    const record = await growVolume(context, resolve(context.cwd, path), size);
    context.out.text(`${record.mountPoint} has ${formatBytes(record.size)} now.\n`);
    context.out.document(record);
  });
}

function check(command: Command): void {
  command.argument('[path]', 'the volume, or its image file (default: those of the cluster)');
  command.example('pgorbit volume check\npgorbit volume check /srv/pgorbit.img');
  command.run(async (context, [path]) => {
    const volumes = await checkVolumes(
      context,
      path === undefined ? undefined : resolve(context.cwd, path),
    );
    for (const one of volumes)
      context.out.text(
        `${one.path}: ${one.sound ? context.style.green('sound') : context.style.red('damaged')}\n${one.lines.map((line) => `  ${line}\n`).join('')}`,
      );
    const damaged = volumes.filter((report) => !report.sound);
    context.out.document({ volumes });
    if (damaged.length > 0)
      throw new PgorbitError(
        'volume-failed',
        `damage was found on ${damaged.map((report) => report.path).join(', ')}`,
        { hint: 'make a dump of what can be read (`pg_dump`), and restore onto a new volume' },
      );
  });
}
