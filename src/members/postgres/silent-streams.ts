/**
 * Finds the replication connections that are silent, long before PostgreSQL ends them. Its timeouts
 * are long, because a standby that has lost its connection makes a new one only after it has replayed
 * all its WAL, and commits wait for that. Decisions need to know sooner.
 *
 * An idle upstream sends nothing for half of wal_receiver_timeout. So when it has been quiet for a
 * second, the agent pings its port, and the silence counts only while that gets no answer.
 */
import type { Machine } from '../machine.ts';
import type { Orders } from '../orders.ts';
import type { Observation } from './observe.ts';

/** After this time without a message, the upstream is pinged. */
export const PING_AFTER_MS = 1_000;
/** The shortest interval between two pings, and the time limit of one. */
const PING_EVERY_MS = 500;
const PING_TIMEOUT_MS = 2_000;
/** After these silences, a connection to the upstream or from a follower counts as interrupted. */
const UPSTREAM_MS = 3_000;
const FOLLOWER_MS = 5_000;

export class SilentStreams {
  readonly #ping: Machine['ping'];
  /** When the first of the pings was sent that have had no answer. */
  #unansweredSince: number | null = null;
  #pingedAt = -Infinity;
  /** When each of the followers' last replies was first seen. Their own times are of other clocks. */
  #replies = new Map<string, number>();

  constructor(ping: Machine['ping']) {
    this.#ping = ping;
  }

  /** Returns the observation without the interrupted connections. */
  apply(seen: Observation, { spec }: Pick<Orders, 'spec'>, now: number): Observation {
    const heardMs = this.#upstreamSilence(seen, now);
    const isInterrupted = heardMs !== null && heardMs >= UPSTREAM_MS;
    const repliesEachSecond = spec.settings['wal_receiver_status_interval'] === undefined;
    return {
      ...seen,
      streamingFrom: isInterrupted ? null : seen.streamingFrom,
      heardMs: isInterrupted ? null : heardMs,
      followers: repliesEachSecond ? this.#replying(seen.followers, now) : seen.followers,
    };
  }

  #upstreamSilence({ streamingFrom, heardMs }: Observation, now: number): number | null {
    if (streamingFrom === null || heardMs === null || heardMs < PING_AFTER_MS) {
      this.#unansweredSince = null;
      return heardMs;
    }
    if (now - this.#pingedAt >= PING_EVERY_MS) {
      this.#pingedAt = now;
      this.#unansweredSince ??= now;
      const colon = streamingFrom.lastIndexOf(':');
      const port = Number(streamingFrom.slice(colon + 1));
      this.#ping(streamingFrom.slice(0, colon), port, PING_TIMEOUT_MS, (failure) => {
        if (failure === null) this.#unansweredSince = null;
      });
    }
    return Math.min(heardMs, PING_AFTER_MS + now - (this.#unansweredSince ?? now));
  }

  #replying(followers: Observation['followers'], now: number): Observation['followers'] {
    const earlier = this.#replies;
    this.#replies = new Map();
    return followers.filter(({ name, repliedAt }) => {
      // Other programs than members reply as seldom as they like.
      if (repliedAt == null || !/@\d+$/.test(name)) return true;
      const key = `${name} ${repliedAt}`;
      const since = earlier.get(key) ?? now;
      this.#replies.set(key, since);
      return now - since < FOLLOWER_MS;
    });
  }
}
