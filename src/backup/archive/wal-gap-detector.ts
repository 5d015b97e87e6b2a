/**
 * Decides from the answers of the members whether the next WAL to archive is permanently lost. Pure
 * except for its clock.
 */
import type { SessionOptions } from './session.ts';
import type { WalPoint } from '../../wal/history.ts';

/** If all members lack the WAL, it counts as lost this long after it was first found missing. */
export const GONE_MS = 5_000;
/** The longer limit that applies while a member that may have the WAL does not answer. */
export const UNHEARD_MS = 600_000;

export class WalGapDetector {
  readonly #now: () => number;
  readonly #lacking = new Set<string>();
  #first: { due: WalPoint; at: number } | null = null;
  #triedBackup = false;

  /** @param now returns the time in milliseconds */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Whether any WAL is missing now. */
  get any(): boolean {
    return this.#first !== null;
  }

  /** Records that `member` has reported that it lacks the WAL that begins at `due`. */
  lacks(member: string, due: WalPoint): void {
    this.#first ??= { due, at: this.#now() };
    this.#lacking.add(member);
  }

  /**
   * Decides where the next session begins. Missing WAL is skipped only if none of `members`, the
   * possible sources, can provide it.
   */
  start(members: readonly string[]): NonNullable<SessionOptions['start']> {
    if (this.#first === null) return 'archive';
    const timeoutMs = members.every((member) => this.#lacking.has(member)) ? GONE_MS : UNHEARD_MS;
    if (this.#now() - this.#first.at < timeoutMs) return 'archive';
    // First try the end of the newest backup, whose restore needs no earlier archived WAL.
    const start = this.#triedBackup ? 'now' : 'backup';
    this.#triedBackup = true;
    return start;
  }

  /** Records that streaming has resumed at `from`. Returns the skipped range of WAL, or null. */
  found(from: WalPoint): { from: WalPoint; to: WalPoint } | null {
    const first = this.#first;
    this.#first = null;
    this.#lacking.clear();
    this.#triedBackup = false;
    return first === null || (from.timeline === first.due.timeline && from.lsn <= first.due.lsn)
      ? null
      : { from: first.due, to: from };
  }
}
