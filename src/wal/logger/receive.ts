/**
 * Receives WAL from one upstream in one term, as a standby does, and stores it. The logger
 * acknowledges only WAL that is durable and on the upstream's newest timeline, and only until it
 * promises a later term.
 */
import { PgorbitError, isFull, hasCode, toReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { ConnectOptions } from '../../wire/client.ts';
import { ReplicationClient, isMissingFile } from '../../wire/replication-client.ts';
import { type TimelineHistory, successorOf, switchpointOf } from '../history.ts';
import {
  type Identity,
  WalStream,
  fetchHistory,
  identifyServer,
  startReplication,
  walGone,
} from '../receive.ts';
import { formatLsn, parseLsn, segmentStart } from '../../system/lsn.ts';
import { Gather } from './gather.ts';
import type { WalStore } from './store.ts';
import type { ReceiverState } from '../../contract/logger.ts';
import { hostPort } from '../../system/host-port.ts';

export interface Upstream extends Omit<ConnectOptions, 'timeoutMs' | 'memory'> {
  /** The term that acknowledgements belong to. `applicationName` contains the term too (`n3@7`). */
  term: number;
  /** The replication slot on the upstream, which retains WAL while this logger is disconnected. */
  slot?: string | undefined;
}

const CONNECT_MS = 5_000;
/**
 * The connection is closed if the upstream is silent for this time, like a replica's. After a longer
 * cut, TCP would take about as long again to notice that the link is back.
 */
const SILENCE_MS = 15_000;

/**
 * After a lost connection, the first attempts to reconnect follow each other quickly, because a new
 * primary is expected to accept connections soon.
 */
const QUICK_TRIES = 200;
const QUICK_MS = 10;
const SLOW_MS = 250;
/**
 * The size of the read buffer. It has room for the largest message of a walsender (MAX_SEND_SIZE,
 * 128 kB) and the messages after it, so that one fsync is enough for a whole read.
 */
const READ_BYTES = 256 * 1024;

export class Receiver {
  readonly upstream: Upstream;
  readonly #store: WalStore;
  readonly #abort = new AbortController();
  /** The buffer for all reads. The WAL of one read is written to the file before the next read. */
  readonly #memory = Buffer.allocUnsafeSlow(READ_BYTES);
  /** A copy of `#abort.signal.aborted`, whose getter is too slow to call for every message. */
  #isCut = false;
  #client: ReplicationClient | null = null;
  #state: ReceiverState = 'connecting';
  #error: PgorbitError | null = null;
  /**
   * Whether the upstream lacked the next WAL, and has sent none since. It says so only after a
   * stream has begun.
   */
  #wasGone = false;
  #present: WalStream | null = null;
  #done: Promise<void> = Promise.resolve();

  constructor(store: WalStore, upstream: Upstream) {
    this.#store = store;
    this.upstream = upstream;
  }

  get state(): ReceiverState {
    return this.#state;
  }
  /** The last error; null while WAL is streamed. */
  get error(): PgorbitError | null {
    return this.#error;
  }

  /** Milliseconds since the upstream last sent a message; null if no WAL is streamed. */
  get heardMs(): number | null {
    return this.#state === 'streaming' && this.#present !== null
      ? Math.round(performance.now() - this.#present.heardAt)
      : null;
  }

  start(): void {
    this.#done = this.#run();
  }

  /** Closes the connection immediately. After this returns, no acknowledgement is sent. */
  cut(): void {
    this.#isCut = true;
    this.#abort.abort();
    this.#client?.destroy();
    this.#state = 'stopped';
  }

  async stop(): Promise<void> {
    this.cut();
    await this.#done;
  }

  async #run(): Promise<void> {
    const { signal } = this.#abort;
    for (let tries = 0; !signal.aborted; tries++) {
      try {
        this.#store.rollBack();
        await this.#session();
        tries = 0;
      } catch (error) {
        if (signal.aborted) break;
        if (this.#state === 'streaming') tries = 0;
        this.#note(error);
      } finally {
        this.#client?.destroy();
        this.#client = null;
      }
      await sleep(tries < QUICK_TRIES && this.#state !== 'disk-full' ? QUICK_MS : SLOW_MS, signal);
    }
    this.#state = 'stopped';
  }

  #note(error: unknown): void {
    const { dir } = this.#store;
    if (isFull(error)) {
      this.#state = 'disk-full';
      this.#error = new PgorbitError(
        'volume-full',
        `no space for WAL in ${dir}: nothing is acknowledged until there is`,
        {
          hint: 'make room there, or lower `logger.keep`; WAL that another member needs stays until it has caught up or is removed',
          cause: error,
        },
      );
      return;
    }
    this.#state = hasCode(error, 'host-unreachable') ? 'connecting' : 'failed';
    if (isMissingFile(error) && this.#store.flushed !== null) {
      this.#wasGone = true;
      const { host, port } = this.upstream;
      this.#error = walGone(hostPort(host, port), `the WAL at ${formatLsn(this.#store.flushed)}`);
      return;
    }
    const text = `${dir}: ${toReport(error).message}`;
    this.#error =
      error instanceof PgorbitError
        ? error
        : new PgorbitError('operation-failed', text, { cause: error });
  }

  /** Runs one connection, from the handshake until the connection is lost. */
  async #session(): Promise<void> {
    const { signal } = this.#abort;
    const client = await ReplicationClient.connect(
      { ...this.upstream, timeoutMs: CONNECT_MS, memory: this.#memory },
      signal,
    );
    this.#client = client;
    signal.throwIfAborted();
    const { timeline, position } = await this.#identify(client);
    const store = this.#store;
    // Standbys that follow this logger will ask for the history files too.
    const history = await fetchHistory(
      client,
      timeline,
      (ancestor) => ancestor <= store.timeline || store.historyText(ancestor) !== null,
      (one, text) => store.saveHistory(one, text),
    );
    // A new logger may replace a lost logger that acknowledged WAL up to `position`. This position
    // is saved as `floor`: the new logger does not count in elections until it has reached it.
    if (store.flushed === null || store.state.value.floor !== null)
      store.state.save({ floor: formatLsn(position) });
    if (store.flushed === null) store.begin(history, segmentStart(position, store.segmentSize));
    this.#reachFloor();
    this.#checkAncestry(history);
    for (;;) {
      signal.throwIfAborted();
      if (store.timeline === timeline) return await this.#stream(client, true);
      const next = successorOf(history, store.timeline)!;
      if (store.flushed! > next.lsn) store.truncate(next.lsn);
      this.#state = 'catching-up';
      if (store.flushed! < next.lsn) await this.#stream(client, false);
      if (store.flushed !== next.lsn)
        throw new PgorbitError(
          'wal-invalid',
          `${client.where} ended timeline ${store.timeline} at ${formatLsn(store.flushed ?? 0n)}, and its history says ${formatLsn(next.lsn)}`,
        );
      store.switchTimeline({
        timeline: next.timeline,
        parents: history.parents.filter((parent) => parent.timeline < next.timeline),
      });
    }
  }

  /**
   * Checks that the upstream belongs to the same database system as the logger's first upstream,
   * and that it is not a superseded primary.
   * @throws PgorbitError `other-cluster` or `unsafe`
   */
  async #identify(client: ReplicationClient): Promise<Identity> {
    const identity = await identifyServer(client);
    const { systemIdentifier, segmentSize, timeline } = identity;
    const { state } = this.#store;
    const serverVersion = client.parameters.get('server_version') ?? '';
    if (state.value.systemIdentifier === null) {
      state.save({ systemIdentifier, segmentSize, serverVersion });
    } else if (state.value.systemIdentifier !== systemIdentifier) {
      throw new PgorbitError(
        'other-cluster',
        `${client.where} has the system identifier ${systemIdentifier}, and this logger keeps the WAL of ${state.value.systemIdentifier}`,
        { hint: 'name an upstream of the same group' },
      );
    } else if (state.value.serverVersion !== serverVersion) {
      state.save({ serverVersion });
    }
    if (timeline < this.#store.timeline) {
      throw new PgorbitError(
        'unsafe',
        `${client.where} is on timeline ${timeline}, and this logger already on ${this.#store.timeline}: it is a superseded primary`,
        { hint: 'follow the present primary' },
      );
    }
    return identity;
  }

  /** Clears the floor once the store contains all WAL that a lost logger may have acknowledged. */
  #reachFloor(): void {
    const { state, flushed } = this.#store;
    const { floor } = state.value;
    if (floor !== null && flushed! >= parseLsn(floor)) state.save({ floor: null });
  }

  #checkAncestry(history: TimelineHistory): void {
    const own = this.#store.timeline;
    if (own !== history.timeline && switchpointOf(history, own) === null) {
      throw new PgorbitError(
        'unsafe',
        `timeline ${own} of this logger is not an ancestor of timeline ${history.timeline}`,
        { hint: 'remove the logger and add it again' },
      );
    }
  }

  /**
   * Streams the store's current timeline until it ends. If `acknowledge` is false, no WAL is
   * reported as durable.
   * @throws if the connection is lost
   */
  async #stream(client: ReplicationClient, acknowledge: boolean): Promise<void> {
    const store = this.#store;
    const answer = await client.command(
      startReplication({ timeline: store.timeline, lsn: store.flushed! }, this.upstream.slot),
    );
    if (answer.kind !== 'copy-both') return; // the timeline ends at this position
    const gathered = new Gather((start, data) => store.write(start, data));
    const streams = (): void => {
      this.#wasGone = false;
      if (!acknowledge) return;
      this.#state = 'streaming';
      this.#error = null;
    };
    let flushDue = false;
    const flush = (): void => {
      if (!flushDue) return;
      flushDue = false;
      store.flush();
      if (acknowledge && store.state.value.walTerm !== this.upstream.term)
        store.state.save({ walTerm: this.upstream.term });
      this.#reachFloor();
      stream.report();
    };
    const stream = new WalStream(
      client,
      {
        write: (start, data) => {
          if (this.#wasGone) streams();
          gathered.add(start, data);
          flushDue = true;
        },
        afterRead: (more) => {
          if (!flushDue) return;
          gathered.write();
          // All data that the socket has ready are read first, so that one fsync is enough for
          // them.
          if (more) setImmediate(() => stream.guard(flush));
          else flush();
        },
        durable: () => {
          if (this.#isCut) return null;
          if (this.upstream.term < store.state.value.promisedTerm) {
            this.cut();
            return null;
          }
          // A position in removed WAL would move the slot back, so that it is lost again.
          return acknowledge && !this.#wasGone ? store.flushed! : 0n;
        },
        end: () => {
          flushDue = false;
          gathered.write();
          store.flush();
        },
      },
      { isCut: () => this.#isCut, silenceMs: SILENCE_MS, statusMs: 1000 },
    );
    this.#present = stream;
    if (!this.#wasGone) streams();
    await stream.run();
  }
}
