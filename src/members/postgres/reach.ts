/**
 * Checks whether a member's upstream can be reached. A member that does not stream only because of
 * the network is not reinitialized.
 */
import type { Machine } from '../machine.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { subjectOf } from '../../model/compat.ts';
import type { Endpoint } from '../../model/record.ts';

/** The interval between two connection attempts, and the time limit of an attempt. */
const EVERY_MS = 1_000;
const ANSWER_MS = 1_000;

export class Reach {
  #of = '';
  /** Aborts the current attempt. */
  #end: (() => void) | null = null;
  #failure: string | null = null;
  #nextAt = 0;
  #tried = false;
  readonly #knock: Machine['knock'];

  constructor(knock: Machine['knock']) {
    this.#knock = knock;
  }

  /** Whether the last attempt has succeeded; null until one has ended. */
  get reached(): boolean | null {
    return this.#tried ? this.#failure === null : null;
  }

  /**
   * Returns the result of the last attempt, and starts the next one in the background when it is
   * due.
   * @param now the time of a monotonic clock, in ms
   */
  look({ member, address, port }: Endpoint, now: number): ErrorReport | null {
    const of = `${address}:${port}`;
    if (of !== this.#of) {
      this.stop();
      this.#of = of;
    }
    if (this.#end === null && now >= this.#nextAt) {
      this.#nextAt = now + EVERY_MS;
      this.#end = this.#knock(address, port, ANSWER_MS, (failure) => {
        this.#end = null;
        this.#failure = failure;
        this.#tried = true;
      });
    }
    if (this.#failure === null) return null;
    // A refusal is an answer of the other host, so the network works.
    const [message, advice] = this.#failure.includes('ECONNREFUSED')
      ? [`${member} does not listen at ${of}`, `it follows ${member} when that runs again`]
      : [
          `${member} at ${of} can't be reached (${this.#failure})`,
          'look at that host, and at the network between the two',
        ];
    return {
      code: 'host-unreachable',
      message,
      subject: member,
      hint: `its data are kept as they are; ${advice}`,
    };
  }

  /** Aborts the current attempt, and forgets the last result. */
  stop(): void {
    this.#end?.();
    this.#end = null;
    this.#of = '';
    this.#failure = null;
    this.#nextAt = 0;
    this.#tried = false;
  }
}

/** The member that an error of look() is about; undefined for any other error. */
export const unreachedIn = (error: ErrorReport): string | undefined =>
  error.code === 'host-unreachable' ? subjectOf(error) : undefined;
