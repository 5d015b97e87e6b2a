/** Whether the present of a group can be restored. The status, the console and the metrics all ask here. */
import type { BackupStatus } from './backups.ts';

export type Restorability =
  /** Every moment since `from`, which is ISO 8601. */
  | { restorable: true; from: string }
  /** `cut-off`: there are backups, but the WAL of none leads to the end of the archive. */
  | { restorable: false; why: 'no-archive' | 'no-backup' | 'gap' | 'cut-off' | 'not-archiving' }
  /** The repository can't be read, or has not been read yet. */
  | { restorable: null; why: 'unreadable' | 'unread' };

/**
 * Pure.
 * @param archives those of the group, and of its datanodes; null for one that is not archived
 */
export function restorability(
  archives: readonly ({ gap: object | null; error: object | null } | null)[],
  backups: Pick<BackupStatus, 'last' | 'restorableFrom' | 'marks' | 'errors'> | undefined,
): Restorability {
  if (archives.includes(null)) return { restorable: false, why: 'no-archive' };
  if (archives.some((one) => one!.gap !== null)) return { restorable: false, why: 'gap' };
  const isFailing = archives.some((one) => one!.error !== null);
  if (backups?.errors.some(({ task }) => task === 'look'))
    return { restorable: null, why: 'unreadable' };
  if (backups?.last === null) return { restorable: false, why: 'no-backup' };
  if (backups?.restorableFrom === null) return { restorable: false, why: 'cut-off' };
  if (isFailing) return { restorable: false, why: 'not-archiving' };
  if (backups === undefined) return { restorable: null, why: 'unread' };
  return { restorable: true, from: backups.marks?.from ?? backups.restorableFrom! };
}
