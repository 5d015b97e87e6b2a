/** The state of a group's backups, as the archiving host reports it. Times are ISO 8601. */
import { errorReport } from './error.ts';
import {
  boolean,
  list,
  nullable,
  number,
  numberOrNull,
  object,
  optional,
  text,
  textOrNull,
  word,
  type TypeOf,
} from './schema.ts';

export const MOST_REPOSITORIES = 4;

/**
 * Retains WAL that is not archived yet, on the primary and on every member that may be promoted. It
 * can't clash with a member's slot, because no member's name begins with a hyphen.
 */
export const ARCHIVE_SLOT = 'pgorbit__archive';

/** Each archiver has a slot of its own, so that one that lags costs the others no WAL. */
export const archiveSlot = (index: number): string =>
  index === 0 ? ARCHIVE_SLOT : `${ARCHIVE_SLOT}_${index}`;

export const isArchiveSlot = (slot: string): boolean => slot.startsWith(ARCHIVE_SLOT);

export type BackupKind = 'full' | 'incremental';

/** A failover that may have lost commits. Some transactions may since be on only some datanodes. */
export const lossyFailover = object({ group: text, at: text });
export type LossyFailover = TypeOf<typeof lossyFailover>;

const marksStatus = object({
  /** The first mark after the oldest backup whose WAL leads to the present in all groups. */
  from: textOrNull,
  /** Every commit before this time is in a mark, and archived. */
  until: textOrNull,
  /** Why no moment has been marked for some time. */
  problem: textOrNull,
  lossyFailover: optional(lossyFailover),
});
export type MarksStatus = TypeOf<typeof marksStatus>;

export const backupStatus = object({
  /** The newest complete backup, scheduled or not. */
  last: nullable(object({ label: text, kind: word<BackupKind>(), stoppedAt: text, bytes: number })),
  /** The time since the last backup ended, rounded down to 5 s. */
  ageMs: numberOrNull,
  /**
   * Every moment since then can be restored; null if the present can't. For a sharded cluster without
   * marks, the moment of the oldest backup.
   */
  restorableFrom: textOrNull,
  /** Set until a sharded cluster with marks has a backup of all its datanodes. */
  awaitsBackup: optional(boolean),
  /** Set while the backup that is due runs or is about to begin, unless an attempt has failed. */
  firstAttempt: optional(boolean),
  /** The times between which a sharded cluster can be restored to its marks. */
  marks: optional(marksStatus),
  /** In the past while that backup is due; null without a schedule. */
  next: nullable(object({ kind: word<BackupKind>(), at: text })),
  overdue: boolean,
  /** Set if the manifest has only `archive`. Then only what can be restored counts for the group's health. */
  watchedOnly: optional(boolean),
  /** `progress` is meant for people. */
  running: nullable(
    object({ task: word<BackupKind | 'test' | 'prune'>(), startedAt: text, progress: text }),
  ),
  /** The last test restore. `failure` is null if it has passed. */
  test: nullable(object({ backup: text, startedAt: text, tookMs: number, failure: textOrNull })),
  nextTest: textOrNull,
  /** How many backups are from before a major upgrade or its rollback. Retention leaves them. */
  ofOtherVersions: optional(number),
  /** The tasks whose last attempt has failed. `look` reads the repository. */
  errors: list(object({ task: word<BackupTask>(), error: errorReport })),
});
export type BackupStatus = TypeOf<typeof backupStatus>;

/** What the repository and the schedules say. */
export type BackupSurvey = Pick<
  BackupStatus,
  'last' | 'restorableFrom' | 'awaitsBackup' | 'next' | 'test' | 'nextTest' | 'ofOtherVersions'
>;

export type BackupTask = 'backup' | 'test' | 'prune' | 'look';

/** What Amazon S3 allows. */
export const BUCKET_NAME = {
  pattern: /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/,
  rule: '3 to 63 lower case letters, digits, - and .',
};
