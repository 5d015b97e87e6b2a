/** `pgorbit backup rm`, `pin` and `unpin`. */
import { readCoverage } from '../../backup/coverage.ts';
import { readDescriptions } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { OfAnotherCluster, readOwner } from '../../backup/owner.ts';
import type { Policy } from '../../backup/prune.ts';
import { pruneBackups, removeBackup, setPinned } from '../../backup/remove.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { archiveAt, knownSpec } from '../../jobs/repository.ts';
import { labelOf, type StoredOptions } from '../../jobs/stored.ts';
import type { Control } from '../../common/control.ts';
import { isCopyOf } from '../../control/backup/restoring.ts';
import { readCluster } from '../../common/client/admin.ts';
import { findSystem } from '../../jobs/restore/sharded.ts';
import { hasSeveral, repositoriesOf, repositoryAt } from '../../contract/repositories.ts';
import { PgorbitError } from '../../system/errors.ts';
import { storedOptions } from '../backup-options.ts';
import type { Command } from '../command.ts';
import { confirm } from '../confirm.ts';
import { renderTable } from '../print/table.ts';
import { parseCount } from '../quantities.ts';

interface RemoveOptions extends StoredOptions {
  keep?: string;
  expired?: boolean;
  dryRun?: boolean;
  yes?: boolean;
}

export function remove(command: Command): void {
  storedOptions(
    command
      .argument('[backup]', 'the backup to remove')
      .option('--keep <count>', 'keep this number of the newest backups, and remove the others')
      .option('--expired', 'remove what `keep` in the manifest does not keep')
      .option('--dry-run', 'only show what would be removed, and why the rest would stay')
      .option('-y, --yes', 'do not ask before the last backup is removed'),
  );
  command.example(
    'pgorbit backup rm --keep 7\npgorbit backup rm --keep 7 --repo /srv/backups\npgorbit backup rm --expired --dry-run',
  );
  command.run<RemoveOptions>(async (context, [label], options) => {
    if ([label, options.keep, options.expired].filter((one) => one !== undefined).length !== 1)
      throw new PgorbitError('usage', 'specify either a backup or --keep or --expired');
    // An unset variable in a script must not choose the manifest's repository.
    if (options.repo === '') throw new PgorbitError('usage', '--repo is empty');
    const count =
      options.keep === undefined ? null : parseCount(options.keep, '--keep', 1, 1_000_000);
    const { progress, signal, out } = context;
    const dryRun = options.dryRun === true;
    const system = await findSystem(context, options, label);
    if (!dryRun) await refuseFromCopy(context, system);
    if (label !== undefined)
      await confirm(context, await lossOf(system, label), { yes: dryRun || options.yes === true });
    const onProgress = (done: number, total: number): void =>
      progress.detail(`${done} of ${total} WAL segments`);
    const how = { dryRun, signal, onProgress };
    if (!dryRun) progress.step('remove');
    const removed = await (label === undefined
      ? pruneBackups(system, count ?? (await policyOf(context, system)), how)
      : removeBackup(system, label, how));
    progress.done();
    const { backups, segments, needed, kept } = removed;
    for (const { backup, by } of dryRun ? [] : needed)
      progress.note(
        `${backup} stays: ${by.join(', ')} ${by.length === 1 ? 'builds' : 'build'} on it`,
      );
    for (const { backup, reasons } of dryRun || count === null ? [] : kept.slice(0, -count))
      for (const why of reasons.flatMap((reason) => WHY_OLDER_STAYS[reason] ?? []))
        progress.note(`${backup} stays: ${why}`);
    if (dryRun && kept.length > 0)
      out.text(
        renderTable(kept, ({ backup, reasons }) => ({ stays: backup, as: reasons.join(', ') })),
      );
    const verb = dryRun ? 'Would remove' : 'Removed';
    const wal = `${segments.length} WAL segment${segments.length === 1 ? '' : 's'}`;
    out.text(
      backups.length > 0
        ? `${verb} ${backups.join(', ')}, and ${wal} that only they needed.\n`
        : segments.length > 0
          ? `${verb} no backup, and ${wal} that none needs.\n`
          : `There ${dryRun ? 'is' : 'was'} nothing to remove.\n`,
    );
    out.document({ repository: system.store.where, ...removed, dryRun });
  });
}

const WHY_OLDER_STAYS: Record<string, string> = {
  window:
    'only it reaches a timeline that the cluster may have been on since the oldest of the others',
  pinned: 'it is pinned',
  foreign: 'the origin of its timeline is not known',
};

/** A warning if nothing would be left from which the present can be restored. */
async function lossOf(system: SystemFolder, label: string): Promise<string[]> {
  const labels = await system.labels();
  if (labels.length === 1 && labels[0] === label)
    return [
      `${label} is the last backup in ${system.path()}: without it, nothing there can be restored`,
    ];
  const { current } = await readCoverage(system, false);
  return current.length === 1 && current[0]!.label === label
    ? [`${label} is the last backup in ${system.path()} that can be restored to the present`]
    : [];
}

/** A machine without a cluster of that name, such as an administrator's, is not refused. */
async function refuseFromCopy({ home }: Control, system: SystemFolder): Promise<void> {
  const owner = await readOwner(system).catch(ifDamaged(null));
  const name = (await readDescriptions(system)).infos.at(-1)?.cluster;
  const here = owner === null || name === undefined ? null : await readCluster(home, name);
  // A cluster that was only created under that name is no copy, and has a folder of its own.
  if (here !== null && here.clusterId !== owner?.clusterId && (await isCopyOf(home, name!, system)))
    throw new OfAnotherCluster(system);
}

/** The retention that the manifest sets for these backups. Throws `usage`. */
async function policyOf(control: Control, system: SystemFolder): Promise<Policy> {
  const spec = await knownSpec(control);
  const group = Object.values(spec.groups).find(
    ({ name }) => system.name.replace(/-\d+$/, '') === `${spec.cluster}-${name}`,
  );
  // Each of several repositories has its own retention.
  const to = archiveAt(spec, system.store.where, control.cwd, group?.name)?.to;
  const { backup } = (hasSeveral(group) ? repositoryAt(group, to) : repositoriesOf(group)[0]) ?? {};
  if (backup?.keep == null)
    throw new PgorbitError(
      'usage',
      `the manifest of cluster ${spec.cluster} does not say how long the backups in ${system.path()} are kept`,
      { hint: 'add `keep: { days: 14 }` to `backup` of the group, or use --keep COUNT' },
    );
  return { keep: backup.keep, timezone: backup.timezone, now: Date.now() };
}

export function pin(command: Command, pinned: boolean): void {
  storedOptions(command.argument('<backup>', 'the name of the backup, or latest'));
  command.example(`pgorbit backup ${pinned ? 'pin' : 'unpin'} 20261121T103000Z-full`);
  command.run<StoredOptions>(async (context, [wanted], options) => {
    const system = await findSystem(context, options, wanted);
    await refuseFromCopy(context, system);
    const label = await labelOf(system, wanted!);
    const changed = await setPinned(system, label, pinned);
    context.out.text(
      pinned
        ? `${label} is pinned${changed ? '' : ' already'}: it stays, with what it builds on, and can be restored to its end.\n`
        : `${label} is ${changed ? 'no longer' : 'not'} pinned.\n`,
    );
    context.out.document({ repository: system.store.where, backup: label, pinned, changed });
  });
}
