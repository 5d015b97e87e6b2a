import type { EventKind } from './event-kinds.ts';

/** One thing that a change of the manifest has added, removed or altered. It has no secret. */
export interface Difference {
  op: '+' | '-' | '~';
  /** Such as `group`, `member` or `role`. */
  kind: string;
  name: string;
  group: string | null;
  /** A key of the manifest or a setting; null if the whole object comes or goes. */
  field: string | null;
  before: string | null;
  after: string | null;
  detail: string | null;
}

/** An event of the cluster. `pgorbit events` merges the events of all agents. */
export interface OrbitEvent {
  /**
   * The time according to the host's clock (ISO 8601 with ms). It is only for display: no decision
   * depends on it.
   */
  time: string;
  /** A number that increases within one agent, so that a client can request later events. */
  sequence: number;
  host: string;
  group: string | null;
  member: string | null;
  level: 'info' | 'warning' | 'error';
  /** A stable identifier for scripts: `member-joined`, `primary-lost`, `promoted`, … */
  kind: EventKind;
  message: string;
  /** The operation to which the event belongs, or null. */
  operation: string | null;
  /** Present if the event stands for several occurrences since it was last written. */
  count?: number;
  /** Who has asked for it, if somebody has. The log adds this to the message. */
  by?: string;
  /** Present if every agent keeps the event. The copies have the same `id` and `time`. */
  id?: string;
  changes?: Difference[];
}

/** An event without the fields that the agent adds. */
export type EventDraft = Pick<OrbitEvent, 'level' | 'kind' | 'message'> &
  Partial<Pick<OrbitEvent, 'group' | 'member' | 'operation' | 'count' | 'changes'>> & {
    by?: string | null | undefined;
    /** The message itself says who has asked. */
    saysWho?: true;
  };

/** An event from the cluster's state, of which every agent keeps a copy. */
export type SharedEvent = EventDraft & { id: string; time: string };

/** Leaves out the copies of events whose ids are in `seen`, to which it adds the others. */
export const withoutCopies = (events: OrbitEvent[], seen = new Set<string>()): OrbitEvent[] =>
  events.filter(({ id }) => id === undefined || (!seen.has(id) && seen.add(id)));

/** An agent answers with at most so many events. */
export const EVENTS_AT_ONCE = 1000;

/** Clocks that differ by no more than this count as agreeing. */
export const CLOCK_TOLERANCE_MS = 10_000;

/**
 * When each event has probably happened. That is its `time`, unless this lies in the future, or before
 * that of the host's previous event. It is then corrected by the present error of the host's clock.
 * If that does not explain it, it gets the time of the previous event. Pure.
 * @param events those of each host in the order in which it has logged them
 * @param aheadMs how far the clock of a host is ahead of `now`
 */
export function probableTimes(
  events: readonly OrbitEvent[],
  now: number,
  aheadMs: (host: string) => number = () => 0,
): { event: OrbitEvent; at: number }[] {
  const latest = new Map<string, number>();
  return events.map((event) => {
    const before = latest.get(event.host) ?? 0;
    // A shared event has the time of the agent that has made it, and may be copied much later.
    const isOwn = event.id === undefined;
    const logged = Date.parse(event.time);
    const at =
      [logged, logged - aheadMs(event.host)].find(
        (one) => one <= now + CLOCK_TOLERANCE_MS && (!isOwn || one >= before - CLOCK_TOLERANCE_MS),
      ) ?? before;
    if (!isOwn) return { event, at };
    latest.set(event.host, Math.max(at, before));
    return { event, at: Math.max(at, before) };
  });
}
