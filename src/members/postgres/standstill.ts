/**
 * Tells a server that hangs from one that is only busy. Pure. A server hangs if one of its processes
 * has work to do and does not run at all, although it does not wait for a processor. An idle server
 * has no such process, and on a slow disk the process wakes up whenever a block is done.
 */
import type { Stall } from '../../model/stall.ts';
import type { Activity } from '../../system/activity.ts';
import type { Observation } from './observe.ts';

/** A standstill is reported after this time. */
const REPORTED_MS = 3_000;
/** Of a longer time between two looks the rest does not count, because the observer did not run. */
const LOOK_AT_MOST_MS = 1_000;

/** Measures for how long something has not changed. */
export class Standstill {
  #mark: string | null = null;
  #at = 0;
  #forMs = 0;

  get forMs(): number {
    return this.#forMs;
  }

  /** @param mark changes with all progress; null if there is no sign of a standstill */
  note(mark: string | null, now: number): void {
    const lasts = mark !== null && mark === this.#mark;
    this.#forMs = lasts ? this.#forMs + Math.min(now - this.#at, LOOK_AT_MOST_MS) : 0;
    this.#mark = mark;
    this.#at = now;
  }

  as(cause: Stall['cause']): Stall | null {
    return this.#forMs < REPORTED_MS ? null : { cause, forMs: Math.round(this.#forMs) };
  }
}

/** What one look at a primary has found. */
export interface Signs {
  now: number;
  /** The process ID of the postmaster. */
  postmaster: number;
  /** The postmaster's `runs` before the last connection that the kernel has accepted for it. */
  calledAfter: number | null;
  /** The server's newest answer; null if it does not answer. */
  answer: Pick<Observation, 'flushed' | 'waiter'> | null;
  /** Whether the server refuses connections because it has not finished its recovery. */
  recovers?: boolean;
  activityOf: (pid: number) => Activity | null;
  blockedChildOf: (pid: number) => number | null;
}

/** Follows the signs of one postmaster and its processes. */
export class StallJudge {
  readonly #postmaster = new Standstill();
  readonly #disk = new Standstill();
  readonly #recovery = new Standstill();
  #postmasterCause: Stall['cause'] = 'postmaster';
  /** The process whose wait is measured. */
  #waiter: number | null = null;
  #flushed: string | null = null;
  /** Whether the wait holds up commits, or the server does not answer at all. */
  #confirmed = false;

  get stall(): Stall | null {
    const recovery = this.#recovery.as('postmaster');
    return (
      this.#postmaster.as(this.#postmasterCause) ??
      (this.#confirmed ? this.#disk.as('disk') : null) ??
      (recovery && { ...recovery, recovering: true })
    );
  }

  /** Whether a standstill has begun, however short. */
  get suspects(): boolean {
    return this.#postmaster.forMs + this.#disk.forMs > 0;
  }

  /**
   * How long a process has waited for a disk while none waits for the WAL, in milliseconds. Only a
   * commit can show whether the WAL is affected.
   */
  get unconfirmedMs(): number {
    return this.#confirmed ? 0 : this.#disk.forMs;
  }

  look(signs: Signs): void {
    this.#recovery.note(signs.recovers === true ? 'recovery' : null, signs.now);
    this.#postmaster.note(this.#markOfPostmaster(signs), signs.now);
    this.#disk.note(this.#markOfDisk(signs), signs.now);
  }

  #markOfPostmaster({ postmaster, calledAfter, activityOf }: Signs): string | null {
    const activity = activityOf(postmaster);
    if (activity === null || activity.state === 'running') return null;
    this.#postmasterCause = activity.state === 'blocked' ? 'disk' : 'postmaster';
    // A postmaster may sleep for a minute, but a connection has to wake it.
    return activity.state === 'sleeping' && calledAfter !== activity.runs
      ? null
      : String(activity.runs);
  }

  #markOfDisk({ postmaster, answer, activityOf, blockedChildOf }: Signs): string | null {
    const moved = answer !== null && answer.flushed !== this.#flushed;
    if (answer !== null) this.#flushed = answer.flushed;
    this.#confirmed = answer === null || answer.waiter?.forWal === true;
    let activity = this.#waiter === null || moved ? null : activityOf(this.#waiter);
    if (activity?.state !== 'blocked') {
      this.#waiter = answer === null ? blockedChildOf(postmaster) : (answer.waiter?.pid ?? null);
      activity = this.#waiter === null ? null : activityOf(this.#waiter);
    }
    // A process that waits for the lock of the WAL sleeps.
    const waits = activity?.state === 'blocked' || answer?.waiter?.forWal === true;
    return activity === null || activity.state === 'running' || !waits
      ? null
      : `${this.#waiter} ${activity.runs} ${this.#flushed}`;
  }
}
