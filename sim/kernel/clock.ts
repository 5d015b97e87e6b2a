/**
 * The virtual clock: a queue of events, sorted by time. Events at the same time are processed in
 * the order in which they were added.
 */

/**
 * The process that receives an event, unless the event concerns the whole world. The process may be
 * dead or frozen.
 */
interface Recipient {
  deliver(run: () => void): void;
}

interface Entry {
  at: number;
  run: () => void;
  to: Recipient | null;
  next: Entry | null;
}

/** The number of lists in the calendar queue, one per millisecond. It must be a power of two. */
const LAP_MS = 2_048;

const SETTLED = Promise.resolve();

export class Clock {
  /** The virtual time in milliseconds. */
  now = 0;
  /** The error that ends the simulation, even if the code in which it occurred has caught it. */
  failure: Error | null = null;
  /** Whether the last event may have resumed asynchronous functions. */
  resumed = false;
  /**
   * A calendar queue: an event is stored in the list whose index is its time in milliseconds modulo
   * LAP_MS. Each list is sorted by time.
   */
  readonly #lists = Array.from({ length: LAP_MS }, (): Entry | null => null);

  after(ms: number, run: () => void, to: Recipient | null = null): void {
    const at = ms > 0 ? this.now + ms : this.now;
    const index = at & (LAP_MS - 1);
    let previous: Entry | null = null;
    let next = this.#lists[index] ?? null;
    // A new entry comes after all entries with the same time.
    for (; next !== null && next.at <= at; next = next.next) previous = next;
    const entry = { at, run, to, next };
    if (previous === null) this.#lists[index] = entry;
    else previous.next = entry;
  }

  /** Processes events until the time `end`, or until `done` returns true. */
  run(end: number, done: (() => boolean) | null = null): Promise<void> {
    return new Promise((resolve, reject) => {
      const go = (): void => {
        try {
          this.resumed = false;
          while (!this.resumed) {
            if (this.failure !== null) throw this.failure;
            if (done?.() === true || !this.#turn(end)) return resolve();
          }
          settle();
        } catch (error) {
          reject(error as Error);
        }
      };
      // All resumed asynchronous functions must block again before the next event. Node runs a
      // nextTick() callback that was scheduled by a microtask only after all other microtasks.
      const settle = (): void => void SETTLED.then(goOn);
      const goOn = (): void => process.nextTick(go);
      settle();
    });
  }

  /** Processes the next event. @returns false if there is none until `end` */
  #turn(end: number): boolean {
    for (let ms = this.now | 0; ms <= end; ms += 1) {
      const index = ms & (LAP_MS - 1);
      const entry = this.#lists[index] ?? null;
      if (entry === null || entry.at >= ms + 1 || entry.at > end) continue;
      this.#lists[index] = entry.next;
      this.now = entry.at;
      if (entry.to === null) entry.run();
      else entry.to.deliver(entry.run);
      return true;
    }
    this.now = end;
    return false;
  }
}
