/** Runs asynchronous work one piece at a time, in the order of the calls. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  /** Only the caller gets an error of `work`. The later work runs nevertheless. */
  run<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    return result;
  }

  /** Resolves when all work that has been queued so far has ended. */
  settled(): Promise<unknown> {
    return this.#last;
  }
}
