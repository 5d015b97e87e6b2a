import type { Command, Define } from '../command.ts';
import { archiveOf } from '../../control/backup/archive.ts';
import { forgetArchive } from '../../jobs/backup/archive.ts';
import { type RepositoryOptions, repositoryOf } from '../../jobs/repository.ts';
import { listStored, type StoredOptions, plainBackup } from '../../jobs/stored.ts';
import { readSystemHistory, type SystemHistory } from '../../control/backup/histories.ts';
import { liveRange, plainRange } from '../../control/backup/ranges.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { formatBytes } from '../../common/units.ts';
import { PgorbitError } from '../../system/errors.ts';
import { keygen } from './backup-keygen.ts';
import {
  compressOption,
  jobsOption,
  levelOf,
  repositoryOptions,
  storedOptions,
} from '../backup-options.ts';
import { renderBackups, renderHistory } from '../print/backups.ts';
import { parseChoice, parseSize } from '../quantities.ts';
import { pin, remove } from './backup-rm.ts';
import { verify } from './backup-verify.ts';
import type { DestinationOptions } from '../../jobs/backup/back-up.ts';
import { backUpHere } from '../../control/backup/take.ts';
import { reconnectCluster } from '../../control/backup/reconnect.ts';

interface TakeOptions extends DestinationOptions {
  group?: string;
  compress?: string;
  source?: string;
  rate?: string;
  checkpoint?: string;
  incremental?: boolean;
  parent?: string;
  takeOver?: boolean;
  acceptLoss?: boolean;
}

export const define: Define = (command) => {
  repositoryOptions(
    command.argument(
      '[group]',
      'the group (default: the only one, or all groups of a sharded cluster)',
    ),
    'to',
  )
    .option(
      '-g, --group <name>',
      'the same as the argument; it also works for a group with the name of a subcommand',
    )
    .option(
      '--source <member>',
      'the member to copy: primary, replica, or a name (default: the primary, unless it is damaged)',
    )
    .option(
      '--incremental',
      'copy only what has changed since an earlier backup (PostgreSQL 17 and later, with `summarize_wal = on`)',
    )
    .option(
      '--parent <backup>',
      'with --incremental: the backup to build on (default: the newest complete one)',
    )
    .formerly('from')
    .option('--rate <size>', 'the maximum rate of the copy per second, such as 50MB')
    .option(
      '--checkpoint <pace>',
      'fast, which begins at once, or spread, which spares the source a burst of writes and waits up to checkpoint_timeout (default: fast)',
    );
  jobsOption(compressOption(command, "the manifest's, or none"))
    .option('--bundle', 'store the files in a few large ones; compression and encryption do so too')
    .option('--new-repository', "create the manifest's repository again, after it was lost")
    .option(
      '--take-over',
      'continue the backups of the lost cluster from which this one was restored',
    )
    .option('--accept-loss', 'with --take-over: also if that cluster has archived later commits');
  command.example(
    'pgorbit backup\npgorbit backup --compress zstd --key-file backup.key --repo /srv/backups\npgorbit backup --repo s3://backups/shop --source replica --rate 50MB\npgorbit backup --incremental --repo /srv/backups',
  );
  command.run<TakeOptions>(async (context, [named], options) => {
    const { group = named } = options;
    if (named !== undefined && named !== group)
      throw new PgorbitError('usage', `the argument names group ${named}, and --group ${group}`);
    const checkpoint = parseChoice(options.checkpoint ?? 'fast', '--checkpoint', [
      'fast',
      'spread',
    ]);
    if (options.parent !== undefined && options.incremental !== true)
      throw new PgorbitError(
        'usage',
        '--parent names the backup that an incremental one builds on',
        {
          hint: 'add --incremental, or leave --parent out',
        },
      );
    const acceptsLoss = options.acceptLoss === true;
    if (acceptsLoss && options.takeOver !== true)
      throw new PgorbitError('usage', '--accept-loss needs --take-over', { hint: 'omit it' });
    const incremental = options.incremental === true ? { from: options.parent ?? null } : null;
    const rate = options.rate === undefined ? null : parseSize(options.rate, '--rate');
    const destination = { ...options, zstd: levelOf(options.compress) };
    await withCluster(context, async (cluster) => {
      const taken = await backUpHere(context, cluster, destination, {
        group,
        source: options.source,
        checkpoint,
        incremental,
        rate,
        takeOver: options.takeOver === true ? { acceptsLoss } : undefined,
      });
      const connected = options.takeOver === true ? await reconnectCluster(context) : null;
      if (connected?.changed) context.out.text(`${connected.message}.\n`);
      const { system, info } = taken[0]!;
      const { store } = system;
      if (info.sharded !== undefined) {
        const parts = taken.map((part) => part.info);
        context.out.text(
          `${parts[0]!.label}: ${formatBytes(parts.reduce((sum, { bytes }) => sum + bytes, 0))} of ${parts.map((part) => part.group).join(', ')}, consistent at one moment.\n`,
        );
        return context.out.document({ repository: store.where, backup: parts[0], parts });
      }
      context.out.text(
        `${info.label}: ${formatBytes(info.bytes)}${info.parent === undefined ? '' : ` that changed since ${info.parent.label},`} of ${info.source} (PostgreSQL ${info.version}), consistent at ${info.stopLsn} on timeline ${info.timeline}${info.bundled === undefined ? '' : `; stored in ${formatBytes(info.bundled.storedBytes)}${info.bundled.encrypted ? ', encrypted' : ''}`}.\n`,
      );
      context.out.document({
        repository: store.where,
        path: system.path('backups', info.label),
        data: info.bundled === undefined ? system.dataDir(info.label) : null,
        backup: info,
      });
    });
  });
  keygen(command.sub('keygen', 'create the key for an encrypted repository'));
  archive(command.sub('archive', 'archive WAL continuously, until it is ended'));
  list(command.sub('ls', 'the backups of a repository, its timelines and its restore points'));
  verify(command.sub('verify', 'read a backup and its WAL, and name what is damaged or missing'));
  remove(command.sub('rm', 'remove backups, and the WAL that only they needed'));
  pin(command.sub('pin', 'keep a backup until it is unpinned'), true);
  pin(command.sub('unpin', 'let a pinned backup be removed again'), false);
};

/**
 * The options have no defaults in commander, because the defaults of `pgorbit backup` would
 * override the options given after a subcommand.
 */
function archive(command: Command): void {
  repositoryOptions(command.argument('[group]', 'the group (default: the only one)'), 'to', '')
    .option('--source <role>', 'the source of the WAL: primary or logger (default: primary)')
    .option('--forget', 'stop archiving: drop the replication slot, so that no WAL is kept for it');
  compressOption(command, 'none');
  command.example(
    'pgorbit backup archive --repo /srv/backups\npgorbit backup archive --repo /srv/backups --source logger',
  );
  command.run<
    RepositoryOptions & { repo?: string; source?: string; forget?: boolean; compress?: string }
  >(async (context, [group], options) => {
    const source = options.source ?? 'primary';
    if (source !== 'primary' && source !== 'logger')
      throw new PgorbitError('usage', `--source is ${JSON.stringify(source)}`, {
        hint: 'WAL comes from the primary or from a logger',
      });
    const zstd = levelOf(options.compress);
    await withCluster(context, async (cluster) => {
      const store = await repositoryOf(context, options.repo, options, true);
      if (options.forget === true) {
        const members = await forgetArchive(context, cluster, { store, group });
        context.out.text(
          members.length === 0
            ? 'No member keeps WAL for this archive.\n'
            : `${members.join(', ')} keeps no WAL for this archive any more.\n`,
        );
        return context.out.document({ repository: store.where, members });
      }
      const repository = { ...options, where: store.where };
      await archiveOf(context, cluster, { repository, group, source, zstd });
      context.progress.done();
      context.out.document({ repository: store.where });
    });
  });
}

function list(command: Command): void {
  storedOptions(command);
  command.example('pgorbit backup ls\npgorbit backup ls --repo /srv/backups');
  command.run<StoredOptions>(async (context, _operands, options) => {
    const { repository, systems, backups, damaged } = await listStored(context, options);
    const read: SystemHistory[] = [];
    for (const system of systems) read.push(await readSystemHistory(system));
    const infos = backups.map(({ info }) => info);
    const ranges = await Promise.all(read.map((one) => liveRange(context, repository, one, infos)));
    const histories = read.map((one, i) => ({ ...one, range: plainRange(ranges[i]!) }));
    context.out.text(
      backups.length === 0 ? `${repository} holds no backup.\n` : renderBackups(backups),
    );
    if (backups.length > 0)
      context.out.text(
        read.map((one, i) => `\n${renderHistory(one, ranges[i]!, context.style)}`).join(''),
      );
    for (const one of damaged) context.progress.warn(one.message);
    context.out.document({ repository, backups: backups.map(plainBackup), histories, damaged });
  });
}
