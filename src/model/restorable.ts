/**
 * What a repository can restore of a group. `status`, `backup ls`, the metrics and the console all ask
 * here. Times are milliseconds since 1970. Pure.
 */
import type { BackupStatus } from './backups.ts';

/** Every moment in it can be restored. */
export interface RestorableRange {
  from: number;
  /** Null if it is not known how far the archive is behind. */
  until: number | null;
}

/** `restorable` says whether the present can be restored, once the WAL on its way has arrived. */
export type Restorability =
  /** `behind`: the range of a sharded cluster has stopped growing, although nothing has failed. */
  | { restorable: true; why: 'current' | 'behind'; range: RestorableRange }
  /** The range, if there is one, has ended. */
  | { restorable: false; why: 'not-archiving' | 'not-marking'; range: RestorableRange | null }
  /** `cut-off`: there are backups, but the WAL of none leads to the end of the archive. */
  | { restorable: false; why: 'no-archive' | 'no-backup' | 'gap' | 'cut-off'; range: null }
  /** `unconfirmed`: no mark of a sharded cluster is known to be in all its archives yet. */
  | { restorable: null; why: 'unreadable' | 'unread' | 'unconfirmed'; range: null };

interface Archive {
  gap: object | null;
  error: object | null;
}

export interface RepositoryFacts {
  archive: Archive & { lagMs: number | null };
  backups?: Pick<BackupStatus, 'last' | 'restorableFrom' | 'marks' | 'errors'> | undefined;
  /** Their archives in the same repository; null unless the group is a gtm. */
  datanodes: readonly Archive[] | null;
}

/** The archivers record how far they have come every 15 s, and may upload once a minute. */
const GROWS_MS = 120_000;

/** @param facts undefined for a group that is not archived */
export function restorability(facts: RepositoryFacts | undefined, now: number): Restorability {
  if (facts === undefined) return { restorable: false, why: 'no-archive', range: null };
  const { archive, backups, datanodes } = facts;
  const archives = [archive, ...(datanodes ?? [])];
  if (archives.some(({ gap }) => gap !== null))
    return { restorable: false, why: 'gap', range: null };
  if (backups?.errors.some(({ task }) => task === 'look'))
    return { restorable: null, why: 'unreadable', range: null };
  if (backups?.last === null) return { restorable: false, why: 'no-backup', range: null };
  if (backups?.restorableFrom === null) return { restorable: false, why: 'cut-off', range: null };
  const range = datanodes === null ? archivedRange(facts, now) : markedRange(facts);
  if (archives.some(({ error }) => error !== null))
    return { restorable: false, why: 'not-archiving', range };
  if (backups?.marks?.problem != null) return { restorable: false, why: 'not-marking', range };
  if (range === null)
    return { restorable: null, why: backups === undefined ? 'unread' : 'unconfirmed', range };
  const isBehind = datanodes !== null && now - range.until! > GROWS_MS;
  return { restorable: true, why: isBehind ? 'behind' : 'current', range };
}

function archivedRange({ archive, backups }: RepositoryFacts, now: number): RestorableRange | null {
  if (backups?.restorableFrom == null) return null;
  const from = Date.parse(backups.restorableFrom);
  return { from, until: archive.lagMs === null ? null : now - archive.lagMs };
}

/** It begins with a whole second, so that the time that is shown can be restored. */
function markedRange({ backups }: RepositoryFacts): RestorableRange | null {
  const { from: first, until: last } = backups?.marks ?? {};
  if (first == null || last == null) return null;
  const [from, until] = [Math.ceil(Date.parse(first) / 1000) * 1000, Date.parse(last)];
  return until < from ? null : { from, until };
}
