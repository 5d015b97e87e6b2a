import { describeTarget, type Target } from '../../backup/restore/target.ts';
import { formatTime } from '../../common/units.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { beforeOption, jobsOption, storedOptions } from '../backup-options.ts';
import { discardKept, restoreInPlace, type InPlaceOptions } from '../../control/backup/in-place.ts';
import {
  chooseRestore,
  refuseDoubts,
  targetForAgent,
  type Wanted,
} from '../../jobs/restore/choose.ts';
import { restoreAs } from '../../control/backup/restore.ts';
import { restoreManifest } from '../../control/backup/restore-manifest.ts';
import { awaitSource } from '../../control/backup/running-source.ts';
import { parseManifest } from '../../control/change/manifest.ts';
import type { Define } from '../command.ts';
import { warnOfDrift } from '../../control/observe/declared.ts';
import { requireName } from '../../manifest/names.ts';
import { PgorbitError } from '../../system/errors.ts';
import { confirmer } from '../confirm.ts';
import { primaryUri } from '../connect.ts';
import type { Context } from '../context.ts';
import { asPort } from '../quantities.ts';
import { readManifestFile, showRunning } from './up.ts';
import { rollBackPrepared } from '../../control/undo/prepared.ts';
import { mistakeOf } from '../../control/undo/undo.ts';
import { targetBefore } from '../../jobs/undo/find.ts';

interface Options extends InPlaceOptions {
  as?: string;
  manifest?: string;
  takeOver?: boolean;
  db?: string[];
  startWorkers?: boolean;
  inPlace?: boolean;
  undo?: boolean;
  discard?: boolean;
  at?: string;
  before?: string;
  timeline?: number;
  port?: number;
  yes?: boolean;
}

export const define: Define = (command) => {
  storedOptions(
    command.argument(
      '[backup]',
      'the name of the backup, or latest for the newest one that ended before the target',
      'latest',
    ),
  )
    .option('--as <cluster>', 'restore as a new cluster with this name')
    .option('--manifest <file>', 'restore as the new cluster that this manifest describes')
    .option(
      '--take-over',
      'with --manifest: take the place of the lost cluster, and resume its backups',
    )
    .option(
      '--accept-loss',
      'restore to latest, or take over, even if later commits may be left behind',
    )
    .option(
      '-d, --db <name>',
      'with --as: restore only this database; can be repeated',
      (name: string, earlier: string[] = []) => [...earlier, name],
    )
    .option(
      '--start-workers',
      'let extensions such as pg_cron and pglogical work in the new cluster at once',
    )
    .option('--in-place', "replace this cluster's data, and keep the present ones aside")
    .option(
      '--delta',
      'with --in-place: overwrite only the files that differ from the backup, and keep nothing aside',
    )
    .option('--undo', 'put back the data that the last restore in place has kept')
    .option('--discard', 'delete the data that restores in place have kept')
    .option(
      '--at <target>',
      "a time ('2026-11-21 11:30:00+01', '10 minutes ago'), a WAL position, a transaction ('xid 1234', 'before xid 1234'), the name of a restore point, end for the end of the backup, or latest (default: latest)",
    )
    .formerly('to');
  beforeOption(command, 'at', 'to', 'timeline', 'undo', 'discard')
    .option(
      '--timeline <number>',
      'the timeline to follow (default: the one on which the cluster was)',
      asTimeline,
    )
    .option('-p, --port <port>', 'with --as: the port of PostgreSQL (default: a free one)', asPort)
    .option('-y, --yes', 'do not ask for confirmation');
  jobsOption(command);
  command.example(
    "pgorbit restore --as rescue\npgorbit restore --repo /srv/backups --as rescue --at '2026-11-21 11:30:00'\npgorbit restore --in-place --at '10 minutes ago'\npgorbit restore --manifest shop.yaml --take-over",
  );
  command.run<Options>((context, [backup = 'latest'], options) => {
    checkUse(backup, options);
    if (options.as !== undefined) return asNewCluster(context, backup, options.as, options);
    if (options.manifest !== undefined)
      return asManifest(context, backup, options.manifest, options);
    return options.discard === true ? discard(context, options) : inPlace(context, backup, options);
  });
};

function asTimeline(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new PgorbitError('usage', `${JSON.stringify(text)} is not the number of a timeline`, {
    hint: '`pgorbit backup ls` shows the timelines',
  });
}

function checkUse(backup: string, options: Options): void {
  const { as, inPlace: isInPlace, undo, discard: discards, port, repo, at, timeline } = options;
  const { manifest, takeOver, group } = options;
  if ([as, manifest, isInPlace, undo, discards].filter((one) => one !== undefined).length !== 1)
    throw new PgorbitError(
      'usage',
      'one of --as, --manifest, --in-place, --undo and --discard is needed',
      {
        hint: "--as NAME and --manifest FILE create a new cluster, and --in-place replaces this cluster's data",
      },
    );
  if (manifest !== undefined && (port ?? group) !== undefined)
    throw new PgorbitError(
      'usage',
      'with --manifest, the manifest names the groups and the ports',
      {
        hint: 'omit --group and --port',
      },
    );
  if (takeOver !== undefined && manifest === undefined)
    throw new PgorbitError('usage', '--take-over needs --manifest', {
      hint: 'after a restore with --as, run `pgorbit backup --take-over --repo REPOSITORY`',
    });
  if (options.db !== undefined && as === undefined)
    throw new PgorbitError(
      'usage',
      "--db needs --as: some databases can't take a cluster's place",
      {
        hint: '`pgorbit undo` brings a dropped database back into its cluster',
      },
    );
  if (options.delta !== undefined && isInPlace === undefined)
    throw new PgorbitError('usage', '--delta needs --in-place', {
      hint: 'only a restore in place has data to compare with the backup',
    });
  if (options.startWorkers !== undefined && (as ?? manifest) === undefined)
    throw new PgorbitError('usage', '--start-workers is for a new cluster', { hint: 'omit it' });
  if (port !== undefined && as === undefined)
    throw new PgorbitError('usage', '--port is for a new cluster', { hint: 'omit it' });
  const namesData = backup !== 'latest' || [repo, at, timeline].some((one) => one !== undefined);
  if (namesData && (undo ?? discards) === true)
    throw new PgorbitError('usage', '--undo and --discard take no backup and no target', {
      hint: 'to restore a backup, use --in-place',
    });
}

function wantedBy(context: Context, backup: string, options: Options): Wanted {
  const { at: to, timeline, before, acceptLoss = false, takeOver = false } = options;
  return {
    backup,
    to,
    timeline,
    before,
    awaitSource: (parts) =>
      awaitSource(context, parts, { acceptsLoss: acceptLoss, isLost: takeOver }),
  };
}

async function asNewCluster(
  context: Context,
  backup: string,
  cluster: string,
  options: Options,
): Promise<void> {
  requireName(cluster, 'cluster', '--as');
  const { port = null, db: databases } = options;
  const chosen = await chooseRestore(context, options, wantedBy(context, backup, options));
  if (options.acceptLoss !== true) refuseDoubts([chosen]);
  const { parts, target, mistake } = chosen;
  const { system, info } = parts[0]!;
  const { status } = await restoreAs(context, {
    parts,
    target,
    cluster,
    port,
    databases,
    startsWorkers: options.startWorkers === true,
  });
  await rollBackPrepared(context, { cluster, group: info.group }, mistake);
  const uri = await primaryUri(context, cluster, status);
  context.out.text(
    `Cluster ${cluster} runs with what ${info.cluster} had at ${momentOf(info, target)}${databases === undefined ? '' : `, but only in ${databases.join(', ')}`}:\n\n  ${uri}\n\nYou can change it like any other cluster, for example with \`pgorbit --cluster ${cluster} add replica\`.\n`,
  );
  context.out.document({
    cluster,
    repository: system.store.where,
    backup: info,
    target,
    ...(databases && { databases }),
    status,
    uri,
  });
}

async function asManifest(
  context: Context,
  backup: string,
  file: string,
  options: Options,
): Promise<void> {
  const started = performance.now();
  const manifest = parseManifest(await readManifestFile(context, file));
  const { takeOver = false } = options;
  const { status, chosen, notTakenOver } = await restoreManifest(context, options, {
    manifest,
    takeOver,
    acceptsLoss: options.acceptLoss === true,
    startsWorkers: options.startWorkers === true,
    ...wantedBy(context, backup, options),
  });
  const { parts, target, mistake } = chosen[0]!;
  const { system, info } = parts[0]!;
  const { cluster } = manifest.spec;
  await rollBackPrepared(context, { cluster, group: info.group }, mistake);
  await warnOfDrift(context, status!);
  const uris = await showRunning(context, status!, started);
  const next = takeOver
    ? 'It has taken the place of its source. Take a backup now: `pgorbit backup`.'
    : `This is a rehearsal: it archives nothing, and takes no backups. To let it take the place of its source, run \`pgorbit backup --take-over --repo ${system.store.where}\`${system.store.encryption === undefined ? '' : ' with --key-file'}, then \`pgorbit up ${file}\`.`;
  context.out.text(`\nIt has what ${info.cluster} had at ${momentOf(info, target)}.\n${next}\n`);
  context.out.document({
    cluster,
    repository: system.store.where,
    backup: info,
    backups: chosen.flatMap((one) => one.parts.map((part) => part.info)),
    target,
    takeOver,
    ...(notTakenOver.length > 0 && { notTakenOver }),
    status,
    uri: uris[0]?.rw ?? null,
    uris,
  });
}

async function inPlace(context: Context, backup: string, options: Options): Promise<void> {
  const { at: to, timeline, before } = options;
  const mistake = before === undefined ? undefined : await mistakeOf(context, options, before);
  const moment = mistake && targetBefore(context, mistake, backup);
  const target =
    options.undo === true
      ? null
      : (moment ?? (await targetForAgent(context, options, { backup, to, timeline })));
  const { group, prepared, status } = await restoreInPlace(
    context,
    options,
    target && { backup, target },
    confirmer(context, options),
  );
  await rollBackPrepared(context, { cluster: status.cluster, group: group.name }, mistake);
  const subscriptions = prepared?.subscriptions ?? [];
  if (subscriptions.length > 0)
    context.progress.warn(
      `subscriptions were disabled, because their publishers will not send the lost changes again: ${subscriptions.join(', ')}`,
    );
  if (group.state !== 'healthy') context.progress.warn(group.reason);
  await warnOfDrift(context, status);
  const kept = group.members.flatMap(({ host, keptData = [] }) =>
    keptData.flatMap(({ path }) => (path === null ? [] : `  ${path} on ${host}\n`)),
  );
  const undoes = options.delta !== true;
  const what = target === null ? 'before its last restore' : `at ${describeTarget(target)}`;
  context.out.text(
    `Cluster ${status.cluster} runs with what it had ${what}${prepared?.repository === undefined ? '' : `, from ${prepared.repository}`}.\n${kept.length === 0 ? '' : `\nIts former data are kept:\n\n${kept.join('')}\n${undoes ? '`pgorbit restore --undo` puts the last ones back, and ' : ''}\`pgorbit restore --discard\` deletes them all.\n`}`,
  );
  context.out.document({
    cluster: status.cluster,
    group: group.name,
    ...(prepared?.repository !== undefined && { repository: prepared.repository }),
    backup: prepared?.backup ?? null,
    target,
    timeline: group.members.find(({ role }) => role === 'primary')?.timeline ?? null,
    disabledSubscriptions: subscriptions,
    status,
  });
}

async function discard(context: Context, options: Options): Promise<void> {
  const result = await discardKept(context, options.group, confirmer(context, options));
  const lines = [
    ...result.discarded.map((one) => `Deleted ${one}.\n`),
    ...result.later.map((one) => `When its agent is back, it deletes ${one}.\n`),
  ];
  context.out.text(
    lines.join('') || `Group ${result.group} keeps no data from before a restore.\n`,
  );
  context.out.document(result);
}

/** The restore point of a sharded cluster's backup has a name that says nothing to the user. */
const momentOf = ({ sharded, label, stoppedAt }: BackupInfo, target: Target): string =>
  target.kind === 'name' && target.name === sharded?.point
    ? `the end of backup ${label}, at ${formatTime(stoppedAt, 's')}`
    : describeTarget(target);
