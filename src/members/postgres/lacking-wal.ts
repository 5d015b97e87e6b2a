/**
 * Finds out from a standby's log that its upstream no longer has the WAL that it needs. PostgreSQL
 * only asks again and again, and a standby that is not consistent yet can't even be queried.
 */
import { removedSegment } from '../../engine/explain.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { walGone } from '../../wal/receive.ts';
import type { Machine } from '../machine.ts';

/** A finding holds this long. PostgreSQL's default for wal_retrieve_retry_interval is 5 s. */
const HOLDS_MS = 6_000;

export class LackingWal {
  readonly #machine: Pick<Machine, 'logSize' | 'readTail'>;
  readonly #file: string;
  #seen: { progress: string; size: number } | null = null;
  #found: { segment: string; at: number } | null = null;

  constructor(machine: Pick<Machine, 'logSize' | 'readTail'>, file: string) {
    this.#machine = machine;
    this.#file = file;
  }

  get isFound(): boolean {
    return this.#found !== null;
  }

  /**
   * Reads what was logged since the last call.
   * @param progress changes with the server process, its upstream and its position in the WAL
   */
  async look(upstream: string, progress: string, now: number): Promise<ErrorReport | null> {
    const seen = this.#seen;
    const size = await this.#machine.logSize(this.#file);
    this.#seen = { progress, size };
    if (seen?.progress !== progress) this.#found = null;
    else if (size > seen.size) {
      const segment = removedSegment(await this.#machine.readTail(this.#file, seen.size));
      if (segment !== null) this.#found = { segment, at: now };
    }
    if (this.#found !== null && now - this.#found.at > HOLDS_MS) this.#found = null;
    return this.#found && walGone(upstream, `the WAL segment ${this.#found.segment}`).toReport();
  }

  forget(): void {
    this.#seen = null;
    this.#found = null;
  }
}
