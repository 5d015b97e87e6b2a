/**
 * The log in memory, without the compacted part. Entries up to `stable` are durable, those up to
 * `committed` may be applied, those up to `applied` have been applied; applied <= committed <=
 * lastIndex. A violated invariant throws, so that the node stops.
 */
import { EMPTY_SNAPSHOT, type Entry, type Snapshot } from './types.ts';

/** Where a log ends. */
export interface Position {
  lastIndex: number;
  lastTerm: number;
}

/** Whether log `a` is at least as up-to-date as `b` (Raft paper, 5.4.1). */
export const atLeast = (a: Position, b: Position): boolean =>
  a.lastTerm > b.lastTerm || (a.lastTerm === b.lastTerm && a.lastIndex >= b.lastIndex);

export class RaftLog {
  /** The newest snapshot. It is sent to followers that need entries which were compacted. */
  snapshot: Snapshot = EMPTY_SNAPSHOT;
  /** A snapshot that was received but is not stored and restored yet. */
  pendingSnapshot: Snapshot | null = null;
  committed: number;
  applied: number;
  stable: number;
  /** Index and term of the entry before the first one in memory. */
  #base: { index: number; term: number };
  #entries: Entry[];

  constructor(snapshot: Snapshot, entries: Entry[], commit: number) {
    this.snapshot = snapshot;
    this.#base = { index: snapshot.index, term: snapshot.term };
    this.#entries = entries.filter((entry) => entry.index > snapshot.index);
    this.#entries.forEach((entry, at) => {
      if (entry.index !== snapshot.index + 1 + at)
        throw new Error(`log has entry ${entry.index} where ${snapshot.index + 1 + at} belongs`);
    });
    this.committed = Math.min(Math.max(commit, snapshot.index), this.lastIndex);
    this.applied = snapshot.index;
    this.stable = this.lastIndex;
  }

  get firstIndex(): number {
    return this.#base.index + 1;
  }

  get lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.term(this.lastIndex)!;
  }

  /** The term of the entry at `index`; undefined if it was compacted or does not exist. */
  term(index: number): number | undefined {
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.#base.index - 1]?.term;
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** The entries from `from` to `to`, both included. */
  slice(from: number, to: number): Entry[] {
    return this.#entries.slice(
      Math.max(0, from - this.firstIndex),
      Math.max(0, to - this.#base.index),
    );
  }

  /**
   * The entries from `from` on, up to `maxBatch` characters of data. Returns at least one entry if
   * there is any.
   */
  batch(from: number, maxBatch: number): Entry[] {
    const batch: Entry[] = [];
    let size = 0;
    for (let at = from - this.firstIndex; at < this.#entries.length; at += 1) {
      const entry = this.#entries[at]!;
      size += entry.data.length;
      if (batch.length > 0 && size > maxBatch) break;
      batch.push(entry);
    }
    return batch;
  }

  /**
   * Appends entries of the leader that follow `prevIndex`, and replaces conflicting ones. Returns
   * the last index known to match the leader's log.
   */
  merge(prevIndex: number, entries: Entry[]): number {
    const fresh = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (fresh !== -1) {
      const from = entries[fresh]!.index;
      if (from <= this.committed)
        throw new Error(
          `entry ${from} conflicts with a committed one (committed up to ${this.committed})`,
        );
      this.#entries.length = from - this.firstIndex;
      this.#entries.push(...entries.slice(fresh));
      this.stable = Math.min(this.stable, from - 1);
    }
    return prevIndex + entries.length;
  }

  append(entry: Entry): void {
    if (entry.index !== this.lastIndex + 1)
      throw new Error(`entry ${entry.index} appended after ${this.lastIndex}`);
    this.#entries.push(entry);
  }

  /**
   * The last entry up to `index` whose term is at most `term`, or unknown. Two logs that conflict
   * at `index` can't agree after this entry, so the search for a match can skip a whole term at
   * once.
   */
  lastAtOrBelowTerm(index: number, term: number): number {
    let at = index;
    for (let found = this.term(at); found !== undefined && found > term; found = this.term(at))
      at -= 1;
    return at;
  }

  commitTo(index: number): boolean {
    if (index <= this.committed) return false;
    if (index > this.lastIndex)
      throw new Error(
        `entry ${index} is committed, but the log ends at ${this.lastIndex}: it has lost entries`,
      );
    this.committed = index;
    return true;
  }

  /** Replaces the log by a snapshot from the leader. */
  restore(snapshot: Snapshot): void {
    this.pendingSnapshot = snapshot;
    this.snapshot = snapshot;
    this.#base = { index: snapshot.index, term: snapshot.term };
    this.#entries = [];
    this.committed = snapshot.index;
    this.stable = snapshot.index;
  }

  /**
   * Stores a snapshot that this node has created, and removes the entries before it except for the
   * last `keep`.
   */
  compact(snapshot: Snapshot, keep: number): void {
    this.snapshot = snapshot;
    const upTo = Math.min(snapshot.index - keep, this.stable);
    const term = this.term(upTo);
    if (upTo <= this.#base.index || term === undefined) return;
    this.#entries = this.#entries.slice(upTo - this.#base.index);
    this.#base = { index: upTo, term };
  }
}
