/**
 * The contents of all disks: the members' folders on the shared volume or on their hosts. A power
 * failure loses everything that is not durable. For WAL, the written and the flushed position are
 * distinguished. Other files become durable at once or never.
 */
import { basename, dirname, join } from 'node:path';
import type { ControlState } from '../../src/engine/control.ts';
import type { LockOwner, Marker, PromiseFile, Runtime } from '../../src/contract/member-files.ts';
import type { Prng } from '../kernel/prng.ts';
import type { Mount } from '../model/mount.ts';
import type { Server } from '../model/server.ts';
import type { Wal } from '../model/wal.ts';
import type { LoggerFile } from '../../src/contract/logger.ts';

/** A data directory, or the WAL of a logger. */
export interface Data {
  /** All records that were written. They can be read as long as the host has power. */
  wal: Wal;
  /** The number of records that are durable. */
  flushed: number;
  standbySignal: boolean;
  /** The state of the server in pg_control. */
  state: ControlState;
  slots: Set<string>;
  accounts: boolean;
  systemIdentifier: string;
  /** The text of pgorbit.conf. */
  conf: string;
  /** WAL before this position has been removed. */
  oldest: number;
  /** pg_wal contains history files up to this timeline, so that a promotion creates a later one. */
  reserved: number;
  /**
   * The state of a logger: its newest promise, the newest promise that is durable, and the term of
   * its newest WAL.
   */
  logger: { promised: number; promisedDurably: number; walTerm: number } | null;
}

/** A member's folder. */
export interface Folder {
  host: string;
  marker: Marker;
  fenced: number | null;
  lock: LockOwner | null;
  data: Data | null;
}

const NO_PROMISE: PromiseFile = { term: 0, position: null };

/** What an agent stores about a member outside its data directory. */
export interface Home {
  runtime: Runtime;
  /** The folder from which the restore script reads WAL, or null. */
  restoreFrom: string | null;
  /** Identifies the postmaster that was last asked to promote, or null if there was none. */
  promotionAsked: string | null;
  /** The last promise, and the last promise that is durable. */
  promised: PromiseFile;
  promisedDurably: PromiseFile;
  logger: LoggerFile | null;
  /** The lines of the server's log. Their number stands for its size. */
  log: string[];
}

/** A copy of everything that is durable on a host's disk, by path. */
export interface Snapshot {
  folders: [string, Folder][];
  homes: [string, Home][];
}

/** The folders in the images of a network volume are filed here, under the images' names. */
export const IMAGES = '/images';

const isOn = (host: string, path: string): boolean => path.startsWith(join('/', host, '/'));

export class Disks {
  /** The members' folders by path. */
  readonly folders = new Map<string, Folder>();
  /** The attached images, by the path of the member's folder in them. */
  readonly mounts = new Map<string, Mount>();
  readonly #homes = new Map<string, Home>();
  readonly cgroups = new Set<string>();
  readonly servers: Server[] = [];

  home(path: string): Home {
    let home = this.#homes.get(path);
    if (home === undefined) {
      home = {
        runtime: { restarts: 0, incarnation: 0 },
        restoreFrom: null,
        promotionAsked: null,
        promised: NO_PROMISE,
        promisedDurably: NO_PROMISE,
        logger: null,
        log: [],
      };
      this.#homes.set(path, home);
    }
    return home;
  }

  removeHome(path: string): void {
    this.#homes.delete(path);
  }

  /** The folder that a host finds at this path. */
  at(dir: string): Folder | undefined {
    return this.folders.get(dir) ?? this.mounts.get(dir)?.folder;
  }

  /** The attached image in which a host has this folder, if any. */
  mountOf(folder: Folder | undefined): Mount | undefined {
    for (const mount of this.mounts.values()) if (mount.folder === folder) return mount;
    return undefined;
  }

  /** The folder to which a data directory, or a folder in it, belongs. */
  folderOf(dataDir: string): Folder | undefined {
    return this.at(parentOf(dataDir)) ?? this.at(parentOf(parentOf(dataDir)));
  }

  /** The members' folders, without those that were set aside, and without unfinished clones. */
  inUse(): Folder[] {
    return [...this.folders].flatMap(([path, folder]) =>
      isAside(path) || (isImage(path) && basename(path) !== folder.marker.member) ? [] : [folder],
    );
  }

  serverIn(folder: Folder | undefined): Server | undefined {
    return this.servers.find((server) => server.alive && server.folder === folder);
  }

  /** The server that listens on a port, if any. */
  listening(port: number): Server | undefined {
    return this.servers.find(
      (server) => server.alive && server.port === port && server.phase !== 'booting',
    );
  }

  forget(server: Server): void {
    const index = this.servers.indexOf(server);
    if (index >= 0) this.servers.splice(index, 1);
  }

  /** Simulates a power failure: unflushed WAL is truncated at a random position. */
  losePower(host: string, random: Prng): void {
    for (const [path, folder] of this.folders) {
      const { data } = folder;
      if (folder.host !== host || data === null || isImage(path)) continue;
      data.wal.length = random.int(Math.min(data.flushed, data.wal.length), data.wal.length);
      data.flushed = data.wal.length;
      if (data.logger !== null)
        data.logger = { ...data.logger, promised: data.logger.promisedDurably };
    }
    for (const [path, home] of this.#homes)
      if (isOn(host, path)) home.promised = home.promisedDurably;
  }

  snapshot(host: string): Snapshot {
    const copy = (data: Data): Data => ({
      ...data,
      wal: data.wal.slice(0, data.flushed),
      slots: new Set(data.slots),
    });
    return {
      folders: [...this.folders]
        .filter(([path]) => isOn(host, path))
        .map(([path, folder]) => [path, { ...folder, data: folder.data && copy(folder.data) }]),
      homes: [...this.#homes]
        .filter(([path]) => isOn(host, path))
        .map(([path, home]) => [path, { ...home }]),
    };
  }

  /** Replaces the disk of a host without power by a snapshot, or by an empty one. */
  restore(host: string, snapshot: Snapshot | null): void {
    for (const files of [this.folders, this.#homes])
      for (const path of files.keys()) if (isOn(host, path)) files.delete(path);
    for (const [path, folder] of snapshot?.folders ?? []) this.folders.set(path, folder);
    for (const [path, home] of snapshot?.homes ?? []) this.#homes.set(path, home);
  }
}

const parents = new Map<string, string>();

/** Like dirname(), but faster for the few paths that a simulation has. */
export function parentOf(path: string): string {
  let parent = parents.get(path);
  if (parent === undefined) {
    parent = dirname(path);
    parents.set(path, parent);
  }
  return parent;
}

const isImage = (path: string): boolean => parentOf(path) === IMAGES;

/** Whether the folder has old data that were set aside when the member was reinitialized. */
export const isAside = (path: string): boolean => basename(path).includes('.aside-');

/** Whether these data are kept until a person deletes them. */
export const isKept = (path: string): boolean =>
  /\.aside-(kept|before-restore)-/.test(basename(path));
