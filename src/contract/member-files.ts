/** The files that describe a member's data and volume, and what its agent remembers about it. */
import { promisedPosition } from '../model/record.ts';
import { detachment } from '../model/report.ts';
import {
  boolean,
  integer,
  list,
  map,
  nullable,
  number,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  type TypeOf,
} from '../model/schema.ts';
import { format, type Decoded } from './format.ts';
import { processId } from './parts.ts';

/** pgorbit.json, the marker in every folder that pgorbit creates for a member. */
export const MARKER = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    /** The random ID of the cluster document, which distinguishes clusters of the same name. */
    clusterId: text,
    cluster: text,
    group: text,
    member: text,
    /** Beside an image on a storage host: the host of the member. */
    host: optional(text),
    /** The number of the member's data directory: each new one increments it. */
    incarnation: number,
    /** During a rewind, the previous incarnation. `incarnation` is 0 until it is complete. */
    rewinding: optional(number),
    /** How many rewinds of these data have begun to read, and have not ended. */
    rewindsBegun: optional(number),
    /** The term to which the data belong. It is updated when the member enters a new term. */
    term: number,
    /** PostgreSQL's system identifier in decimal, or null before initdb has run. */
    systemIdentifier: textOrNull,
    /** When the folder was created (ISO 8601). This is for information only. */
    madeAt: text,
  }),
  migrate: (raw) => ({ ...raw, madeAt: raw['madeAt'] ?? '' }),
});
export type Marker = Decoded<typeof MARKER>;

const walFolder = object({
  path: text,
  /** The mount point of its file system, when it was created. */
  mount: text,
});
export type WalFolder = TypeOf<typeof walFolder>;

/** wal.json in the folder of a member whose WAL is on another disk (volume/wal-disk/marks.ts). */
export const WAL_PLACE = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    /** Null stands for the data directory. */
    folder: nullable(walFolder),
    /** Present during a move. */
    next: optional(nullable(walFolder)),
    /** Folders that moves have given up, until they are known to be deleted. */
    former: optional(list(walFolder)),
    counter: number,
    /** A position up to which the server has had WAL on disk since its last start. */
    reached: optional(text),
  }),
});
export type WalPlace = Decoded<typeof WAL_PLACE>;

/** wal.json in the folder on that disk, with the folder's name. */
export const WAL_MARK = format({
  version: 1,
  schema: object({ format: oneOf(1), name: text, counter: number }),
});

/** `fenced`: the term in which another member took over. */
export const FENCE_MARK = format({ version: 1, schema: object({ term: number }) });

/** `purpose` in the folder of an attachment on Ceph. It lasts until the machine is restarted. */
export const CLIENT_PURPOSE = format({
  version: 1,
  schema: object({
    address: text,
    /** The size of the device. */
    size: number,
    /** Present for a replica's client. All others are writers. */
    snapshot: optional(text),
    /** The term in which the client was started. */
    term: number,
    /** The addresses that a writer has fenced. */
    fenced: list(text),
    /** Whether the folder in the image may be looked at as the member's own. */
    isSettled: boolean,
    /** A hash of the user and the key that the client has read at its start. */
    keyDigest: optional(text),
  }),
});
export type ClientPurpose = Decoded<typeof CLIENT_PURPOSE>;

const lockOwner = object({
  /** The name of the pgorbit host whose agent started the process. */
  host: text,
  /** The hostname of the machine, for error messages. */
  machine: text,
  /** The PID namespace of `process.pid`, such as `pid:[4026531836]`. Each container has its own. */
  pidNamespace: text,
  process: processId,
  term: number,
  /** Present if the process holds a lock of the kernel in this agent's folder (volume/lock-guard.ts). */
  guard: optional(object({ folder: text, isServer: boolean })),
});
export type LockOwner = TypeOf<typeof lockOwner>;

/** lock.N in a member's folder. */
export const DATA_LOCK = format({
  version: 1,
  schema: object({ format: oneOf(1), owner: nullable(lockOwner) }),
  damaged: { hint: 'make sure that no postgres runs on that folder, then remove lock.* in it' },
});

/** IMAGE.json beside an image file. */
export const IMAGE_RECORD = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    image: text,
    mountPoint: text,
    fs: oneOf('btrfs', 'xfs'),
    /** The size of the image file in bytes. */
    size: number,
    /** The UUID of the file system. It is chosen before the file system is created. */
    uuid: text,
    /** `creating` until the image has been mounted for the first time. */
    state: oneOf('creating', 'ready'),
    /** Whether pgorbit created the mount point. It is then removed together with the image. */
    madeMountPoint: boolean,
    /** When the image was created (ISO 8601). This is for information only. */
    madeAt: text,
  }),
});
export type ImageRecord = Decoded<typeof IMAGE_RECORD>;

/** promised.json: a member's promise in an election. */
export const PROMISE = format({
  version: 1,
  schema: object({
    /** The member no longer acknowledges WAL, or obeys orders, of a lower term. */
    term: integer,
    /**
     * The member's WAL position, read after the member could no longer send such acknowledgements.
     * Null until it has been read.
     */
    position: nullable(promisedPosition),
  }),
  damaged: {
    hint: 'what this member has promised is not known: remove the member and add it again',
  },
});
export type PromiseFile = Decoded<typeof PROMISE>;

const refusedSettings = object({
  /** The former values. */
  settings: map(text),
  /** Why the server did not start. */
  why: text,
});
export type RefusedSettings = TypeOf<typeof refusedSettings>;

/** runtime.json: what an agent remembers about the last start of a member. */
export const RUNTIME = format({
  version: 1,
  schema: object({
    /** The value of `MemberRecord.restarts` that the server was last started for. */
    restarts: number,
    incarnation: number,
    /** Settings whose new values need a restart, with the values in effect until then. */
    former: optional(map(text)),
    /** Set if the server did not start with changed settings, and runs with former values. */
    refused: optional(refusedSettings),
    /** Whether the server was last started as a standby, and pgorbit has not asked it to promote. */
    standby: optional(boolean),
    /** The last incarnation for which Facts.astray was true. */
    astray: optional(number),
  }),
  damaged: {
    hint: 'the file says whether somebody has promoted this member by hand: delete it if you are sure that nobody has, or else remove the member and add it again',
  },
});
export type Runtime = Decoded<typeof RUNTIME>;

/** The name of the file of a detachment, and the one that it had in the first release. */
export const DETACHMENT_NAMES = ['detached.json', 'parted.json'] as const;

export const DETACHMENT = format({
  version: 1,
  schema: detachment,
});

/** pgorbit.carried.json in a data directory that pg_upgrade has made (engine/upgrade/carried.ts). */
export const CARRIED = format({
  version: 1,
  schema: object({
    format: oneOf(1),
    systemIdentifier: text,
    /** The checkpoint of the new system at which the files were as the old system had left them. */
    start: object({ checkpoint: text, redo: text, timeline: number }),
    /** The old system, and the end of its WAL. */
    old: object({ systemIdentifier: text, lsn: text }),
    /** For each folder of a database, its files with the bytes in use. A map of a relation has 0. */
    folders: map(map(number)),
  }),
});
export type Carried = Decoded<typeof CARRIED>;

/**
 * The first release wrote pg_hba.conf and pg_ident.conf without a checksum, and its backups still
 * contain them. These are the exact forms that they had.
 */
export const RULES_WITHOUT_CHECKSUM: readonly RegExp[] = [
  new RegExp(
    [
      '^# Written by pgorbit and overwritten by it\\.\n',
      'local\treplication\t(\\S+)\tscram-sha-256\n',
      'local\tall\tall\tscram-sha-256\n',
      '(?:host\treplication\t\\1\t(\\S+)\tscram-sha-256\nhost\tall\tall\t\\2\tscram-sha-256\n)+',
      'host\tall\tall\tall\tscram-sha-256\n$',
    ].join(''),
  ),
  /^# Written by pgorbit: nobody is mapped\.\n$/,
];
