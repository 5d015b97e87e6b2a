/** `pgorbit restore --in-place`, `--undo` and `--discard`: asks the agents, and shows their progress. */
import { PgorbitError } from '../../system/errors.ts';
import { resolve } from 'node:path';
import { describeTarget, type Target, textOf } from '../../backup/restore/target.ts';
import { describeUnopened } from '../../backup/restore/settle.ts';
import { isS3 } from '../../backup/s3/settings.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { whyNoDelta, whyNotInPlace } from '../../decide/cluster/restore.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { PreparedData, RestoreAction } from '../../model/restore.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { lacking, requireRelease } from '../../contract/release.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { checkedStatus, waitFor } from '../observe/wait.ts';
import { awaitedAfterSwitch, followSwitch } from '../operate/switch-data.ts';
import { archiveAt, placeOf } from '../../jobs/repository.ts';
import type { StoredOptions } from '../../jobs/stored.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';
import { activeLibraries, PRELOADED } from '../../engine/extensions.ts';
import { archivesOf, hasSeveral } from '../../contract/repositories.ts';
import { awaitArchived } from './running-source.ts';

/** Gets sentences about what will be lost, and throws unless the user agrees. */
export type Confirm = (consequences: string[]) => Promise<void>;

export interface InPlaceOptions extends StoredOptions {
  /** The number of threads that unpack a bundled backup. */
  jobs?: number;
  /** Overwrites the files that differ from the backup, and keeps no former data. */
  delta?: boolean;
  /** Restores to `latest` even if the archive lacks commits of the primary, or of another repository. */
  acceptLoss?: boolean;
}

export interface RestoredInPlace {
  group: GroupStatus;
  /** Null if the agents that reported them were lost before the command could ask. */
  prepared: PreparedData | null;
  status: StatusDocument;
}

/** How long the members get to confirm a deletion. */
const DISCARD_MS = 600_000;

/** @param wanted null to put back the data from before the last restore */
export function restoreInPlace(
  control: Control,
  options: InPlaceOptions,
  wanted: { backup: string; target: Target } | null,
  confirm: Confirm,
): Promise<RestoredInPlace> {
  return withCluster(control, async (cluster) => {
    const before = await cluster.status();
    const { spec } = await cluster.document();
    // Nobody is asked to choose among groups that would all be refused.
    const refusals = before.groups.map((group) => whyNotInPlace(spec, group.name, false));
    if (options.group === undefined && refusals[0] && !refusals.includes(null))
      throw new PgorbitError('usage', refusals[0].message, { hint: refusals[0].hint });
    const { name } = groupAmong(before.groups, options.group);
    requireRelease(before.agents, 'restore-in-place', 'a restore in place');
    const delta = options.delta === true;
    if (delta) requireRelease(before.agents, 'delta-restore', 'a delta restore');
    const refusal =
      whyNotInPlace(spec, name, before.site !== undefined) ??
      (delta ? whyNoDelta(spec, name) : null);
    if (refusal !== null) throw refusal;
    if (wanted?.target.kind === 'xid' || wanted?.target.kind === 'end')
      requireRelease(
        before.agents,
        'restore-to-xid-or-end',
        `a restore to ${describeTarget(wanted.target)}`,
      );
    let action: RestoreAction = { do: 'undo' };
    if (wanted !== null) {
      const known = async (): Promise<ClusterSpec> => spec;
      const request = { named: options.repo, group: name, spec: known, known, chooses: true };
      const place = await placeOf(control, request);
      const { among } = place;
      // The agent that chooses among them can't warn of one that it leaves out.
      const groupStatus = groupAmong(before.groups, name);
      for (const archive of among && hasSeveral(groupStatus) ? archivesOf(groupStatus) : [])
        // Without a primary, every archiver has an error.
        if (archive.error !== null && groupStatus.primary !== null)
          control.progress.warn(`${archive.to} may be left out: ${archive.error.message}`);
      const keyFile = among
        ? options.keyFile
        : (options.keyFile ?? place.keyFile ?? control.env['PGORBIT_BACKUP_KEY_FILE']);
      const source = sourceOf(control, place.where, { ...options, keyFile }, wanted);
      action = { do: 'begin', source: { ...source, ...(among && { among }) } };
    }
    await confirm([
      ...consequencesOf(cluster.name, name, wanted?.target ?? null),
      delta
        ? 'the present data are overwritten, and `pgorbit restore --undo` will not bring them back; the group is down until the restore is complete'
        : 'the present data are kept aside until `pgorbit restore --discard`',
      ...aboutWorkers(spec.groups[name]!),
    ]);
    if (action.do === 'begin' && wanted!.target.kind === 'latest') {
      const { repository, among } = action.source;
      const acceptsLoss = options.acceptLoss === true;
      const places = among?.map(({ to }) => to) ?? [repository];
      const archives = places.flatMap((where) => archiveAt(spec, where, control.cwd, name) ?? []);
      const complete =
        wanted!.target.timeline === undefined
          ? await awaitArchived(control, cluster, name, archives, acceptsLoss)
          : [];
      if (among && lacking(before.agents, 'doubted-restores').length === 0)
        action.source.sufficient = acceptsLoss ? places : complete;
    }
    return carryOut(control, cluster, name, action);
  });
}

function sourceOf(
  { cwd }: Control,
  where: string,
  { s3Endpoint, s3Region, s3Config, keyFile, jobs, delta }: InPlaceOptions,
  { backup, target }: { backup: string; target: Target },
): Extract<RestoreAction, { do: 'begin' }>['source'] {
  const { timeline } = target;
  return {
    kind: 'backup',
    repository: isS3(where) ? where : resolve(cwd, where),
    backup,
    target: textOf(target),
    ...(timeline !== undefined && { timeline }),
    ...(jobs !== undefined && { jobs }),
    ...(delta === true && { delta }),
    options: {
      ...(s3Endpoint !== undefined && { s3Endpoint }),
      ...(s3Region !== undefined && { s3Region }),
      ...(s3Config !== undefined && { s3Config: resolve(cwd, s3Config) }),
      ...(keyFile !== undefined && { keyFile: resolve(cwd, keyFile) }),
    },
  };
}

const consequencesOf = (cluster: string, group: string, target: Target | null): string[] => [
  target === null
    ? `group ${group} of cluster ${cluster} gets back the data from before its last restore: every transaction since that restore is lost`
    : `group ${group} of cluster ${cluster} goes back to ${describeTarget(target)}: every later transaction is lost, also those that commit during the restore`,
  'clients are disconnected, all other members are copied again, logical slots are dropped, and subscriptions are disabled',
];

function aboutWorkers({ settings, heldWorkers }: GroupSpec): string[] {
  const libraries = heldWorkers === undefined ? activeLibraries(settings[PRELOADED]) : [];
  if (libraries.length === 0) return [];
  return [
    `the workers of ${libraries.join(', ')} will run on the restored data, and may repeat jobs or miss changes; to look at the data first, run \`pgorbit set workers=held\` before`,
  ];
}

async function carryOut(
  control: Control,
  cluster: Cluster,
  group: string,
  action: RestoreAction,
): Promise<RestoredInPlace> {
  const { progress, signal } = control;
  const deadline = new Deadline(control, COPY_TIMEOUT_MS);
  const groupIn = (status: StatusDocument): GroupStatus => groupAmong(status.groups, group);
  const { id } = await cluster.call('POST /v1/restore', { group, action }, { signal });
  const followed = await followSwitch(control, cluster, { group, id, deadline });
  const { subscriptions, unopened } = followed.result;
  const prepared = followed.prepared && {
    ...followed.prepared,
    ...(subscriptions && { subscriptions }),
    ...(unopened && { unopened }),
  };
  if (prepared?.unopened) progress.warn(describeUnopened(prepared.unopened));
  progress.step('start the primary, and copy the other members');
  progress.background = `The data are restored. The members of group ${group} are copied without this command: \`pgorbit status\` shows them.`;
  await waitFor(control, cluster, deadline, `for group ${group}`, (now) =>
    awaitedAfterSwitch(groupIn(now)),
  );
  const status = await checkedStatus(control, cluster);
  progress.done();
  progress.background = undefined;
  return { group: groupIn(status), prepared, status };
}

/** Deletes the data that restores have kept. @returns their folders, and those on absent hosts */
export function discardKept(
  control: Control,
  wanted: string | undefined,
  confirm: Confirm,
): Promise<{ group: string; discarded: string[]; later: string[] }> {
  return withCluster(control, async (cluster) => {
    const { name: group, members } = groupAmong((await cluster.status()).groups, wanted);
    const folders = (isKnown: boolean): string[] =>
      members.flatMap(({ name, host, keptData = [] }) =>
        keptData
          .filter(({ path }) => (path !== null) === isKnown)
          .map(({ path }) => `${path ?? `the former data of ${name}`} on ${host}`),
      );
    const [discarded, later] = [folders(true), folders(false)];
    if (discarded.length + later.length === 0) return { group, discarded, later };
    await confirm([...discarded, ...later].map((one) => `this permanently deletes ${one}`));
    const { signal, progress } = control;
    await cluster.call('POST /v1/restore', { group, action: { do: 'discard' } }, { signal });
    progress.step('delete the kept data');
    const deadline = new Deadline(control, DISCARD_MS);
    await waitFor(control, cluster, deadline, 'for the deletion', ({ groups }) =>
      groupAmong(groups, group).members.flatMap(({ keptData = [] }) =>
        keptData.flatMap(({ path, discarded: isDue }) => (isDue && path !== null ? path : [])),
      ),
    );
    progress.done();
    return { group, discarded, later };
  });
}
