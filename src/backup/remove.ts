/**
 * Pins and removes backups, and removes the archived WAL that no remaining backup needs. A removal
 * can be interrupted anywhere: what remains can be restored, and the next one finishes the work.
 */
import type { BackupInfo } from '../contract/backups.ts';
import { hasCode, PgorbitError } from '../system/errors.ts';
import {
  type Datanode,
  incompleteAmong,
  isWhole,
  listPins,
  readDatanodes,
  readDescriptions,
  readHorizon,
  readPins,
  readTimelines,
  RESTORE_PIN,
  startOf,
  writeHorizon,
} from './holdings.ts';
import { removeMarks } from './marks.ts';
import { foreignAmong, recordedTimelines } from './origins.ts';
import { removePoints } from './points.ts';
import {
  choosePruned,
  dependentsOf,
  type Holdings,
  type Needed,
  type Policy,
  type Pruning,
} from './prune.ts';
import { SystemFolder } from './repository.ts';
import { hasRivals, refusePruningRivals } from './compat.ts';
import type { Held } from './store.ts';
import { isFormer } from './succession.ts';
import { afterRemoval, REMOVAL } from './lock.ts';

export interface Removed {
  backups: string[];
  segments: string[];
  /** Old backups that were not removed, because newer backups build on them. */
  needed: Needed[];
  /** The backups that remain, and why. Empty if a single backup was named. */
  kept: Pruning['kept'];
}

export interface RemoveOptions {
  /** Only finds out what would be removed. */
  dryRun?: boolean;
  signal?: AbortSignal;
  /** Called with the number of WAL segments that have been removed, and their total. */
  onProgress?: (done: number, total: number) => void;
}

/** A window that begins with the oldest backup. */
const ALL: Policy = { newest: Infinity };

/**
 * Removes what `policy` does not keep; a number keeps that many of the newest backups. The parts of
 * a sharded cluster's backup go with that of the gtm. Throws PgorbitError `locked`, `usage`,
 * `unsafe`, `backup-damaged`, `wal-invalid`.
 */
export async function pruneBackups(
  folder: SystemFolder,
  keep: Policy | number,
  options: RemoveOptions = {},
): Promise<Removed> {
  if (typeof keep === 'number' && (!Number.isInteger(keep) || keep < 1))
    throw new PgorbitError('usage', 'at least one backup has to be kept', {
      hint: 'to remove all of them, name each: `pgorbit backup rm BACKUP`',
    });
  const policy = typeof keep === 'number' ? { newest: keep } : keep;
  return removing(folder, options, async (removal, system) => {
    const { infos, unreadable } = await readDescriptions(system);
    const datanodes = await readDatanodes(system, infos);
    const [unknown] = [...unreadable, ...datanodes.flatMap((one) => one.unreadable)];
    if (unknown !== undefined)
      throw new PgorbitError(
        unknown.code,
        `nothing is removed, because it is not known what a backup needs: ${unknown.message}`,
        {
          hint: 'repair that backup, or remove it with `pgorbit backup rm BACKUP`',
          cause: unknown,
        },
      );
    await refusePruningRivals(system, infos);
    const holdings = {
      infos,
      ...(await readLines(system, infos)),
      pinned: await readPins(system),
      incomplete: incompleteAmong(infos, datanodes),
    };
    const { gone, kept, needed, isUnneeded } = choosePruned(holdings, policy);
    await removal.backups(gone);
    const segments = await removal.wal(infos, isUnneeded);
    const oldest = kept.find(({ reasons }) => reasons.includes('window'));
    await removal.marksBefore(infos.find(({ label }) => label === oldest?.backup));
    // This also finds the parts that an interrupted backup or removal has left without a whole.
    const points = new Set(
      infos.flatMap(({ label, sharded }) => (gone.includes(label) ? [] : (sharded?.point ?? []))),
    );
    const ofParts = await removeParts(datanodes, (point) => !points.has(point), {
      ...options,
      policy: 'keep' in policy ? policy : ALL,
      newest: infos.findLast(
        ({ label }) => !gone.includes(label) && !holdings.incomplete.has(label),
      ),
    });
    return { backups: gone, segments: [...segments, ...ofParts], needed, kept };
  });
}

/**
 * Removes one backup. Throws PgorbitError `no-such-backup`, `locked`, and `unsafe` if it is pinned
 * or other backups build on it.
 */
export function removeBackup(
  folder: SystemFolder,
  label: string,
  options: RemoveOptions = {},
): Promise<Removed> {
  return removing(folder, options, async (removal, system) => {
    await requireBackup(system, label);
    if ((await readPins(system)).has(label))
      throw new PgorbitError('unsafe', `${label} is pinned`, {
        hint: `run \`pgorbit backup unpin ${label}\` first`,
      });
    // A backup with a damaged backup.json can't be restored anyway, so it does not prevent the
    // removal of its parent.
    const { infos, unreadable } = await readDescriptions(system);
    const newer = unreadable.find(({ code }) => code === 'newer-release');
    if (newer !== undefined) throw newer;
    const dependents = dependentsOf(infos, label);
    if (dependents.length > 0)
      throw new PgorbitError(
        'unsafe',
        `${label} is needed: ${dependents.join(', ')} ${dependents.length === 1 ? 'builds' : 'build'} on it`,
        { hint: `remove ${dependents.toReversed().join(', then ')} first` },
      );
    const named = infos.filter((one) => one.label === label);
    const datanodes = await readDatanodes(system, named);
    await removal.backups([label]);
    const rest = infos.filter((one) => one.label !== label);
    const areKnown = unreadable.length === 1 - named.length;
    // The WAL of a system that an upgrade has replaced is of no use without a backup.
    const isLast = rest.length === 0 && named.length === 1 && (await isFormer(system));
    const segments = !areKnown
      ? []
      : isLast
        ? await removal.wal(named, (name) => startOf(name, named[0]!.segmentSize) !== null)
        : await removal.walBefore(rest, ALL);
    const isGone = (point: string): boolean => point === named[0]?.sharded?.point;
    const ofParts = await removeParts(datanodes, isGone, { ...options, policy: ALL });
    return { backups: [label], segments: [...segments, ...ofParts], needed: [], kept: [] };
  });
}

/**
 * Removes the parts whose restore point `isGone`, and the datanodes' WAL that `policy` does not
 * need. Returns the names of the segments.
 * @param options `newest` is the gtm's part of a complete backup that stays
 */
async function removeParts(
  datanodes: readonly Datanode[],
  isGone: (point: string) => boolean,
  options: RemoveOptions & { policy: Policy; newest?: BackupInfo | undefined },
): Promise<string[]> {
  const segments: string[][] = [];
  for (const datanode of datanodes)
    await removing(datanode.system, options, async (removal, system) => {
      const { infos, unreadable } = await readDescriptions(system);
      const pinned = await readPins(system);
      const free = infos
        .filter((info) => info.sharded !== undefined && !isWhole(info))
        .filter(({ label, sharded }) => isGone(sharded!.point) && !pinned.has(label))
        .map(({ label }) => label);
      const gone = free.filter((label) =>
        dependentsOf(infos, label).every((one) => free.includes(one)),
      );
      await removal.backups(gone);
      const rest = infos.filter(({ label }) => !gone.includes(label));
      if (unreadable.length > 0) return;
      const { newest } = options;
      // A later backup of the whole cluster has no part here, so the datanode was removed.
      const isRemoved =
        rest.length === 0 &&
        infos.length > 0 &&
        newest?.sharded !== undefined &&
        infos.every(({ stoppedAt }) => stoppedAt < newest.startedAt);
      const isSegment = (name: string): boolean => startOf(name, infos[0]!.segmentSize) !== null;
      segments.push(
        await (isRemoved ? removal.wal(infos, isSegment) : removal.walBefore(rest, options.policy)),
      );
    });
  return segments.flat();
}

/**
 * Pins a backup, or lets it go. Returns false if that changes nothing. Throws PgorbitError
 * `no-such-backup`, and `locked` while backups are being removed.
 * @param restore the id of the delta restore for which it is pinned
 */
export async function setPinned(
  system: SystemFolder,
  label: string,
  pinned: boolean,
  restore: string | null = null,
): Promise<boolean> {
  const held = await lockPins(system, 'the pinning of a backup', !pinned);
  try {
    const pins = (await listPins(system)).filter((pin) => pin.label === label);
    if (!pinned && pins.length > 0) {
      for (const { key } of pins) await system.store.delete(key);
      return true;
    }
    await requireBackup(system, label);
    if (!pinned || pins.some((pin) => pin.restore === restore)) return false;
    const key = system.key('pins', restore === null ? label : `${label}${RESTORE_PIN}${restore}`);
    await system.store.put(key, Buffer.from(`${new Date().toISOString()}\n`));
    return true;
  } finally {
    await held.release();
  }
}

/** Removes the pins of the restore with this id. Those of people stay. */
export async function removeRestorePins(system: SystemFolder, id: string): Promise<void> {
  for (const { key, restore } of await listPins(system))
    if (restore === id) await system.store.delete(key);
}

async function readLines(
  system: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<Pick<Holdings, 'histories' | 'lastSegment' | 'foreign'>> {
  const found = await readTimelines(system, infos);
  return { ...found, foreign: foreignAmong(found.histories, await recordedTimelines(system)) };
}

/** Pins have a lock of their own, so that they need not wait for a backup that is being taken. */
const lockPins = (system: SystemFolder, what: string, onlyDeletes: boolean): Promise<Held> =>
  afterRemoval(() => system.store.lock(system.key('pins.lock'), what, onlyDeletes));

async function requireBackup(system: SystemFolder, label: string): Promise<void> {
  if (!(await system.labels()).includes(label))
    throw new PgorbitError('no-such-backup', `there is no backup ${label} in ${system.path()}`, {
      hint: '`pgorbit backup ls` lists the backups',
    });
}

/** `work` gets a snapshot, which is made while the locks are held. */
async function removing<T>(
  system: SystemFolder,
  options: RemoveOptions,
  work: (removal: Removal, system: SystemFolder) => Promise<T>,
): Promise<T> {
  const locks: Held[] = [];
  try {
    if (options.dryRun !== true) {
      locks.push(await system.lock(REMOVAL, true));
      locks.push(await lockPins(system, REMOVAL, true));
    }
    const snapshot = new SystemFolder(system.store, system.name).snapshot();
    return await work(new Removal(snapshot, locks, options), snapshot);
  } finally {
    for (const held of locks.toReversed()) await held.release();
  }
}

/** Deletes only while it certainly holds its locks, and nothing in a dry run. */
class Removal {
  readonly #system: SystemFolder;
  readonly #locks: readonly Held[];
  readonly #options: RemoveOptions;

  constructor(system: SystemFolder, locks: readonly Held[], options: RemoveOptions) {
    this.#system = system;
    this.#locks = locks;
    this.#options = options;
  }

  /** The newest goes first, so that every remaining backup still has the one on which it builds. */
  async backups(labels: readonly string[]): Promise<void> {
    for (const label of labels.toReversed()) await this.#do(() => this.#system.remove(label));
  }

  /** Removes the WAL before the window of `policy`; none if the history is damaged or in doubt. */
  async walBefore(infos: readonly BackupInfo[], policy: Policy): Promise<string[]> {
    const timelines = await readLines(this.#system, infos).catch((error: unknown) => {
      if (!hasCode(error, 'wal-invalid', 'backup-damaged')) throw error;
      return null;
    });
    if (timelines === null || (await hasRivals(this.#system, infos))) return [];
    const none = new Set<string>();
    const holdings = { infos, ...timelines, pinned: none, incomplete: none };
    return this.wal(infos, choosePruned(holdings, policy).isUnneeded);
  }

  async marksBefore(info: BackupInfo | undefined): Promise<void> {
    if (info?.sharded !== undefined)
      await this.#do(() => removeMarks(this.#system, Date.parse(info.startedAt)));
  }

  /** The horizon is recorded first, so that nobody takes the missing segments for damage. */
  async wal(infos: readonly BackupInfo[], isUnneeded: Pruning['isUnneeded']): Promise<string[]> {
    const system = this.#system;
    if ((await listPins(system)).some(({ restore }) => restore !== null)) return [];
    const names = (await system.archived()).filter(isUnneeded);
    if (names.length === 0) return names;
    const size = infos[0]!.segmentSize;
    const horizon = await readHorizon(system);
    for (const name of names) {
      const { timeline, lsn } = startOf(name, size)!;
      if (lsn >= (horizon.get(timeline) ?? 0n)) horizon.set(timeline, lsn + BigInt(size));
    }
    const remove = async (name: string): Promise<void> => {
      await system.store.delete(system.key('sums', name));
      await system.store.delete(system.key('wal', name));
    };
    let done = 0;
    for (;;)
      try {
        await this.#do(() => writeHorizon(system, horizon));
        break;
      } catch (error) {
        // In a full repository, the oldest segments have to make room for the record.
        if (!hasCode(error, 'volume-full') || done === names.length) throw error;
        await this.#do(() => remove(names[done++]!));
      }
    for (; done < names.length; done += system.store.atOnce) {
      this.#options.onProgress?.(done, names.length);
      await this.#do(() => Promise.all(names.slice(done, done + system.store.atOnce).map(remove)));
    }
    await this.#do(() => removePoints(system, isUnneeded));
    return names;
  }

  async #do(change: () => Promise<unknown>): Promise<void> {
    if (this.#options.dryRun === true) return;
    this.#options.signal?.throwIfAborted();
    for (const held of this.#locks) await held.check();
    await change();
  }
}
