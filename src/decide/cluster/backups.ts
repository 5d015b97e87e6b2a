/**
 * Decides when backups and test restores are due. Pure. The repository is the only record of what
 * was done: a time of a schedule is served by any complete backup that began at or after it. So no
 * time is served twice, whichever host asks, and missed times are made up by one backup. Times are
 * milliseconds since 1970.
 */
import type { ArchiveStatus } from '../../model/api.ts';
import { fullSchedule, nextTime } from '../../manifest/schedule.ts';
import type { BackupKind, BackupStatus, BackupTask } from '../../model/backups.ts';
import type { BackupSettings } from '../../model/spec.ts';
import type { ErrorReport } from '../../system/errors.ts';

/** A backup that is further in the future comes from a wrong clock, and must not stop the others. */
export const CLOCK_TOLERANCE_MS = 600_000;
const GRACE_MS = 3_600_000;
/** If this many backups do not lead to the present either, more would only fill the repository. */
const URGENT_BACKUPS = 2;

export interface Taken {
  kind: BackupKind;
  startedAt: number;
}

export interface DueBackup {
  kind: BackupKind;
  at: number;
  /** Whether it is due because no backup can be restored to the present. */
  isUrgent: boolean;
  /** From then on it is overdue, unless its first attempt is still running. */
  lateAt: number;
  /** From then on it is overdue in any case, because the next one is due. */
  missedAt: number;
}

/**
 * The next backup; null without a schedule.
 * @param taken the complete backups, from old to new
 * @param exposedSince since when none of them leads to the present; null if one does
 */
export function nextBackup(
  settings: BackupSettings,
  taken: readonly Taken[],
  exposedSince: number | null,
  now: number,
): DueBackup | null {
  const [{ incremental, timezone }, full] = [settings, fullSchedule(settings)];
  if (full === null) return null;
  const after = (schedule: string | null, time: number): number =>
    (schedule === null ? null : nextTime(schedule, timezone, time)) ?? Infinity;
  const anyAfter = (time: number): number => Math.min(after(full, time), after(incremental, time));
  const past = taken.filter(({ startedAt }) => startedAt <= now + CLOCK_TOLERANCE_MS);
  const fullAt = after(full, past.findLast(({ kind }) => kind === 'full')?.startedAt ?? 0);
  const scheduled = Math.min(fullAt, after(incremental, past.at(-1)?.startedAt ?? 0));
  const isUrgent =
    exposedSince !== null &&
    (past.length === 0 || exposedSince < scheduled) &&
    past.filter(({ startedAt }) => startedAt >= exposedSince).length < URGENT_BACKUPS;
  const at = isUrgent ? exposedSince : scheduled;
  // An urgent backup gets at least a whole period, like the others.
  const missedAt = anyAfter(isUrgent ? anyAfter(at) : at);
  const kind = exposedSince !== null || fullAt <= Math.max(now, at) ? 'full' : 'incremental';
  return { kind, at, isUrgent, lateAt: Math.min(at + GRACE_MS, missedAt), missedAt };
}

/** The full backup that a group without a schedule needs after a major upgrade. */
export const firstBackup = (exposedSince: number): DueBackup => ({
  kind: 'full',
  at: exposedSince,
  isUrgent: true,
  lateAt: exposedSince + GRACE_MS,
  missedAt: Number.MAX_SAFE_INTEGER,
});

/** When the next test restore is due; null without a schedule or a backup. */
export function nextTest(
  { verify, timezone }: BackupSettings,
  taken: readonly Taken[],
  testedAt: number | null,
  now: number,
): number | null {
  const [first] = taken;
  if (verify === null || first === undefined) return null;
  const isPast = testedAt !== null && testedAt <= now + CLOCK_TOLERANCE_MS;
  return nextTime(verify.schedule, timezone, isPast ? testedAt : first.startedAt);
}

export type Job = Exclude<BackupTask, 'look'>;

/** The job that has been due for longest, so that none starves. `held` jobs wait after a failure. */
export function chooseJob(
  dueAt: Record<Job, number | null>,
  held: readonly BackupTask[],
  now: number,
): Job | null {
  const due = (['backup', 'prune', 'test'] as const).filter(
    (job) => (dueAt[job] ?? Infinity) <= now && !held.includes(job),
  );
  return due.sort((a, b) => dueAt[a]! - dueAt[b]!)[0] ?? null;
}

/**
 * Whether the archiver has neither begun nor failed. It creates the repository, and its WAL has to
 * continue the first backup.
 */
export const awaitsArchiver = (archive: Pick<ArchiveStatus, 'state' | 'error'>): boolean =>
  ['unknown', 'starting'].includes(archive.state) ||
  (archive.state === 'stopped' && archive.error === null);

export const isOverdue = (due: DueBackup | null, isFirstAttempt: boolean, now: number): boolean =>
  due !== null && now > (isFirstAttempt ? due.missedAt : due.lateAt);

/** How long a task waits after its `failures`-th failure in a row. */
export const retryAfter = (task: BackupTask, failures: number): number =>
  Math.min(task === 'look' ? 60_000 : 1_800_000, 5_000 * 2 ** (failures - 1));

/** What is wrong with the backups, one sentence for each fault. The group is degraded by these. */
export function backupTroubles(status: BackupStatus | undefined): string[] {
  if (status === undefined) return [];
  const errorOf = (wanted: BackupTask): ErrorReport | undefined =>
    status.errors.find(({ task }) => task === wanted)?.error;
  const [cause, unread] = [errorOf('backup'), errorOf('look')?.message];
  const because = cause === undefined ? '' : `: ${cause.message}`;
  const { last, next, marks, overdue, firstAttempt = false } = status;
  const isCutOff = status.restorableFrom === null && (last !== null || unread === undefined);
  const lacksBackup = isCutOff && (last === null || status.awaitsBackup === true);
  const isUnprotected = lacksBackup && !firstAttempt && !overdue;
  const lack = last === null ? 'there is no backup yet' : 'no backup has all datanodes yet';
  const ofRestores = [
    ...(isUnprotected
      ? [
          `${lack}, so the present can't be restored${next === null ? ': run `pgorbit backup`' : because}`,
        ]
      : []),
    ...(isCutOff && !lacksBackup
      ? ['no backup can be restored to the present: see `pgorbit backup verify`']
      : []),
    // Nothing is marked while a datanode is being added, which a backup follows.
    ...(marks?.problem != null && !(lacksBackup && firstAttempt)
      ? [`no further moment can be marked: ${marks.problem}`]
      : []),
  ];
  if (status.watchedOnly === true) return ofRestores;
  const failure = errorOf('test')?.message ?? status.test?.failure;
  // Room does not come by itself, so this has no grace.
  const isRefused = cause?.code === 'volume-full' && !isUnprotected;
  return [
    ...(unread === undefined ? [] : [`the backups cannot be read: ${unread}`]),
    ...(overdue || isRefused
      ? [`the backup of ${next?.at} is ${overdue ? 'overdue' : 'not taken'}${because}`]
      : []),
    ...ofRestores,
    ...(failure == null ? [] : [`the last test restore has failed: ${failure}`]),
  ];
}
