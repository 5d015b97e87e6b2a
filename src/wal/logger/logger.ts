/**
 * A logger is a member that stores only WAL. It receives WAL from one server (its upstream), sends
 * it to streaming clients (its followers), and purges it when it is no longer needed. In an
 * election, the logger promises to acknowledge no more WAL from the primaries of earlier terms.
 */
import { join } from 'node:path';
import { mkdirSync } from '../../system/paths/fs.ts';
import type { DiskSpace } from '../../model/disk.ts';
import { diskSpace } from '../../system/disk-space.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { Bell, Lifecycle } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn, type Lsn } from '../../system/lsn.ts';
import { residentBytes } from '../../system/resident-memory.ts';
import { type PurgeRules, decidePurge, isShortOfSpace } from './purge.ts';
import { Receiver, type Upstream } from './receive.ts';
import { type SendSettings, WalServer, type ServeOptions } from './serve.ts';
import type { Decoded } from '../../contract/format.ts';
import type { PROMISE_ANSWER, STATUS_ANSWER } from '../../contract/logger.ts';
import { hostPort } from '../../system/host-port.ts';
import { Slots } from './slots.ts';
import { DurableState } from './state.ts';
import { WalStore } from './store.ts';

/** The settings that `configure` can change while the logger runs. */
export interface LoggerTunables extends SendSettings {
  purge: PurgeRules & { everyMs: number };
}

export interface LoggerOptions extends LoggerTunables, ServeOptions {
  /** The logger's directory, which contains `state` and `wal/`. */
  dir: string;
  /**
   * The number of removed segments that are kept as spares, because overwriting a file is faster
   * than extending one. If it is 0, no spare segment is created in advance either.
   */
  spares: number;
  log: (level: 'info' | 'warn' | 'error', text: string) => void;
}

export const LOGGER_DEFAULTS = {
  auth: { users: null },
  purge: {
    enabled: true,
    keepBytes: 1 << 30,
    keepMs: 15 * 60_000,
    maxBytes: 8 * (1 << 30),
    everyMs: 10_000,
  },
  spares: 8,
  keepaliveMs: 2000,
  timeoutMs: 60_000,
  // The same as MAX_SEND_SIZE in walsender.c.
  packetBytes: 128 * 1024,
} as const;

/** A burst of WAL can fill a small disk long before the next regular purge. */
const SPACE_EVERY_MS = 1_000;

/**
 * A logger's answer to a new term. It reports the WAL that the logger has, and guarantees that the
 * logger acknowledges no more WAL of an older term.
 */
export type Promised = Decoded<typeof PROMISE_ANSWER>;

export type LoggerStatus = Decoded<typeof STATUS_ANSWER>;

export class Logger {
  readonly #options: LoggerOptions;
  /** Wakes the purge loop when the settings have changed. */
  readonly #purging = new Bell();
  readonly #state: DurableState;
  readonly #store: WalStore;
  readonly #server: WalServer;
  readonly #slots: Slots;
  readonly #life: Lifecycle;
  #receiver: Receiver | null = null;
  /**
   * Only one receiver at a time may write to the store, so changes of the upstream are carried out
   * one after the other.
   */
  #turn: Promise<void> = Promise.resolve();
  /**
   * The WAL positions that members and the archive still need, as last reported by the agent; null
   * until the first report.
   */
  #holds: Lsn[] | null = null;

  private constructor(options: LoggerOptions, state: DurableState, store: WalStore) {
    this.#options = { ...options };
    this.#state = state;
    this.#store = store;
    this.#slots = new Slots(store);
    this.#server = new WalServer(store, this.#slots, this.#options);
    this.#life = new Lifecycle((error, what) =>
      options.log('error', `${what}: ${toReport(error).message}`),
    );
  }

  /**
   * Opens the logger's directory, flushes its WAL to disk, and accepts followers. The logger has no
   * upstream until `follow` is called.
   */
  static async start(options: LoggerOptions): Promise<Logger> {
    mkdirSync(join(options.dir, 'wal'), { recursive: true, mode: 0o700 });
    const state = DurableState.open(join(options.dir, 'state'));
    const store = await WalStore.open(join(options.dir, 'wal'), state, {
      maxSpares: options.spares,
    });
    const logger = new Logger(options, state, store);
    const port = await logger.#server.listen();
    logger.#life.run('purging', (signal) => logger.#purgeLoop(signal));
    logger.#life.every(SPACE_EVERY_MS, 'making room', () => logger.#makeRoom());
    logger.#life.run('making segments ahead', (signal) =>
      store.spares.keepReady(
        () => store.segmentSize,
        signal,
        (error) => options.log('warn', `making a segment ahead: ${(error as Error).message}`),
      ),
    );
    options.log(
      'info',
      `listening on ${hostPort(options.host, port)}, WAL to ${store.flushed === null ? 'nothing yet' : formatLsn(store.flushed)} on timeline ${store.timeline}`,
    );
    return logger;
  }

  /**
   * Promises to acknowledge no WAL of a term lower than `term`. To guarantee this, the logger first
   * saves the promise durably, then closes the connection to an upstream of an older term, and only
   * then reads its WAL position.
   * @throws PgorbitError `unsafe` if a higher term has already been promised. The same error is
   * thrown, after the promise has been saved, if this logger replaced a lost logger and has not
   * caught up with a primary since: its position does not prove which WAL the lost logger
   * acknowledged
   */
  promise(term: number): Promised {
    this.#promise(term);
    const { floor } = this.#state.value;
    if (floor !== null) {
      throw new PgorbitError(
        'unsafe',
        `this logger was reinitialized and does not have all WAL that its upstream had then (up to ${floor}): its position must not count`,
        { hint: 'it counts once it has caught up with a primary' },
      );
    }
    return { ...this.#position(), timeline: this.#store.arrivedOn };
  }

  #promise(term: number): void {
    const { promisedTerm } = this.#state.value;
    if (!Number.isSafeInteger(term) || term < 1)
      throw new PgorbitError('usage', `${term} is not a term`);
    if (term < promisedTerm)
      throw new PgorbitError(
        'unsafe',
        `this logger has promised term ${promisedTerm}, which is later than ${term}`,
      );
    if (term > promisedTerm) this.#state.save({ promisedTerm: term });
    if (this.#receiver && this.#receiver.upstream.term < term) {
      this.#receiver.cut();
      this.#options.log(
        'info',
        `promised term ${term}; no longer following ${hostPort(this.#receiver.upstream.host, this.#receiver.upstream.port)} of term ${this.#receiver.upstream.term}`,
      );
    }
  }

  /**
   * Replaces the current upstream.
   * @throws PgorbitError `unsafe` if the term of `upstream` is lower than the promised term
   */
  async follow(upstream: Upstream): Promise<void> {
    const turn = this.#turn.then(() => this.#follow(upstream));
    this.#turn = turn.catch(() => {}); // only the caller gets this error, not the next call
    await turn;
  }

  async #follow(upstream: Upstream): Promise<void> {
    this.#checkTerm(upstream.term);
    this.#promise(upstream.term);
    await this.#receiver?.stop();
    this.#checkTerm(upstream.term); // a higher term may have been promised meanwhile
    if (this.#life.stopping) return;
    this.#receiver = new Receiver(this.#store, upstream);
    this.#receiver.start();
    this.#options.log(
      'info',
      `following ${hostPort(upstream.host, upstream.port)} in term ${upstream.term}`,
    );
  }

  #checkTerm(term: number): void {
    const { promisedTerm } = this.#state.value;
    if (term < promisedTerm)
      throw new PgorbitError(
        'unsafe',
        `this logger has promised term ${promisedTerm} and cannot follow a primary of term ${term}`,
      );
  }

  /**
   * Sets the WAL positions that members and the archive still need. Null means that the positions
   * are unknown, as before the first call; then nothing is purged.
   */
  setHolds(holds: string[] | null): void {
    this.#holds = holds?.map(parseLsn) ?? null;
  }

  /** Applies new settings to all connections at once, except the idle timeout of open sockets. */
  configure(tunables: LoggerTunables): void {
    Object.assign(this.#options, tunables);
    this.#purging.ring();
  }

  async #purgeLoop(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        this.purge();
      } catch (error) {
        this.#options.log('error', `purging: ${toReport(error).message}`);
      }
      await this.#purging.wait(this.#options.purge.everyMs, signal);
    }
  }

  async #makeRoom(): Promise<void> {
    const { dir, spares, segmentSize } = this.#store;
    const space = await diskSpace(dir);
    if (!isShortOfSpace(space, segmentSize)) return;
    this.purge({ ...space, freeBytes: space.freeBytes + spares.trim() * segmentSize });
    spares.trim();
  }

  /** Removes segments according to the current purge rules. Returns their names. */
  purge(space: DiskSpace | null = null): string[] {
    if (this.#store.flushed === null) return [];
    const names = decidePurge({
      segments: this.#store.segments(),
      segmentSize: this.#store.segmentSize,
      flushed: this.#store.flushed,
      rules: this.#options.purge,
      holds: [...(this.#holds ?? []), ...this.#slots.holds(), ...this.#server.holds()],
      holdsKnown: this.#holds !== null,
      nowMs: Date.now(),
      space,
    });
    this.#store.remove(names);
    return names;
  }

  status(): LoggerStatus {
    const { systemIdentifier, segmentSize } = this.#state.value;
    const segments = this.#store.segments();
    const receiver = this.#receiver;
    return {
      ...this.#position(),
      pid: process.pid,
      systemIdentifier,
      oldest: segments[0] ? formatLsn(segments[0].start) : null,
      bytes: segments.length * segmentSize,
      rss: residentBytes(),
      upstream: receiver && {
        host: receiver.upstream.host,
        port: receiver.upstream.port,
        term: receiver.upstream.term,
        applicationName: receiver.upstream.applicationName,
        slot: receiver.upstream.slot ?? null,
        state: receiver.state,
        heardMs: receiver.heardMs,
        error: receiver.error?.toReport() ?? null,
      },
      followers: this.#server.followers(),
    };
  }

  async stop(): Promise<void> {
    await this.#life.stop();
    await this.#turn;
    await this.#receiver?.stop();
    await this.#server.stop();
    this.#store.close();
  }

  #position(): Promised {
    const { promisedTerm, walTerm } = this.#state.value;
    return {
      term: promisedTerm,
      walTerm,
      timeline: this.#store.timeline,
      flushed: this.#store.flushed === null ? null : formatLsn(this.#store.flushed),
    };
  }
}
