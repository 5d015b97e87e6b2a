/** What an agent observes about a member and reports to the leading agent. */
import type { ProblemCode } from '../system/event-kinds.ts';
import { backupStatus } from './backups.ts';
import { overlayReport, writerRequest } from './ceph.ts';
import { diskReport } from './disk.ts';
import { errorOrNull } from './error.ts';
import { activity } from './live.ts';
import { timelineFork, walPosition } from './position.ts';
import { promisedPosition, type Goal } from './record.ts';
import { keptFolder, restoreReport } from './restore.ts';
import {
  boolean,
  fieldsOf,
  flag,
  integer,
  list,
  map,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  optional,
  orUndefined,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';
import { userSlot } from './slots.ts';
import { stall } from './stall.ts';
import { finishReport } from './upgrade.ts';

/** A setting that follows from the `memory` of a group. */
export const derivedSetting = object({ name: text, value: text, reason: text });
export type DerivedSetting = TypeOf<typeof derivedSetting>;

export type MemberState =
  | 'creating'
  | 'attaching'
  | 'starting'
  | 'catching-up'
  | 'streaming'
  | 'running'
  | 'suspended'
  | 'promoting'
  | 'stopping'
  | 'stopped'
  | 'fenced'
  | 'removing'
  | 'removed'
  | 'failed';

const follower = object({
  name: text,
  term: numberOrNull,
  replay: textOrNull,
  flush: textOrNull,
  synchronous: boolean,
});
export type Follower = TypeOf<typeof follower>;

/**
 * A condition of a running member that an administrator must know about or correct. In most cases
 * somebody has changed a setting or file on which the cluster relies.
 */
export const memberProblem = object({
  /** A stable identifier for scripts. It is also the `kind` of the problem's event. */
  code: word<ProblemCode>(),
  /**
   * `warning`: the group is impaired, and counts as degraded. `info`: the condition may be
   * intentional.
   */
  level: oneOf('info', 'warning'),
  message: text,
  /** How to correct the problem. */
  hint: text,
  /** The replication slot that the problem is about, if any. */
  slot: optional(text),
  /** Present if no new client can write because of it. With `logins`, none can even connect. */
  stops: optional(word<'writes' | 'logins'>()),
  /** Present if new clients get no answer at all. */
  unanswered: flag,
  /** When the member's agent first saw the problem, in ISO 8601 format. */
  since: text,
});
export type MemberProblem = TypeOf<typeof memberProblem>;

/** What a base backup has shown about the pages of its source. */
const pageCheck = object({
  member: text,
  /** The first damaged page with its file and relation, in words; null if all pages were sound. */
  page: textOrNull,
  /** In ISO 8601 format. */
  time: text,
});
export type PageCheck = TypeOf<typeof pageCheck>;

const logicalSlot = object({
  name: text,
  /**
   * Whether the slot survives a change of the primary. On a primary: whether it was created with
   * `failover`, so that it is copied to the standbys. On a standby: whether its copy is complete.
   */
  lasts: boolean,
});
export type LogicalSlot = TypeOf<typeof logicalSlot>;

/** PostgreSQL releases, such as `18.7`. */
export const release = object({
  /** The release that the server is running. */
  runs: text,
  /** The release installed on the host, which the server would run after a restart. */
  installed: text,
});
export type Release = TypeOf<typeof release>;

/** Whether a member's agent knows of another member with data. Without one it needs no lease. */
const rivals = object({
  exist: boolean,
  /** The value of GroupRecord.removals in the record that says so. */
  removals: number,
});
export type Rivals = TypeOf<typeof rivals>;

/** A crash of a server's process, which has ended all its sessions. */
export const crash = object({
  /** When the agent noticed it, in ISO 8601 format. */
  time: text,
  term: number,
});
export type Crash = TypeOf<typeof crash>;

export const memberReport = object({
  group: text,
  member: text,
  host: text,
  /** The incarnation and term that the data directory is marked with; 0 if there are no data. */
  incarnation: number,
  term: number,
  /** Whether the agent has looked for data under the current goal and found none. */
  empty: boolean,
  /** Present while the member's image can't be attached, so that nothing is known of its data. */
  unattached: flag,
  /** On Ceph: present while a new client of the member waits to be recorded. */
  writer: optional(writerRequest),
  /** On Ceph: present while the member has an overlay. */
  overlay: optional(overlayReport),
  /** The value of `MemberRecord.restarts` that the running postgres was started for. */
  restarts: number,
  state: word<MemberState>(),
  /** The step in progress, in words; null if there is none. */
  step: textOrNull,
  /** Of a candidate: whether that step takes as long as the storage and the WAL require, and detects a stall itself. */
  isLongStep: optional(boolean),
  /** The postmaster's process id; null if it does not run. */
  pid: numberOrNull,
  /** Identifies that process, also across reboots. */
  process: orUndefined(text),
  /**
   * Whether the agent knows that the data of a stopped server have not gone back in time: in this
   * term, this agent process has read them for a promise or has shut the primary down. Absent for
   * loggers.
   */
  verified: optional(boolean),
  /** Whether the server accepts SQL. */
  ready: boolean,
  /** Null if the server does not answer, and for a logger. */
  release: nullable(release),
  /** Present while a PostgreSQL server answers. The times are in ISO 8601 format. */
  server: optional(object({ startedAt: text, replayedAt: textOrNull, replayPaused: boolean })),
  /** The result of pg_is_in_recovery(); null if not known. */
  inRecovery: nullable(boolean),
  systemIdentifier: textOrNull,
  timeline: numberOrNull,
  /** The write position of a primary, the replay position of a standby; `X/Y`. */
  lsn: textOrNull,
  /** The end of the WAL that a standby has received and flushed; null on a primary. */
  received: textOrNull,
  /** `host:port` of the upstream while the WAL receiver is streaming, else null. */
  streamingFrom: textOrNull,
  /** Milliseconds since the upstream's last message; null unless the WAL receiver is streaming. */
  heardMs: numberOrNull,
  /**
   * The oldest LSN that a logger still has; null for other members, which keep WAL according to
   * their slots.
   */
  oldest: textOrNull,
  /** How much WAL each of pgorbit's slots retains on this member: bytes by slot name. */
  retained: map(number),
  /** The logical slots of a primary, and the copies of them on a standby. Absent for loggers. */
  logicalSlots: optional(list(logicalSlot)),
  /** Absent for loggers, and while the server does not answer. */
  userSlots: optional(list(userSlot)),
  /** The slots in a primary's synchronized_standby_slots. Absent if there are none. */
  awaitedSlots: optional(texts),
  /**
   * The members that stream from this one. `term` comes from the application_name and is null if
   * the name contains no term.
   */
  followers: list(follower),
  /**
   * The newest stored promise: its term, and the WAL position read once no acknowledgement for an
   * older term could be sent any more.
   */
  promised: nullable(object({ term: number, ...fieldsOf(promisedPosition) })),
  /** The current value of synchronous_standby_names on a primary. */
  synchronousNames: textOrNull,
  /** The `voterChange.number` of the last change of the voters that a primary has applied. */
  change: numberOrNull,
  /**
   * Forks of a running primary's timeline and its ancestors, except timeline 1, which has no
   * parent; null if not known.
   */
  history: nullable(list(timelineFork)),
  /** Replay lag of a standby in ms; 0 when it has replayed all that it received; null if not known. */
  lagMs: numberOrNull,
  synchronous: boolean,
  /** Changed settings that take effect only after a restart. */
  pendingRestart: texts,
  derivedSettings: optional(list(derivedSetting)),
  /**
   * The value of `MemberRecord.reloads` when the server last loaded its configuration. Omitted if
   * it is not known.
   */
  reloads: optional(number),
  problems: list(memberProblem),
  /** Present if the last look at all databases has found no index with another sort order. */
  sortsAsRecorded: flag,
  /** Absent while it is not known. */
  disk: orUndefined(diskReport),
  /** What this member has found when it last copied another one. */
  check: orUndefined(pageCheck),
  /** The last one that this agent process has seen. */
  crash: optional(crash),
  /** Present while the server is a primary and hangs. */
  stall: optional(stall),
  /** Present if the last server hung and has been sent SIGKILL. Its processes may still exist. */
  killed: flag,
  /** Present while the goal has the member watch the primary, and that hangs. */
  upstreamStall: optional(stall),
  /** Present while the member prepares a restore in place. */
  restore: orUndefined(restoreReport),
  /** Present while the member is the primary after an unfinished major upgrade. */
  upgrade: orUndefined(finishReport),
  /** The folders of `MemberRecord.replaced` that exist. Absent if the record has none. */
  keptData: orUndefined(list(keptFolder)),
  /**
   * Whether the member can connect to each member that has data. Tried only while it does not hear
   * from its upstream.
   */
  reaches: optional(map(boolean)),
  /** The last goal that the member has fully reached. The decider's rules wait for this value. */
  reached: nullable(word<Goal['kind']>()),
  /** The term of the record on which the agent acted when it wrote this report. */
  goalTerm: number,
  /** The value of MemberRecord.removal in that record. */
  removal: orUndefined(number),
  /** Present for a primary that can do without the lease. */
  rivals: optional(rivals),
  /** Present if the agent has ended the last server because of its lease. It has not crashed. */
  ended: flag,
  /** The value of GroupRecord.pausedSince in the newest record that the member's loop has. */
  pausedSince: orUndefined(text),
  /** Number of client sessions, without those of pgorbit. */
  sessions: numberOrNull,
  /** Present while a backup, or a WAL receiver that is not pgorbit's, is connected. */
  hasGuests: flag,
  /** The unlogged tables and sequences with contents, once a primary is ready for a switchover. */
  unlogged: optional(texts),
  /**
   * The unlogged contents and logical slots that the primary has found in the step `stop` of a
   * switchover, and not before. Complete when it has reached that goal.
   */
  lateLosses: optional(object({ unlogged: texts, slots: texts })),
  /** Present while no login like a client's has passed on this server, or been refused. */
  unchecked: flag,
  /** Absent for loggers, and while the server does not answer. A change alone causes no decision. */
  activity: orUndefined(activity),
  /**
   * Whether the last shutdown was clean, according to pg_control. After a crash of the postmaster,
   * this is false even while other processes of the server are left and `pid` is still set.
   */
  cleanStop: nullable(boolean),
  /** The end of a primary's WAL after the goal `stop` has shut it down cleanly; otherwise null. */
  stoppedAt: nullable(walPosition),
  error: errorOrNull,
  /** How many times in a row the current goal has failed. */
  failures: number,
});
export type MemberReport = TypeOf<typeof memberReport>;

/** What the leading agent answers to a report about a member on local storage. */
export const leaseGrant = object({
  group: text,
  member: text,
  /** The group's term when the report was accepted. */
  term: number,
  /** Whether the member is the primary of that term, or has been elected in it. */
  writes: boolean,
  /** The length of the lease, counted from when the report was sent. */
  ms: number,
});
export type LeaseGrant = TypeOf<typeof leaseGrant>;

/** An agent's request for the lease of the primary's health check. */
const checkClaim = object({
  group: text,
  member: text,
  term: number,
  /** Whether the member had the lease when the report was sent. */
  holds: boolean,
});
export type CheckClaim = TypeOf<typeof checkClaim>;

/** The leases that a host wants. It has released all others. */
export const checkClaims = object({
  /** The term of the agents' consensus in which the report was sent. */
  term: number,
  leases: list(checkClaim),
});
export type CheckClaims = TypeOf<typeof checkClaims>;

/** The ports of `monitoring` on the reporting host. */
export const monitorReport = object({
  open: list(integer),
  /** For each port that can't be opened, the code of the error, such as EADDRINUSE. */
  errors: map(text),
});
export type MonitorReport = TypeOf<typeof monitorReport>;

export const archiveGap = object({
  timeline: number,
  /** `X/Y`: the first LSN that is missing, and the first after the gap. */
  from: text,
  to: text,
});
export type ArchiveGap = TypeOf<typeof archiveGap>;

/** How far a group's WAL has been archived. */
export const archiveProgress = object({
  /** The member from which WAL is being received, or was last received. */
  source: textOrNull,
  timeline: numberOrNull,
  /** All WAL before this LSN is stored durably in the repository; `X/Y`. */
  lsn: textOrNull,
  /** The newest segment of which at least a part is archived. */
  segment: textOrNull,
  /**
   * A gap in the archive: WAL that no member had any more. A backup from before the gap can't be
   * restored to a point after it. Null again once there is a newer backup.
   */
  gap: nullable(archiveGap),
});
export type ArchiveProgress = TypeOf<typeof archiveProgress>;

/** A role that may log in on the servers, but not through a PgBouncer. */
export const lockedRole = object({ name: text, reason: text });
export type LockedRole = TypeOf<typeof lockedRole>;

/** What the supervisor of a PgBouncer has found. */
export const pgBouncerFindings = {
  lockedRoles: optional(list(lockedRole)),
  /** That of the running process, which an upgrade of the package does not change. */
  version: optional(text),
  /** Present while clients wait for other sessions to end. */
  isFull: flag,
};

/** The router of a group on the reporting host. */
export const routerReport = object({
  group: text,
  /** Null if the router is not running. */
  pid: numberOrNull,
  /** The ports on which it listens; absent if they are not known. */
  ports: optional(list(integer)),
  /** The revision of the cluster's document whose settings new clients get, if it tells. */
  revision: optional(integer),
  error: errorOrNull,
  /** Present while the first login through a new process has neither passed nor failed. */
  unchecked: flag,
  /** The tenure of the primary in which the last login ran. Absent with an error of another kind. */
  tenure: optional(text),
  ...pgBouncerFindings,
});
export type RouterReport = TypeOf<typeof routerReport>;

/** What the agent of the archiving host reports about its archiver. */
export const archiveReport = object({
  ...fieldsOf(archiveProgress),
  group: text,
  /** Which of the group's archivers this is. Absent for 0. */
  index: optional(number),
  host: text,
  /** The epoch of the assignment that this report refers to; 0 if the agent knows of none. */
  epoch: number,
  pid: numberOrNull,
  /** `waiting`: no WAL arrives, `error` says why. `stopped`: the process does not run. */
  state: word<'starting' | 'streaming' | 'waiting' | 'stopped'>(),
  /**
   * An upper bound, in milliseconds, for the age of the oldest WAL that the source has and the
   * repository lacks; 0 if the repository lacks none.
   */
  behindMs: numberOrNull,
  error: errorOrNull,
  backups: optional(backupStatus),
});
export type ArchiveReport = TypeOf<typeof archiveReport>;

/** The point up to which a copy of the data has replayed WAL. */
const recoveryPoint = object({
  ...fieldsOf(walPosition),
  /**
   * Commit or abort time of the last replayed transaction, ISO 8601; null if none was replayed
   * since the server started.
   */
  time: textOrNull,
});
export type RecoveryPoint = TypeOf<typeof recoveryPoint>;

/** The cluster that a detached standby belongs to from now on. */
const clusterRef = object({ cluster: text, clusterId: text });
export type ClusterRef = TypeOf<typeof clusterRef>;

/** What leads from a database system to others, each as `DATABASE.NAME`. */
const links = object({
  subscriptions: texts,
  servers: texts,
  /** The databases that can't be opened. Their foreign servers are unknown, and stay as they are. */
  unreached: optional(texts),
});
export type Links = TypeOf<typeof links>;

/** A standby that has been detached from its cluster. */
export const detachment = object({
  owner: clusterRef,
  point: recoveryPoint,
  /**
   * Whether the data directory is marked as the new cluster's. After a crash before that moment the
   * member is still a standby of the old cluster, and is repaired as such.
   */
  done: boolean,
  /** Present if it was cut off. `held`: the settings of its workers, if they have to be held. */
  cutOff: optional(object({ ...fieldsOf(links), held: optional(map(text)) })),
});
export type Detachment = TypeOf<typeof detachment>;

/** A query that a drill or a test restore runs on the copy. */
export interface DrillCheck {
  /** The name in the results: the file name, or the statement itself. */
  name: string;
  sql: string;
}

export interface DrillResult {
  /** `snapshot` and `clone` share blocks with the standby on its volume; `copy` is a base backup. */
  how: 'snapshot' | 'clone' | 'copy';
  point: RecoveryPoint;
  /** Seconds from the start until the copy was made, and until it accepted writes. */
  seconds: { data: number; answered: number };
  checks: CheckResult[];
}

export const checkResult = object({ name: text, ok: boolean, message: text });
export type CheckResult = TypeOf<typeof checkResult>;

/** What the names of the hosts stand for on one machine. */
export const namesReport = object({
  /** The IP addresses of each name; for the host's own name, those on which it listens. */
  found: map(texts),
  /** The members that still listen on a former address of the host. */
  misplaced: texts,
});
export type NamesReport = TypeOf<typeof namesReport>;
