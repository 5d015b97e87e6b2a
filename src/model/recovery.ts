/** What a repository can restore of one group. Times are whole milliseconds since 1970. */
import type { BackupKind } from './backups.ts';
import {
  boolean,
  list,
  nullable,
  number,
  numberOrNull,
  object,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';

/** Why a restore refuses a time. */
export type Obstacle =
  /** Some WAL is missing. */
  | 'gap'
  /** Retention has removed the WAL. */
  | 'pruned'
  /** The backup that a restore would choose is damaged, or lacks one on which it builds. */
  | 'damaged'
  /** No backup leads to the timeline that the cluster was on. */
  | 'timeline'
  /** The archive is not known to have these commits yet. While it works, a restore waits for them. */
  | 'pending';

/** A time in which each moment is restored in the same way, or refused for the same reason. */
const span = object({
  /** Both ends belong to it. */
  from: number,
  to: number,
  obstacle: nullable(word<Obstacle>()),
  /** The label of the backup that a restore chooses. */
  backup: textOrNull,
  /** Whether a later restore in place has undone the commits of this time, or some before it. */
  abandoned: boolean,
  /** About how much WAL a restore to some of its moments replays, from early to late. */
  wal: list(object({ at: number, bytes: number })),
});
export type Span = TypeOf<typeof span>;

/** A backup. That of a sharded cluster has the sizes of all its parts. */
const restorable = object({
  label: text,
  kind: word<BackupKind>(),
  source: text,
  startedAt: number,
  stoppedAt: number,
  stopLsn: text,
  bytes: number,
  /** Its size in the repository, which compression makes smaller. */
  storedBytes: number,
  pinned: boolean,
  /** Whether a restore in place has left its timeline behind. */
  abandoned: boolean,
  /**
   * The backups that a restore combines, their size, and the free space that it needs. Null if one
   * of them, or the part of a datanode, is missing.
   */
  needs: nullable(object({ backups: number, bytes: number, room: number })),
});
export type Restorable = TypeOf<typeof restorable>;

/** The last test restore. */
const rehearsal = object({
  backup: text,
  startedAt: number,
  /** Null if it has passed. */
  failure: textOrNull,
  /** How long it took to check and copy the backup, and to replay the WAL. */
  copyMs: number,
  replayMs: number,
  /** How much was copied and replayed; null if the backup has been removed since. */
  bytes: numberOrNull,
  walBytes: numberOrNull,
});
export type Rehearsal = TypeOf<typeof rehearsal>;

export const recoveryWindow = object({
  repository: text,
  /** The value of `--cluster` that selects these backups, also if an earlier cluster had the name. */
  selector: text,
  readAt: number,
  /** From old to new. */
  backups: list(restorable),
  /**
   * From the end of the first backup to `readAt` or later, without holes. A sharded cluster has none,
   * because the status has the range of its marks.
   */
  spans: list(span),
  /** What is wrong with backups that can't be read. A restore then has to name its backup. */
  damaged: texts,
  test: nullable(rehearsal),
});
export type RecoveryWindow = TypeOf<typeof recoveryWindow>;
