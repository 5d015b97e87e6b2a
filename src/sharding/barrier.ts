/**
 * Makes the changes of a transaction visible on all datanodes at once: no snapshot is taken while a
 * transaction is committed on only some of them. For this, phases with commits alternate with
 * phases with snapshots. Within a phase, any number of commits or snapshots run at the same time.
 */
import type { Phase, SharedLock } from './shared-lock.ts';

/**
 * After this time, nothing more can join a phase, so that other coordinators get their turn. A
 * commit phase stays open this long even if it is empty, which saves the next commit a request to
 * the gtm.
 */
const PHASE_MS = 20;
/**
 * The time limit for a commit or snapshot within a phase. One that takes longer probably waits for
 * a datanode that is down, and the phase ends without it. Snapshots can detect such a commit
 * (snapshot.ts). A snapshot that took too long has to be taken again.
 */
const HOLD_MS = 250;
/** After this attempt, the time limit of a snapshot no longer grows. */
export const LAST_SLOW_ATTEMPT = 8;

/** The snapshot took too long, so it may contain only a part of a transaction. */
export class Late extends Error {}

export class Barrier {
  /** With `consistency: eventual`, nothing waits, and a query may see a part of a transaction. */
  readonly isOff: boolean;
  /** Held during each phase; null if no other coordinator serves the cluster. */
  #lock: SharedLock | null;
  #phase: Phase | null = null;
  #running = 0;
  /** Resolves when the lock for the phase has been taken. */
  #taken: Promise<void> | null = null;
  #isOver = false;
  #timer: NodeJS.Timeout | undefined;
  #waiting: { phase: Phase; start: () => void }[] = [];

  constructor(lock: SharedLock | null = null, isOff = false) {
    this.#lock = lock;
    this.isOff = isOff;
  }

  /**
   * Runs `work` in a phase of the given kind, and waits for such a phase if necessary.
   * @param attempt multiplies the time limit, so that a slow snapshot gets more time
   * @throws the errors of `work`, PgorbitError if the gtm cannot be reached, and Late for a
   * snapshot that took too long
   */
  async run<T>(phase: Phase, work: () => Promise<T>, attempt = 1): Promise<T> {
    if (this.isOff) return work();
    // Nothing joins the phase while others wait, so that neither commits nor snapshots starve.
    if (phase === this.#phase && this.#waiting.length === 0 && !this.#isOver) this.#running += 1;
    else if (this.#running === 0) this.#begin(phase, 1);
    else await new Promise<void>((start) => this.#waiting.push({ phase, start }));
    let holds = true;
    const leave = (): void => {
      if (!holds) return;
      holds = false;
      this.#running -= 1;
      this.#advance();
    };
    let timer: NodeJS.Timeout | undefined;
    try {
      await this.#taken;
      timer = setTimeout(leave, HOLD_MS * Math.min(attempt, LAST_SLOW_ATTEMPT));
      const result = await work();
      if (phase === 'snapshot' && (!holds || this.#lock?.isLost === true)) throw new Late();
      return result;
    } finally {
      clearTimeout(timer);
      leave();
    }
  }

  /** Takes this lock from the next phase on, unless the barrier has a lock already. */
  share(lock: SharedLock): void {
    if (this.#lock !== null) return;
    this.#lock = lock;
    this.#isOver = true;
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#lock?.close();
  }

  #begin(phase: Phase, count: number): void {
    this.#phase = phase;
    this.#running = count;
    this.#isOver = false;
    if (this.#lock === null) return;
    this.#taken = this.#lock.take(phase);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#isOver = true;
      this.#advance();
    }, PHASE_MS);
  }

  /** Begins the phase that the first waiter has requested, and admits all waiters of this kind. */
  #advance(): void {
    if (this.#running > 0 || this.#phase === null) return;
    const [first] = this.#waiting;
    if (first !== undefined) {
      const started = this.#waiting.filter(({ phase }) => phase === first.phase);
      this.#waiting = this.#waiting.filter(({ phase }) => phase !== first.phase);
      this.#begin(first.phase, started.length);
      for (const { start } of started) start();
    } else if (this.#isOver || this.#phase === 'snapshot' || this.#lock?.isLost === true) {
      this.#phase = null;
      this.#lock?.release();
    }
  }
}
