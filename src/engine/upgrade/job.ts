/** What an agent and the process of a major upgrade (main.ts) tell each other. */
import { join } from 'node:path';
import type { RestoreReport } from '../../model/restore.ts';
import type { Account } from '../../model/spec.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import type { Engine } from '../find.ts';
import type { Disk, MemberDisks } from '../../model/space.ts';

export type Build = Pick<Engine, 'major' | 'version' | 'bin'>;

export interface Builds {
  /** The build that runs the primary. */
  running: Build;
  /** The build of the same major version with which pg_upgrade reads the old catalogs. */
  old: Build;
  new: Build;
}

/** The disks of the new data and of their WAL. */
export interface Room {
  disk: Disk;
  walDisk: Disk | undefined;
  /** The members that copy the upgraded data, beside their old ones. */
  followers: readonly MemberDisks[];
  hasAside: boolean;
}

/** All paths are those by which PostgreSQL's account reaches the files. */
export interface UpgradeJob {
  builds: Builds;
  /** The primary. Its files are only read. */
  primary: { dataDir: string; socketDir: string; port: number };
  agent: Account;
  replication: Account;
  /** A part of the paths of its folders that tells this upgrade from all others. */
  name: string;
  /** An empty folder on the primary's storage. The agent deletes it afterwards. */
  workDir: string;
  /** Whether the agent can clone the primary's folder. */
  clones: boolean;
  /**
   * On a network volume, a clone is atomic, but may take long. So it is made while the group works,
   * and becomes a twin.
   */
  isOnStorageHost: boolean;
  room: Room;
  /** The manifest's settings. */
  settings: Record<string, string>;
  /** The comments of pgorbit.conf that have to stay (resets.ts). */
  resetNotes: string;
  /** Whether a commit needs another member, so that the pause lasts until one follows. */
  quorum: boolean;
  rehearse: boolean;
  jobs: number;
}

export type Progress = Pick<RestoreReport, 'doing' | 'detail'>;

/** What the agent does for the upgrade. */
export interface UpgradeHost {
  progress(progress: Progress): void;
  /** Creates the member's folder for the result. @returns its data directory */
  folder(how: 'empty' | 'clone'): Promise<string>;
  /** Resolves when the primary's server has exited, and is not started again. */
  prepared(data: UpgradedData): Promise<void>;
}

/** One request is open at a time, and gets one Answer. */
export type UpgradeNews = Progress | { folder: 'empty' | 'clone' } | { prepared: UpgradedData };

export type Answer = { path: string };

/**
 * The folder in a data directory that has both database systems while pg_upgrade runs. Hard links
 * need them in one btrfs subvolume. Every process of an upgrade works below a folder of this name.
 */
export const SITE = 'pgorbit-upgrade.d';

export interface Site {
  top: string;
  old: string;
  new: string;
  /** Logs, and the working directory of programs. */
  run: string;
  /** The tablespaces of both systems. */
  spaces: string;
  /** What is deleted while pg_upgrade runs. */
  trash: string;
}

export function siteIn(dir: string): Site {
  const top = join(dir, SITE);
  const at = (name: string): string => join(top, name);
  return {
    top,
    old: at('old'),
    new: at('new'),
    run: at('run'),
    spaces: at('spaces'),
    trash: at('trash'),
  };
}

/** They appear only in the names of Unix sockets, which are beside that of the primary. */
export const PORTS = { oldSide: 1, upgrade: 2, relay: 3 } as const;
