/**
 * What a manifest asks for, normalised. Like everything in this folder it is plain JSON, since it
 * is sent between processes and stored in the agents' state.
 */
import { accounts } from './accounts.ts';
import { adoption } from './adoption.ts';
import { cephPool, type CephPool } from './ceph.ts';
import { databaseSpec, rolePasswords, roleSpec } from './declared.ts';
import { notifyTarget } from './notify.ts';
import {
  boolean,
  either,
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
  type TypeOf,
} from './schema.ts';
import type { VolumeTraits } from './storage.ts';

export type { Account, Accounts } from './accounts.ts';

export const role = oneOf('primary', 'replica', 'logger', 'standby');
export type Role = TypeOf<typeof role>;

const storage = oneOf('shared', 'local');
export type Storage = TypeOf<typeof storage>;

const commit = oneOf('async', 'quorum');
export type Commit = TypeOf<typeof commit>;
export type DriverName = 'btrfs' | 'reflink' | 'copy';

export const engineSpec = object({
  /** Set if the installation must have the extension Citus. */
  needsCitus: flag,
  kind: oneOf('postgres'),
  /**
   * Major version, 15 to 19; null: the newest installed one up to 18, or the embedded one if none is
   * installed.
   */
  version: numberOrNull,
  /** The folder that contains `postgres` and `initdb`; null: pgorbit searches for it. */
  bin: textOrNull,
});
export type EngineSpec = TypeOf<typeof engineSpec>;

const hostSpec = object({
  name: text,
  address: text,
  /** The agent's port; null: chosen when the agent starts for the first time. */
  port: numberOrNull,
  /** The port of /metrics. Absent until it is chosen, which needs `monitoring`. */
  metricsPort: optional(number),
  /** Absent if the agent chooses the console's port. */
  consolePort: optional(number),
  /** The hosts of a zone may fail together. Absent if the manifest names none. */
  zone: optional(text),
  /** Set by decide/cluster/standby-hosts.ts, and by no key of the manifest. */
  isForStandbys: optional(boolean),
});
export type HostSpec = TypeOf<typeof hostSpec>;

/** Only contract/volumes.ts tells the kind of a volume from these fields. */
const storedVolume = object({
  name: text,
  /** The host that stores the volume and exports it. Absent if all members can reach `path`. */
  host: optional(text),
  /** Present if the volume is a pool of Ceph. */
  ceph: optional(cephPool),
  /** An absolute path. On Ceph, `ceph:POOL`, which only names the volume. */
  path: text,
  driver: oneOf('btrfs', 'reflink', 'copy', 'auto'),
  /**
   * Size in bytes of the image file, for a volume that pgorbit creates; null if the path is an
   * existing file system. On Ceph, the size of each group's image.
   */
  size: numberOrNull,
  /** True if a part of each primary is rewritten before each round of reclones. Absent otherwise. */
  compact: optional(boolean),
});
export type StoredVolume = TypeOf<typeof storedVolume>;

/** A decoded volume. `host` is the storage host, which stores the volume for other hosts. */
export type VolumeSpec = Omit<StoredVolume, 'host'> & { traits: VolumeTraits } & (
    | { kind: 'shared'; host: null }
    | { kind: 'network'; host: string }
    | { kind: 'ceph'; host: null; ceph: CephPool; size: number }
  );

const memberSpec = object({
  name: text,
  host: text,
  role,
  /** PostgreSQL's port; null: chosen when the member is created. */
  port: numberOrNull,
  /** The name of a standby's own volume; null: it uses the group's storage, or `path`. */
  volume: textOrNull,
  /** An absolute path for a member with local storage; null: a folder in the agent's home. */
  path: textOrNull,
  /** Overrides `wal` of the group. */
  wal: optional(text),
  /**
   * The preferred source of a standby's WAL: the name of a member or a role. While it is
   * unavailable the standby follows the primary. Null: the primary.
   */
  source: textOrNull,
  /** The rate limit of a standby's base backup, in bytes per second; null for no limit. */
  rate: numberOrNull,
  /** False if the member must never become the primary. Absent otherwise. */
  promote: optional(boolean),
  /** False if routers and read-only URIs must not send reads to this replica. Absent otherwise. */
  reads: optional(boolean),
  /** The port of its health checks. Absent until it is chosen, which needs `monitoring`. */
  healthPort: optional(number),
  /** The values that health checks can ask for. Absent if there are none. */
  tags: optional(map(text)),
});
export type MemberSpec = TypeOf<typeof memberSpec>;

/** How long a group's loggers keep WAL. */
const loggerSettings = object({
  /** Whether old WAL is removed at all. */
  purge: boolean,
  /** Time between two purges, in milliseconds. */
  purgeEveryMs: number,
  /** How many bytes of the newest WAL are always kept. */
  keepBytes: number,
  /** Older WAL is kept for this many milliseconds, provided that `maxBytes` is not exceeded. */
  keepMs: number,
  maxBytes: number,
  /** A follower that has sent nothing for this many milliseconds is disconnected. */
  sendTimeoutMs: number,
  /** The largest WAL message that is sent to a follower, in bytes. */
  packetBytes: number,
});
export type LoggerSettings = TypeOf<typeof loggerSettings>;

/** A backup is bundled if any of these is set. */
export const packing = object({
  /** The level of zstd, from 1 to 19; null: no compression. */
  zstd: numberOrNull,
  bundle: boolean,
  /** The absolute path of the key file, the same on every host; null: no encryption. */
  keyFile: textOrNull,
});
export type Packing = TypeOf<typeof packing>;

/** How the cluster archives a group's WAL. */
const archiveSettings = object({
  /**
   * The repository: `s3://BUCKET/PREFIX`, or an absolute path to a folder that all archiving hosts
   * share.
   */
  to: text,
  /**
   * The role of the member to take WAL from, while one is available; null: a logger if the group
   * has one, else the primary.
   */
  source: nullable(oneOf('primary', 'logger', 'replica')),
  /** The interval at which the partial segment is flushed to the repository, in milliseconds. */
  flushMs: number,
  /** The hosts that may archive; null: every host that has a member of the group. */
  hosts: nullable(texts),
  /** How WAL and backups are stored in the repository; absent: as plain files. */
  packing: optional(packing),
});
export type ArchiveSettings = TypeOf<typeof archiveSettings>;

/** What is kept in a repository. 0 turns a rule off. */
const retention = object({
  /** Every moment of this many days can be restored. */
  days: number,
  /** The last backup of each of this many days, weeks and months that have one. */
  daily: number,
  weekly: number,
  monthly: number,
});
export type Retention = TypeOf<typeof retention>;

/** The backups that the cluster takes by itself. manifest/schedule.ts reads the schedules. */
const backupSettings = object({
  /** The repository, which is also that of `archive`. */
  to: text,
  /** The schedule; null unless the manifest names one. Read it with fullSchedule(). */
  full: textOrNull,
  /** Set by `full: never`. */
  byHand: optional(boolean),
  /** The schedule; null: no such backups are taken. */
  incremental: textOrNull,
  /** The IANA time zone of the schedules, and of the days, weeks and months of `keep`. */
  timezone: text,
  /** `replica`: a sound replica if there is one, else the primary. */
  source: oneOf('primary', 'replica'),
  /** The maximum rate of the copy in bytes per second; null for no limit. */
  rate: numberOrNull,
  /** Null: nothing is deleted. */
  keep: nullable(retention),
  /** Test restores; null: there are none. */
  verify: nullable(object({ schedule: text, sql: texts, database: textOrNull })),
});
export type BackupSettings = TypeOf<typeof backupSettings>;

const repositorySpec = object({ archive: archiveSettings, backup: optional(backupSettings) });
export type RepositorySpec = TypeOf<typeof repositorySpec>;

export const routerPorts = object({ rw: numberOrNull, ro: numberOrNull, split: numberOrNull });

/** What one router allows a role, or the clients of a database. */
export const routerLimit = object({
  kind: oneOf('role', 'database'),
  name: text,
  clients: optional(number),
  /** The connections to one member. */
  connections: optional(number),
  idleMs: optional(number),
});
export type RouterLimit = TypeOf<typeof routerLimit>;

/** The files of a certificate of the user's, which have the same paths on all hosts. */
export const certificateFiles = object({ cert: text, key: text });
export type CertificateFiles = TypeOf<typeof certificateFiles>;

/** The addresses at which routers accept a group's clients. */
const routerSettings = object({
  /** The hosts that run a router; null: one on each address, but none on the hosts for standbys. */
  hosts: nullable(texts),
  /** The ports, which are the same on all hosts; null: not chosen yet. */
  ports: routerPorts,
  /** Which commits a read on a replica is guaranteed to see, unless hasDefaultConsistency(). */
  consistency: oneOf('session', 'global', 'eventual'),
  /** The number of worker processes per router. */
  workers: optional(number),
  /** The maximum number of connections from one router to one member. */
  connections: number,
  /** True if pgorbit has chosen `connections` (manifest/connections.ts), false if the manifest has. */
  isFitted: optional(boolean),
  /** The maximum number of clients of one endpoint. */
  clients: number,
  /** How long a request waits for a server, in milliseconds. */
  waitMs: number,
  /** A replica that lags by more than this many milliseconds gets no reads. */
  maxLagMs: number,
  /** How long a switchover waits for running statements to finish, in milliseconds. */
  drainMs: number,
  /** A client is disconnected after this time outside a transaction. Absent or 0: never. */
  idleMs: optional(number),
  limits: optional(list(routerLimit)),
  /** Absent if the routers present the cluster's certificate. */
  certificate: optional(certificateFiles),
});
export type RouterSettings = TypeOf<typeof routerSettings>;

/** The system's PgBouncer in front of a group's primary. Most fields are as in RouterSettings. */
const pgBouncerSettings = object({
  hosts: nullable(texts),
  port: numberOrNull,
  mode: oneOf('transaction', 'session'),
  /** What the user says about holes of the installed version, by their CVE IDs. */
  cves: optional(map(oneOf('fixed', 'accepted'))),
  /** Null for a share of max_connections. */
  connections: numberOrNull,
  clients: number,
  waitMs: number,
  drainMs: number,
  /** Further lines of the section [pgbouncer]. */
  settings: map(text),
  certificate: optional(certificateFiles),
});
export type PgBouncerSettings = TypeOf<typeof pgBouncerSettings>;

/** Read-write, read-only, and reads divided among the replicas. */
export type RouterEndpoint = keyof TypeOf<typeof routerPorts>;

const coordinatorSpec = object({
  name: text,
  host: text,
  /** Null if it has not been chosen yet. */
  port: numberOrNull,
});
export type CoordinatorSpec = TypeOf<typeof coordinatorSpec>;

const shardingSettings = object({
  /** What divides statements among the datanodes: the coordinators, or the extension Citus. */
  engine: oneOf('postgres', 'citus'),
  /** The ordered list of the groups that store the rows. */
  datanodes: texts,
  coordinators: map(coordinatorSpec),
  /** Set if the manifest names no coordinators, so that they follow from the hosts. */
  hasDefaultCoordinators: optional(boolean),
});
export type ShardingSettings = TypeOf<typeof shardingSettings>;

const logSettings = object({
  /** What a server writes besides the plain text. `stderr`: nothing. */
  format: oneOf('stderr', 'csvlog', 'jsonlog', 'syslog'),
  /** A file is rotated above this size. */
  fileBytes: number,
  /** The number of rotated files that are kept of each log. */
  keepFiles: number,
});
export type LogSettings = TypeOf<typeof logSettings>;
export type LogFormat = LogSettings['format'];

/** The keys of a group that `pgorbit set` takes like settings. */
export const GROUP_KEYS: readonly string[] = [
  'memory',
  'workers',
  'logs',
  'logs.format',
  'logs.file_size',
  'logs.keep_files',
];
/** PostgreSQL would accept a misspelt key of `logs` as a setting of some extension. */
export const isGroupKey = (name: string): boolean => GROUP_KEYS.includes(name.split('.')[0]!);

const switchoverLoss = oneOf('unlogged_tables', 'logical_slots');
export type SwitchoverLoss = TypeOf<typeof switchoverLoss>;

export const groupSpec = object({
  name: text,
  storage,
  /** The volume's name for `storage: shared`, else null. */
  volume: textOrNull,
  /** Present if that volume is on Ceph. Read it with traitsOf(). */
  isOnCeph: flag,
  /** The mode that is wanted. Commits wait only for the voters of the group's record. */
  commit,
  /**
   * On local storage: whether a person has chosen `commit`. If not, it follows the number of voters
   * (model/commit.ts). If the field is absent, the leading agent adds it from the manifest.
   */
  isCommitChosen: optional(boolean),
  /** PostgreSQL settings by name. Values are written as in postgresql.conf, but without quotes. */
  settings: map(text),
  /** An absolute path, below which each server keeps its WAL. Absent: in its data directory. */
  wal: optional(text),
  /** With `workers: held`: whose they are, and the manifest's value of the setting that holds them. */
  heldWorkers: optional(object({ libraries: texts, replaced: textOrNull })),
  /** The memory of each server in bytes. Absent: no settings are derived from the machine. */
  memory: optional(either(oneOf('auto'), number)),
  /** Absent: the defaults. */
  logs: optional(logSettings),
  /** Rules for pg_hba.conf, one line each. Absent if there are none. */
  hba: optional(texts),
  /** Mappings for pg_ident.conf, one line each. Absent if there are none. */
  ident: optional(texts),
  /** Absent if none are declared. Those of a gtm are also on its datanodes. */
  roles: optional(list(roleSpec)),
  databases: optional(list(databaseSpec)),
  /**
   * `automatic`: if the primary fails, a replica is promoted at once. `manual`: the primary is
   * restarted in place, and only an administrator promotes a replica.
   */
  failover: oneOf('automatic', 'manual'),
  /** `manual`: only `pgorbit reinit` repairs a member by a new copy. The default is `automatic`. */
  reinit: optional(oneOf('automatic', 'manual')),
  /**
   * A replica is recloned when the blocks that it does not share exceed this fraction (0 to 1) of
   * the data. 0 disables this.
   */
  recloneAbove: number,
  /** The kind of checkpoint that is run before a clone. */
  checkpoint: oneOf('fast', 'spread'),
  /** How long a primary's host may be silent before a replica takes over, in milliseconds. */
  electionTimeoutMs: number,
  /**
   * An additional wait before a failed primary is replaced, in milliseconds. A primary that
   * recovers within this time keeps its role.
   */
  electionDelayMs: number,
  /**
   * How long a running primary may hang before it is replaced, in milliseconds. Absent: the default.
   */
  stallTimeoutMs: optional(number),
  /** The member that becomes the primary again once it keeps up; null: any. */
  preferredPrimary: textOrNull,
  /** What a switchover may lose without --accept-loss. Absent: nothing. */
  switchoverMayLose: optional(list(switchoverLoss)),
  /** A voter is removed again if its addition is not confirmed within this many milliseconds. */
  membershipTimeoutMs: number,
  /** A new member becomes a voter once it lags by no more than this many bytes. */
  joinLagBytes: number,
  /** With `commit: async`, the maximum lag in bytes of a replica that is promoted automatically. */
  electableLagBytes: number,
  /**
   * Local storage: what a healthy primary does when its agent has lost contact with the majority of
   * the agents.
   */
  withoutMajority: oneOf('stop', 'run'),
  /** Whether clients on other machines have to use TLS, unless the settings turn it off. */
  requireTls: boolean,
  /** Set by `verify_tls: false`: certificates of the user's are not verified. */
  skipsVerification: flag,
  /**
   * For each file with a certificate of the user's that is verified, its root certificates as PEM.
   * They come from the hosts, not from the manifest. See also FORMER_FILE.
   */
  authorities: optional(map(text)),
  logger: loggerSettings,
  /** Null: the cluster does not archive WAL. */
  archive: nullable(archiveSettings),
  /** Absent if the manifest has no `backup`. That of a gtm also applies to its datanodes. */
  backup: optional(backupSettings),
  /** Present if `backup` is a list. `archive` and `backup` are then those of the first entry. */
  repositories: optional(list(repositorySpec)),
  /** Null or absent: the group has no router. */
  router: optional(nullable(routerSettings)),
  pgbouncer: optional(pgBouncerSettings),
  /** The group is the gtm of a sharded cluster, and its routers are coordinators. */
  sharding: optional(shardingSettings),
  /** Set if a gtm lists the group among its datanodes. */
  isDatanode: flag,
  /** Set for the gtm and the datanodes of a sharded cluster whose engine is Citus. */
  usesCitus: flag,
  members: map(memberSpec),
});
export type GroupSpec = TypeOf<typeof groupSpec>;

export const clusterSpec = object({
  cluster: text,
  /**
   * The cluster that this one was created as a standby site of; absent otherwise. Which site is the
   * primary one now is not part of the spec.
   */
  standbyOf: optional(text),
  /** Set if the hosts serve health checks and metrics. */
  monitoring: flag,
  /** Absent if nobody is notified. */
  notify: optional(list(notifyTarget)),
  /**
   * Whether the rules that routers apply also hold on the members' ports. If absent, they do so from
   * when the cluster gets `strictAccess`.
   */
  enforceHba: optional(boolean),
  /**
   * Set if `requireTls` holds whatever the rules say, and the members of a sharded cluster are closed
   * to applications. A new cluster has it, and another gets it once no client is in the way.
   */
  strictAccess: flag,
  engine: engineSpec,
  hosts: map(hostSpec),
  volumes: map(storedVolume),
  groups: map(groupSpec),
});
export type ClusterSpec = TypeOf<typeof clusterSpec>;

/** The document at SECRETS_KEY: the PostgreSQL accounts of the cluster. */
export const secretsDocument = object({
  ...fieldsOf(accounts),
  /** Previous passwords, newest first. A server that was down during a change still uses them. */
  former: optional(
    list(object({ superuser: text, agent: text, replication: text, monitor: text })),
  ),
  /** Present from `pgorbit adopt` until the cluster has taken the place of its source. */
  adoption: optional(adoption),
  /** The passwords of the applications' roles. */
  roles: optional(list(rolePasswords)),
});
export type SecretsDocument = TypeOf<typeof secretsDocument>;
