/**
 * Tracks whether this agent is the leader. `self` is true only during the mandate, the time in
 * which no other leader can be elected. The clock is checked on every call. A process that was
 * frozen for longer than its mandate therefore never considers itself the leader, even before its
 * first timer or message after waking up.
 */
import type { Leadership } from './store.ts';
import type { Clock } from '../system/clock.ts';
import type { RaftStatus } from './core/raft.ts';

export interface LeadershipSource {
  status(): Pick<RaftStatus, 'id' | 'role' | 'term' | 'leader'>;
  mandateEnd(): number;
}

export class LeadershipWatch {
  readonly #source: LeadershipSource;
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  readonly #listeners = new Set<(leadership: Leadership) => void>();
  #told: Leadership;
  #timer: { at: number; cancel: () => void } | null = null;
  #stopped = false;

  constructor(source: LeadershipSource, clock: Clock, onError: (error: unknown) => void) {
    this.#source = source;
    this.#clock = clock;
    this.#onError = onError;
    this.#told = { leader: null, self: false, term: source.status().term };
  }

  now(): Leadership {
    this.refresh();
    return { ...this.#told };
  }

  onChange(listener: (leadership: Leadership) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }

  /**
   * Recomputes the leadership and informs the listeners of changes. If this node has lost its
   * leadership, they learn that first.
   */
  refresh(): void {
    const status = this.#source.status();
    const mandateEnd = this.#source.mandateEnd();
    const self = !this.#stopped && this.#clock.now() < mandateEnd;
    const leader = self ? status.id : status.role === 'leader' ? null : status.leader;
    if (self) this.#wakeAt(mandateEnd);
    const next: Leadership = { leader, self, term: status.term };
    const { leader: before, self: was, term } = this.#told;
    if (leader === before && self === was && status.term === term) return;
    // Leadership in another term is a new leadership. Listeners see the end of the old one first.
    if (was && self && status.term !== term) this.#tell({ leader: null, self: false, term });
    this.#tell(next);
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.refresh();
  }

  #tell(leadership: Leadership): void {
    this.#told = leadership;
    for (const listener of this.#listeners) {
      try {
        listener({ ...leadership });
      } catch (error) {
        this.#onError(error);
      }
    }
  }

  /**
   * Informs the listeners exactly when the mandate ends. If the mandate is renewed in time, the timer
   * is replaced and never fires.
   */
  #wakeAt(mandateEnd: number): void {
    if (this.#timer?.at === mandateEnd || this.#stopped) return;
    this.#timer?.cancel();
    const cancel = this.#clock.after(Math.max(1, mandateEnd - this.#clock.now()), () => {
      this.#timer = null;
      this.refresh();
    });
    this.#timer = { at: mandateEnd, cancel };
  }
}
