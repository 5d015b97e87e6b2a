/**
 * Frees space on a volume that members share. A completed WAL segment has the same bytes on every
 * member, so a replica's segments are replaced by clones of the primary's. This is done slowly in
 * the background, and at full speed by `pgorbit volume reclaim`.
 */
import { join } from 'node:path';
import { controlTask } from '../../engine/control.ts';
import { reach } from '../../system/reach.ts';
import { volumeMemberDir } from '../../system/home.ts';
import { FRESH_MS } from '../../decide/group/context.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { volumeOf } from '../../decide/group/on-volume.ts';
import { minLsn, parseLsn, segmentName } from '../../system/lsn.ts';
import type { ShareWalResult } from '../../volume/shared/wal-share.ts';
import type { Needs } from '../needs.ts';
import { walRootOf } from '../../model/storage.ts';
import { volumeNamed } from '../../contract/volumes.ts';

export type ReclaimInput = Needs<'view' | 'volumes' | 'account' | 'decider' | 'now'>;

/** @param bytesPerSecond the maximum read rate; null for no limit */
export async function reclaimWal(
  input: ReclaimInput,
  volumeName: string,
  bytesPerSecond: number | null,
  signal: AbortSignal,
): Promise<ShareWalResult> {
  const total = { segments: 0, freed: 0 };
  const document = input.view.cluster?.document;
  // A storage host does not look into its images.
  if (volumeNamed(document?.spec, volumeName)?.traits.hasMemberImages) return total;
  const volume = await input.volumes.open(volumeName);
  for (const { record } of input.view.groups.values()) {
    const group = document?.spec.groups[record.group];
    if (document === undefined || group?.volume !== volumeName || record.primary === null) continue;
    const dirOf = (member: string): string =>
      join(volumeMemberDir(volume.path, document.spec.cluster, record.group, member), 'data');
    for (const { member, upTo } of await followers(record, input, dirOf)) {
      // A standby may be on another volume.
      if (volumeOf(group, record.members[member]!) !== volumeName) continue;
      if ((walRootOf(group, member) ?? walRootOf(group, record.primary)) !== null) continue;
      if (signal.aborted) return total;
      const result = await volume.shareWal(
        join(dirOf(record.primary), 'pg_wal'),
        join(dirOf(member), 'pg_wal'),
        { upTo, signal, bytesPerSecond },
      );
      total.segments += result.segments;
      total.freed += result.freed;
    }
  }
  return total;
}

/**
 * The replicas that stream on the primary's timeline, each with the first WAL segment that is not
 * complete on both the replica and the primary.
 */
async function followers(
  record: GroupRecord,
  input: ReclaimInput,
  dirOf: (member: string) => string,
): Promise<{ member: string; upTo: string }[]> {
  const fresh = (member: string): MemberReport | null => {
    const seen = input.decider.seen(record.group)[member];
    return seen !== undefined && input.now() - seen.at <= FRESH_MS ? seen.report : null;
  };
  const primary = record.primary === null ? null : fresh(record.primary);
  if (record.primary === null || !primary?.lsn || primary.timeline === null) return [];
  const { account } = input;
  const dataDir = await reach(dirOf(record.primary), account.user);
  const { walSegmentSize } = await account.run(controlTask, { dataDir });
  const found: { member: string; upTo: string }[] = [];
  for (const member of Object.keys(record.members)) {
    const report = member === record.primary ? null : fresh(member);
    if (
      report?.state !== 'streaming' ||
      report.timeline !== primary.timeline ||
      !report.received ||
      !report.lsn
    )
      continue;
    const closed = minLsn(
      parseLsn(primary.lsn),
      minLsn(parseLsn(report.received), parseLsn(report.lsn)),
    );
    found.push({ member, upTo: segmentName(primary.timeline, closed, walSegmentSize) });
  }
  return found;
}
