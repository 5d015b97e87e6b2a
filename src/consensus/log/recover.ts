/** Computes the state with which Raft starts from the contents of the log files. */
import { PgorbitError } from '../../system/errors.ts';
import type { Entry, Snapshot } from '../core/types.ts';
import { refuseNewer } from '../../contract/format.ts';
import { VERSIONS } from '../../contract/versions.ts';

export const LOG_VERSION = VERSIONS.raftLog;

/** A record in a segment. An entry replaces the one with the same index and all that follow it. */
export type LogRecord =
  | { kind: 'segment'; v: number; number: number }
  | { kind: 'save'; entries: Entry[]; commit: number }
  /** The log continues after `index`, because a snapshot was received. */
  | { kind: 'reset'; index: number };

export interface Recovered {
  entries: Entry[];
  commit: number;
}

const corrupt = (what: string): PgorbitError =>
  new PgorbitError('state-corrupt', `the consensus log is damaged: ${what}`);

/** Adds the records of one segment to the result of the earlier segments. */
export function replay(into: Recovered, records: LogRecord[], file: string): void {
  for (const record of records) {
    switch (record.kind) {
      case 'segment':
        refuseNewer(file, record.v, LOG_VERSION);
        if (record.v !== LOG_VERSION)
          throw corrupt(
            `${file} has version ${record.v}, but this pgorbit reads version ${LOG_VERSION}`,
          );
        break;
      case 'reset':
        into.entries = [];
        into.commit = Math.max(into.commit, record.index);
        break;
      case 'save':
        for (const entry of record.entries) append(into.entries, entry, file);
        into.commit = Math.max(into.commit, record.commit);
    }
  }
}

function append(entries: Entry[], entry: Entry, file: string): void {
  const first = entries[0];
  if (first !== undefined) {
    const keep = Math.max(0, entry.index - first.index);
    if (keep > entries.length)
      throw corrupt(`in ${file}, entry ${entry.index} follows entry ${entries.at(-1)!.index}`);
    entries.length = keep;
  }
  entries.push(entry);
}

/**
 * The entries after the snapshot. If the log does not contain the last entry of the snapshot, the
 * log is outdated: the agent crashed after it had stored a snapshot from the leader and before it
 * had reset the log. In this case all entries are dropped (`reset`).
 */
export function joinSnapshot(
  { entries, commit }: Recovered,
  snapshot: Snapshot,
): Recovered & { reset: boolean } {
  const first = entries[0];
  const floor = Math.max(commit, snapshot.index);
  if (first === undefined) return { entries, commit: floor, reset: false };
  if (first.index === snapshot.index + 1) return { entries, commit: floor, reset: false };
  if (first.index > snapshot.index + 1) {
    throw corrupt(
      `the newest snapshot ends at entry ${snapshot.index}, but the log begins at entry ${first.index}`,
    );
  }
  const reset = entries[snapshot.index - first.index]?.term !== snapshot.term;
  return {
    entries: reset ? [] : entries.slice(snapshot.index + 1 - first.index),
    commit: reset ? snapshot.index : floor,
    reset,
  };
}
