/** Follows the cluster for all streams together, and only while there is one. */
import { NO_LEADER, isSilence } from '../../common/rpc/silence.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import { mergeEvents } from '../../control/observe/events.ts';
import { readLocalStatus } from '../../control/observe/status.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Live } from '../../model/live.ts';
import { hasCode, toReport } from '../../system/errors.ts';
import { withoutCopies, type OrbitEvent } from '../../system/event.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { State, StreamMessages } from '../api/stream.ts';
import type { Serving } from './serving.ts';

/** Gets each message as the text of a server-sent event. */
type Listener = (text: string) => void;

/** The longest time between two states. */
const BEAT_MS = 900;
/** A leading agent answers within a second, and an election takes about as long. */
const LEADERLESS_MS = 3_000;
const ASK_MS = 2_500;
const RETRY_MS = 500;
const LOCAL_EVERY_MS = 2_000;
const EVENTS_WAIT_MS = 20_000;
/** The number of events with which a stream begins. */
const LATEST = 200;

export const message = <K extends keyof StreamMessages>(kind: K, data: StreamMessages[K]): string =>
  `event: ${kind}\ndata: ${JSON.stringify(data)}\n\n`;

const liveOf = (status: StatusDocument): Live => ({
  status,
  changes: {},
  changing: {},
  outlook: {},
  measures: {},
});

export class Feed {
  readonly #serving: Serving;
  readonly #listeners = new Set<Listener>();
  /** Null while nobody listens. */
  #life: Lifecycle | null = null;
  /** Times are monotonic. */
  #last: { live: Live; at: number } | null = null;
  #heardAt = 0;
  #sentAt = 0;
  /** Aborted when this host's agent names another leading agent. */
  #leader = { host: null as string | null, changed: new AbortController() };
  #reason = NO_LEADER;
  #local: StatusDocument | null = null;
  #events: OrbitEvent[] = [];
  readonly #shared = new Set<string>();
  readonly #unasked = new Set<string>();

  constructor(serving: Serving) {
    this.#serving = serving;
  }

  /** @returns a function that ends the subscription */
  subscribe(listener: Listener): () => void {
    this.#listeners.add(listener);
    if (this.#life === null) this.#start();
    else listener(message('state', this.#state()));
    if (this.#events.length > 0) listener(message('events', this.#events));
    return () => {
      if (!this.#listeners.delete(listener) || this.#listeners.size > 0) return;
      void this.#life?.stop();
      this.#life = null;
      this.#leader.changed.abort();
    };
  }

  /** A call to a leading agent whose machine is lost would only end at its time limit. */
  stateChanged(): void {
    if (this.#serving.state().leader !== this.#leader.host) this.#leader.changed.abort();
  }

  #start(): void {
    const { log } = this.#serving;
    const life = new Lifecycle((err, what) => log.warn({ err, what }, 'the console has failed'));
    this.#life = life;
    this.#heardAt = performance.now();
    this.#sentAt = this.#heardAt;
    this.#local = null;
    this.#events = [];
    this.#shared.clear();
    life.run('following the leading agent', async (signal) => {
      while (!signal.aborted) {
        this.#leader = { host: this.#serving.state().leader, changed: new AbortController() };
        await this.#followLeader(this.#leader.host, this.#leader.changed.signal);
      }
    });
    life.run('repeating the state', async (signal) => {
      while (!signal.aborted) {
        if (performance.now() - this.#sentAt >= BEAT_MS) this.#sendState();
        await sleep(this.#sentAt + BEAT_MS - performance.now(), signal);
      }
    });
    const followed = new Set<string>();
    life.every(LOCAL_EVERY_MS, 'looking around', async () => {
      for (const { host } of this.#serving.state().agents) {
        if (followed.has(host)) continue;
        followed.add(host);
        life.run('following the events', (signal) =>
          this.#followEvents(host, signal).finally(() => {
            followed.delete(host);
            this.#unasked.delete(host);
          }),
        );
      }
      // Early, so that the first state without a leading agent is complete.
      if (performance.now() - this.#heardAt > LEADERLESS_MS / 2) await this.#lookHere(life.signal);
    });
  }

  #isLeaderless(): boolean {
    return performance.now() - this.#heardAt > LEADERLESS_MS;
  }

  #state(): State {
    const last = this.#last;
    return {
      live: last?.live ?? null,
      ageMs: last === null ? 0 : Math.round(performance.now() - last.at),
      now: Date.now(),
      leaderless: this.#isLeaderless() ? { reason: this.#reason, local: this.#local } : null,
      ...(this.#unasked.size > 0 && { unasked: [...this.#unasked].sort() }),
    };
  }

  #sendState(): void {
    this.#sentAt = performance.now();
    this.#send(message('state', this.#state()));
  }

  #send(text: string): void {
    for (const listener of this.#listeners) listener(text);
  }

  /** @param leader is asked until it fails to answer; then any agent is */
  async #followLeader(leader: string | null, signal: AbortSignal): Promise<void> {
    let asked = leader;
    let after: string | undefined;
    while (!signal.aborted) {
      try {
        const { live, cursor } = await nextLive(
          await this.#serving.cluster(),
          asked,
          after,
          signal,
        );
        if (signal.aborted) return;
        after = cursor;
        this.#heardAt = performance.now();
        this.#last = { live, at: this.#heardAt };
        this.#local = null;
        this.#reason = NO_LEADER;
        this.#sendState();
      } catch (error) {
        if (signal.aborted) return;
        after = undefined;
        asked = null;
        this.#reason = isSilence(error) ? NO_LEADER : toReport(error).message;
        await sleep(RETRY_MS, signal);
      }
    }
  }

  /** Finds out what can be known without a leading agent. */
  async #lookHere(signal: AbortSignal): Promise<void> {
    const { control, host } = this.#serving;
    const cluster = await this.#serving.cluster();
    const { last } = await cluster
      .callHost(host, 'GET /v1/console/last-status', {}, { signal, timeoutMs: ASK_MS })
      .catch(() => ({ last: null }));
    const at = performance.now() - (last?.ageMs ?? 0);
    // A document with the changes of primary is better than a status of about the same age.
    if (last !== null && at > (this.#last?.at ?? -Infinity) + LEADERLESS_MS)
      this.#last = { live: liveOf(last.status), at };
    const local = await readLocalStatus({ ...control, signal }, cluster);
    if (!signal.aborted) this.#local = local;
  }

  async #followEvents(host: string, signal: AbortSignal): Promise<void> {
    let after: number | null = null;
    while (!signal.aborted && this.#serving.state().agents.some((one) => one.host === host)) {
      try {
        const cluster = await this.#serving.cluster();
        const wish: { after: string; waitMs: string; latest?: 'true' } =
          after === null
            ? { after: '0', waitMs: '0', latest: 'true' }
            : {
                after: String(after),
                waitMs: String(this.#unasked.has(host) ? 0 : EVENTS_WAIT_MS),
              };
        const limits = { signal, connectMs: ASK_MS, timeoutMs: EVENTS_WAIT_MS + ASK_MS };
        const { events, sequence } = await cluster.callHost(host, 'GET /v1/events', wish, limits);
        after = sequence;
        this.#unasked.delete(host);
        if (events.length === 0 || signal.aborted) continue;
        const news = withoutCopies(events, this.#shared);
        this.#events = mergeEvents([this.#events, news]).slice(-LATEST);
        if (news.length > 0) this.#send(message('events', news));
      } catch {
        // Its events follow when it is back.
        this.#unasked.add(host);
        await sleep(2 * RETRY_MS, signal);
      }
    }
  }
}

async function nextLive(
  cluster: Cluster,
  host: string | null,
  after: string | undefined,
  signal: AbortSignal,
): Promise<{ live: Live; cursor: string }> {
  const options = { signal, timeoutMs: ASK_MS };
  try {
    const wish = after === undefined ? {} : { after };
    return await (host === null
      ? cluster.call('GET /v1/live', wish, options)
      : cluster.callHost(host, 'GET /v1/live', wish, options));
  } catch (error) {
    // The status has to do if the agent lacks the call.
    if (!hasCode(error, 'older-release')) throw error;
    if (after !== undefined) await sleep(RETRY_MS, signal);
    return { live: liveOf(await cluster.call('GET /v1/status', {}, options)), cursor: '' };
  }
}
