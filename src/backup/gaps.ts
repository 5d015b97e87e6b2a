/**
 * Lets a process learn of the gaps that its work finds in an archive, whatever that work is. The
 * process tells the archiving hosts, which would otherwise call the group restorable for an hour.
 */
import type { BackupInfo } from '../contract/backups.ts';

/** The archive that has a gap. */
export interface Gap extends Pick<BackupInfo, 'cluster' | 'group' | 'systemIdentifier'> {
  /** Set if the gap is a segment that exists, but is damaged. */
  segment?: string | undefined;
}

const listeners = new Set<(gap: Gap) => void>();

export function noteGap({ cluster, group, systemIdentifier, segment }: Gap): void {
  for (const listener of listeners) listener({ cluster, group, systemIdentifier, segment });
}

/** @returns the function that stops the calls */
export function onGap(listener: (gap: Gap) => void): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** Like onGap(), for one command or job: each gap is named once. */
export function onFirstGap(listener: (gap: Gap) => void): () => void {
  const named = new Set<string>();
  return onGap((gap) => {
    const key = JSON.stringify(gap);
    if (!named.has(key)) listener(gap);
    named.add(key);
  });
}
