/**
 * Tells why a server gives no connection, and remembers the limits that a pool has run into and when
 * it may try again.
 */
import { PgorbitError } from '../../system/errors.ts';
import { UpstreamError } from '../../wire/client.ts';
import type { RouterLimit } from '../../model/spec.ts';
import { covers, keyOf, limitsFor, type Counted } from '../limits.ts';

export interface Refusal {
  /** Whether a connection counts against the limit, so that closing it makes room. */
  covers(connection: Counted): boolean;
  /** performance.now() before which no further connection is tried. */
  retryAt: number;
}

/** A refused login costs the server a process, and for a moment one of its reserved connections. */
export const RETRY_FULL_MS = 400;
/** For this long after the last attempt was due, connections are opened one at a time. */
const REMEMBER_MS = 2_000;
const SERVER = 'server';

/** too_many_connections in "PostgreSQL Error Codes": the limit of the server, a role or a database. */
export const isFull = (error: unknown): error is UpstreamError =>
  error instanceof UpstreamError && error.state === '53300';

/** Whether the database's own privileges or connection limit have refused a login. */
export const isOfDatabase = (error: unknown): boolean =>
  error instanceof UpstreamError && error.error.others?.['R'] === 'CheckMyDatabase';

export class Refusals {
  /** The manifest's limits, with this worker's share of the connections. */
  configured: readonly RouterLimit[] = [];
  readonly #limits = new Map<string, Refusal>();
  /** The pool's connections, by keyOf() their role and their database. */
  readonly #counts = new Map<string, number>();

  /** Whether some limit holds only for a role or a database, so that others need not wait. */
  get arePartial(): boolean {
    return this.configured.length + this.#limits.size > Number(this.#limits.has(SERVER));
  }

  count({ user, database, isSuperuser }: Counted, change: 1 | -1): void {
    for (const key of [`role ${user}`, ...(isSuperuser ? [] : [`database ${database}`])]) {
      const count = (this.#counts.get(key) ?? 0) + change;
      if (count === 0) this.#counts.delete(key);
      else this.#counts.set(key, count);
    }
  }

  /** The manifest's limits that leave no room for `more` such connections. */
  reached(who: Counted, more = 1): readonly RouterLimit[] {
    if (this.configured.length === 0) return this.configured;
    return limitsFor(this.configured, who).filter(
      (one) => (this.#counts.get(keyOf(one)) ?? 0) + more > one.connections!,
    );
  }

  /** The message may be translated, so the name of the reporting function tells the limit. */
  note({ error }: UpstreamError, { user, database }: Counted, now: number): void {
    const routine = error.others?.['R'];
    const retryAt = now + RETRY_FULL_MS;
    if (routine === 'InitializeSessionUserId')
      this.#limits.set(`role ${user}`, { covers: (one) => one.user === user, retryAt });
    else if (routine === 'CheckMyDatabase')
      this.#limits.set(`database ${database}`, {
        covers: (one) => one.database === database,
        retryAt,
      });
    else this.holdOff(retryAt);
  }

  /** Takes the server for full until this time. */
  holdOff(retryAt: number): void {
    this.#limits.set(SERVER, { covers: () => true, retryAt });
  }

  /** The narrowest limit that such a connection has run into. */
  of(who: Counted): Refusal | undefined {
    const reached = this.reached(who);
    if (reached.length > 0)
      return { covers: (other) => reached.every((one) => covers(one, other)), retryAt: Infinity };
    const { user, database } = who;
    const limits = this.#limits;
    if (limits.size === 0) return undefined;
    return limits.get(`role ${user}`) ?? limits.get(`database ${database}`) ?? limits.get(SERVER);
  }

  expire(now: number): void {
    for (const [name, { retryAt }] of this.#limits)
      if (now - retryAt > REMEMBER_MS) this.#limits.delete(name);
  }
}

/** SQLSTATEs of a server that starts, stops or crashes ("PostgreSQL Error Codes"). */
const NOT_RUNNING = new Set(['57P01', '57P02', '57P03']);

export function isUnreachable(error: unknown): boolean {
  return (
    error instanceof PgorbitError &&
    (error.code === 'host-unreachable' ||
      error.code === 'timed-out' ||
      ('state' in error && NOT_RUNNING.has(String(error.state))))
  );
}
