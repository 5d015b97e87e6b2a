/** `pgorbit restore --manifest`: restores into the cluster that a manifest describes. */
import { volumeSpecOf } from '../../decide/group/on-volume.ts';
import { textOf } from '../../backup/restore/target.ts';
import { setEntry, setSetting, writtenAt } from '../../manifest/edit.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Outcome } from '../change/apply.ts';
import { type Manifest, parseManifest } from '../change/manifest.ts';
import type { Control } from '../../common/control.ts';
import { ownAddresses } from '../machine/machine.ts';
import {
  type Chosen,
  chooseRestore,
  refuseDoubts,
  type Wanted,
} from '../../jobs/restore/choose.ts';
import { archiveAt, archivedTo } from '../../jobs/repository.ts';
import { primaryIn, restoreInto } from './restore.ts';
import { makeWay } from './restoring.ts';
import type { StoredBackup, StoredOptions } from '../../jobs/stored.ts';
import { isArchived, namedRepositories } from '../../contract/repositories.ts';
import { findTwins } from './twins.ts';

export interface ManifestRestore extends Wanted {
  manifest: Manifest;
  /** Whether the cluster takes the place of its source, and resumes the backups. */
  takeOver: boolean;
  /** Whether it may do so without commits that a repository may have. */
  acceptsLoss: boolean;
  startsWorkers: boolean;
}

/** @returns also what was restored: one entry for each group, or for each sharded cluster */
export async function restoreManifest(
  control: Control,
  options: Omit<StoredOptions, 'group'>,
  request: ManifestRestore,
): Promise<Outcome & { chosen: Chosen[]; notTakenOver: string[] }> {
  const { spec } = request.manifest;
  await refuseUnfit(control, spec);
  await makeWay(control, spec.cluster);
  const groups = Object.values(spec.groups);
  const isDatanode = ({ name }: GroupSpec): boolean =>
    groups.some(({ sharding }) => sharding?.datanodes.includes(name));
  const wholes = groups.filter((one) => !isDatanode(one));
  if (request.before !== undefined && wholes.length > 1)
    throw new PgorbitError(
      'usage',
      '--before names a moment of one group, but the manifest has several',
      {
        hint: 'use --at with a time before the mistake, or restore that group with --as and --group',
      },
    );
  const chosen: Chosen[] = [];
  let { to } = request;
  for (const group of wholes) {
    const one = await chooseFor(control, options, { ...request, to }, group);
    // "10 minutes ago" is the same moment for all groups.
    if (one.target.kind === 'time' && to !== 'latest') to = textOf(one.asked ?? one.target);
    chosen.push(one);
  }
  if (!request.acceptsLoss) refuseDoubts(chosen);
  const manifest = request.takeOver ? request.manifest : asRehearsal(request.manifest);
  manifest.spec.engine.version = majorFor(
    spec,
    chosen.flatMap(({ parts }) => parts),
  );
  // A cluster of another name, or with another repository, has a folder of its own.
  const continues = ({ system, info }: StoredBackup): boolean =>
    info.cluster === spec.cluster &&
    (!isArchived(spec.groups[info.group]) ||
      archiveAt(spec, system.store.where, control.cwd) !== undefined);
  const twins = await findTwins(control, options, spec, request.takeOver ? chosen : []);
  const outcome = await restoreInto(control, manifest, chosen, {
    replacesSource: request.takeOver,
    startsWorkers: request.takeOver || request.startsWorkers,
    continues: (part) => request.takeOver && continues(part),
    twins,
  });
  return { ...outcome, chosen, notTakenOver: twins.leftOut };
}

async function refuseUnfit({ env }: Control, spec: ClusterSpec): Promise<void> {
  if (spec.standbyOf !== undefined)
    throw new PgorbitError('usage', `cluster ${spec.cluster} is a standby site`, {
      hint: 'restore the primary site; `pgorbit up` then copies this one from it',
    });
  const isOwn = await ownAddresses(
    Object.values(spec.hosts).map(({ address }) => address),
    env,
  );
  for (const group of Object.values(spec.groups)) {
    const primary = primaryIn(group);
    const { address } = spec.hosts[primary.host]!;
    const refusal = volumeSpecOf(spec, group, primary)?.traits.refusals.restore;
    if (refusal !== undefined)
      throw new PgorbitError('usage', `group ${group.name} ${refusal}`, {
        hint: 'restore it with `storage: local`; or create the cluster with `pgorbit up`, and copy the data from a `restore --as` with pg_dump',
      });
    if (!isOwn(address))
      throw new PgorbitError(
        'host-unreachable',
        `the data are restored on this machine, but ${primary.name}, the primary of group ${group.name}, is on host ${primary.host} (${address})`,
        {
          hint: `run the command on that host, or give \`role: primary\` to a member of this machine in the manifest`,
        },
      );
  }
}

async function chooseFor(
  control: Control,
  options: Omit<StoredOptions, 'group'>,
  { manifest: { spec }, ...wanted }: ManifestRestore,
  group: GroupSpec,
): Promise<Chosen> {
  const { name, sharding } = group;
  const repositories = namedRepositories(group);
  const chooses = !(options.repo ?? control.env['PGORBIT_BACKUPS']) && repositories.length > 1;
  const repo = options.repo ?? (control.env['PGORBIT_BACKUPS'] || archivedTo(spec, name).where);
  const named = archiveAt(spec, repo, control.cwd, name);
  const keyFile = options.keyFile ?? named?.packing?.keyFile ?? undefined;
  const chosen = await chooseRestore(
    { ...control, wantedCluster: control.wantedCluster ?? spec.cluster },
    {
      ...options,
      ...(chooses ? { among: repositories } : { repo, keyFile }),
      ...(sharding === undefined && { group: name }),
    },
    wanted,
    chooses ? [] : repositories.filter(({ to }) => to !== named?.to),
  );
  const [has, needs] = [
    chosen.parts.map(({ info }) => info.group),
    [name, ...(sharding?.datanodes ?? [])],
  ].map((names) => names.toSorted().join(', '));
  if (has !== needs)
    throw new PgorbitError(
      'usage',
      `backup ${chosen.parts[0]!.info.label} has the groups ${has}, and the manifest ${needs}`,
      { hint: 'describe the groups as they were at the backup, and change them afterwards' },
    );
  return chosen;
}

function majorFor({ engine }: ClusterSpec, parts: readonly StoredBackup[]): number {
  const major = engine.version ?? parts[0]!.info.major;
  const other = parts.find(({ info }) => info.major !== major)?.info;
  if (other === undefined) return major;
  throw new PgorbitError(
    'usage',
    `backup ${other.label} is one of PostgreSQL ${other.major}, but the cluster is to run ${major}`,
    {
      hint: `write \`engine: { version: ${other.major} }\` in the manifest, and upgrade afterwards`,
    },
  );
}

/** The manifest of a rehearsal. It is no longer the user's file, which later edits would change. */
export function asRehearsal(given: Manifest): Manifest {
  let text = setEntry(given.text, [], 'notify', undefined);
  for (const { name, settings } of Object.values(given.spec.groups)) {
    for (const key of ['backup', 'archive'])
      if (writtenAt(text, ['groups', name, key]) !== undefined)
        text = setEntry(text, ['groups', name], key, undefined);
    if (settings['archive_mode'] !== undefined)
      text = setSetting(text, name, 'archive_mode', 'off');
  }
  return parseManifest({
    text: `# A rehearsal of \`pgorbit restore --manifest\`: it archives no WAL, takes no backups, and notifies nobody.\n${text}`,
    shown: 'the manifest of the rehearsal',
    edited: true,
    source: null,
    baseDir: given.baseDir,
  });
}
