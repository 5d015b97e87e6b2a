/** The files of a backup repository, and those through which an agent directs its archiver. */
import { account } from '../model/accounts.ts';
import { lossyFailover } from '../model/backups.ts';
import { errorOrNull } from '../model/error.ts';
import { walPosition } from '../model/position.ts';
import { endpoint } from '../model/record.ts';
import { archiveGap, archiveProgress } from '../model/report.ts';
import {
  boolean,
  fieldsOf,
  flag,
  integer,
  list,
  map,
  matching,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
} from '../model/schema.ts';
import { packing } from '../model/spec.ts';
import { succession } from '../model/upgrade.ts';
import { lockOut } from '../model/lock-out.ts';
import { format, type Decoded } from './format.ts';
import { processFields, processId, remoteTls } from './parts.ts';

/**
 * pgorbit-backups.json, which marks a repository. Only an encrypted one has version 2, with the
 * fingerprint of its key.
 */
export const REPOSITORY_MARK = format({
  version: 2,
  schema: object({ format: oneOf(1, 2), key: optional(text) }),
  damaged: { code: 'not-ours', hint: 'name another folder' },
});

const lsn = matching(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/);
/** A label becomes the name of a folder, so it must not be a path. */
const label = matching(/^\w[\w.-]*$/);

/** The key of the hash after which the pieces of one backup are named. */
const salt = matching(/^[0-9a-f]{64}$/);

/**
 * The field `backup` of backup.json. Its checksum covers the fields that a release knows, in the
 * order of this schema, so an earlier release rejects a backup that has a new field. Only a bundled
 * backup has version 2.
 */
export const BACKUP_INFO = format({
  version: 2,
  schema: object({
    format: oneOf(1, 2),
    /** The name of the backup's folder. */
    label,
    kind: oneOf('full', 'incremental'),
    /**
     * Only for an incremental backup: the label of the backup on which it builds, and the SHA-256 of
     * that backup's manifest.
     */
    parent: optional(object({ label, manifestSha256: text })),
    cluster: text,
    group: text,
    systemIdentifier: text,
    /** The member from which the backup was taken. */
    source: text,
    /** The server's version as it reports it: `15.14`, `18.4`. */
    version: text,
    major: integer,
    segmentSize: integer,
    /** The timeline on which the backup ends. */
    timeline: integer,
    startLsn: lsn,
    /** A restored server is consistent after it has replayed WAL up to this position. */
    stopLsn: lsn,
    /** Start and end of the backup by the server's clock, ISO 8601. */
    startedAt: text,
    stoppedAt: text,
    /** Total size of all files, including WAL. */
    bytes: integer,
    manifestSha256: text,
    /** The files in the backup's pg_wal, which the backup manifest does not list. */
    wal: list(object({ name: text, size: integer, crc32c: text })),
    /**
     * The PostgreSQL settings in the group's manifest when the backup was taken. A restored cluster
     * gets them again.
     */
    settings: map(text),
    /** The group's rules for pg_hba.conf and pg_ident.conf, which are restored like `settings`. */
    hba: optional(texts),
    ident: optional(texts),
    /** The role whose password a restored cluster replaces, unless it is `postgres`. */
    superuser: optional(text),
    /**
     * The folders below `data`, with one character for each byte of a name (Latin-1). Only for stores
     * that can't keep empty folders.
     */
    folders: optional(texts),
    /**
     * Set if the backup is a part of the backup of a sharded cluster. The WAL of each part contains
     * the restore point `point`, which marks the same moment in all of them.
     */
    sharded: optional(
      object({
        point: text,
        gtm: text,
        datanodes: texts,
        engine: optional(oneOf('postgres', 'citus')),
      }),
    ),
    /** Set if the backup has pieces in place of `data` (backup/pack/pieces.ts). */
    bundled: optional(
      object({
        /** The file that lists the pieces. Its name contains its SHA-256. */
        index: matching(/^index-[0-9a-f]{64}$/),
        salt,
        /** The level of compression. */
        zstd: numberOrNull,
        encrypted: boolean,
        /** The size of all pieces in the repository. */
        storedBytes: integer,
      }),
    ),
  }),
  damaged: { code: 'backup-damaged', hint: 'use another backup: `pgorbit backup ls`' },
});
export type BackupInfo = Decoded<typeof BACKUP_INFO>;

/** unfinished.json, in the folder of a bundled backup until that is complete. */
export const UNFINISHED = format({ version: 1, schema: object({ salt, compressed: boolean }) });
export type Unfinished = Decoded<typeof UNFINISHED>;

/** gap.json: WAL that the archive lacks for good. */
export const GAP = format({ version: 1, schema: archiveGap });

/** pruned.json: on each of these timelines, retention has removed the archived WAL before `lsn`. */
export const PRUNED = format({
  version: 1,
  schema: object({ before: list(object({ timeline: integer, lsn })) }),
  damaged: { code: 'backup-damaged', hint: 'delete it; removed WAL then counts as missing' },
});

/**
 * complete.json: all commits up to the time `at` are in the WAL before `lsn`. The time is in
 * milliseconds since 1970, by the primary's clock, like the timestamps of commits.
 */
export const COMPLETE = format({
  version: 1,
  schema: object({ at: number, ...fieldsOf(walPosition) }),
});
export type Complete = Decoded<typeof COMPLETE>;

/** owner.json: the cluster that may write to the folder of a database system. */
export const OWNER = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    clusterId: text,
    /** The owner's timeline at its last `backup --take-over`. It replaces all lower ones. */
    confirmed: optional(integer),
    /** From old to new: until `at`, in milliseconds since 1970, the owner was on timeline `from`. */
    takeovers: optional(list(object({ at: number, from: integer }))),
    /** The owner's name, if it has only closed the folder of a lost cluster, and writes to its own. */
    successor: optional(text),
    /** It stops the lost cluster, if that still runs. */
    lockOut: optional(lockOut),
  }),
  damaged: { code: 'backup-damaged', hint: 'delete it; the cluster then writes it again' },
});
export type Owner = Decoded<typeof OWNER>;

/** A file in points/: a restore point, with the end of its record and milliseconds since 1970. */
export const RESTORE_POINT = format({
  version: 1,
  schema: object({ format: oneOf(1), name: text, ...fieldsOf(walPosition), at: number }),
  damaged: { code: 'backup-damaged', hint: 'delete it; a restore finds the point in the WAL' },
});
export type StoredPoint = Decoded<typeof RESTORE_POINT>;

/** A file in marks/: for each time, in milliseconds since 1970, a position in each group's WAL. */
export const MARKS = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    marks: list(
      object({
        at: number,
        groups: map(object({ systemIdentifier: text, ...fieldsOf(walPosition) })),
        /** The name of CREATE BARRIER. Such a mark has a file of its own. */
        barrier: optional(text),
        /** Whether a statement such as CREATE INDEX CONCURRENTLY may have been under way. */
        unfinished: flag,
        /** The last one before the mark. */
        lossyFailover: optional(lossyFailover),
      }),
    ),
  }),
  damaged: { code: 'backup-damaged', hint: 'delete it; a restore then uses an earlier mark' },
});
export type Mark = Decoded<typeof MARKS>['marks'][number];

/** A file in timelines/: the cluster in whose history a timeline was first seen, and when. */
export const TIMELINE_ORIGIN = format({
  version: 1,
  schema: object({ format: oneOf(1), clusterId: text, at: number }),
  damaged: { code: 'backup-damaged', hint: 'delete it; the cluster then writes it again' },
});
export type TimelineOrigin = Decoded<typeof TIMELINE_ORIGIN>;

/** succession.json in a repository: the major upgrades and rollbacks of a group. */
export const SUCCESSIONS = format({
  version: 1,
  schema: object({ format: oneOf(1), successions: list(succession) }),
  damaged: {
    code: 'backup-damaged',
    hint: "copy it from the folder of the group's other version, or delete it",
  },
});

/**
 * The right to hold a lock, which a cluster grants to one of its hosts at a time. A process with a
 * higher epoch takes the lock from a holder with a lower epoch, even if that holder is running.
 */
export const GRANT = format({ version: 1, schema: object({ clusterId: text, epoch: number }) });
export type Grant = Decoded<typeof GRANT>;

/** A lock in a repository that is a folder. The first release called the grant a lease. */
export const FOLDER_LOCK = format({
  version: 1,
  schema: object({
    ...processFields,
    host: text,
    /** Containers may have the same host name, but do not see each other's processes. */
    pidNamespace: optional(text),
    what: text,
    since: text,
    grant: optional(GRANT.schema),
    /** The lock is void if its file has not been modified for this long. Absent: it never is. */
    expiryMs: optional(number),
  }),
  migrate: (raw) => (raw['lease'] === undefined ? raw : { grant: raw['lease'], ...raw }),
});
export type FolderLock = Decoded<typeof FOLDER_LOCK>;

/** A claim of a lock in S3. */
export const CLAIM = format({
  version: 1,
  schema: object({
    host: text,
    machine: nullable(processId),
    pidNamespace: optional(text),
    what: text,
    since: text,
  }),
});
export type Claim = Decoded<typeof CLAIM>;

/**
 * archiver.json: the configuration of an archiver. One process serves one repository and one epoch:
 * if either changes, a new process is needed.
 */
export const ARCHIVER_FILE = format({
  version: 1,
  schema: object({
    cluster: text,
    clusterId: text,
    group: text,
    epoch: number,
    to: text,
    /** Whether to create the repository if there is none. */
    make: boolean,
    flushMs: number,
    /** Whether a segment may be stored before an earlier one. Any successor must fill such holes. */
    overtakes: optional(boolean),
    packing: optional(packing),
    /**
     * `slot` is the replication slot on the member, which the members' agents create and drop. Null
     * for a logger, which needs no slot.
     */
    sources: list(object({ ...fieldsOf(endpoint), slot: textOrNull })),
    account,
    /** Requirements for TLS connections to sources on other machines. */
    remoteTls: optional(remoteTls),
    successions: optional(list(succession)),
  }),
});
export type ArchiverFile = Decoded<typeof ARCHIVER_FILE>;

/** The archiver's status.json. Times are in milliseconds since 1970. */
export const ARCHIVER_STATUS = format({
  version: 1,
  schema: object({
    ...fieldsOf(archiveProgress),
    state: oneOf('starting', 'streaming', 'waiting'),
    /** All WAL that the source had at this time is archived. */
    currentAt: numberOrNull,
    error: errorOrNull,
    pid: number,
    epoch: number,
    /** When this status was written. */
    at: number,
  }),
});
export type ArchiverStatus = Decoded<typeof ARCHIVER_STATUS>;
