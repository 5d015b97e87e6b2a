/** What restores of backups need on their disks (model/space.ts). */
import { ifDamaged } from '../../backup/info.ts';
import { type Omission, withoutOmitted } from '../../backup/restore/partial.ts';
import { boundReplay, measureReplay, type ReplaySpace } from '../../backup/restore/replay-space.ts';
import { isLocal } from '../../backup/restore/restore.ts';
import { momentOf, type Target } from '../../backup/restore/target.ts';
import { outlineStored, type Verdict } from '../../backup/verify.ts';
import type { Control } from '../../common/control.ts';
import {
  type Advice,
  type Disk,
  type MemberDisks,
  movedWal,
  type Need,
  recloneNeeds,
  requireRoom,
  shortageOf,
  withSpare,
} from '../../model/space.ts';
import { bytesOf, type StoredBackup } from '../stored.ts';
import type { Store } from '../../backup/store.ts';
import type { BackupInfo } from '../../contract/backups.ts';

export interface Restoring extends StoredBackup {
  target: Target;
  omission?: Omission | undefined;
  /** All WAL is replayed there, too. */
  disk: Disk;
  /** Where the WAL moves when the member starts. */
  walDisk?: Disk | undefined;
  /** The members that copy the restored data afterwards. */
  followers?: readonly MemberDisks[];
  /** What is written besides the restored data. */
  moreBytes?: number;
}

/** What a delta restore finds on its disks. */
interface Reuse {
  /** The files that equal those of the backup. */
  keptBytes: number;
  /** The others, if their deletion frees space. */
  deletedBytes: number;
  /** All present files. Each follower deletes about as much before it is copied. */
  presentBytes: number;
  /** The present WAL on `walDisk`. */
  walBytes: number;
}

export function needsOf(
  {
    system,
    omission,
    disk,
    walDisk,
    followers = [],
    moreBytes = 0,
  }: Omit<Restoring, 'info' | 'target'>,
  { lineage }: Verdict,
  { dataBytes, growthBytes, walBytes, leftWalBytes }: ReplaySpace,
  reuse: Reuse = { keptBytes: 0, deletedBytes: 0, presentBytes: 0, walBytes: 0 },
): Need[] {
  // Backups that can't be read where they are have to be fetched before they are combined.
  const fetched = withoutOmitted(lineage, omission)
    .filter((_, at) => lineage.length > 1 && !isLocal(system, lineage[at]!))
    .reduce((sum, { bytes }) => sum + bytes, 0);
  // They are deleted before the replay begins.
  const passing = Math.max(0, fetched - reuse.keptBytes - growthBytes - walBytes);
  const freedBytes = reuse.keptBytes + reuse.deletedBytes;
  return [
    { disk, dataBytes: dataBytes + passing + moreBytes, growthBytes, walBytes, freedBytes },
    ...movedWal(walDisk, leftWalBytes, reuse.walBytes),
    ...followers.flatMap((one) => recloneNeeds(one, dataBytes + growthBytes, reuse.presentBytes)),
  ];
}

/** What a restore to the end of the last of these backups needs, at most. */
export function roomForBackup(store: Store, lineage: readonly BackupInfo[]): number {
  const isRemote = store.local('.') === null || lineage.some(({ bundled }) => bundled);
  return withSpare('restore', bytesOf(lineage) * (lineage.length > 1 && isRemote ? 2 : 1));
}

/**
 * For restores whose results exist at the same time. Their WAL is read only if room is scarce.
 * @throws `volume-full`
 */
export async function requireRoomFor(
  { progress, signal }: Control,
  work: 'restore' | 'copy',
  restores: readonly Restoring[],
  advice: Advice,
): Promise<void> {
  const outlines: [Restoring, Verdict][] = [];
  for (const one of restores) {
    const { system, info, target } = one;
    const verdict = await outlineStored(system, info.label, undefined, momentOf(target));
    // The restore itself names the damage.
    if (verdict.chain !== null) outlines.push([one, verdict]);
  }
  const bounds = outlines.flatMap(([one, verdict]) =>
    needsOf(one, verdict, boundReplay(verdict, one.target)),
  );
  if (shortageOf(work, bounds) === null) return;
  progress.step('check the free space');
  const needs: Need[] = [];
  for (const [one, verdict] of outlines) {
    const space = await measureReplay(one.system, verdict, one.target, {
      omission: one.omission,
      signal,
      onProgress: (segments) => progress.detail(`${segments} segments read`),
    }).catch(ifDamaged(null));
    if (space !== null) needs.push(...needsOf(one, verdict, space));
  }
  requireRoom(work, needs, advice);
}
