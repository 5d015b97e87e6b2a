/** Reads the backups in a repository. */
import { withExactEnd } from '../backup/archive/end.ts';
import type { Chain } from '../backup/chain.ts';
import { readPins } from '../backup/holdings.ts';
import { away } from '../backup/folder-store.ts';
import { isS3 } from '../backup/s3/settings.ts';
import { lineageOf } from '../backup/incremental/lineage.ts';
import { SystemFolder, systemsOf, type Whose } from '../backup/repository.ts';
import { chainOf } from '../backup/verify.ts';
import { PgorbitError, hasCode } from '../system/errors.ts';
import type { Control } from '../common/control.ts';
import { placeOfBackups, repositoryOf, type RepositoryOptions, type Place } from './repository.ts';
import type { Store } from '../backup/store.ts';
import { formatLsn, type Lsn } from '../system/lsn.ts';
import type { BackupInfo } from '../contract/backups.ts';
import type { NamedRepository } from '../model/restore.ts';

export interface StoredOptions extends RepositoryOptions {
  /** The repository. Default: PGORBIT_BACKUPS, or else the manifest's `archive`. */
  repo?: string;
  group?: string;
  /** For a restore or an undo: the repositories to choose among, in place of `repo`. */
  among?: NamedRepository[];
}

export interface Selected {
  store: Store;
  whose: Whose;
}

export interface StoredBackup {
  system: SystemFolder;
  info: BackupInfo;
}

/** Opens the repository and selects a cluster and group. Throws `usage`, `no-such-backup`. */
export async function openSelected(control: Control, options: StoredOptions): Promise<Selected> {
  return openPlace(control, options, await placeOfBackups(control, options.repo, options.group));
}

export async function openPlace(
  control: Control,
  options: StoredOptions,
  { where, cluster, keyFile }: Place,
): Promise<Selected> {
  const { repo, group } = options;
  const isOwn = !(repo ?? control.env['PGORBIT_BACKUPS']) && !isS3(where);
  const store = await repositoryOf(control, where, { keyFile, ...options }).catch(
    (error: unknown) => {
      // The archiver has created the manifest's repository.
      throw isOwn && hasCode(error, 'no-such-backup') ? away(where) : error;
    },
  );
  return { store, whose: { cluster, group } };
}

export interface Listed {
  info: BackupInfo;
  /** The archived WAL that follows the backup, or null if it can't be read. */
  chain: Chain | null;
  /** The chain of backups from the full backup to this one; null if one of them is missing. */
  lineage: BackupInfo[] | null;
  pinned: boolean;
}

export interface StoredList {
  repository: string;
  backups: Listed[];
  /** Backups that can't be read. */
  damaged: { path: string; message: string }[];
}

/** Lists all backups of the selected cluster and group. `systems` are snapshots. */
export async function listStored(
  control: Control,
  options: StoredOptions,
): Promise<StoredList & { systems: SystemFolder[] }> {
  const { store, whose } = await openSelected(control, options);
  const all = (await SystemFolder.all(store)).map((system) => system.snapshot());
  const systems = await systemsOf(all, whose);
  return { repository: store.where, systems, ...(await listSystems(systems)) };
}

export async function listSystems(
  systems: readonly SystemFolder[],
): Promise<Omit<StoredList, 'repository'>> {
  const backups: Listed[] = [];
  const ends = new Map<string, Lsn | null>();
  const damaged: StoredList['damaged'] = [];
  for (const system of systems.map((one) => one.snapshot())) {
    const pins = await readPins(system);
    for (const label of await system.labels()) {
      const note = (error: unknown): null => {
        if (!hasCode(error, 'backup-damaged', 'newer-release')) throw error;
        damaged.push({ path: system.path('backups', label), message: error.message });
        return null;
      };
      const info = await system.info(label).catch(note);
      if (info === null) continue;
      const lineage = await lineageOf(system, info).catch(note);
      backups.push({
        info,
        chain: await chainOf(system, info)
          .then((chain) => withExactEnd(system, info, chain, ends))
          .catch(() => null),
        lineage: lineage?.map((one) => one.info) ?? null,
        pinned: pins.has(label),
      });
    }
  }
  return { backups, damaged };
}

/** Returns the label of a backup; `latest` selects the newest. Throws `no-such-backup`. */
export async function labelOf(system: SystemFolder, wanted: string): Promise<string> {
  const labels = await system.labels();
  const label = wanted === 'latest' ? labels.at(-1) : labels.find((one) => one === wanted);
  if (label !== undefined) return label;
  throw new PgorbitError(
    'no-such-backup',
    wanted === 'latest'
      ? `${system.path()} holds no backup`
      : `there is no backup ${wanted} in ${system.path()}`,
    { hint: labels.length === 0 ? undefined : `there are: ${labels.join(', ')}` },
  );
}

export const bytesOf = (lineage: readonly BackupInfo[]): number =>
  lineage.reduce((sum, { bytes }) => sum + bytes, 0);

/** A listed backup as `--json` and the API show it. */
export interface PlainBackup extends BackupInfo {
  lineage: string[] | null;
  bytesInAll: number | null;
  walTo: string | null;
  walTimeline: number | null;
  walMissing: Chain['missing'];
  /** Whether retention has removed the WAL that followed the backup. */
  walPruned: boolean;
  /** Whether a restore in place has left its timeline behind. */
  abandoned: boolean;
  pinned: boolean;
}

export const plainBackup = ({ info, chain, lineage, pinned }: Listed): PlainBackup => ({
  ...info,
  lineage: lineage?.map(({ label }) => label) ?? null,
  bytesInAll: lineage === null ? null : bytesOf(lineage),
  walTo: chain === null ? null : formatLsn(chain.end),
  walTimeline: chain?.history.timeline ?? null,
  walMissing: chain?.missing ?? [],
  walPruned: chain?.pruned === true,
  abandoned: chain?.abandoned === true,
  pinned,
});
