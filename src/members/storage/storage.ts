/**
 * What a member does with its storage. Only the member's own folder (`Place.dir`) is known to be on
 * this host. Other members are therefore given by name, and nothing outside this folder opens their
 * files, locks or processes. model/storage.ts has the properties that decisions ask for.
 */
import type { LeftWal, Successor } from '../../engine/left-wal.ts';
import type { DiskSpace, DiskUsage } from '../../model/disk.ts';
import type { Endpoint, MemberRecord } from '../../model/record.ts';
import type { KeptFolder } from '../../model/restore.ts';
import type { MarkedClone } from '../../volume/driver.ts';
import type { Marker } from '../../contract/member-files.ts';
import type { MemberProblem, MemberReport } from '../../model/report.ts';
import type { Lsn } from '../../system/lsn.ts';
import type { KeptWal } from '../../volume/ceph/snapshots.ts';
import type { EventDraft } from '../../system/event.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Disk, MemberDisks } from '../../model/space.ts';

/** The member's server, for storage that can be lost while it runs. */
export interface User {
  runs(): boolean;
  /** Called when the server has lost its storage. Resolves when its exit has been noticed. */
  ended(): Promise<void>;
  /** Declares that the server is about to be ended on purpose. */
  expectExit(): void;
  /** See MemberEnvironment.current. */
  isCurrent(): boolean;
  /** Publishes the report, and starts the next round of the member's loop. */
  wake(): void;
  tell(event: EventDraft): void;
}

/** Nothing is known about the member's folder. `error` is null if the goal does not need it. */
export interface Absence {
  error: ErrorReport | null;
}

/** Where the data of a restore or an upgrade are prepared, and where their WAL moves afterwards. */
export interface RestoreDisks {
  disk: Disk;
  walDisk: Disk | undefined;
}

/** What a storage host has for prepared data. */
export interface Room {
  disk: Disk;
  /** Whether clonePrepared() works. Such a clone is atomic. */
  clones: boolean;
}

/** What only a member on Ceph does with its storage. */
export interface GroupImage {
  /** The term in which the member has attached the image; null until settle(), and for a replica. */
  readonly term: number | null;
  /** What has changed since the attachment: `size`, or Ceph's key. It is renewed before a start. */
  readonly outdated: readonly string[];
  readonly report: Pick<MemberReport, 'writer' | 'overlay'>;
  /**
   * Fences all earlier writers, and attaches the image in place of the overlay, whose file remains.
   * Does nothing if the member has done so in this term.
   * @throws `fenced`, `fence-failed`, `not-ours`, `host-unreachable`, and others
   */
  take(stopServer: () => Promise<void>, signal: AbortSignal): Promise<void>;
  /** For a shutdown: from now on, the client ends if Ceph does not answer for `stall_timeout`. */
  limitWaits(): Promise<void>;
  /** @param accepts whether the attached image is to count as it is from now on */
  isRolledBack(accepts: boolean, signal: AbortSignal): Promise<boolean>;
  /** Declares that the folder in the image is the member's own. */
  settle(): Promise<void>;
  /** @throws `volume-full` if this machine has no room for an overlay */
  requireRoom(): Promise<void>;
  findSnapshot(wal: KeptWal, signal: AbortSignal): Promise<string | undefined>;
  /** @param lsn a position that the primary has flushed */
  takeSnapshot(lsn: Lsn, signal: AbortSignal): Promise<string>;
  /** Creates the member's folder as an overlay on the snapshot, with this marker. */
  overlay(snapshot: string, marker: Marker, signal: AbortSignal): Promise<void>;
}

export interface MemberStorage {
  readonly image?: GroupImage;
  /**
   * Makes the member's folder available on this host, at the beginning of each round. If it has been
   * lost, the server is killed.
   * @returns null if `Place.dir` shows what the member has
   */
  open(user: User): Promise<Absence | null>;
  /** Undoes open(). The server has stopped. */
  close(): Promise<void>;
  /** Stops watching the storage, which remains available. */
  release(): void;
  readonly problems: MemberProblem[];
  /**
   * Creates the member's folder, which never exists without this marker.
   * @throws `unsafe` if it exists
   */
  create(marker: Marker): Promise<void>;
  /** Deletes the member's folder, if it has one. The caller has checked that it has no data. */
  discard(): Promise<void>;
  /** How the member is attached to `source` by a clone; null if it needs a base backup. */
  clonerOf(source: Endpoint): Cloner | null;
  /**
   * Ensures that a member that may have accepted writes is down, and that it can never write again
   * in this term or an earlier one. Its files can be read only through the result.
   * @param mayBeMissing whether to go on if its data do not exist
   * @throws `fence-failed`
   */
  fence(member: string, term: number, mayBeMissing: boolean): Promise<Predecessor>;
  /** Undoes Predecessor.offerWal(), once the member's WAL is complete or its data are replaced. */
  releaseLeftWal(): Promise<void>;
  /** The space for the member's data, also if it has none yet; null if it is not known. */
  space(): Promise<DiskSpace | null>;
  /** What the member's files take; null if that is not known. This reads the size of each file. */
  usage(signal: AbortSignal): Promise<DiskUsage | null>;
  /**
   * Makes room for new data. The present ones remain until dropAside(). This includes data whose
   * rewind was interrupted: their WAL may contain commits that no other member has. Only an
   * unfinished copy of another member's data is deleted, and data that a delta restore has given up.
   * @param kept data up to this incarnation remain until a person deletes them, or until remove()
   */
  setAside(kept?: MemberRecord['kept']): Promise<void>;
  /**
   * Undoes setAside() after a repair's copy has failed, so that an election can still recall the
   * data. Does nothing unless they are unchanged, and the member has no complete others.
   */
  putBack(): Promise<void>;
  /** The folder that was set aside last, of those that dropAside() will delete; null if none. */
  dispensable(): Promise<string | null>;
  /** Where the data are that remain in this way. */
  kept(): Promise<string[]>;
  /**
   * The data that restores in place have replaced. Only dropReplaced() deletes them.
   * @returns undefined if that is not known at present
   */
  replaced(): Promise<KeptFolder[] | undefined>;
  dropReplaced(number: number): Promise<void>;
  /** The folder of the data that are prepared with this suffix. It need not be beside the member's. */
  preparedDir(suffix: string): string;
  /** Makes it possible to create that folder with `environment.volume`. */
  beginPrepared(suffix: string): Promise<void>;
  /** Creates that folder as a clone of the member's, instead. */
  clonePrepared(suffix: string, options: MarkedClone): Promise<void>;
  /** Creates that folder as a copy of replaced data, instead. @throws `volume-full` */
  copyReplaced(number: number, suffix: string, options: MarkedClone): Promise<void>;
  restoreDisks(): Promise<RestoreDisks>;
  /** Those of the members that get a full copy of the data after a restore in place. */
  followerDisks(): MemberDisks[];
  /** The space for prepared data, if their own file system does not show it. */
  preparedRoom(suffix: string): Promise<Room | undefined>;
  /** Makes prepared data available, also after a crash. @throws `operation-failed` if they are gone */
  openPrepared(suffix: string): Promise<void>;
  /** Makes them the member's folder, after setAside(). */
  usePrepared(suffix: string): Promise<void>;
  /** Deletes the folders in which restores were prepared, except the one with this suffix. */
  dropPrepared(except: string | undefined): Promise<void>;
  /** Whether data may exist that the member's folder does not show, such as those set aside. */
  hasAside(): Promise<boolean>;
  /**
   * Deletes data that were set aside. This must be called only when the member streams again or is
   * the primary. Then the current primary is known to have everything that the failed member could
   * have held: either the promotion replayed the WAL up to its last record, or the member was able
   * to stream from the primary.
   */
  dropAside(): Promise<void>;
  /**
   * Deletes the member's folder and the data that were set aside. Nothing is deleted if the folder
   * belongs to another cluster or group, or if a server on another host uses it. On a shared volume,
   * such a server is a new member of the same name of which this host has not been informed yet.
   * @throws `not-ours`, `locked`
   */
  remove(): Promise<void>;
}

export interface Cloner {
  /** Whether the source's data directory is cloned as of one moment. */
  readonly atomic: boolean;
  /** Whether tablespaces outside the source's data directory can be copied with it. */
  readonly takesTablespaces: boolean;
  /** @throws `volume-full` if there is no room for another member */
  requireRoom(): Promise<void>;
  /**
   * Creates the member's folder as a clone. The folder appears only when it is complete.
   * @returns sentences for the user, and the tablespaces that are outside the source's folder
   */
  clone(marker: Marker, signal: AbortSignal): Promise<{ notes: string[]; tablespaces: string[] }>;
}

/** A fenced member, and what it has left. */
export interface Predecessor {
  /** What the fence had to do, in words for people. */
  readonly how: string;
  /** Null if its data do not exist. */
  marker(): Promise<Marker | null>;
  /** Whether its data are those of a primary. */
  hasLeftRecovery(): Promise<boolean>;
  /** Finds the last valid record of its WAL. @throws like readLeftWal() */
  leftWal(successor: Successor, signal: AbortSignal): Promise<LeftWal>;
  /** Lets this member's recovery read that WAL, in place of any that was offered before. */
  offerWal(): Promise<void>;
}

/** The command that promotes a member without the WAL that can't be read. */
export const acceptingLoss = (member: string): string =>
  `pgorbit promote ${member} --force --accept-loss`;
