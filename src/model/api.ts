/** The documents that the calls of the agents' API (common/api/calls) take and return. */
import { imageStatus } from './ceph.ts';
import type { ErrorReport } from '../system/errors.ts';
import {
  type ArchiveReport,
  type Detachment,
  archiveProgress,
  crash,
  derivedSetting,
  lockedRole,
  memberProblem,
  release,
} from './report.ts';
import {
  type DriverName,
  type SecretsDocument,
  clusterSpec,
  groupSpec,
  routerPorts,
} from './spec.ts';
import { siteStatus } from './site.ts';
import { adoptionStatus } from './adoption.ts';
import { agentAddress } from './agents.ts';
import { backupStatus } from './backups.ts';
import { appliedChange, changeProgress } from './change.ts';
import { errorOrNull } from './error.ts';
import { operationResult } from './record.ts';
import { keptDataStatus, restoreStatus } from './restore.ts';
import {
  boolean,
  described,
  fieldsOf,
  flag,
  list,
  map,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';
import { slotStatus } from './slots.ts';
import { xminHolder } from './xmin.ts';
import { upgradeStatus } from './upgrade.ts';
import { healthReason, type SilenceCause } from './health.ts';
import { envelope } from './operation.ts';
import { zoneOutlook } from './zones.ts';
import { memberDisks } from './disk.ts';

export type { ClusterEdit, NewMember } from './requests.ts';

/**
 * The document at SPEC_KEY: the manifest in force and the values that were chosen when it was
 * applied.
 */
export const clusterDocument = object({
  /**
   * A random id, chosen when the cluster was created. Every marker file of the cluster contains it.
   */
  id: text,
  /** The text of the manifest, including its comments. */
  manifest: text,
  /** The normalised manifest, in which every port has a value. */
  spec: clusterSpec,
  /** Set by `pgorbit down`: every member is stopped, and there is no failover. */
  stopped: boolean,
  /**
   * Datanodes that were removed from the manifest, and whose members may still have to be deleted.
   * Only the leading agent sets this, when it has proved that no table uses them.
   */
  leaving: optional(map(groupSpec)),
  /** The last changes of the manifest, the newest last. */
  applied: optional(list(appliedChange)),
});
export type ClusterDocument = TypeOf<typeof clusterDocument>;

const agentStatus = object({
  ...fieldsOf(agentAddress),
  pid: numberOrNull,
  state: oneOf('leader', 'follower', 'unreachable'),
  /**
   * Whether the agent votes in the agents' consensus. False while it joins or leaves the cluster.
   */
  voter: boolean,
  zone: optional(described(text, 'of its host, if the manifest names one')),
  /** The agent gets its state back from the others, or waits for them before it votes. */
  recovering: flag,
  /** The agent is handing its work over, and will then shut its host's servers down. */
  stopping: flag,
  cause: optional(
    described(
      word<SilenceCause>(),
      'why it is unreachable, if that is known: ended, hangs or read-only',
    ),
  ),
  notices: optional(described(list(healthReason), 'what needs attention on its host')),
  /** The release of pgorbit that the agent runs, or ran when it last reported; null if not known. */
  release: described(textOrNull, 'of pgorbit; null if it is not known'),
  /** The address of the host's metrics; absent without `monitoring`. */
  metricsUrl: optional(described(text, 'the address of its metrics, with `monitoring`')),
});
export type AgentStatus = TypeOf<typeof agentStatus>;

/** The state of WAL archiving for a group. */
const archiveStatus = object({
  ...fieldsOf(archiveProgress),
  /** The repository: a folder or `s3://BUCKET/PREFIX`. */
  to: text,
  /** The host that archives; null if none has been assigned yet. */
  host: textOrNull,
  pid: numberOrNull,
  state: word<ArchiveReport['state'] | 'unknown'>(),
  /** How much WAL of the primary is not archived yet. */
  lagBytes: numberOrNull,
  /** An upper bound for the age of the oldest WAL that is not archived yet. */
  lagMs: numberOrNull,
  error: errorOrNull,
});
export type ArchiveStatus = TypeOf<typeof archiveStatus>;

const repositoryStatus = object({
  archive: archiveStatus,
  backups: optional(backupStatus),
  restorable: optional(nullable(boolean)),
});
export type RepositoryStatus = TypeOf<typeof repositoryStatus>;

/** A group's router on one host. */
const routerStatus = object({
  /** The name of a coordinator, or `pgbouncer`. Other routers have none. */
  name: optional(text),
  host: text,
  address: text,
  ports: routerPorts,
  /** The address of its health check; absent without `monitoring`. */
  healthUrl: optional(described(text, 'the address of its health check, with `monitoring`')),
  /** Null if the router is not running, or if the agent of its host does not report. */
  pid: numberOrNull,
  /** Why clients can't connect to the router; null if they can. */
  error: errorOrNull,
  /** Present until a login through this process, to the present primary, has passed or failed. */
  unchecked: flag,
  lockedRoles: optional(
    described(list(lockedRole), 'the first 20 roles that a PgBouncer has locked; absent if none'),
  ),
});
export type RouterStatus = TypeOf<typeof routerStatus>;

/** Connection URIs with all hosts, without user and password. */
const endpoints = object({
  rw: textOrNull,
  ro: textOrNull,
  split: textOrNull,
  pgbouncer: optional(text),
});
export type Endpoints = TypeOf<typeof endpoints>;

const memberStatus = object({
  name: text,
  role: described(text, 'primary, replica, logger or standby'),
  ...fieldsOf(agentAddress),
  pid: numberOrNull,
  state: text,
  step: described(textOrNull, 'what its agent does at present'),
  timeline: numberOrNull,
  lsn: textOrNull,
  /** The end of the WAL that the member has received; absent on a primary, and if not known. */
  receivedLsn: optional(described(text, 'the end of the WAL that it has received')),
  /** The address of its health checks, without a path; absent without `monitoring`. */
  healthUrl: optional(described(text, 'the address of its health checks, with `monitoring`')),
  lagBytes: numberOrNull,
  lagMs: numberOrNull,
  /** The member that this one streams from; null for a primary, and while it streams from none. */
  upstream: described(textOrNull, 'the member that it follows'),
  /** The bytes of WAL that the upstream retains for this member's slot; null without a slot. */
  retainedBytes: described(numberOrNull, 'WAL that its replication slot retains'),
  /**
   * Whether the member votes in elections and, unless it is the primary, counts for quorum commits.
   */
  voter: boolean,
  synchronous: boolean,
  pendingRestart: described(texts, 'settings that wait for a restart'),
  derivedSettings: optional(
    described(list(derivedSetting), "what follows from the group's `memory` and from its disks"),
  ),
  /** Present from `pgorbit stop` until `pgorbit start`, in ISO 8601 format. */
  stoppedSince: optional(described(text, 'the time of `pgorbit stop`, until `pgorbit start`')),
  /** False if the manifest says so, and absent otherwise. */
  promote: optional(described(boolean, 'false if it never becomes the primary')),
  reads: optional(described(boolean, 'false if it gets no reads')),
  /** Present while it gets no reads, because it sorts text in another order than others do. */
  missesRows: flag,
  diskFreeBytes: optional(described(number, 'on the disk of its data, if that is known')),
  disk: optional(
    described(memberDisks, 'the file systems of its data and, with `wal`, of its WAL'),
  ),
  crash: optional(described(crash, 'the last crash of its server since its agent has started')),
  /** Present until the running server has carried out a requested reload. */
  reloading: flag,
  /** Present until a login like a client's has passed or been refused, after a start or promotion. */
  unchecked: flag,
  /** Null if the server does not answer, and for a logger. */
  release: described(
    nullable(release),
    'of PostgreSQL: the one that runs, and the one that is installed on its host',
  ),
  problems: list(memberProblem),
  /** The member's data from before restores in place, until they are discarded. */
  keptData: optional(described(list(keptDataStatus), 'its data from before restores in place')),
  error: errorOrNull,
});
export type MemberStatus = TypeOf<typeof memberStatus>;

const groupStatus = object({
  name: text,
  storage: text,
  commit: text,
  term: number,
  primary: textOrNull,
  state: oneOf('healthy', 'degraded', 'down'),
  /** Why the group is not healthy and what is being done about it; "" if it is healthy. */
  reason: text,
  /** Read it with groupReasons(). */
  reasons: optional(described(list(healthReason), 'from which state and reason follow')),
  engine: textOrNull,
  /** A description of the running operation, or null. */
  operation: described(textOrNull, 'the operation that runs'),
  results: described(list(operationResult), 'of finished operations, the latest last'),
  /** Present during `pgorbit restore --in-place` or `--undo`, and during a major upgrade. */
  restore: optional(described(restoreStatus, 'the restore in place or major upgrade that runs')),
  lossyFailoverAt: optional(
    described(text, 'in a sharded cluster, the last failover that may have lost commits'),
  ),
  /** The major version of its data; absent while that is not known. */
  major: optional(described(number, 'the major version of its data')),
  /** The major version before the last upgrade, unless that was rolled back. */
  upgradedFrom: optional(described(number, 'the major version before the last upgrade')),
  /** Present after a major upgrade, unless it was rolled back. */
  upgrade: optional(described(upgradeStatus, 'the work after the last major upgrade')),
  /** Null if the manifest does not configure archiving. */
  archive: nullable(archiveStatus),
  /** Absent without `backup` in the manifest, and until the archiving host has reported. */
  backups: optional(backupStatus),
  /** Whether a backup can be restored to the present; null if that is not known. */
  restorable: optional(nullable(boolean)),
  repositories: optional(
    described(
      list(repositoryStatus),
      'all repositories, if there are several; `archive` and `backups` are those of the first',
    ),
  ),
  slots: optional(described(list(slotStatus), "the users' replication slots; absent if none")),
  oldestXmin: optional(described(xminHolder, 'what holds back vacuum on the primary the most')),
  zones: optional(
    described(zoneOutlook, 'if hosts name zones; that of a gtm includes its datanodes'),
  ),
  /** Empty if the manifest asks for no router. */
  routers: list(routerStatus),
  pgbouncers: optional(
    described(
      list(routerStatus),
      'one on each host, with its port as `rw`; absent if there are none',
    ),
  ),
  /** Present if the group is a gtm. Its routers are then the coordinators. */
  sharding: optional(object({ datanodes: texts })),
  endpoints,
  members: list(memberStatus),
});
export type GroupStatus = TypeOf<typeof groupStatus>;

const pauseStatus = object({
  /** In ISO 8601 format. */
  since: described(text, 'the time of `pgorbit pause`'),
  /** The hosts with members whose agents have not confirmed the pause, or do not answer. */
  unconfirmed: described(texts, 'the hosts whose agents have not confirmed the pause'),
});

/** What `pgorbit rotate credentials` has yet to replace, and the hosts whose old machines know it. */
const keptCredentials = object({ hosts: texts, passwords: boolean, authority: boolean });
export type KeptCredentials = TypeOf<typeof keptCredentials>;

/** The parts of the space that is in use. They add up to the volume's size less its free space. */
const usedBytes = object({
  data: number,
  wal: number,
  copies: described(number, 'what branches, drills and data that are set aside add'),
  reserve: number,
  unreferenced: described(number, "on btrfs, file data that none of pgorbit's files refers to"),
  other: described(number, "the file system's metadata; unless on btrfs, also others' files"),
  withheld: described(number, 'what `df` shows neither as used nor as available'),
});
export type UsedBytes = TypeOf<typeof usedBytes>;

const volumeStatus = object({
  name: text,
  driver: word<DriverName | 'rbd'>(),
  /** Why this driver was chosen. */
  why: text,
  /** The storage host of a network volume; absent for other volumes. */
  host: optional(text),
  path: text,
  bytes: object({ total: number, free: number, shared: number, logical: number }),
  members: list(
    object({
      name: text,
      exclusive: number,
      logical: number,
      /** Of the data that were measured. */
      incarnation: optional(number),
    }),
  ),
  used: optional(described(usedBytes, 'only from `volume du`, and if the volume can clone')),
  images: optional(
    described(list(imageStatus), 'on Ceph, where `exclusive` is the size of an overlay'),
  ),
  copies: optional(
    described(number, 'the used space by `df`, as a multiple of one member of each group'),
  ),
  waste: optional(described(number, '`used.unreferenced`, if that is a quarter of the used space')),
  unmeasured: optional(described(texts, 'members that are not in `members` and the sums yet')),
  warning: textOrNull,
  isFilling: optional(described(boolean, 'whether `warning` is about a lack of space')),
});
export type VolumeStatus = TypeOf<typeof volumeStatus>;

/**
 * The output of `pgorbit status --json`. Scripts rely on it: add fields, but do not change existing
 * ones.
 */
export const statusDocument = object({
  cluster: text,
  /** Absent if the cluster has no second site. */
  site: optional(described(siteStatus, 'for a cluster that is one of two sites')),
  /** Present from `pgorbit adopt` until the cluster has taken the place of its source. */
  adoption: optional(described(adoptionStatus, 'for a cluster that follows a foreign server')),
  agents: list(agentStatus),
  groups: list(groupStatus),
  /** Read it with clusterReasons(). */
  reasons: optional(described(list(healthReason), 'those that concern no single group')),
  /** The datanodes whose members are being deleted; absent if there are none. */
  leaving: optional(described(texts, 'the datanodes whose members are being deleted')),
  /** Present from `pgorbit pause` until `pgorbit resume`. */
  paused: optional(pauseStatus),
  /** Absent unless machines that have left know valid credentials. */
  credentials: optional(
    described(keptCredentials, 'valid credentials that removed or replaced machines know'),
  ),
  /** The groups whose rules do not hold on the members' ports, until `enforce_pg_hba` is set. */
  unenforcedHba: optional(
    described(
      texts,
      "the groups whose pg_hba rules do not hold on the members' ports, until enforce_pg_hba is set",
    ),
  ),
  overbooked: optional(
    described(
      texts,
      'a warning for each group whose routers may open more connections than max_connections allows',
    ),
  ),
  /** The change in progress; absent if there is none. */
  change: optional(described(changeProgress, 'the change in progress, as GET /v1/change shows it')),
  operations: optional(described(list(envelope), 'the operations that run; absent if none does')),
  volumes: list(volumeStatus),
  /**
   * The endpoints of the only group or gtm. With several, these are null; each group has its own.
   */
  endpoints: described(endpoints, 'those of the only group; null if there are several'),
});
export type StatusDocument = TypeOf<typeof statusDocument>;

/** What is needed to create a new cluster from a detached standby. */
export interface DetachedStandby {
  detached: Detachment;
  /** The major version of its PostgreSQL. */
  major: number;
  /** The folder whose subfolder `data` is PGDATA. */
  dir: string;
  /** Whether `dir` is inside the agent's home, and so must be moved to the new cluster's home. */
  inHome: boolean;
  secrets: SecretsDocument;
}

/** What the checks of a machine have found. */
export interface HostCheck {
  problems: ErrorReport[];
  notes: string[];
  /** The major version of its PostgreSQL; null if the checks did not get that far. */
  major: number | null;
  /** The roots of the certificates that its servers get from the user with this change. */
  roots?: { group: string; root: string }[];
}
