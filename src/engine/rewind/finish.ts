/**
 * Creates the backup label and the control file that make a rewound data directory start with
 * recovery.
 */
import { type Lsn, formatLsn, segmentName } from '../../system/lsn.ts';
import { setInRecovery } from '../control.ts';
import type { StartPoint } from './walk.ts';

/**
 * The text of backup_label as pg_rewind writes it (createBackupLabel). Replay starts at the redo
 * point.
 */
export function backupLabel(start: StartPoint, segmentSize: number, now: Date): string {
  return [
    `START WAL LOCATION: ${formatLsn(start.redo)} (file ${segmentName(start.timeline, start.redo, segmentSize)})`,
    `CHECKPOINT LOCATION: ${formatLsn(start.checkpoint)}`,
    'BACKUP METHOD: pg_rewind',
    'BACKUP FROM: standby',
    `START TIME: ${now.toISOString().slice(0, 19).replace('T', ' ')} UTC`,
    '',
  ].join('\n');
}

/** Builds the target's pg_control from the source's (like perform_rewind, update_controlfile). */
export function rewoundControl(
  source: Buffer,
  end: { timeline: number; lsn: Lsn },
  now: Date,
): Buffer {
  const bytes = Buffer.from(source);
  setInRecovery(bytes, end, now);
  return bytes;
}
