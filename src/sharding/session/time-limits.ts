/**
 * Enforces PostgreSQL's time limits for a whole session. Each server sees only a part of a statement,
 * and takes the session for idle while it works elsewhere. The datanodes therefore get no limits. The
 * gtm has to show the real settings, so it is kept from becoming idle instead.
 */
import type { Reason } from './interrupts.ts';

const ERRORS = {
  statement_timeout: { code: '57014', message: 'canceling statement due to statement timeout' },
  transaction_timeout: {
    code: '25P04',
    message: 'terminating connection due to transaction timeout',
  },
  idle_in_transaction_session_timeout: {
    code: '25P03',
    message: 'terminating connection due to idle-in-transaction timeout',
  },
  idle_session_timeout: {
    code: '57P05',
    message: 'terminating connection due to idle-session timeout',
  },
};

export type Limit = keyof typeof ERRORS;
export const LIMITS = Object.keys(ERRORS) as Limit[];

export interface Limited {
  /** performance.now() when the limit began to run; null if it does not run now. */
  since(limit: Limit): number | null;
  exceeded(limit: Limit, error: Reason): void;
  /** Restarts the gtm's timers for idle sessions. */
  keepAlive(): void;
}

/** How often the gtm hears from the session within the shortest limit for idle sessions. */
const SIGNS_OF_LIFE = 4;

export class TimeLimits {
  readonly #session: Limited;
  /** The limits that are set, each with the time at which it was turned on. */
  readonly #limits = new Map<Limit, { ms: number; from: number }>();
  #timer: NodeJS.Timeout | undefined;
  #keepingAlive: NodeJS.Timeout | undefined;

  constructor(session: Limited) {
    this.#session = session;
  }

  /** @param settings the limits in milliseconds. A missing one is off. */
  use(settings: Partial<Record<Limit, number>>): void {
    for (const limit of LIMITS) {
      const ms = settings[limit] ?? 0;
      const from = this.#limits.get(limit)?.from ?? performance.now();
      if (ms > 0) this.#limits.set(limit, { ms, from });
      else this.#limits.delete(limit);
    }
    clearTimeout(this.#timer);
    clearInterval(this.#keepingAlive);
    const idle = [...this.#limits].flatMap(([limit, { ms }]) =>
      limit.startsWith('idle') ? ms : [],
    );
    if (idle.length > 0) {
      this.#session.keepAlive();
      this.#keepingAlive = setInterval(
        () => this.#session.keepAlive(),
        Math.min(...idle) / SIGNS_OF_LIFE,
      );
    }
    this.update();
  }

  /** To be called whenever a limit may have begun to run. */
  update(): void {
    if (this.#limits.size === 0) return;
    clearTimeout(this.#timer);
    const now = performance.now();
    let next = Infinity;
    for (const [limit, { ms, from }] of this.#limits) {
      const end = Math.max(from, this.#session.since(limit) ?? Infinity) + ms;
      if (end <= now) this.#session.exceeded(limit, ERRORS[limit]);
      else next = Math.min(next, end);
    }
    if (next < Infinity) this.#timer = setTimeout(() => this.update(), Math.ceil(next - now));
  }
}
