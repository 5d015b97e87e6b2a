/** Finds out which backups of a database system count, and how far back they reach. */
import type { BackupInfo } from '../contract/backups.ts';
import { compareLsn, parseLsn } from '../system/lsn.ts';
import { readComplete } from './archive/complete.ts';
import { lostEnd } from './archive/end.ts';
import { segmentNamed } from './chain.ts';
import {
  incompleteAmong,
  isWhole,
  readDatanodes,
  readDescriptions,
  readHorizon,
  readTimelines,
} from './holdings.ts';
import { readDamagedSegments, reviewDamagedSegments } from './damaged-wal.ts';
import { ifDamaged } from './info.ts';
import { firstMarkAfter } from './marks.ts';
import { contains, usableAmong } from './prune.ts';
import type { SystemFolder } from './repository.ts';
import { chainOf } from './verify.ts';

export interface Coverage {
  /** The backups that are complete and have all that they build on, from old to new. */
  usable: BackupInfo[];
  /** Those of them from which the present can be restored. For a sharded cluster, all. */
  current: BackupInfo[];
  /** Whether the parts of a sharded cluster's newest backup may still be on their way. */
  isUnsettled: boolean;
}

/**
 * Judges by the names of the files, and reads no data.
 * @param damaged the segments that count as missing; by default, the recorded ones
 */
export async function readCoverage(
  folder: SystemFolder,
  isSharded: boolean,
  damaged?: ReadonlySet<string>,
): Promise<Coverage> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const incomplete = incompleteAmong(infos, await readDatanodes(system, infos));
  const usable = usableAmong(infos, incomplete).filter((info) => !isSharded || isWhole(info));
  damaged ??= await readDamagedSegments(system);
  return {
    usable,
    current: isSharded
      ? usable
      : await leadingToPresent(system, usable, damaged).catch(ifDamaged([])),
    isUnsettled: incomplete.has(infos.at(-1)?.label ?? ''),
  };
}

export interface Continuation {
  /** The backups whose parts lead to the present in the gtm and in all datanodes, from old to new. */
  continued: BackupInfo[];
  /** Whether none can do so yet, because none was taken of all these datanodes since marks have begun. */
  awaitsBackup: boolean;
}

/**
 * Judges the backups of a sharded cluster that has marks.
 * @param usable from readCoverage()
 * @param datanodes their present folders, which differ from those of former datanodes of the same names
 * @param suspects segments that may be damaged. They are known only by name, so each group's are read.
 */
export async function readContinuation(
  gtm: SystemFolder,
  usable: readonly BackupInfo[],
  datanodes: readonly SystemFolder[],
  suspects: readonly string[],
): Promise<Continuation> {
  const within = (infos: BackupInfo[], parts: BackupInfo[]): BackupInfo[] => {
    const points = new Set(parts.map(({ sharded }) => sharded?.point));
    return infos.filter(({ sharded }) => points.has(sharded!.point));
  };
  let [whole, continued] = [[...usable], [...usable]];
  for (const folder of [gtm, ...datanodes]) {
    const parts = await readCoverage(folder, false, await reviewDamagedSegments(folder, suspects));
    [whole, continued] = [within(whole, parts.usable), within(continued, parts.current)];
  }
  if (continued.length > 0) return { continued, awaitsBackup: false };
  const markedSince = (await firstMarkAfter(gtm, 0)) ?? Infinity;
  return {
    continued,
    awaitsBackup: whole.every(({ stoppedAt }) => Date.parse(stoppedAt) < markedSince),
  };
}

async function leadingToPresent(
  system: SystemFolder,
  infos: BackupInfo[],
  damaged: ReadonlySet<string>,
): Promise<BackupInfo[]> {
  // The WAL that it promises is then certainly in the listing.
  const complete = await readComplete(system).catch(() => null);
  const { histories } = await readTimelines(system, infos);
  const present = histories.toSorted((a, b) => b.timeline - a.timeline)[0];
  const past = infos.filter((info) => present === undefined || contains(present, info));
  const horizon = await readHorizon(system);
  // Backups are skipped where the answer is certain.
  let from = 0n;
  for (const [i, info] of past.entries()) {
    const stop = parseLsn(info.stopLsn);
    if (stop < from || stop < (horizon.get(info.timeline) ?? 0n) - BigInt(info.segmentSize))
      continue;
    const chain = await chainOf(system, info).catch(ifDamaged(null));
    if (chain === null || chain.pruned) continue;
    const broken = [...damaged]
      .flatMap((name) => segmentNamed(chain, name) ?? [])
      .sort((a, b) => compareLsn(a.start, b.start))
      .at(-1);
    if (broken !== undefined) from = broken.start;
    else if (chain.missing.length > 0 || (await lostEnd(system, chain, complete)) !== null)
      from = chain.end;
    else return past.slice(i);
  }
  return [];
}
