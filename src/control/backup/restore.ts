/** Restores backups as a new cluster. */
import { postgresAccount } from '../../system/account.ts';
import { placeIn } from '../../common/storage.ts';
import { dirname, join } from 'node:path';
import { mkdir } from '../../system/paths/fs.ts';
import { readDescriptions, readTimelines } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { checkRestorable, type RestoreOptions } from '../../backup/restore/restore.ts';
import { copyNote, onlyAPart, partialNote, partialNoteIn } from '../../backup/restore/copy-note.ts';
import { disconnect } from '../../backup/copy/reconnect.ts';
import { describeUnopened, resetSlots, settleCopy } from '../../backup/restore/settle.ts';
import { type Target, describeTarget } from '../../backup/restore/target.ts';
import { awaitSourceGone, takePlaceOfSource, type Waiting } from '../../backup/take-over.ts';
import type { Verdict } from '../../backup/verify.ts';
import { volumeOf } from '../../decide/group/on-volume.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import { findEngine } from '../../engine/find.ts';
import { readApplied } from '../../common/client/admin.ts';
import type { ClusterSpec, GroupSpec, MemberSpec, SecretsDocument } from '../../model/spec.ts';
import { writeMarker } from '../../volume/marker.ts';
import { openVolume } from '../../volume/volume.ts';
import { Interrupted, type Control } from '../../common/control.ts';
import { drawSecrets } from '../../engine/accounts.ts';
import { type Manifest, parseManifest } from '../change/manifest.ts';
import { formatBytes } from '../../common/units.ts';
import type { Outcome } from '../change/apply.ts';
import { applyManifest } from '../change/change.ts';
import { restoredManifest } from '../plan/first-manifest.ts';
import type { Chosen } from '../../jobs/restore/choose.ts';
import {
  clearHalfRestored,
  forgetRestoring,
  isHalfRestored,
  makeWay,
  markRestoring,
  noteSources,
} from './restoring.ts';
import type { StoredBackup } from '../../jobs/stored.ts';
import { awaitTransactions } from '../shards/restore.ts';
import { PgorbitError, hasCode, toReport } from '../../system/errors.ts';
import type { Marker } from '../../contract/member-files.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import type { TimelineHistory } from '../../wal/history.ts';
import { disksFor, restoreShowing } from '../../jobs/restore/prepare.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';
import { dropOtherDatabases, type Omission, planOmission } from '../../backup/restore/partial.ts';
import { holdingSetting } from '../../engine/extensions.ts';
import { warnOfCutOff } from './reconnect.ts';
import { settleWorkers } from './workers.ts';
import type { Twins } from './twins.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { repositoriesOf } from '../../contract/repositories.ts';
import { archiveSlot } from '../../model/backups.ts';
import { mountImages } from '../machine/ceph.ts';
import { watchingRoom } from '../../backup/copy/room.ts';
import { requireRoomFor, type Restoring } from '../../jobs/restore/room.ts';
import { machineOf } from '../../manifest/sizing.ts';
import type { MemberDisks } from '../../model/space.ts';
import { traitsOf, walRootOf } from '../../model/storage.ts';

export interface RestoreRequest extends Chosen {
  cluster: string;
  port: number | null;
  startsWorkers: boolean;
  /** Absent: all. */
  databases?: string[] | undefined;
}

/** Restores a backup as a new cluster on this machine, with one member in each group. */
export async function restoreAs(control: Control, request: RestoreRequest): Promise<Outcome> {
  const { parts, target, cluster, startsWorkers, databases } = request;
  const [info, ...datanodes] = parts.map((part) => part.info) as [BackupInfo, ...BackupInfo[]];
  if (databases !== undefined && cluster === info.cluster) throw onlyAPart(cluster);
  if (databases !== undefined && datanodes.length > 0)
    throw new PgorbitError('usage', 'a sharded cluster is restored with all its databases', {
      hint: 'omit --db',
    });
  const bin = await binOfSource(control.home, info);
  const manifest = parseManifest({
    text: restoredManifest({ ...request, bin, info, datanodes, target: describeTarget(target) }),
    shown: 'the manifest of the restored cluster',
    edited: true,
    source: null,
    baseDir: control.home,
  });
  await makeWay(control, cluster);
  return restoreInto(control, manifest, [request], {
    replacesSource: false,
    continues: () => false,
    startsWorkers,
    databases,
  });
}

/**
 * The `engine.bin` of the backup's cluster on this machine. A restore does not depend on it: that
 * cluster may be damaged, and the build may be gone or have another major version.
 */
async function binOfSource(home: string, { cluster, major }: BackupInfo): Promise<string | null> {
  const engine = (await readApplied(home, cluster).catch(() => null))?.spec?.engine;
  if (engine?.bin == null) return null;
  const found = await findEngine({ ...engine, version: major }, home).catch(() => null);
  return found === null ? null : engine.bin;
}

/** What the new cluster is to its source. */
interface Succession extends Pick<RestoreRequest, 'startsWorkers' | 'databases'> {
  /** Otherwise it must not use what the source does, such as its `archive_command` or foreign servers. */
  replacesSource: boolean;
  /** Whether it becomes the owner of this backup's folder in the repository. */
  continues: (part: StoredBackup) => boolean;
  twins?: Twins;
}

export const primaryIn = ({ members }: GroupSpec): MemberSpec =>
  Object.values(members).find(({ role }) => role === 'primary')!;

/**
 * Creates the cluster of a manifest, whose primaries begin with the restored data. All checks are
 * made before anything is created. If the data can't be restored, everything is removed again.
 */
export async function restoreInto(
  control: Control,
  given: Manifest,
  chosen: readonly Chosen[],
  { replacesSource, continues, twins, startsWorkers, databases }: Succession,
): Promise<Outcome> {
  const { home, progress, signal } = control;
  const { cluster } = given.spec;
  const parts = chosen.flatMap((one) => one.parts.map((part) => ({ target: one.target, ...part })));
  const { info } = parts[0]!;
  const waiting: Waiting = { signal, onWait: (why) => progress.detail(why) };
  const twinsOf = ({ info: { group } }: StoredBackup): SystemFolder[] =>
    twins?.folders.get(group) ?? [];
  for (const system of [
    ...parts.filter(continues).map((part) => part.system),
    ...parts.flatMap(twinsOf),
  ]) {
    progress.step(`wait until the source has left ${system.path()}`);
    await awaitSourceGone(system, waiting);
  }
  const omission = databases && (await planOmission(parts[0]!.system, info, databases, signal));
  const verdicts: Verdict[] = [];
  for (const part of parts) {
    progress.step(
      `check backup ${part.info.label}${parts.length > 1 ? ` of ${part.info.group}` : ''}`,
    );
    verdicts.push(
      await checkRestorable(part.system, part.info, part.target, {
        signal,
        omitted: omission?.databases,
        onProgress: (done, total) =>
          progress.detail(`${formatBytes(done)} of ${formatBytes(total)}`),
      }),
    );
  }
  if (verdicts.some(({ chain }) => chain?.history.parents.map(partialNoteIn).includes(cluster)))
    throw onlyAPart(cluster);
  progress.done();
  const manifest = await settleWorkers(control, given, parts, startsWorkers);
  const { spec } = manifest;
  const secrets = drawSecrets(info.superuser);
  const requireRoom = async (clusterId = ''): Promise<void> => {
    const restores: Restoring[] = [];
    for (const part of parts)
      restores.push({
        ...part,
        omission,
        ...(await disksOfGroup(home, clusterId, spec, spec.groups[part.info.group]!)),
      });
    await requireRoomFor(control, 'restore', restores, {});
  };
  // A volume can be measured only when it has been created.
  const hasVolumes = Object.keys(spec.volumes).length > 0;
  if (!hasVolumes) await requireRoom();
  const prepare = async (clusterId: string): Promise<void> => {
    await noteSources(
      home,
      cluster,
      parts.map(({ system }) => system),
    );
    await using mounts = new AsyncDisposableStack();
    await mountImages(control, { spec, clusterId, areNew: true }, mounts);
    if (hasVolumes) await requireRoom(clusterId);
    const histories: TimelineHistory[] = [];
    for (const [i, part] of parts.entries())
      histories.push(
        await makeData(control, part, {
          spec,
          verdict: verdicts[i]!,
          twins: twinsOf(part),
          secrets,
          clusterId,
          replacesSource,
          databases,
          omission,
        }),
      );
    for (const [i, part] of parts.entries()) {
      const takeOver = (system: SystemFolder): Promise<void> => {
        progress.step(`take over ${system.path()}`);
        return takePlaceOfSource(
          system,
          { clusterId, history: async () => histories[i]! },
          waiting,
        );
      };
      if (continues(part)) await takeOver(part.system);
      for (const twin of twinsOf(part))
        await takeOver(twin).catch((error: unknown) => {
          // `unsafe` means that the source is at work there.
          if (signal.aborted || hasCode(error, 'unsafe')) throw error;
          twins!.leaveOut(twin.store.where, error);
        });
    }
  };
  try {
    const begin = (): Promise<void> => markRestoring(home, cluster, info.label);
    const outcome = await applyManifest(control, manifest, {
      command: 'restore',
      seed: { origin: info.cluster, secrets, begin, prepare },
      awaitHosts: true,
      // The other members have to be copied.
      ...(Object.values(spec.groups).some(({ members }) => Object.keys(members).length > 1) && {
        timeoutMs: COPY_TIMEOUT_MS,
      }),
    });
    await forgetRestoring(home, cluster);
    for (const { sharding } of Object.values(spec.groups))
      if (sharding !== undefined)
        await awaitTransactions(
          control,
          cluster,
          sharding.datanodes,
          spec.engine.needsCitus === true,
        );
    return outcome;
  } catch (error) {
    // The cleanup must run to its end even if the caller has interrupted the restore.
    const cleanup = { ...control, signal: new AbortController().signal };
    if (await isHalfRestored(home, cluster)) {
      await clearHalfRestored(cleanup, cluster).catch((failure: unknown) =>
        progress.warn(
          `the files of this restore remain: ${toReport(failure).message}; \`pgorbit destroy --cluster ${cluster}\` removes them`,
        ),
      );
      progress.background = undefined;
    } else await forgetRestoring(home, cluster);
    if (signal.aborted) throw new Interrupted();
    throw error;
  }
}

/** The other members count if they are on the primary's machine, and are not its clones. */
async function disksOfGroup(
  home: string,
  clusterId: string,
  spec: ClusterSpec,
  group: GroupSpec,
): Promise<Pick<Restoring, 'disk' | 'walDisk' | 'followers'>> {
  const primary = primaryIn(group);
  const measure = (member: MemberSpec): ReturnType<typeof disksFor> =>
    disksFor({
      dir: placeIn(home, clusterId, spec, group, member).dir,
      walRoot: walRootOf(group, member.name),
    });
  const followers: MemberDisks[] = [];
  for (const member of Object.values(group.members)) {
    const isHere = machineOf(spec, member.host) === machineOf(spec, primary.host);
    if (member === primary || member.role === 'logger' || !isHere || traitsOf(group).onVolume)
      continue;
    const { disk: data, walDisk: wal } = await measure(member);
    followers.push({ data, wal });
  }
  return { ...(await measure(primary)), followers };
}

interface Making {
  spec: ClusterSpec;
  verdict: Verdict;
  twins: SystemFolder[];
  secrets: SecretsDocument;
  clusterId: string;
  replacesSource: boolean;
  databases: string[] | undefined;
  omission: Omission | undefined;
}

/**
 * Creates the data directory of the group's primary and its marker file, so that its agent can start
 * it. Returns the history of its new timeline.
 */
async function makeData(
  control: Control,
  request: StoredBackup & { target: Target },
  { spec, verdict, twins, secrets, clusterId, replacesSource, databases, omission }: Making,
): Promise<TimelineHistory> {
  const { system, info, target } = request;
  const { home, progress } = control;
  const group = spec.groups[info.group]!;
  const member = primaryIn(group);
  const place = placeIn(home, clusterId, spec, group, member);
  const engine = await engineOfCluster(spec.engine, { home, cluster: spec.cluster });
  if (engine.major !== info.major)
    throw new PgorbitError(
      'engine-missing',
      `backup ${info.label} needs PostgreSQL ${info.major}, but ${engine.bin} has ${engine.version}`,
      { hint: 'name a build of that version as `engine.bin` in the manifest' },
    );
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
  const volume = place.isInImage ? undefined : spec.volumes[volumeOf(group, member) ?? ''];
  const { path = dirname(place.dir), driver = 'copy' } = volume ?? {};
  await (await openVolume(path, driver, account)).createMember(place.dir, marker);
  // If the copy takes over the repository, its timeline must be the highest there.
  const histories: TimelineHistory[] = [];
  for (const one of [system, ...twins]) {
    const { infos } = await readDescriptions(one);
    histories.push(
      ...(await readTimelines(one, infos).catch(ifDamaged({ histories: [] }))).histories,
    );
  }
  const options: Omit<RestoreOptions, 'onProgress' | 'signal'> = {
    // A copy must not write into its source's archive, and ALTER SYSTEM must not start its workers.
    dropsSetting: (name) =>
      (!replacesSource && name.startsWith('archive_')) ||
      (group.heldWorkers !== undefined && name === holdingSetting(group)),
    omission,
    timeline: Math.max(1, ...histories.map(({ timeline }) => timeline)) + 1,
    note: copyNote(new Date()) + (databases === undefined ? '' : partialNote(info.cluster)),
    system,
    verdict,
    target,
    engine,
    account,
    dir: place.dir,
    logFile: place.logFile,
    superuser: secrets.agent.user,
    settle: async (connect) => {
      const slots = repositoriesOf(group).map((_, index) => archiveSlot(index));
      if (slots.length > 0) await resetSlots(connect('postgres'), slots);
      if (databases !== undefined) await dropOtherDatabases(connect, databases, info.cluster);
      const { subscriptions: disabled, unopened } = await settleCopy(connect, secrets);
      if (unopened) progress.warn(describeUnopened(unopened));
      if (!replacesSource) warnOfCutOff(control, spec.cluster, await disconnect(connect));
      else if (disabled.length > 0)
        progress.warn(
          `subscriptions were disabled, because their publishers will not send the lost changes again: ${disabled.join(', ')}`,
        );
    },
  };
  const { history } = await watchingRoom(
    { work: 'restore', folder: place.dir, advice: {} },
    control.signal,
    (signal) => restoreShowing(progress, { ...options, signal }),
  );
  await writeMarker(place.dir, {
    ...marker,
    incarnation: 1,
    systemIdentifier: info.systemIdentifier,
  });
  return history;
}
