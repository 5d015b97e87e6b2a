/**
 * Storage for backups and archived WAL: the few operations that a folder and an object store have
 * in common. A value has a key, `a/b/c`; `.` is the root folder. A value that has been put is
 * complete and durable when the call resolves; until then the old value, or none, is there. All
 * calls throw PgorbitError for problems that a person can solve. After an error, such as a timeout,
 * it is unknown whether the call has taken effect.
 */
import type { BackupTarget } from '../engine/basebackup/target.ts';
import type { Key } from './pack/key.ts';

/** How long a store may make no progress. A command has then cleaned up and ended within a minute. */
export const TIMEOUT_MS = 50_000;

/** The message for a store that hangs. */
export const silence = (where: string, ms: number): string =>
  `the repository ${where} has not answered for ${ms / 1000} s`;

export interface StoredValue {
  /** `a/b/c`, as it was put. */
  key: string;
  /** The size in bytes. */
  size: number;
  /** The time of the last change, in milliseconds since 1970. */
  modifiedMs: number;
}

/** A lock that only one process holds at a time, across all machines that share the store. */
export interface Held {
  /**
   * Aborts with PgorbitError `locked` when the lock is lost: its holder must write nothing more.
   */
  readonly lost: AbortSignal;
  /**
   * Throws if the lock is lost. Call it before a deletion or a publication: a process that was
   * suspended may get there before `lost` aborts.
   */
  check(): void | Promise<void>;
  release(): Promise<void>;
}

export interface Store {
  /** Identifies the store, also in messages. */
  readonly where: string;
  /** How many values should be read or written at the same time. */
  readonly atOnce: number;
  /** Set if values are encrypted (pack/encrypted-store.ts). `inner` has them as they are stored. */
  readonly encryption?: { key: Key; inner: Store };
  /** The name of a value in messages. */
  path(key: string): string;
  /** The file system path of `key`, or null if the store is not a folder. */
  local(key: string): string | null;

  put(key: string, value: Buffer): Promise<void>;
  /** Stores a value unless the key exists already. Returns true if the value was stored. */
  create(key: string, value: Buffer): Promise<boolean>;
  /** Null if the value does not exist. */
  get(key: string): Promise<Buffer | null>;
  /** Reads the value in pieces. Throws a system error ENOENT if the value does not exist. */
  read(key: string, signal?: AbortSignal): AsyncIterable<Buffer>;
  stat(key: string): Promise<StoredValue | null>;
  /** Does nothing if the value does not exist. */
  delete(key: string): Promise<void>;

  /** The values directly below `folder`, sorted by key. Empty if the folder does not exist. */
  list(folder: string): Promise<StoredValue[]>;
  /** The names of the values directly below `folder`, in any order, with bounded memory. */
  names(folder: string): AsyncIterable<string>;
  /** All values below `folder`, however deep. */
  listAll(folder: string): Promise<StoredValue[]>;
  /** The sorted names of the subfolders of `folder`, except those being created or removed. */
  folders(folder: string): Promise<string[]>;

  /**
   * Creates a folder that stays invisible until `publish`. Resolves to the key under which to put
   * its values meanwhile.
   */
  begin(key: string): Promise<string>;
  publish(key: string): Promise<void>;
  /**
   * Removes a folder, even an unpublished one. The folder becomes invisible before its values are
   * deleted. If a full store can't hide it, the value `first` in it is deleted before the others.
   */
  remove(key: string, first?: string): Promise<void>;
  /** The folders directly below `folder` that were begun, by name, with what `begin` returned. */
  unpublished(folder: string): Promise<{ name: string; key: string }[]>;
  /**
   * Removes folders directly below `folder` that a killed process left incomplete, except the
   * unpublished one with the name `kept`.
   */
  clear(folder: string, kept?: string): Promise<void>;
  /** A target for base backups that stores the files below `folder`. */
  target(folder: string, signal: AbortSignal): BackupTarget;

  /**
   * Throws PgorbitError `locked` while another process holds the lock. `what` describes the holder
   * in messages.
   * @param onlyDeletes the holder only makes room, and gets the lock even if the store is full
   */
  lock(key: string, what: string, onlyDeletes?: boolean): Promise<Held>;
}

/** The error for a missing value that is required. */
export function missing(where: string): Error {
  return Object.assign(new Error(`ENOENT: ${where} is missing`), { code: 'ENOENT' });
}

/** The last part of a key. */
export const nameOf = (key: string): string => key.slice(key.lastIndexOf('/') + 1);

/** The key of the entry `name` in `folder`. */
export const keyIn = (folder: string, name: string): string =>
  folder === '.' ? name : `${folder}/${name}`;

/** The name of a folder while it is being created (`.NAME.new`) or removed (`.NAME.gone`). */
export function beside(key: string, what: 'new' | 'gone'): string {
  const at = key.lastIndexOf('/') + 1;
  return `${key.slice(0, at)}.${key.slice(at)}.${what}`;
}
