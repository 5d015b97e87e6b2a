/**
 * Chooses the next message for one target. They are sent in order, except that one which may be
 * refused for its content holds up no other. Pure.
 */
import type { Notification, NotifyFormat } from '../../model/notify.ts';
import { PAUSE_MS, type Failure } from './answers.ts';

/** The pause after a failure doubles up to the limit. */
const RETRY_MS = { first: 1_000, most: 30_000 };
/** After so many refusals of a message for an unknown cause, later ones are tried, too. */
const REFUSALS_BEFORE_PASSING = 2;
/** After so many more, once the receiver has accepted a later one, it is given up. */
const REFUSALS_AFTER_PASSING = 6;

interface Refused {
  count: number;
  /** The value of `count` when a later message was first accepted. */
  passedAt?: number;
}

export class DeliveryQueue {
  readonly #pauseMs: number;
  /** By the IDs of the messages that have been tried. */
  readonly #refused = new Map<string, Refused>();
  /** No message is sent before this time. */
  #quietUntil = -Infinity;
  /** The oldest message is not repeated before this time. */
  #retryAt = -Infinity;
  #retryMs = RETRY_MS.first;
  #lastAt = -Infinity;
  /** Whether the oldest message has just been refused, or passed, so that a later one may be repeated. */
  #mayPass = false;

  constructor(format: NotifyFormat) {
    this.#pauseMs = PAUSE_MS[format];
  }

  /**
   * @param waiting the oldest first; not empty
   * @returns the message, and the monotonic time at which it is due
   */
  next(waiting: readonly Notification[]): { notification: Notification; at: number } {
    for (const id of this.#refused.keys())
      if (!waiting.some((one) => one.id === id)) this.#refused.delete(id);
    const [oldest, ...later] = waiting as [Notification, ...Notification[]];
    const countOf = ({ id }: Notification): number => this.#refused.get(id)?.count ?? 0;
    const untried = later.find(({ id }) => !this.#refused.has(id));
    const other =
      untried ?? (this.#mayPass ? later.sort((a, b) => countOf(a) - countOf(b))[0] : undefined);
    const at = Math.max(this.#quietUntil, this.#lastAt + this.#pauseMs);
    return other !== undefined && countOf(oldest) >= REFUSALS_BEFORE_PASSING
      ? { notification: other, at }
      : { notification: oldest, at: Math.max(at, this.#retryAt) };
  }

  /**
   * Takes the result of an attempt.
   * @param waiting as it was given to next()
   * @returns whether the message is done with: accepted, or given up
   */
  note(
    { id }: Notification,
    waiting: readonly Notification[],
    failure: Failure | null,
    now: number,
  ): boolean {
    const place = waiting.findIndex((one) => one.id === id);
    const refused = this.#refused.get(id) ?? { count: 0 };
    if (failure?.cause === 'unknown') refused.count += 1;
    this.#refused.set(id, refused);
    for (const earlier of failure === null ? waiting.slice(0, place) : []) {
      const passed = this.#refused.get(earlier.id);
      if (passed !== undefined) passed.passedAt ??= passed.count;
    }
    const isDone =
      failure === null ||
      failure.cause === 'message' ||
      refused.count >= (refused.passedAt ?? Infinity) + REFUSALS_AFTER_PASSING;
    this.#lastAt = now;
    this.#quietUntil = now + (failure?.waitMs ?? 0);
    this.#mayPass = place === 0 ? failure?.cause === 'unknown' : isDone;
    if (place === 0) {
      this.#retryAt = isDone ? -Infinity : now + this.#retryMs;
      this.#retryMs = isDone ? RETRY_MS.first : Math.min(2 * this.#retryMs, RETRY_MS.most);
    }
    return isDone;
  }

  /** Ends the wait after a failure, because its cause may have been removed. */
  resume(): void {
    this.#quietUntil = this.#retryAt = -Infinity;
  }
}
