/** The work of `restore --in-place --delta` with the repository and the member's files. */
import { join } from 'node:path';
import { away } from '../../backup/folder-store.ts';
import { useJobs } from '../../backup/pack/pool.ts';
import { removeRestorePins, setPinned } from '../../backup/remove.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { compareData, listData } from '../../backup/restore/delta.ts';
import { checkReachable } from '../../backup/restore/reachable.ts';
import { measureReplay } from '../../backup/restore/replay-space.ts';
import { checkRestorable } from '../../backup/restore/restore.ts';
import { parseTarget, positionOf, type Target, textOf } from '../../backup/restore/target.ts';
import type { Store } from '../../backup/store.ts';
import type { Verdict } from '../../backup/verify.ts';
import type { Control } from '../../common/control.ts';
import { formatBytes } from '../../common/units.ts';
import { fence } from '../../engine/fence.ts';
import type { BackupSource, PreparedData } from '../../model/restore.ts';
import { postgresAccount } from '../../system/account.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { formatLsn } from '../../system/lsn.ts';
import { lockFolder } from '../../system/process-lock.ts';
import { until } from '../../system/wait.ts';
import { removeWalOf } from '../../volume/wal-disk/marks.ts';
import { disownWal } from '../../volume/wal-disk/move.ts';
import { repositoryOf } from '../repository.ts';
import { readEach } from '../several.ts';
import {
  adviceFor,
  chooseSource,
  disksFor,
  type Made,
  makeDataBy,
  type PreparationJob,
  restoreShowing,
  unusedTimeline,
} from './prepare.ts';
import { makeRoom, type Need, requireRoom, shortageOf } from '../../model/space.ts';
import { needsOf } from './room.ts';

interface Verify {
  do: 'verify';
  /** Whether the data in the job's folder will be overwritten. If not, they are set aside. */
  reuses: boolean;
  /** Whether other members may share their blocks, so that deleting them frees nothing. */
  sharesBlocks: boolean;
  /** The size of their WAL on its own disk. */
  walBytes: number;
}

interface Overwrite {
  do: 'overwrite';
  backup: string;
  /** The one that was verified, if there was a choice. */
  repository: string | undefined;
  target: NonNullable<PreparedData['target']>;
  lockDir: string;
}

export interface DeltaJob extends PreparationJob {
  /** The id of the restore. */
  id: string;
  source: BackupSource;
  work: Verify | Overwrite | { do: 'unpin' };
}

/** The job of an agent that was killed ends within this time (system/job.ts). */
const FORMER_JOB_MS = 15_000;

export async function deltaRestore(control: Control, job: DeltaJob): Promise<Made | null> {
  const { work, source } = job;
  if (source.jobs !== undefined) useJobs(source.jobs);
  if (work.do === 'verify') return verify(control, job, work);
  if (work.do === 'overwrite') return overwrite(control, job, work);
  for (const system of (await openSystems(control, job)).read)
    await removeRestorePins(system, job.id);
  return null;
}

/** The group's folder in each repository of the source that can be opened. */
async function openSystems(
  control: Control,
  { source, cluster, group, systemIdentifier }: DeltaJob,
): Promise<{ read: SystemFolder[]; failed: Map<string, unknown> }> {
  const { repository, among, options } = source;
  const systemIn = async (store: Store): Promise<SystemFolder> =>
    SystemFolder.of(store, cluster, group, systemIdentifier);
  if (among !== undefined) return readEach(control, among, options, systemIn);
  const system = await systemIn(await repositoryOf(control, repository, options));
  return { read: [system], failed: new Map() };
}

async function verify(control: Control, job: DeltaJob, work: Verify): Promise<Made> {
  const { progress, signal } = control;
  progress.step('choose a backup');
  const { system, info, target } = await chooseSource(control, job, job.source);
  await setPinned(system, info.label, true, job.id);
  progress.step(`verify backup ${info.label} and its WAL`);
  const verdict = await checkRestorable(system, info, target, {
    reads: true,
    signal,
    onProgress: (done, total) => progress.detail(`${formatBytes(done)} of ${formatBytes(total)}`),
  });
  await checkReachable(system, verdict, target, signal);
  progress.step('check the free space');
  await requireDeltaRoom(control, system, verdict, target, job, work);
  const position = positionOf(target);
  return {
    timeline: await unusedTimeline(system, job.timeline),
    timelines: [],
    backup: info.label,
    ...(job.source.among && { repository: system.store.where }),
    subscriptions: [],
    target: {
      archiveSlots: job.archiveSlots ?? [],
      text:
        target.kind === 'end' ? 'end' : position === null ? textOf(target) : formatLsn(position),
      ...(target.timeline !== undefined && { timeline: target.timeline }),
    },
  };
}

/**
 * The WAL is always read, because there is no way back. The running server's files are compared only
 * if the space depends on how many of them differ.
 */
async function requireDeltaRoom(
  { progress, signal }: Control,
  system: SystemFolder,
  verdict: Verdict,
  target: Target,
  job: DeltaJob,
  { reuses, sharesBlocks, walBytes }: Verify,
): Promise<void> {
  const place = { dir: job.dir, account: await postgresAccount(), signal };
  const present = reuses ? await listData(place) : new Map<string, number>();
  const presentBytes = [...present.values()].reduce((sum, size) => sum + size, 0);
  const replay = await measureReplay(system, verdict, target, {
    signal,
    onProgress: (segments) => progress.detail(`${segments} segments read`),
  });
  const disks = await disksFor(job);
  const needs = (keptBytes: number): Need[] =>
    needsOf({ system, ...disks, followers: job.followers }, verdict, replay, {
      keptBytes,
      deletedBytes: sharesBlocks ? 0 : presentBytes - keptBytes,
      presentBytes,
      walBytes: reuses ? walBytes : 0,
    });
  if (shortageOf('restore', needs(0)) === null) return;
  const onProgress = (done: number, total: number): void =>
    progress.detail(`${formatBytes(done)} of ${formatBytes(total)} compared`);
  const { bytes } = await compareData({ ...place, lineage: verdict.lineage, onProgress }, present);
  requireRoom('restore', needs(bytes), adviceFor(job));
}

async function overwrite(control: Control, job: DeltaJob, work: Overwrite): Promise<Made> {
  const { progress, signal } = control;
  const { read, failed } = await openSystems(control, job);
  const system = read.find(({ store }) => store.where === (work.repository ?? store.where));
  if (system === undefined)
    throw failed.get(work.repository!) ?? [...failed.values()][0] ?? away(work.repository!);
  await excludeFormerJob(work.lockDir, signal);
  await fence(join(job.dir, 'data'), null);
  const info = await system.info(work.backup);
  const target = parseTarget(work.target.text, work.target.timeline);
  const verdict = await checkRestorable(system, info, target, { reads: false, signal });
  // The restored WAL is in the data directory, until the start of the server moves it.
  await removeWalOf(job.dir);
  await disownWal(job.dir);
  return makeDataBy(control, { ...job, archiveSlots: work.target.archiveSlots }, async (base) => {
    const { timeline } = await restoreShowing(progress, {
      ...base,
      timeline: await unusedTimeline(system, base.timeline),
      system,
      verdict,
      target,
      delta: true,
    }).catch((cause: unknown) => {
      if (toReport(cause).code !== 'volume-full') throw cause;
      const hint = makeRoom('free some space there, and the restore goes on', job);
      throw new PgorbitError('volume-full', `the disk of ${job.dir} is full`, { hint, cause });
    });
    return { timeline, backup: info.label };
  });
}

/** Takes a lock that lasts until this process exits. */
async function excludeFormerJob(dir: string, signal: AbortSignal): Promise<void> {
  const lock = (): Promise<unknown> =>
    lockFolder(dir, {
      file: 'job.json',
      details: {},
      mode: 0o700,
      refusal: ({ pid }) =>
        new PgorbitError('locked', `process ${pid} of an earlier attempt still writes the data`, {
          hint: 'it may wait for a disk that hangs',
        }),
    });
  const isTaken = (): Promise<boolean> =>
    lock().then(
      () => true,
      (error: unknown) => (hasCode(error, 'locked') ? false : Promise.reject(error)),
    );
  if (!(await until(isTaken, FORMER_JOB_MS, 100, signal))) await lock();
  signal.throwIfAborted();
}
