/**
 * Decides which events are written at once, and which are only counted because they repeat. Counted
 * events are written later as one, and always before a new event of their group, so that the last
 * event in the log describes the present state.
 */
import type { EventKind } from '../../system/event-kinds.ts';
import type { EventDraft } from '../../system/event.ts';

/** So many occurrences of an event are written at once. */
const WRITTEN = 3;
/** The time for which occurrences are counted. It doubles each time, up to the limit. */
const COUNT_MS = 10_000;
const COUNT_LIMIT_MS = 600_000;
/** A count is written early after this time without an occurrence. Retries come more often. */
const QUIET_MS = 15_000;
/** After this time without an occurrence, an event is new again. */
const FORGET_MS = 60_000;

interface Run {
  last: EventDraft;
  lastAt: number;
  occurrences: number;
  /** The number of occurrences that have not been written, and the time of the last written one. */
  held: number;
  writtenAt: number;
  countMs: number;
  /** Whether something new has happened to the same member since, so that a repetition is news. */
  overtaken: boolean;
}

/** Their messages describe one condition with figures that change. */
const WITH_FIGURES = new Set<EventKind>(['disk-full', 'disk-low']);
const WITH_NUMBERS = new Set<EventKind>(['server-crashed', 'volume-space']);

/** An error is the same if only numbers differ, such as a process ID, an LSN or a random name. */
const keyOf = ({ group, member, level, kind, operation, message, by }: EventDraft): string =>
  JSON.stringify([
    [group, member, level, kind, operation, by],
    WITH_FIGURES.has(kind)
      ? ''
      : level === 'error' || WITH_NUMBERS.has(kind)
        ? message.replaceAll(/\b(?:[\dA-F]+\/[\dA-F]+|\d+|[\da-f]{8,})\b/g, '0')
        : message,
  ]);

export class Repeats {
  /** In the order of their last occurrences. */
  readonly #runs = new Map<string, Run>();

  /**
   * @param now a monotonic time, in milliseconds
   * @returns the events to write now
   */
  take(event: EventDraft, now: number): EventDraft[] {
    const due = this.due(now);
    const key = keyOf(event);
    const before = this.#runs.get(key) ?? {
      occurrences: 0,
      held: 0,
      writtenAt: now,
      countMs: COUNT_MS,
      overtaken: false,
    };
    const run: Run = {
      ...before,
      last: event,
      lastAt: now,
      occurrences: before.occurrences + 1,
      held: before.held + 1,
      overtaken: false,
    };
    const isNew = run.occurrences <= WRITTEN;
    this.#runs.delete(key);
    if (isNew)
      for (const other of this.#ofGroup(event))
        other.overtaken ||= (other.last.member ?? null) === (event.member ?? null);
    this.#runs.set(key, run);
    return isNew || before.overtaken ? [...due, ...release(this.#ofGroup(event), now)] : due;
  }

  /** The counts whose time is over. */
  due(now: number): EventDraft[] {
    const events: EventDraft[] = [];
    for (const [key, run] of this.#runs) {
      const isOver = now - run.writtenAt >= run.countMs;
      if (run.held > 0 && (isOver || now - run.lastAt >= QUIET_MS)) {
        const group = this.#ofGroup(run.last);
        for (const one of group)
          if (isOver && one.held > 0) one.countMs = Math.min(COUNT_LIMIT_MS, 2 * one.countMs);
        events.push(...release(group, now));
      }
      if (now - run.lastAt >= FORGET_MS) this.#runs.delete(key);
    }
    return events;
  }

  /** All counts, because the agent stops. */
  all(now: number): EventDraft[] {
    return release([...this.#runs.values()], now);
  }

  #ofGroup({ group = null }: EventDraft): Run[] {
    return [...this.#runs.values()].filter(({ last }) => (last.group ?? null) === group);
  }
}

function release(runs: readonly Run[], now: number): EventDraft[] {
  return runs.flatMap((run) => {
    const { last, held: count } = run;
    if (count === 0) return [];
    const seconds = Math.ceil((run.lastAt - run.writtenAt) / 1000);
    run.held = 0;
    run.writtenAt = now;
    return count === 1
      ? last
      : { ...last, count, message: `${last.message} (${count} times in ${seconds} s)` };
  });
}
