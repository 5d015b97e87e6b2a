/**
 * The structure of a manifest: its keys and their possible values. The error message of each schema
 * says what is expected, and structure.ts adds what is wrong. The JSON Schema for editors is
 * generated from this file, so every key needs a description.
 */
import { isIP } from 'node:net';
import * as z from 'zod';
import { ARCHIVE, CEPH, ENGINE, GROUP, LOGS, MEMBER, VOLUME } from './defaults.ts';
import { NAME, SETTING_NAME } from './names.ts';
import { Notify } from './notify.ts';
import { backupOf } from './schema-backup.ts';
import { PgBouncer, Router } from './schema-routers.ts';
import {
  bytes,
  count,
  duration,
  hostList,
  HOUR,
  integer,
  mapping,
  MB,
  name,
  named,
  path,
  port,
  quantity,
  rate,
  shortOrMapping,
} from './schema-parts.ts';
import {
  formatDuration,
  formatSize,
  parseDuration,
  parseRatio,
  parseSize,
  SMALLEST_VOLUME,
} from './units.ts';
import { ROLE_WORDS, roleOf } from './words.ts';
import { NEWEST, OLDEST, SUPPORTED } from '../model/versions.ts';
import { STALL_TIMEOUT_MS } from '../model/stall.ts';
import { LEAST_MEMORY } from './sizing.ts';

const role = z
  .string({ error: 'a role' })
  .refine((word) => roleOf(word) !== undefined, {
    error: 'a role',
    params: { words: ['primary', 'replica', 'logger', 'standby'], known: Object.keys(ROLE_WORDS) },
  })
  .meta({
    enum: Object.keys(ROLE_WORDS),
    description: `primary (also rw, leader, master), replica (ro, follower, slave), standby (learner), or logger (datamax, witness), in upper or lower case. Default ${MEMBER.role}.`,
  });

const HOST_NAME =
  /^(?=.{1,253}$)[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?$/;
const isAddress = (text: string): boolean =>
  isIP(text) !== 0 || (HOST_NAME.test(text) && !/^[0-9.]+$/.test(text));
const addressError = (issue: { input?: unknown }): string => {
  const found = typeof issue.input === 'string' ? /^([^:]+):(\d+)$/.exec(issue.input) : null;
  return found
    ? `\`${found[1]}\` alone: PostgreSQL's port is the \`port\` of a member, and the agent's that of the host`
    : 'an IP address or a host name';
};
const address = z
  .string({ error: addressError })
  .refine(isAddress, { error: addressError })
  .describe('The IP address or name at which clients and the other hosts reach this host.');

// With capitals, two spellings of one zone would pass for two zones.
const ZONE_RULE =
  'up to 63 lower-case letters, digits, hyphens, underscores and dots, such as `eu-central-1a`';
const zone = z.union(
  [
    z.string({ error: ZONE_RULE }).regex(/^[a-z\d][a-z\d._-]{0,62}$/, { error: ZONE_RULE }),
    integer(0, 1_000_000, ZONE_RULE),
  ],
  { error: ZONE_RULE },
);

const Host = shortOrMapping(address, 'an address, or `{ address, port }`', {
  address,
  port: port(
    "The agent's port. Default: a free port, chosen when the agent starts for the first time.",
  ).optional(),
  metrics_port: port(
    "With `monitoring`, the port of the host's metrics. Default: the first free one from 7500.",
  ).optional(),
  console_port: port(
    'The port of the web console on a control host. Default: a free port, chosen when the console is first used.',
  ).optional(),
  zone: zone
    .describe('The availability zone, room or rack, whose hosts may fail together. Default: none.')
    .optional(),
}).describe('A machine that runs one agent. Several hosts may be on the same machine.');

const volumePath = path(
  'a folder',
  'The folder, absolute or relative to the manifest. It is created if it does not exist.',
);
const cephName = (what: string) =>
  z
    .string({ error: what })
    .regex(/^\w[\w.-]*$/, { error: `${what}, of letters, digits, _ . and -` });
const cephFile = (of: string) =>
  path('a file', of).refine((file) => !/[\s#;"\\$,]/.test(file), {
    error: 'a path without spaces, and without # ; " \\ $ and commas, which Ceph reads differently',
  });
const Ceph = mapping('`{ pool, conf, user }`', {
  pool: cephName('the name of a pool').describe(
    'The pool, in which each group gets one RBD image.',
  ),
  conf: cephFile(`Ceph's configuration, on every host. Default ${CEPH.conf}.`).optional(),
  user: cephName('the name of a user')
    .refine((user) => !user.startsWith('client.'), { error: 'the name without `client.`' })
    .describe(`Ceph's user, without \`client.\`. It needs \`profile rbd\`. Default ${CEPH.user}.`)
    .optional(),
  keyring: cephFile(
    "The file with that user's key, on every host. Default: where Ceph looks for it, such as /etc/ceph/ceph.client.USER.keyring.",
  ).optional(),
}).describe('Puts the volume on Ceph, in place of `path`. The members may then be on any host.');
const Volume = shortOrMapping(
  volumePath,
  'a folder, or `{ host, path, driver, size }`, or `{ ceph, size }`',
  {
    ceph: Ceph.optional(),
    host: name('host')
      .describe(
        'The host that stores the volume and exports it over the network. The members may then be on any host. Default: all members are on one machine, and use the folder directly.',
      )
      .optional(),
    path: volumePath.optional(),
    driver: z
      .enum(['auto', 'btrfs', 'reflink', 'copy'], { error: 'a driver' })
      .describe(
        `How members are cloned: btrfs (snapshots), reflink (XFS, OCFS2, NFS 4.2), copy (any file system, slow), or auto (the best one that works). Default ${VOLUME.driver}.`,
      )
      .optional(),
    compact: z
      .boolean({ error: 'true or false' })
      .describe(
        'On btrfs: rewrite a part of the most wasteful files before each round of reclones. Default false.',
      )
      .optional(),
    size: z
      .string({ error: 'a size with its unit: `10GB`' })
      .refine((s) => parseSize(s) !== null, { error: 'a size in kB, MB, GB or TB: `10GB`' })
      .refine((s) => (parseSize(s) ?? SMALLEST_VOLUME) >= SMALLEST_VOLUME, {
        error: 'at least 512MB, which a new member and its WAL need',
      })
      .describe(
        "Creates the volume in an image file of this size, which is allocated completely. Default: the folder is used as it is. On Ceph it is required, and is the size of each group's image.",
      )
      .optional(),
  },
).describe('A file system for all members of a group with shared storage.');

const Member = shortOrMapping(role, 'a role, or `{ host, role, port }`', {
  host: name('host').optional(),
  role: role.optional(),
  port: port(
    'The port of PostgreSQL or of the logger. Default: a free port, chosen when the member is created.',
  ).optional(),
  volume: name('volume')
    .describe(
      "A standby's own volume. It should not be the volume whose loss the standby protects against.",
    )
    .optional(),
  path: path(
    'a folder',
    "The folder of a member with local storage, absolute or relative to the manifest. Default: a folder in the agent's home.",
  ).optional(),
  wal: path(
    'a folder',
    "The folder on another disk for this member's WAL. Default: that of the group.",
  ).optional(),
  source: name('source')
    .describe(
      "The member that a standby streams WAL from: a member's name, or one of primary, replica, logger, standby. While it is unavailable, the standby follows the primary. Default: the primary.",
    )
    .optional(),
  rate: rate(
    'The maximum rate per second at which the data for a standby are copied from its source. Default: unlimited.',
  ),
  promote: z
    .boolean({ error: '`true` or `false`' })
    .describe('Whether the replica may become the primary. It votes in any case. Default true.')
    .optional(),
  reads: z
    .boolean({ error: '`true` or `false`' })
    .describe('Whether routers and read-only URIs send reads to the replica. Default true.')
    .optional(),
  health_port: port(
    "With `monitoring`, the port of the member's health checks. Default: the first free one from 8008.",
  ).optional(),
  tags: z
    .record(
      z.string(),
      z.union([z.string(), z.number(), z.boolean()], { error: 'text, a number, true or false' }),
      { error: 'tags as `name: value`' },
    )
    .describe(
      'Values that health checks can ask for, as in `/replica?tag_zone=east`. Default: none.',
    )
    .optional(),
}).describe(
  'A node of the group: `{ host, role, port }`, or only the role if there is a single host.',
);

const settingValue = 'text, a number, true or false';
const SETTINGS =
  'PostgreSQL settings for every member, as in postgresql.conf. true and false become on and off.';
const Settings = named(
  SETTING_NAME,
  z.union([z.string(), z.number(), z.boolean()], { error: settingValue }),
  'settings as `name: value`',
  SETTINGS,
);

const rules = (form: string, of: string) =>
  z
    .array(z.string({ error: form }), { error: `a list: \`["${form}"]\`` })
    .nullable()
    .describe(of)
    .optional();

const roleName = z.string({ error: "a role's name, in quotes if it looks like a number" });
const roleList = (of: string) =>
  z.array(roleName, { error: 'a list of roles: `[reports]`' }).nullable().describe(of).optional();

const DeclaredRole = mapping('`{}`, or `{ settings, password_file }`', {
  settings: Settings.nullable().describe("The defaults of the role's sessions.").optional(),
  password_file: path(
    'a file',
    'A file with the password on the machine on which `up` runs, absolute or relative to the manifest. Default: a new role gets a generated password.',
  ).optional(),
});

const DeclaredDatabase = mapping('`{ owner, extensions, read, write }`', {
  owner: roleName
    .describe('One of `roles`. Default: the superuser, or the owner that the database has.')
    .optional(),
  extensions: z
    .array(z.string({ error: "an extension's name" }), { error: 'a list: `[pg_trgm]`' })
    .nullable()
    .describe('The extensions to create in the database.')
    .optional(),
  read: roleList('The roles that may read all tables.'),
  read_except: z
    .array(
      z
        .string({ error: "a table's name" })
        .refine((table) => /^[^\p{Cc}\p{Cs}]+$/u.test(table), { error: "a table's name" }),
      { error: 'a list of tables: `[secrets, hr.pay]`' },
    )
    .nullable()
    .describe(
      'The tables and views that `read` leaves out: SCHEMA.TABLE, or TABLE in public, without SQL quotes.',
    )
    .optional(),
  write: roleList('The roles that may also change their rows, and create tables in `public`.'),
});

const byName = 'a mapping from names to members, such as `n1: { host: h1, role: primary }`';

const LOGGER = 'How long loggers keep WAL.';
const Logger = mapping('a mapping: `{ keep: 1GB, limit: 8GB }`', {
  purge: z
    .boolean({ error: '`true` or `false`' })
    .describe(`Whether old WAL is removed. Default ${GROUP.logger.purge}.`)
    .optional(),
  purge_every: duration(100, 24 * HOUR, GROUP.logger.purgeEveryMs, 'The time between two purges.'),
  keep: bytes(
    16 * MB,
    2 ** 50,
    GROUP.logger.keepBytes,
    'The amount of the newest WAL that is kept, unless it would fill the disk.',
  ),
  keep_for: duration(
    0,
    10_000 * HOUR,
    GROUP.logger.keepMs,
    'How long WAL beyond `keep` is kept, up to `limit`.',
  ),
  limit: bytes(
    16 * MB,
    2 ** 50,
    GROUP.logger.maxBytes,
    'The size at which WAL is removed even if `keep_for` has not elapsed. WAL that a member still needs is kept.',
  ),
  send_timeout: duration(
    1000,
    HOUR,
    GROUP.logger.sendTimeoutMs,
    'A follower of the logger that has sent nothing for this long is disconnected.',
  ),
  packet: bytes(
    8192,
    MB,
    GROUP.logger.packetBytes,
    'The maximum size of a WAL message to a follower.',
  ),
});

const repository = path(
  'a folder, or `s3://BUCKET/PREFIX`',
  'The repository: s3://BUCKET/PREFIX, or a folder (absolute or relative to the manifest) that all archiving hosts share, such as a network mount.',
);
const ARCHIVE_KEYS = {
  source: z
    .enum(['primary', 'logger', 'replica'], { error: 'the source of the WAL' })
    .describe(
      'The role of the member to take WAL from: primary, logger or replica. While none is available, WAL is taken from the primary. Default: logger if the group has one, else primary.',
    )
    .optional(),
  flush: quantity(
    parseDuration,
    formatDuration,
    'a time with its unit: `1s`',
    100,
    HOUR,
    `How often the received part of an unfinished segment is stored durably. Default ${formatDuration(ARCHIVE.flushMs)}, or ${formatDuration(ARCHIVE.objectStoreFlushMs)} for an object store.`,
  ).optional(),
  hosts: hostList
    .describe('The hosts that may archive. Default: every host with a member of the group.')
    .optional(),
};
const Archive = shortOrMapping(repository, 'a repository, or `{ to, source, flush, hosts }`', {
  to: repository,
  ...ARCHIVE_KEYS,
});

const memoryForm = `\`auto\`, or a size of at least ${formatSize(LEAST_MEMORY)} with its unit: \`16GB\``;
const Memory = z
  .string({ error: memoryForm })
  .refine((text) => text === 'auto' || (parseSize(text) ?? 0) >= LEAST_MEMORY, {
    error: memoryForm,
  })
  .describe(
    'The memory of each member, such as 16GB, or auto for its share of the machine. The settings for memory follow from it, and the limits of WAL from the disk. Default: nothing is derived.',
  );

const logFormat = z
  .enum(['stderr', 'csvlog', 'jsonlog', 'syslog'], { error: 'a format' })
  .describe(
    `What PostgreSQL writes besides the plain log: csvlog, jsonlog or syslog. Default ${LOGS.format}: only the plain log.`,
  );
const Logs = shortOrMapping(logFormat, 'a format, or `{ format, file_size, keep_files }`', {
  format: logFormat.optional(),
  file_size: bytes(MB, 1024 * MB, LOGS.fileBytes, 'The size above which a log file is rotated.'),
  keep_files: count(1000, LOGS.keepFiles, 'How many rotated files of each log are kept.'),
});

const Group = mapping('a group: `storage`, `volume`, `members`', {
  storage: z
    .enum(['shared', 'local'], { error: 'a kind of storage' })
    .describe(
      `shared: all members are on one copy-on-write volume. local: each member has its own storage. Default ${GROUP.storage}.`,
    )
    .optional(),
  volume: name('volume').describe('The volume of a group with shared storage.').optional(),
  commit: z
    .enum(['async', 'quorum'], { error: 'the kind of commit' })
    .describe(
      `When a commit is acknowledged. async: when the primary has flushed it; if this is written for local storage, a failover may lose commits. quorum: when a majority of the voters has. By default it is quorum on local storage with three or more voters, and otherwise ${GROUP.commit}.`,
    )
    .optional(),
  failover: z
    .enum(['automatic', 'manual'], { error: 'the kind of failover' })
    .describe(
      `What happens when the primary fails. automatic: a replica is promoted at once. manual: the primary is restarted, and a replica is promoted only on request. Default ${GROUP.failover}.`,
    )
    .optional(),
  reinit: z
    .enum(['automatic', 'manual'], { error: 'the kind of reinitialization' })
    .describe(
      'What happens when a member can only be repaired by a new copy. automatic: it is copied again. manual: it keeps its data until `pgorbit reinit`. Default automatic.',
    )
    .optional(),
  wal: path(
    'a folder',
    'A folder on another disk, below which each server keeps its WAL. Default: the WAL is in the data directory.',
  ).optional(),
  workers: z
    .enum(['running', 'held'], { error: 'the state of the background workers' })
    .describe(
      'Whether the background workers of extensions run. A restore as a copy writes held, and `pgorbit resume --workers` removes it. Default running.',
    )
    .optional(),
  reclone_above: z
    .union(
      [
        z
          .number({ error: 'a fraction' })
          .min(0, { error: 'a fraction from 0 to 1, or a percentage from 0% to 100%' })
          .max(1, { error: 'a fraction from 0 to 1, or a percentage as text: `25%`' }),
        z
          .string()
          .refine((s) => parseRatio(s) !== null, {
            error: 'a fraction from 0 to 1, or a percentage from 0% to 100%',
          })
          .meta({ pattern: '^\\d+(\\.\\d+)?%$' }),
      ],
      { error: 'a fraction or a percentage: `0.25` or `25%`' },
    )
    .describe(
      `A replica is recloned when the blocks that it does not share exceed this fraction of the data. 0 disables this. Default ${GROUP.recloneAbove}.`,
    )
    .optional(),
  checkpoint: z
    .enum(['fast', 'spread'], { error: 'the kind of checkpoint before a clone' })
    .describe(
      `The checkpoint before a clone. fast: at once, with a burst of writes. spread: at the pace of checkpoint_completion_target. Default ${GROUP.checkpoint}.`,
    )
    .optional(),
  election_timeout: duration(
    1000,
    HOUR,
    GROUP.electionTimeoutMs,
    "How long a primary's host may be silent before a replica takes over.",
  ),
  election_delay: duration(
    0,
    24 * HOUR,
    GROUP.electionDelayMs,
    'How long to wait in addition before a failed primary is replaced. It remains the primary if it comes back in time.',
  ),
  stall_timeout: duration(
    3000,
    24 * HOUR,
    STALL_TIMEOUT_MS,
    'How long a running primary may hang before a replica takes over.',
  ),
  switchover_may_lose: z
    .array(z.enum(['unlogged_tables', 'logical_slots'], { error: 'what a switchover may lose' }), {
      error: 'a list: `[unlogged_tables]`',
    })
    .nullable()
    .describe('What a switchover may lose without --accept-loss. Default: nothing.')
    .optional(),
  preferred_primary: name('member')
    .describe('The member that becomes the primary again once it keeps up. Default: none.')
    .optional(),
  membership_timeout: duration(
    1000,
    24 * HOUR,
    GROUP.membershipTimeoutMs,
    'A new voter that is not confirmed within this time is removed again.',
  ),
  join_lag: bytes(
    1024,
    2 ** 50,
    GROUP.joinLagBytes,
    'A new member becomes a voter once it lags by no more than this.',
  ),
  electable_lag: bytes(
    0,
    2 ** 50,
    GROUP.electableLagBytes,
    'With a written `commit: async`: a replica that lags by more than this is not promoted automatically.',
  ),
  without_majority: z
    .enum(['stop', 'run'], { error: 'what a primary does without a majority of the agents' })
    .describe(
      `With local storage: what a healthy primary does when its agent has lost contact with the majority of the agents. Default ${GROUP.withoutMajority}.`,
    )
    .optional(),
  require_tls: z
    .boolean({ error: '`true` or `false`' })
    .describe(`Whether clients on other machines have to use TLS. Default ${GROUP.requireTls}.`)
    .optional(),
  verify_tls: z
    .boolean({ error: '`true` or `false`' })
    .describe(
      'Whether pgorbit and the printed URIs verify a certificate of your own. Default true.',
    )
    .optional(),
  memory: Memory.optional(),
  logs: Logs.nullable()
    .describe("The format of the members' logs, and how much of them is kept.")
    .optional(),
  logger: Logger.nullable().describe(LOGGER).optional(),
  archive: Archive.nullable()
    .describe("Where the cluster archives the group's WAL. Default: WAL is not archived.")
    .optional(),
  backup: backupOf(ARCHIVE_KEYS)
    .nullable()
    .describe(
      'Scheduled backups, how they are stored, and how long they are kept. A list has one entry for each repository. Default: none.',
    )
    .optional(),
  router: Router.nullable()
    .describe(
      'One address for clients, which stays the same when the primary changes. `true` takes all defaults. Default: no router.',
    )
    .optional(),
  pgbouncer: PgBouncer.nullable()
    .describe(
      "The system's PgBouncer in front of the primary, on each host. `true` takes all defaults. Default: none.",
    )
    .optional(),
  sharding: mapping('`{ datanodes: [dn1, dn2] }`', {
    engine: z
      .enum(['postgres', 'citus'], { error: 'an engine' })
      .describe(
        'What divides the statements. postgres (the default): pgorbit, with ordinary PostgreSQL servers. citus: the extension Citus. It cannot be changed later.',
      )
      .optional(),
    datanodes: z
      .array(name('group'), { error: 'a list of groups: `[dn1, dn2]`' })
      .min(1, { error: 'at least one group' })
      .describe('The groups that have the rows of distributed tables.'),
    coordinators: named(
      NAME,
      mapping('`{ host, port }`', {
        host: name('host').optional(),
        port: port('The port for clients. Default: a free port.').optional(),
      }),
      byName,
      'The coordinators by name. Default: co1, co2 and so on, on the hosts and the port `rw` of `router`.',
    ).optional(),
  })
    .describe('Makes the group the gtm of a sharded cluster. Default: the group is not sharded.')
    .optional(),
  // Nullable, because YAML reads `settings:` as null if all lines below it are comments.
  settings: Settings.nullable().describe(SETTINGS).optional(),
  pg_hba: rules(
    'host all app 10.0.0.0/8 scram-sha-256',
    'Rules for pg_hba.conf of every member. They apply after the rules for pgorbit itself and before the default, by which everybody may connect with a password.',
  ),
  pg_ident: rules('staff alice@example.org alice', 'Mappings for pg_ident.conf of every member.'),
  roles: z
    .record(z.string(), DeclaredRole.nullable(), { error: 'roles as `app: {}`' })
    .nullable()
    .describe('The roles of applications by name. pgorbit creates them, and never drops one.')
    .optional(),
  databases: z
    .record(z.string(), DeclaredDatabase.nullable(), {
      error: 'databases as `shop: { owner: app }`',
    })
    .nullable()
    .describe('The databases by name. pgorbit creates them, and never drops one.')
    .optional(),
  members: named(NAME, Member, byName, 'The members by name. Exactly one is the primary.'),
}).describe('A PostgreSQL database system and its members.');

const versionError = (issue: { input?: unknown }): string =>
  typeof issue.input === 'number' && !Number.isInteger(issue.input)
    ? `only the major version, ${SUPPORTED}`
    : `a major version, ${SUPPORTED}`;

export const ManifestSchema = mapping('a manifest: `cluster`, `hosts`, `volumes`, `groups`', {
  cluster: name('cluster'),
  standby_of: name('other cluster')
    .describe(
      'Creates this cluster as the standby site of another one, which must have groups with the same names and be managed from the same PGORBIT_HOME. Which site is the primary one can change later without a change of the manifest. Default: none.',
    )
    .optional(),
  monitoring: z
    .boolean({ error: '`true` or `false`' })
    .describe(
      'Whether the hosts serve health checks and metrics, on ports that need no certificate and can change nothing. Default false.',
    )
    .optional(),
  notify: Notify.optional(),
  enforce_pg_hba: z
    .boolean({ error: '`true` or `false`' })
    .describe(
      "Whether the `pg_hba` rules of a group with routers or coordinators also hold for connections from the cluster's hosts to a member's own port, and on its datanodes. Default true. Without the key, a cluster keeps a `false`.",
    )
    .optional(),
  engine: mapping('an engine: `{ kind, version, bin }`', {
    kind: z
      .enum(['postgres', 'polardb'], { error: 'an engine' })
      .describe(`The engine. Default ${ENGINE.kind}.`)
      .optional(),
    version: integer(OLDEST, NEWEST, versionError)
      .describe(
        'The major version. Default: the newest installed one up to 18, or else the embedded one.',
      )
      .optional(),
    bin: path(
      'a folder with `postgres` and `initdb`',
      'A folder with postgres and initdb, absolute or relative to the manifest. Default: found automatically.',
    ).optional(),
  })
    .describe('The PostgreSQL installation that runs the members.')
    .optional(),
  hosts: named(NAME, Host, 'hosts as `h1: 127.0.0.1`', 'The hosts by name.'),
  volumes: named(
    NAME,
    Volume,
    'volumes as `main: ./volume`',
    'The shared volumes by name.',
  ).optional(),
  groups: named(NAME, Group, 'a mapping from names to groups', 'The groups by name.'),
}).describe('The description of a pgorbit cluster.');

/** A manifest as written, with short forms, synonyms for roles, and without default values. */
export type Manifest = z.infer<typeof ManifestSchema>;
