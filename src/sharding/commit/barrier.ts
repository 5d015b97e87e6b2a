/**
 * Makes the changes of a transaction visible on all datanodes at once: no snapshot is taken while a
 * transaction is committed on only some of them. For this, phases with commits alternate with
 * phases with snapshots. Within a phase, any number of commits or snapshots run at the same time.
 */
import { sleep } from '../../system/lifecycle.ts';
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
/** How often hold() looks for commits that wait. */
const LOOK_MS = 10;

/** The snapshots may contain only a part of a transaction, and have to be taken again. */
export class Late extends Error {
  /** They took too long, their session waited for a lock, or a commit was under way. */
  readonly reason: 'slow' | 'blocked' | 'unfinished';

  constructor(reason: Late['reason']) {
    super(reason);
    this.reason = reason;
  }
}

/** A place in a phase with snapshots. */
export interface Hold {
  /** @throws Late if commits have been let through */
  check(): void;
  leave(): void;
}

export class Barrier {
  /** With `consistency: eventual`, snapshots take no part, and may contain a part of a commit. */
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
   * @throws the errors of `work`, PgorbitError if the gtm cannot be reached, and Late for a
   * snapshot that took too long
   */
  run<T>(phase: Phase, work: () => Promise<T>): Promise<T> {
    return this.isOff ? work() : this.#run(phase, work);
  }

  /** Like run(), for a commit in two phases. It respects leases even if the barrier is off. */
  runDistributed(commit: () => Promise<void>): Promise<void> {
    return this.#run('commit', commit);
  }

  /**
   * Enters a phase with snapshots, and stays for as long as no commit waits. Commits are let
   * through after `limitMs`, or as soon as the session waits for a lock, which they may hold.
   * @throws PgorbitError if the gtm cannot be reached
   */
  async hold(limitMs: number, waitsForLock: () => Promise<boolean>): Promise<Hold> {
    const leavePhase = await this.#enter('snapshot');
    let ended: Late['reason'] | null = null;
    let limit: NodeJS.Timeout | undefined;
    const end = (reason: Late['reason']): void => {
      ended ??= reason;
      clearTimeout(first);
      clearTimeout(limit);
      leavePhase();
    };
    const hasEnded = (): boolean => ended !== null;
    const watch = async (): Promise<void> => {
      for (; !hasEnded(); await sleep(LOOK_MS)) {
        const isWanted = this.#hasWaitingCommit || (await this.#lock?.isWanted()) === true;
        if (hasEnded()) return;
        if (isWanted) {
          limit ??= setTimeout(end, limitMs, 'slow');
          if (await waitsForLock()) end('blocked');
        } else if (!this.#hasWaitingCommit) {
          // Only snapshots wait, and nobody needs the phase to end.
          this.#running += this.#waiting.length;
          for (const { start } of this.#waiting.splice(0)) start();
        }
      }
    };
    const first = setTimeout(() => void watch(), LOOK_MS);
    return {
      check: () => {
        if (ended !== null || this.#lock?.isLost === true) throw new Late(ended ?? 'slow');
      },
      leave: () => end('slow'),
    };
  }

  /**
   * Returns the same object for as long as no other coordinator can begin to commit, and null
   * while one can.
   */
  lease(): object | null {
    return this.#lock === null ? this : this.#lock.lease();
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

  get #hasWaitingCommit(): boolean {
    return this.#waiting.some(({ phase }) => phase === 'commit');
  }

  async #run<T>(phase: Phase, work: () => Promise<T>): Promise<T> {
    const leave = await this.#enter(phase);
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      leave();
    }, HOLD_MS);
    try {
      const result = await work();
      if (phase === 'snapshot' && (isLate || this.#lock?.isLost === true)) throw new Late('slow');
      return result;
    } finally {
      clearTimeout(timer);
      leave();
    }
  }

  /** @returns a function that leaves the phase, and may be called more than once */
  async #enter(phase: Phase): Promise<() => void> {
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
    try {
      await this.#taken;
    } catch (error) {
      leave();
      throw error;
    }
    return leave;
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
