/**
 * Parses backup_label, which contains the start position of a backup and, for an incremental
 * backup, the start position of its parent (backend/access/transam/xlogbackup.c). Pure.
 */
import type { WalPoint } from '../../wal/history.ts';
import { parseLsn } from '../../system/lsn.ts';
import { damaged } from '../info.ts';

export const LABEL_FILE = 'backup_label';

export interface BackupLabel {
  start: WalPoint;
  /** The start of the backup on which this one builds; null for a full backup. */
  from: WalPoint | null;
}

/** Throws PgorbitError `backup-damaged` with `where` in its message. */
export function parseLabel(text: string, where: string): BackupLabel {
  const find = (pattern: RegExp): string | null => pattern.exec(text)?.[1] ?? null;
  const point = (lsn: string | null, timeline: string | null, what: string): WalPoint | null => {
    if (lsn === null && timeline === null) return null;
    if (lsn === null || timeline === null)
      throw damaged(`${where} is damaged: it does not say ${what} in full`);
    return { timeline: Number(timeline), lsn: parseLsn(lsn) };
  };
  const start = point(
    find(/^START WAL LOCATION: ([0-9A-F]+\/[0-9A-F]+) /m),
    find(/^START TIMELINE: (\d+)$/m),
    'where the backup begins',
  );
  if (start === null) throw damaged(`${where} is damaged: it does not say where the backup begins`);
  return {
    start,
    from: point(
      find(/^INCREMENTAL FROM LSN: ([0-9A-F]+\/[0-9A-F]+)$/m),
      find(/^INCREMENTAL FROM TLI: (\d+)$/m),
      'what it builds on',
    ),
  };
}

/**
 * The label for a data directory that is combined from an incremental backup and the backups on
 * which it builds. A server refuses to start with the label of an incremental backup.
 */
export function wholeLabel(text: string): string {
  return text.replaceAll(/^INCREMENTAL FROM (LSN|TLI): .*\n/gm, '');
}
