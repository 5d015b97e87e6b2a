/** Makes the data with which a group continues after a restore in place. */
import { dirname, join } from 'node:path';
import { useJobs } from '../../backup/pack/pool.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { beginTimeline, type Recovery, type Recovered } from '../../backup/restore/recover.ts';
import {
  checkRestorable,
  restoreData,
  type RestoreOptions,
  type RestoreProgress,
} from '../../backup/restore/restore.ts';
import { resetSlots, settleCopy, type Settled } from '../../backup/restore/settle.ts';
import { understand } from '../../backup/restore/locate.ts';
import { refuseBeforeFirstBackup, refuseOtherSystem } from '../../backup/succession.ts';
import { watchingRoom } from '../../backup/copy/room.ts';
import { openDataDirectory } from '../../engine/data-directory.ts';
import { keepingUnlogged } from '../../engine/unlogged.ts';
import { type Advice, type Disk, type MemberDisks, withoutFollowers } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';
import type { BackupSource, PreparedData } from '../../model/restore.ts';
import { postgresAccount } from '../../system/account.ts';
import { PgorbitError } from '../../system/errors.ts';
import { parseHistoryFileName } from '../../wal/history.ts';
import type { Control, Progress } from '../../common/control.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import { isSamePlace, repositoryOf } from '../repository.ts';
import { chooseIn, refuseDoubts } from './choose.ts';
import { describeTarget, type Target } from '../../backup/restore/target.ts';
import type { Engine } from '../../engine/find.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { RESTORES_ALL, withoutOmitted } from '../../backup/restore/partial.ts';
import { aimOf, inFirstRepository, requireReach } from './choose-repository.ts';
import type { Selected, StoredBackup } from '../stored.ts';
import { requireRoomFor, type Restoring } from './room.ts';

type Base = Omit<Recovery, 'system' | 'target'> & { dir: string; timeline: number };
export type Made = Omit<PreparedData, 'suffix'>;
type Origin = Pick<Made, 'timeline' | 'backup' | 'repository'>;

export function prepareData(control: Control, job: PreparationJob): Promise<Made> {
  const { source } = job;
  return makeDataBy(control, job, async (base) => {
    if (source !== null) return fromBackup(control, job, source, base);
    control.progress.step('begin a new timeline');
    const { timeline } = await keepingUnlogged(base.account, join(job.dir, 'data'), () =>
      beginTimeline(base),
    );
    return { timeline, backup: null };
  });
}

/** @param recover leaves data in the job's folder that were shut down on a new timeline */
export async function makeDataBy(
  control: Control,
  job: PreparationJob,
  recover: (base: Base) => Promise<Origin>,
): Promise<Made> {
  const { dir, secrets } = job;
  const account = await postgresAccount();
  let settled: Settled = { subscriptions: [] };
  const { timeline, ...origin } = await recover({
    engine: job.engine,
    logFile: job.logFile,
    timeline: job.timeline,
    dir,
    account,
    superuser: secrets.agent.user,
    signal: control.signal,
    // The primary runs on the same machine, and has the memory that the settings ask for.
    settings: { shared_buffers: '256MB', huge_pages: 'off' },
    settle: async (connect) => {
      await resetSlots(connect('postgres'), job.archiveSlots);
      settled = await settleCopy(connect, secrets);
    },
  });
  const timelines = await openDataDirectory(account, join(dir, 'data')).history(timeline);
  return { timeline, timelines, ...origin, ...settled };
}

/** The first timeline from `least` on that comes after all in the archive. */
export async function unusedTimeline(system: SystemFolder, least: number): Promise<number> {
  const archived = (await system.archived()).flatMap((name) => parseHistoryFileName(name) ?? []);
  return Math.max(least, ...archived.map((one) => one + 1));
}

async function fromBackup(
  control: Control,
  job: PreparationJob,
  source: BackupSource,
  base: Base,
): Promise<Origin> {
  const { progress, signal } = control;
  if (source.jobs !== undefined) useJobs(source.jobs);
  progress.step('choose a backup');
  const { system, info, target } = await chooseSource(control, job, source);
  const { store } = system;
  const disks = await disksFor(job);
  await requireRoomFor(
    control,
    'restore',
    [{ system, info, target, ...disks, followers: job.followers }],
    adviceFor(job),
  );
  progress.step(`check backup ${info.label}`);
  const verdict = await checkRestorable(system, info, target, {
    signal,
    onProgress: (done, total) => progress.detail(`${formatBytes(done)} of ${formatBytes(total)}`),
  });
  const least = await unusedTimeline(system, base.timeline);
  const { timeline } = await watchingRoom(
    { work: 'restore', folder: job.dir, advice: job },
    signal,
    (watched) =>
      restoreShowing(progress, {
        ...base,
        timeline: least,
        system,
        verdict,
        target,
        signal: watched,
      }),
  );
  return { timeline, backup: info.label, ...(source.among && { repository: store.where }) };
}

export const adviceFor = ({ hasAside, followers }: PreparationJob): Advice => ({
  hasAside,
  otherwise: withoutFollowers(followers),
});

export const disksFor = async ({
  dir,
  volume,
  walRoot,
}: Pick<PreparationJob, 'dir' | 'volume' | 'walRoot'>): Promise<
  Pick<Restoring, 'disk' | 'walDisk'>
> => ({
  disk: volume ?? (await diskAt(dirname(dir))),
  walDisk: walRoot === null ? undefined : await diskAt(walRoot),
});

/** The repository, the backup and the target. */
export async function chooseSource(
  control: Control,
  { cluster, group, systemIdentifier }: PreparationJob,
  source: BackupSource,
): Promise<StoredBackup & { target: Target }> {
  const systemIn = ({ store }: Pick<Selected, 'store'>): SystemFolder =>
    SystemFolder.of(store, cluster, group, systemIdentifier);
  const chooseThere = async (system: SystemFolder): Promise<StoredBackup & { target: Target }> => {
    const typed = await understand(system, source.target, source.timeline, control);
    await refuseOtherSystem(system, typed);
    await refuseBeforeFirstBackup(system);
    if ((await system.labels()).length === 0)
      throw new PgorbitError('no-such-backup', `${system.path()} holds no backup`, {
        hint: 'only a backup of this very group can be restored in place; `pgorbit restore --as NAME` restores any other',
      });
    return { system, ...(await chooseIn(control, system, source.backup, typed)) };
  };
  const { repository, among, sufficient, options } = source;
  if (among === undefined)
    return chooseThere(systemIn({ store: await repositoryOf(control, repository, options) }));
  const search = { ...aimOf(source.backup, source.target, source.timeline), systemIn };
  const found = await inFirstRepository(
    control,
    { ...options, among },
    search,
    async (selected, _, doubts) => {
      const chosen = await chooseThere(systemIn(selected));
      await requireReach(control, chosen, chosen.target);
      return { ...chosen, doubts };
    },
  );
  const { where } = found.system.store;
  // A command that could not send the list could not pass on --accept-loss either.
  if (sufficient?.every((one) => !isSamePlace(one, where, control.cwd))) refuseDoubts([found]);
  return found;
}

/** restoreData(), with steps and the remaining time. */
export async function restoreShowing(
  progress: Progress,
  options: Omit<RestoreOptions, 'onProgress'>,
): Promise<Recovered> {
  const { info, lineage } = options.verdict;
  const bytes = formatBytes(
    withoutOmitted(lineage, options.omission).reduce((sum, one) => sum + one.bytes, 0),
  );
  const titles: Record<RestoreProgress['step'], string> = {
    compare: `compare the data with ${info.label}`,
    copy:
      options.delta === true
        ? `rewrite the files that differ from ${info.label}`
        : lineage.length === 1
          ? `copy ${info.label} (${bytes})`
          : `combine ${info.label} with what it builds on (${bytes} in ${lineage.length} backups)`,
    replay: `replay WAL to ${describeTarget(options.target)}`,
  };
  let shown: RestoreProgress['step'] = options.delta === true ? 'compare' : 'copy';
  progress.step(titles[shown]);
  let began = performance.now();
  const result = await restoreData({
    ...options,
    onWhole: () => progress.warn(RESTORES_ALL),
    onProgress: ({ step, done, total }) => {
      if (step !== shown) {
        progress.step(titles[step]);
        began = performance.now();
      }
      shown = step;
      const replaying = step === 'replay';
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

export interface PreparationJob {
  /** Null if `dir` has data already, which only need a new timeline. */
  source: BackupSource | null;
  home: string;
  cluster: string;
  group: string;
  systemIdentifier: string;
  dir: string;
  /** Takes the place of the free space that `dir` shows. */
  volume?: Disk | undefined;
  /** The folder to which the WAL moves when the member starts. */
  walRoot: string | null;
  followers: MemberDisks[];
  hasAside: boolean;
  logFile: string;
  timeline: number;
  engine: Engine;
  secrets: SecretsDocument;
  /** The slots of the group's archivers. */
  archiveSlots?: string[];
}
