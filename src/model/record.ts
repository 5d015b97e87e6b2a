/**
 * What the cluster has decided about a group. The agents' state holds one such document per group.
 */
import { imageWriter } from './ceph.ts';
import { errorReport } from './error.ts';
import { timelineFork, walPosition } from './position.ts';
import { abandoned, replacedData, restore } from './restore.ts';
import {
  boolean,
  fieldsOf,
  flag,
  list,
  map,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  open,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
  type TypeOf,
} from './schema.ts';
import { primarySlots } from './slots.ts';
import { engineSpec, role } from './spec.ts';
import { lastUpgrade, succession, upgradedData, type Purpose } from './upgrade.ts';
import { begun } from './operation.ts';

export type { WalPosition, TimelineFork } from './position.ts';
export type { OperateRequest } from './requests.ts';

/** Where a member's PostgreSQL listens. */
export const endpoint = object({
  member: text,
  address: text,
  port: number,
  /** The cluster of an endpoint on the other site. Absent for members of this cluster. */
  site: optional(text),
});
export type Endpoint = TypeOf<typeof endpoint>;

/**
 * A member that may have accepted writes before a promotion. On shared storage the new primary
 * replays its WAL from the volume.
 */
const predecessor = object({
  member: text,
  host: text,
  /**
   * The member has not accepted writes. It is listed only because it may have received WAL that the
   * old primary has lost, so a promotion does not depend on its data.
   */
  onlyFollowed: flag,
});
export type Predecessor = TypeOf<typeof predecessor>;

/**
 * The WAL position that a candidate must reach before it accepts writes, and the server to stream
 * it from.
 */
const catchUp = object({ ...fieldsOf(walPosition), upstream: endpoint });
export type CatchUp = TypeOf<typeof catchUp>;

/**
 * What a member has to do or to be. The member's agent decides how to get there from the state in
 * which it finds the member: see `next-step.ts` in `src/members`. A member with a goal that this
 * release does not know is left as it is.
 */
export const goal = open(
  variants({
    /** Create the database system (initdb) and be the primary of the group's first term. */
    create: {},
    /**
     * Accept writes. `slots` are the replication slots to keep; other slots of pgorbit's are dropped.
     * With `verify`, the server is started only on verified data (`MemberReport.verified`).
     */
    primary: {
      slots: texts,
      synchronousNames: text,
      change: number,
      verify: flag,
      /** Commits begin to wait for a follower with this change of the voters. */
      firstQuorum: flag,
    },
    /**
     * Follow `upstream` as a standby. A member without data of its current incarnation first gets a
     * clone or a base backup.
     * - `name`: the application_name, such as `n2@7`. It holds the term, so that an acknowledgement
     *   counts in that term only.
     * - `base`: the member to copy in place of the upstream, which may be a logger or damaged.
     * - `rewindFrom`: the server to rewind from when the upstream is itself a standby.
     * - `makesSlot`: the upstream is a logger, where each follower creates its own slot.
     * - `slots`: the slots to keep for members that follow this one.
     * - `synchronousNames`: set in advance on a member that is about to be promoted.
     * - `watch`: the upstream is a primary whose agent is silent; report whether it hangs.
     */
    follow: {
      upstream: endpoint,
      slot: text,
      name: text,
      base: optional(endpoint),
      rewindFrom: optional(endpoint),
      makesSlot: flag,
      watch: flag,
      slots: optional(texts),
      synchronousNames: optional(text),
    },
    /**
     * Promise the term: store it durably, disconnect from the upstream so that no acknowledgement for
     * an older term can be sent any more, and only then read and report the WAL position
     * (`MemberReport.promised`). Follow nobody until the next goal.
     * - `synchronousNames`, `slots`: the values of the goal `promote`, set in advance on the member
     *   that will probably be elected.
     * - `serves`: after the promise, run as a standby, so that the candidate can stream from it.
     */
    promise: { synchronousNames: optional(text), slots: optional(texts), serves: flag },
    /**
     * Become the primary.
     *
     * Shared storage: fence each predecessor and replay the WAL that it acknowledged, then accept
     * writes. Local storage: stream the missing WAL from `catchUp`, then accept writes on the
     * timeline `timeline`. Never start without the WAL up to `atLeast`.
     */
    promote: {
      /** Copied from `Promotion.firstTried`; used to recognize a promotion by hand. */
      firstTried: optional(map(number)),
      /** The timeline of the primary before the promotion. Present together with `firstTried`. */
      formerTimeline: optional(number),
      predecessors: list(predecessor),
      acceptLoss: boolean,
      synchronousNames: text,
      timeline: numberOrNull,
      catchUp: nullable(catchUp),
      atLeast: nullable(walPosition),
      /** Promote the member even though somebody has already promoted it by hand. */
      acceptAstray: flag,
      /** As in the goal `primary`. */
      verify: flag,
      slots: texts,
    },
    /**
     * Stop, set the member's data aside, and put the prepared ones in their place. On a shared volume,
     * fence the `writers` first.
     */
    restore: { suffix: text, writers: texts, abandoned },
    /**
     * Run a checkpoint, so that the shutdown that follows is short. The member's role does not
     * change.
     */
    checkpoint: {},
    /**
     * Stop once no client is connected. With `patient`, clients may still connect until then; without
     * it, new connections are refused at once.
     */
    drain: { patient: boolean },
    /** Stop in fast mode: clients are disconnected, the shutdown is clean. */
    stop: {},
    /** Stop, and delete everything that pgorbit created for this member. */
    remove: {},
  }),
);
export type Goal = TypeOf<typeof goal>;

/** The end of a member's WAL when it promised a term. */
export const promisedPosition = object({
  ...fieldsOf(walPosition),
  /**
   * The forks of this timeline and its ancestors, oldest first. Absent for a logger, which never
   * begins a timeline.
   */
  forks: optional(list(timelineFork)),
  /** Present if the member has accepted writes without being promoted by pgorbit. */
  astray: flag,
});
export type PromisedPosition = TypeOf<typeof promisedPosition>;

/**
 * Whether WAL that the group lacks contains acknowledged commits. `likely`: a primary has lost WAL
 * that it had sent. `possible`: only if a disk went back in time, which nothing shows.
 */
const loss = oneOf('likely', 'possible');
export type Loss = TypeOf<typeof loss>;

const memberRecord = object({
  name: text,
  host: text,
  address: text,
  port: number,
  role,
  /**
   * Counts the member's data directories. If the one on disk has a lower number, the member is
   * reinitialized.
   */
  incarnation: number,
  /** Counts requested restarts. A postgres that was started for a lower number is restarted. */
  restarts: number,
  /** Counts requested reloads of the configuration. */
  reloads: number,
  /**
   * The settings that were to be removed from postgresql.auto.conf, each with the ID of the last
   * such request.
   */
  resets: optional(map(text)),
  /**
   * Identifies the member's removal, once that has begun. Reports repeat this number, so that a
   * delayed report about a former member of the same name cannot complete the removal.
   */
  removal: optional(number),
  goal,
  /** Present from `pgorbit stop` until `pgorbit start`: the time of the request, in ISO 8601. */
  stoppedSince: optional(text),
  /** Whether the member has been healthy in this incarnation. */
  joined: boolean,
  /**
   * The last term in which this member's WAL was known to be a prefix of the primary's. In any
   * other term the member follows, but its acknowledgements do not count.
   */
  provenIn: number,
  /**
   * How often the member was reinitialized since it was last healthy. Each further attempt waits
   * longer.
   */
  reinitAttempts: number,
  /** How the member is reinitialized: by rewinding its data, or by replacing them with a copy. */
  reinitMethod: oneOf('rewind', 'copy'),
  /** Present if this incarnation is a repair that nobody has asked for. */
  automatic: flag,
  /**
   * The data that the incarnation `replacedBy` is to replace, if they may still vote until that
   * begins. `forked`: they are on an older timeline than the primary was.
   */
  former: optional(object({ incarnation: number, replacedBy: number, forked: flag })),
  /** The last incarnation that a person has asked for, and the member that it is to be a copy of. */
  reinit: optional(object({ incarnation: number, from: optional(text) })),
  /** Present while the member is known to have a damaged page. See `PageCheck`. */
  damaged: optional(object({ page: text, since: text })),
  /** The time of the last `MemberReport.check` of this member that has been taken into account. */
  checked: optional(text),
  /** The last process of this member (`MemberReport.process`) that caught up with the primary. */
  caughtUp: optional(text),
  /**
   * Present if the voter has missed an election that could not rely on the other voters' disks,
   * until its WAL has been compared. Says what it would mean if it had more than the group.
   */
  unheard: optional(loss),
  /** On Ceph: the snapshot under the member's overlay, while it is held for the member. */
  snapshot: optional(text),
  /** The member's data that restores in place have replaced, oldest first. */
  replaced: optional(list(replacedData)),
  /** Present once the member was asked to prepare a restore, which may have left a folder. */
  hasPrepared: flag,
  /** A person has given up the data up to this incarnation, so a copy may take their place. */
  givenUp: optional(number),
  /**
   * Present once the member was found with WAL that the group lacks. Its data up to `incarnation`
   * are then never deleted by a reinitialization. `number` counts such findings in the group.
   * With `unlessRewound`, it is not known whether that WAL has commits, and a rewind that finds none
   * goes ahead.
   */
  kept: optional(object({ number, incarnation: number, loss, message: text, unlessRewound: flag })),
});
export type MemberRecord = TypeOf<typeof memberRecord>;

/** A change of primary in progress. */
const promotion = object({
  /**
   * The term in which each candidate was first tried. Set only on shared storage, after a failed
   * attempt. A member that may have accepted writes before it became a candidate has no entry.
   * A promotion with --accept-loss also adds the members that are known to have diverged.
   */
  firstTried: optional(map(number)),
  /**
   * `promise` (local storage only): the voters promise this term and report their WAL positions.
   * `promote`: the candidate has been chosen and takes over.
   */
  phase: oneOf('promise', 'promote'),
  /** The member to promote. During `promise` it is only a preference: the promises decide. */
  candidate: text,
  /**
   * The timeline that the candidate has to begin. It is assigned here so that no two promotions
   * begin the same one. Null if PostgreSQL may choose it; see assignTimeline().
   */
  timeline: numberOrNull,
  catchUp: nullable(catchUp),
  /**
   * Where the WAL of a cleanly stopped predecessor ends. A candidate that has this position has
   * everything, so the voters need not be asked. On Ceph, the furthest position of the replicas and
   * archives, which the image must have. Null when the promises decide, and on other volumes.
   */
  atLeast: nullable(walPosition),
  /**
   * The members that may have accepted writes, in chronological order: the old primary, then every
   * candidate whose promotion was abandoned, since it may have got as far as accepting writes.
   * Empty if their storage is permanently lost.
   */
  predecessors: list(predecessor),
  /** The primary before the promotion; null if there was none. */
  primary: textOrNull,
  /**
   * Shared storage: an administrator accepted the loss of WAL that can't be read from the
   * predecessors. This applies to the current candidate only.
   */
  acceptLoss: boolean,
  /**
   * Whether this is a switchover. Its old primary was shut down cleanly and needs no
   * reinitialization.
   */
  planned: boolean,
  /** Without a quorum: present as long as the election does without the WAL of no predecessor. */
  hasAllWal: flag,
  /** Present if the old primary only has to start again. It does, unless a member has more WAL. */
  restart: flag,
  /** A member that has the most WAL but may not be promoted. It has to run and send that WAL. */
  source: optional(text),
  /** The voters whose repair was taken back for this election. It is ordered again afterwards. */
  recalled: optional(texts),
  /** Present if the old primary's disk hung, so that its processes may be impossible to kill. */
  hung: flag,
  /** Number of candidates that have failed. Each further attempt waits longer. */
  attempts: number,
  /**
   * The members that somebody had promoted by hand before the first election of this promotion. The
   * WAL that they have written since is not part of the group's history.
   */
  strays: optional(texts),
  /**
   * Present if the candidate was elected although somebody had promoted it by hand. It had all of
   * the group's WAL by then, and what it has written since becomes part of that WAL.
   */
  acceptAstray: flag,
  /** The id of the operation that requested the promotion; null for a failover. */
  operation: textOrNull,
});
export type Promotion = TypeOf<typeof promotion>;

const identity = { id: text, begun: optional(begun) };

/** A requested operation that takes several steps. A group runs one at a time. */
const operation = variants({
  switchover: {
    ...identity,
    from: text,
    to: text,
    step: oneOf('checkpoint', 'stop', 'promote'),
    /** Whether to proceed despite any loss, without waiting for copies of logical slots. */
    losesSlots: optional(boolean),
    /** Present if a person has accepted the loss of unlogged tables and logical slots. */
    acceptLoss: flag,
    /** Present if the primary is to restart in place if the switchover would lose something. */
    orRestarts: flag,
    /** Whether idle transactions get as much time to end as running statements. */
    awaitsTransactions: flag,
  },
  promote: { ...identity, to: text, acceptLoss: boolean },
  restart: {
    ...identity,
    left: texts,
    current: textOrNull,
    switchover: flag,
    reason: optional(text),
  },
  reclone: {
    ...identity,
    left: texts,
    current: textOrNull,
    step: oneOf('drain', 'attach'),
    drainMs: number,
    cut: boolean,
    /** Present during `drain` while the replica only gets no reads, and is not to stop yet. */
    moving: flag,
    /** Present for `pgorbit reinit`, which concerns one member of any role. */
    reinit: optional(object({ from: optional(text), acceptLoss: flag })),
  },
});
export type Operation = TypeOf<typeof operation>;

/** The member that is getting new data, or is about to. It is given no reads. */
export const beingRecloned = (record: Pick<GroupRecord, 'operation'> | null): string | null =>
  record?.operation?.kind === 'reclone' ? record.operation.current : null;

/** The result of a finished operation. The CLI waits for it. */
export const operationResult = object({
  ...identity,
  kind: word<Operation['kind'] | 'reload' | Purpose>(),
  ok: boolean,
  message: text,
  /** Why a restore has failed on its member's host, or why a switchover was refused. */
  error: optional(errorReport),
  /** What an upgrade or its rehearsal has found. */
  upgrade: optional(upgradedData),
  /** The subscriptions that a delta restore has disabled. */
  subscriptions: optional(texts),
  /** The databases in which it could not look for those of pglogical. */
  unopened: optional(texts),
});
export type OperationResult = TypeOf<typeof operationResult>;

/**
 * A change of the voters in progress. Until it is confirmed, an election needs the agreement of
 * both the old and the new set.
 */
const voterChange = object({
  /**
   * The number of this change, from `GroupRecord.voterChanges`. The primary reports the number of
   * the change that it has applied.
   */
  number,
  to: texts,
  /**
   * The primary's LSN when it was first seen to wait for the new set; null before. The change is
   * confirmed once enough of the new set have reached this LSN.
   */
  lsn: textOrNull,
});

/** Which host archives the group's WAL. Only one host does at a time. */
const archiveRecord = object({
  /** Counts the assignments. An archiver with a lower number is denied access to the repository. */
  epoch: number,
  /** The host that archives; null if none does. */
  host: textOrNull,
  /** The repository, as in `ArchiveSettings`. */
  to: text,
  /**
   * Whether WAL has been archived to the repository. If so, a missing repository must not be
   * created again: its disk may merely be unmounted.
   */
  begun: boolean,
  /**
   * How many hosts in a row could not use the repository. Each further change of host waits longer.
   */
  attempts: number,
  /**
   * The members to take WAL from, in order of preference. The archiver uses the first that answers
   * and has the WAL that comes next.
   */
  sources: list(endpoint),
  /** The last changes of the database system since WAL is archived to `to`, from old to new. */
  successions: optional(list(succession)),
  /** Present from such a change until a backup leads to the present. */
  needsBackup: flag,
});
export type ArchiveRecord = TypeOf<typeof archiveRecord>;

export const groupRecord = object({
  group: text,
  /** For a datanode added to a running cluster: the gtm from which its initial data are copied. */
  copyOf: optional(text),
  /** PostgreSQL's system identifier, in decimal; null until the first member has run initdb. */
  systemIdentifier: textOrNull,
  term: number,
  /**
   * The only member that may accept writes in this term; null while there is none. On a standby
   * site, the member that follows the other site (the leader).
   */
  primary: textOrNull,
  /**
   * Set on a standby site: `primary` accepts no writes but streams from the same group of the other
   * site.
   */
  standbySite: flag,
  /** No lease is longer than this `election_timeout` allows. See recordedTimeoutMs(). */
  electionTimeoutMs: optional(number),
  /** Present from `pgorbit pause` until `pgorbit resume`: the time of the request, in ISO 8601. */
  pausedSince: optional(text),
  promotion: nullable(promotion),
  /**
   * The names of the members that vote, including the primary: the replicas and loggers of a group
   * with `commit: quorum` that keep up.
   */
  voters: texts,
  voterChange: nullable(voterChange),
  /** Number of changes of the voters so far. */
  voterChanges: number,
  /** In a sharded cluster: the time of the last failover that may have lost commits, in ISO 8601. */
  lossyFailoverAt: optional(text),
  /** In a sharded cluster: present from a promotion with a possible loss until a person accepts that. */
  isLossOpen: flag,
  /**
   * The last term that may have begun without some acknowledged commits, and the highest timeline on
   * which members may still have these.
   */
  lastLoss: optional(object({ term: number, timeline: number })),
  /** How many primaries in a row were replaced because they hung. Absent if none was of late. */
  stallFailovers: optional(number),
  /**
   * Present from when the primary's disk is full until it works again, so that its crash causes no
   * failover when space returns. `tried`: a hand-over has been begun.
   */
  fullPrimary: optional(object({ member: text, tried: flag })),
  /**
   * The highest timeline that a restore or a diverged member has begun. The standbys of such a
   * member may still be on it.
   */
  strayTimeline: optional(number),
  /** Where each timeline that a promotion began forks from its parent, oldest first. */
  timelines: list(timelineFork),
  members: map(memberRecord),
  /** On Ceph: the clients that may write to the image, as none of them is known to be fenced. */
  writers: optional(list(imageWriter)),
  /** The number of removals of members that have begun so far. */
  removals: optional(number),
  /** Absent until a primary has had a slot of the users. */
  slots: optional(primarySlots),
  /** Absent if the cluster has never archived WAL for this group. */
  archive: optional(archiveRecord),
  /** The archivers from index 1 on (repositories.ts). Absent if there has never been a second. */
  otherArchives: optional(list(archiveRecord)),
  operation: nullable(operation),
  /** The restore in place that is in progress. Unlike an operation, it outlasts a failover. */
  restore: optional(restore),
  /** How many restores in place have replaced the group's data. */
  restores: optional(number),
  /** The group's engine after a major upgrade or its rollback, until the manifest has it too. */
  engine: optional(engineSpec),
  upgraded: optional(lastUpgrade),
  results: list(operationResult),
});
export type GroupRecord = TypeOf<typeof groupRecord>;

/** A request that takes effect with one change of the record. `at` is its time, in ISO 8601. */
export type MaintenanceRequest =
  | { kind: 'pause'; group: string; at: string }
  | { kind: 'resume'; group: string }
  | { kind: 'accept-loss'; group: string }
  | { kind: 'stop'; group: string; member: string; force: boolean; at: string }
  | { kind: 'start'; group: string; member: string };
