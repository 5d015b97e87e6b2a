/** Restores a backup as a new cluster. */
import { postgresAccount } from '../../system/account.ts';
import { chmod, mkdir } from 'node:fs/promises';
import { placeIn } from '../../agent/host/storage.ts';
import { dirname, join } from 'node:path';
import { readDescriptions, readTimelines } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { checkRestorable, restoreData, type RestoreOptions } from '../../backup/restore/restore.ts';
import { copyNote } from '../../backup/restore/copy-note.ts';
import { targetIn } from '../../backup/rivals.ts';
import { settleCopy } from '../../backup/restore/settle.ts';
import { type Target, backupAmong, describeTarget } from '../../backup/restore/target.ts';
import { chainOf, type Verdict } from '../../backup/verify.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import type { ClusterSpec, SecretsDocument } from '../../model/spec.ts';
import { writeMarker } from '../../volume/marker.ts';
import { openVolume } from '../../volume/volume.ts';
import { Interrupted, type Control, type Progress } from '../control.ts';
import { drawSecrets } from '../machine/identity.ts';
import { parseManifest } from '../change/manifest.ts';
import { formatBytes, formatMs } from '../units.ts';
import type { Outcome } from '../change/apply.ts';
import { applyManifest } from '../change/change.ts';
import { restoredManifest } from '../plan/first-manifest.ts';
import {
  clearHalfRestored,
  forgetRestoring,
  isHalfRestored,
  makeWay,
  markRestoring,
} from './restoring.ts';
import { openSelected, type StoredBackup, type StoredOptions } from './stored.ts';
import { awaitTransactions } from '../shards/restore.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import {
  chooseInSuccession,
  refuseBeforeFirstBackup,
  refuseOtherSystem,
} from '../../backup/succession.ts';
import { PgorbitError } from '../../system/errors.ts';
import { findSharded } from '../shards/stored.ts';
import type { Marker } from '../../contract/member-files.ts';
import type { BackupInfo } from '../../contract/backups.ts';

export interface RestoreRequest {
  /** The backup of one group; for a sharded cluster, the gtm's backup and then the datanodes'. */
  parts: StoredBackup[];
  target: Target;
  cluster: string;
  port: number | null;
}

/**
 * Chooses what to restore. Throws `usage`, `no-such-backup`, `backup-damaged`, `target-unreachable`.
 * @param wanted the label of a backup, or `latest`
 */
export async function chooseRestore(
  control: Control,
  options: StoredOptions,
  wanted: string,
  target: Target,
): Promise<Pick<RestoreRequest, 'parts' | 'target'>> {
  const { store, whose } = await openSelected(control, options);
  const parts = await findSharded(control, store, whose, wanted);
  if (parts !== null) {
    if (target.kind !== 'latest')
      throw new PgorbitError(
        'usage',
        'a sharded cluster can be restored only to the moment of a backup',
        {
          hint: 'leave out --to; with --group, a single group is restored to any moment',
        },
      );
    // A backup that is named has all its WAL.
    if (wanted === 'latest') for (const { system } of parts) await targetIn(system, wanted, target);
    return { parts, target: { kind: 'name', name: parts[0]!.info.sharded!.point } };
  }
  const system = await chooseInSuccession(store, whose, wanted, target);
  const meant = await targetIn(system, wanted, target);
  return { parts: [{ system, info: await backupFor(system, wanted, meant) }], target: meant };
}

/**
 * The backup `wanted`. `latest` is the newest one that ended before the target, on the timeline
 * that leads to the target. Throws `no-such-backup`, `backup-damaged`, `target-unreachable`.
 */
export async function backupFor(
  system: SystemFolder,
  wanted: string,
  target: Target,
): Promise<BackupInfo> {
  await refuseOtherSystem(system, target);
  if (wanted !== 'latest') return system.info(wanted);
  await refuseBeforeFirstBackup(system);
  const infos: BackupInfo[] = [];
  for (const label of await system.labels()) infos.push(await system.info(label));
  const { histories } = await readTimelines(system, infos);
  return backupAmong(infos, histories, target, (info, moment) => chainOf(system, info, moment));
}

/**
 * Restores a backup as a new cluster. All checks are made before anything is created. If a later
 * step fails, everything that the restore created is removed.
 */
export async function restoreAs(control: Control, request: RestoreRequest): Promise<Outcome> {
  const { parts, target, cluster } = request;
  const [info, ...datanodes] = parts.map((part) => part.info) as [BackupInfo, ...BackupInfo[]];
  const manifest = parseManifest({
    text: restoredManifest({ ...request, info, datanodes, target: describeTarget(target) }),
    shown: 'the manifest of the restored cluster',
    edited: true,
    source: null,
    baseDir: control.home,
  });
  const { spec } = manifest;
  await makeWay(control, cluster);
  const verdicts: Verdict[] = [];
  for (const part of parts) {
    control.progress.step(
      `check backup ${part.info.label}${parts.length > 1 ? ` of ${part.info.group}` : ''}`,
    );
    verdicts.push(
      await checkRestorable(part.system, part.info, target, {
        signal: control.signal,
        onProgress: (done, total) =>
          control.progress.detail(`${formatBytes(done)} of ${formatBytes(total)}`),
      }),
    );
  }
  control.progress.done();
  const secrets = drawSecrets(info.superuser);
  try {
    const outcome = await applyManifest(control, manifest, {
      command: 'restore',
      seed: {
        origin: info.cluster,
        secrets,
        begin: () => markRestoring(control.home, cluster, info.label),
        prepare: async (clusterId) => {
          for (const [i, part] of parts.entries())
            await makeData(
              control,
              { ...part, target },
              { spec, verdict: verdicts[i]!, secrets, clusterId },
            );
        },
      },
    });
    await forgetRestoring(control.home, cluster);
    if (datanodes.length > 0)
      await awaitTransactions(
        control,
        cluster,
        datanodes.map(({ group }) => group),
        spec.engine.needsCitus === true,
      );
    return outcome;
  } catch (error) {
    // The cleanup must run to its end even if the caller has interrupted the restore.
    const cleanup = { ...control, signal: new AbortController().signal };
    if (await isHalfRestored(control.home, cluster)) await clearHalfRestored(cleanup, cluster);
    else await forgetRestoring(control.home, cluster);
    if (control.signal.aborted) throw new Interrupted();
    throw error;
  }
}

interface Making {
  spec: ClusterSpec;
  verdict: Verdict;
  secrets: SecretsDocument;
  clusterId: string;
}

/**
 * Creates the data directory of the first member and its marker file, so that its agent can start
 * it.
 */
async function makeData(
  control: Control,
  request: StoredBackup & { target: Target },
  { spec, verdict, secrets, clusterId }: Making,
): Promise<void> {
  const { system, info, target } = request;
  const { home, progress } = control;
  const group = spec.groups[info.group]!;
  const member = Object.values(group.members)[0]!;
  const place = placeIn(home, clusterId, spec, group, member);
  const engine = await engineOfCluster(spec.engine, { home, cluster: spec.cluster });
  const account = await postgresAccount();
  await mkdir(join(place.homeDir, 'log'), { recursive: true });
  await mkdir(dirname(place.dir), { recursive: true, mode: 0o755 });
  const marker: Marker = {
    format: 1,
    clusterId,
    cluster: spec.cluster,
    group: group.name,
    member: member.name,
    incarnation: 0,
    term: 0,
    systemIdentifier: null,
    madeAt: new Date().toISOString(),
  };
  await (await openVolume(dirname(place.dir), 'copy', account)).createMember(place.dir, marker);
  await chmod(place.dir, 0o755);
  // If the copy takes over the repository, its timeline must be the highest there.
  const { histories } = await readTimelines(system, (await readDescriptions(system)).infos).catch(
    ifDamaged({ histories: [] }),
  );
  await restoreShowing(progress, {
    timeline: Math.max(1, ...histories.map(({ timeline }) => timeline)) + 1,
    note: copyNote(new Date()),
    system,
    verdict,
    target,
    engine,
    account,
    dir: place.dir,
    logFile: place.logFile,
    superuser: secrets.agent.user,
    signal: control.signal,
    settle: async (connect) => {
      const disabled = await settleCopy(connect, secrets);
      if (disabled.length > 0)
        progress.warn(
          `subscriptions were disabled, because their publishers would take this cluster for the original: ${disabled.join(', ')}`,
        );
    },
  });
  await writeMarker(place.dir, {
    ...marker,
    incarnation: 1,
    systemIdentifier: info.systemIdentifier,
  });
}

/** restoreData(), with steps and the remaining time. */
export async function restoreShowing(
  progress: Progress,
  options: Omit<RestoreOptions, 'onProgress'>,
): Promise<{ timeline: number }> {
  const { info, lineage } = options.verdict;
  const bytes = formatBytes(lineage.reduce((sum, one) => sum + one.info.bytes, 0));
  progress.step(
    lineage.length === 1
      ? `copy ${info.label} (${bytes})`
      : `combine ${info.label} with what it builds on (${bytes} in ${lineage.length} backups)`,
  );
  let replaying = false;
  let began = performance.now();
  const result = await restoreData({
    ...options,
    onProgress: ({ step, done, total }) => {
      if (step === 'replay' && !replaying) {
        progress.step(`replay WAL to ${describeTarget(options.target)}`);
        began = performance.now();
      }
      replaying = step === 'replay';
      const ms = ((performance.now() - began) * (total - done)) / Math.max(1, done);
      // Replay may reach its target before the last segment.
      const left = ms < 1_000 ? '' : `, ${replaying ? 'at most ' : ''}${formatMs(ms)} left`;
      progress.detail(
        replaying
          ? `${done} of ${total} segments${left}`
          : `${Math.floor((100 * done) / Math.max(1, total))} %${left}`,
      );
    },
  });
  progress.done();
  return result;
}
