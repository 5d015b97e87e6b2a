import { setMaxListeners } from 'node:events';
import { CLOCK, type Clock } from './clock.ts';

/**
 * Manages loops, timers and background promises, so that everything that was started can be
 * stopped. `stop()` returns when the last of them has ended.
 */
export class Lifecycle {
  readonly #controller = new AbortController();
  readonly #running = new Set<Promise<void>>();
  readonly #onError: (error: unknown, what: string) => void;

  /**
   * @param onError is called for errors in the background, and decides whether to log them or to
   * exit.
   */
  constructor(onError: (error: unknown, what: string) => void) {
    this.#onError = onError;
    // Every loop adds a listener, so more than ten listeners are not a memory leak.
    setMaxListeners(0, this.#controller.signal);
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get stopping(): boolean {
    return this.#controller.signal.aborted;
  }

  /** Runs `work` in the background. `stop()` waits for it, and an error is passed to `onError`. */
  run(what: string, work: (signal: AbortSignal) => Promise<void>): void {
    if (this.stopping) return;
    const promise = work(this.signal)
      .catch((error: unknown) => {
        if (!this.stopping) this.#onError(error, what);
      })
      .finally(() => this.#running.delete(promise));
    this.#running.add(promise);
  }

  /**
   * Calls `work` repeatedly, with a pause of about `ms` after each call.
   * @param woken ends the pause when it rings. If `work` returns false, the pause lasts until then.
   */
  every(
    ms: number,
    what: string,
    work: () => Promise<unknown> | unknown,
    woken: Bell = new Bell(),
  ): void {
    this.run(what, async (signal) => {
      while (!signal.aborted) {
        let again: unknown = true;
        try {
          again = await work();
        } catch (error) {
          if (!signal.aborted) this.#onError(error, what);
        }
        await woken.wait(again === false ? Infinity : inStep(ms), signal);
      }
    });
  }

  async stop(): Promise<void> {
    this.#controller.abort();
    await Promise.allSettled(this.#running);
  }
}

const STEP_MS = 500;

/**
 * Rounds a wait of half a second or more so that it ends at a multiple of half a second on the
 * clock. Timers then fire together instead of each waking an idle process separately. The duration
 * changes by at most a quarter of a second.
 */
export function inStep(ms: number, now: number = performance.now()): number {
  return ms < STEP_MS ? ms : Math.round((now + ms) / STEP_MS) * STEP_MS - now;
}

/**
 * Resolves after `ms` (never if it is Infinity), or immediately when `signal` aborts. The caller
 * has to check the signal.
 */
export function sleep(ms: number, signal?: AbortSignal, clock: Clock = CLOCK): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    restThen(resolve, ms, signal, clock);
  });
}

/** Calls `done` once: after `ms`, when `signal` aborts, or when the returned function is called. */
function restThen(
  done: () => void,
  ms: number,
  signal: AbortSignal | undefined,
  clock: Clock,
): () => void {
  const end = (): void => {
    cancel();
    signal?.removeEventListener('abort', end);
    done();
  };
  const cancel = clock.after(ms, end);
  signal?.addEventListener('abort', end, { once: true });
  return end;
}

/**
 * A wakeup that is never lost, like a latch in PostgreSQL: `wait` returns immediately if `ring` was
 * called since the last `wait`.
 */
export class Bell {
  #rung = false;
  #waiter: (() => void) | undefined;
  readonly #clock: Clock;

  constructor(clock: Clock = CLOCK) {
    this.#clock = clock;
  }

  ring(): void {
    this.#rung = true;
    this.#waiter?.();
  }

  /** @param ms the maximum time to wait, or Infinity */
  async wait(ms: number, signal?: AbortSignal): Promise<void> {
    if (!this.#rung && !signal?.aborted) {
      await new Promise<void>((resolve) => {
        this.#waiter = restThen(
          () => {
            this.#waiter = undefined;
            resolve();
          },
          ms,
          signal,
          this.#clock,
        );
      });
    }
    this.#rung = false;
  }
}
