/** Selects the backups and the archived WAL that can be removed. Pure. */
import { parseHistoryFileName } from '../wal/history.ts';
import { parseLsn, parseSegmentName, segmentStart } from '../system/lsn.ts';
import type { BackupInfo } from '../contract/backups.ts';

/** An old backup that is kept, because the backups `by` build on it, directly or indirectly. */
export interface Needed {
  backup: string;
  by: string[];
}

/**
 * Selects all backups except the newest `keep` and the ones on which those build. `infos` must be
 * sorted from old to new.
 */
export function choosePruned(
  infos: readonly BackupInfo[],
  keep: number,
): { gone: BackupInfo[]; needed: Needed[] } {
  const older = infos.slice(0, Math.max(0, infos.length - keep));
  const kept = infos.slice(older.length);
  const needed = older
    .map(({ label }) => ({
      backup: label,
      by: kept.filter((one) => ancestorsOf(infos, one).includes(label)).map((one) => one.label),
    }))
    .filter(({ by }) => by.length > 0);
  return { gone: older.filter(({ label }) => !needed.some((one) => one.backup === label)), needed };
}

/** Labels of the backups that build on the backup `label`, directly or indirectly. */
export function dependentsOf(infos: readonly BackupInfo[], label: string): string[] {
  return infos.filter((one) => ancestorsOf(infos, one).includes(label)).map((one) => one.label);
}

/** Labels of the backups on which `info` builds, directly or indirectly. */
function ancestorsOf(infos: readonly BackupInfo[], info: BackupInfo): string[] {
  const byLabel = new Map(infos.map((one) => [one.label, one]));
  const found: string[] = [];
  for (
    let parent = info.parent?.label;
    parent !== undefined && !found.includes(parent);
    parent = byLabel.get(parent)?.parent?.label
  )
    found.push(parent);
  return found;
}

/**
 * Selects the archived segments that end before the oldest kept backup begins, because no kept
 * backup needs them. History files are always kept: they are small, and say where timelines branch
 * off. If no backup is kept, all WAL stays.
 */
export function chooseUnneeded(names: readonly string[], kept: readonly BackupInfo[]): string[] {
  const [first] = kept;
  if (first === undefined) return [];
  const size = first.segmentSize;
  const oldest = kept
    .map((info) => segmentStart(parseLsn(info.startLsn), size))
    .reduce((a, b) => (a < b ? a : b));
  return names.filter((name) => {
    if (parseHistoryFileName(name) !== null) return false;
    const id = parseSegmentName(name.replace(/\.partial$/, ''), size);
    return id !== null && id.start < oldest;
  });
}
