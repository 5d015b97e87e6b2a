/**
 * Several RaftStores in one process, with a fake clock and a network that loses, delays and blocks
 * messages.
 */
import { seeded } from '../../system/testing/random.ts';
import { RaftStore, type RaftStoreOptions, type RaftTransport } from '../raft-store.ts';
import type { Leadership } from '../store.ts';
import { WIRE_VERSION } from '../wire.ts';
import { FakeClock } from './fake-clock.ts';
import { MemoryStorage } from './memory-storage.ts';

interface Host {
  store: RaftStore;
  storage: MemoryStorage;
  /** The leadership that was last passed to a listener. */
  told: Leadership;
  up: boolean;
}

export interface ClusterOptions extends Pick<RaftStoreOptions, 'compactAfter' | 'requestMs'> {
  seed?: number;
  /** Percentage of messages that are lost. */
  loss?: number;
}

export class TestCluster {
  readonly clock = new FakeClock();
  readonly hosts = new Map<string, Host>();
  /** All leaderships that were passed to listeners, in order. */
  readonly story: (Leadership & { host: string; at: number })[] = [];
  readonly fatal: { host: string; error: unknown }[] = [];
  readonly errors: unknown[] = [];
  /** The hosts whose messages are delivered with `mayVote` false. */
  readonly memberHosts = new Set<string>();
  /** The hosts that behave as agents of a release without inquiries: they answer none. */
  readonly older = new Set<string>();
  readonly #options: ClusterOptions;
  readonly #handlers = new Map<string, Parameters<RaftTransport['onMessage']>[0]>();
  readonly #cut = new Set<string>();
  readonly #frozen = new Map<string, (() => void)[]>();
  readonly #draw: (limit: number) => number;
  #runs = 0;

  constructor(options: ClusterOptions = {}) {
    this.#options = options;
    this.#draw = seeded(options.seed ?? 1);
  }

  static async of(names: string[], options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    for (const name of names) {
      const storage = new MemoryStorage();
      cluster.#boot(name, storage);
      await cluster.store(name).bootstrap(names);
      cluster.store(name).start();
    }
    return cluster;
  }

  store(name: string): RaftStore {
    return this.hosts.get(name)!.store;
  }

  names(): string[] {
    return [...this.hosts.keys()];
  }

  up(): string[] {
    return this.names().filter((name) => this.hosts.get(name)!.up);
  }

  /** Adds a host that belongs to no group yet. */
  addBlank(name: string): void {
    this.#boot(name, new MemoryStorage());
    this.store(name).start();
  }

  async crash(name: string): Promise<void> {
    const host = this.hosts.get(name)!;
    host.up = false;
    this.#handlers.delete(name);
    this.thaw(name);
    host.storage.broken = new Error('crashed');
    await host.store.stop();
  }

  /** @param options.disk another disk than the one with which the host has stopped */
  restart(name: string, options: { trusted?: boolean; disk?: MemoryStorage } = {}): void {
    this.#boot(name, (options.disk ?? this.hosts.get(name)!.storage).reopened(), options.trusted);
    this.store(name).start();
  }

  /** Blocks all messages between the hosts in `side` and the others. */
  partition(side: string[]): void {
    this.#cut.clear();
    for (const a of this.names())
      for (const b of this.names())
        if (side.includes(a) !== side.includes(b)) this.#cut.add(`${a} ${b}`);
  }

  heal(): void {
    this.#cut.clear();
  }

  /**
   * Stops the host as SIGSTOP does: its timers do not fire, and it reads nothing. Time passes for
   * the others.
   */
  freeze(name: string): void {
    this.clock.freeze(name);
    if (!this.#frozen.has(name)) this.#frozen.set(name, []);
  }

  thaw(name: string): void {
    this.clock.thaw(name);
    const waiting = this.#frozen.get(name) ?? [];
    this.#frozen.delete(name);
    for (const deliver of waiting) deliver();
  }

  async advance(ms: number): Promise<void> {
    await this.clock.advance(ms, () => this.checkLeaders());
  }

  /** Advances the clock in steps of 20 ms until `promise` is settled, for up to a minute. */
  async during<T>(promise: Promise<T>): Promise<T> {
    const outcome = { settled: false };
    const noted = promise.finally(() => {
      outcome.settled = true;
    });
    noted.catch(() => {});
    for (let step = 0; step < 3000 && !outcome.settled; step += 1) await this.advance(20);
    if (!outcome.settled) throw new Error('still waiting after a minute');
    return noted;
  }

  /** Waits until a host leads, and returns it. */
  async leader(): Promise<string> {
    for (let step = 0; step < 3000; step += 1) {
      const leading = this.up().find(
        (name) => !this.#frozen.has(name) && this.store(name).leadership().self,
      );
      if (leading !== undefined) return leading;
      await this.advance(20);
    }
    throw new Error('no leader after a minute');
  }

  /**
   * Checks that no two hosts consider themselves the leader. This includes frozen ones, since a
   * query must give the right answer at any time.
   */
  checkLeaders(): void {
    const leaders = this.up().filter((name) => this.store(name).leadership().self);
    if (leaders.length > 1) throw new Error(`${leaders.join(' and ')} lead at ${this.clock.now()}`);
  }

  async stop(): Promise<void> {
    this.#cut.clear();
    for (const name of this.up()) {
      this.thaw(name);
      await this.store(name).stop();
    }
  }

  #boot(name: string, storage: MemoryStorage, trusted = false): void {
    this.#runs += 1;
    const clock = this.clock.for(name);
    const options: RaftStoreOptions = {
      self: name,
      storage,
      trusted,
      clock,
      run: `run${this.#runs}`,
      random: seeded(this.#draw(1 << 30)),
      transport: {
        send: (to, message) => this.#send(name, to, JSON.stringify(message)),
        onMessage: (handler) => this.#handlers.set(name, handler),
      },
      onFatal: (error) => {
        if (this.hosts.get(name)?.up) this.fatal.push({ host: name, error });
      },
      onError: (error) => this.errors.push(error),
      ...this.#options,
    };
    const store = new RaftStore(options);
    const host: Host = { store, storage, told: store.leadership(), up: true };
    store.onLeadership((leadership) => {
      host.told = leadership;
      this.story.push({ ...leadership, host: name, at: this.clock.now() });
    });
    this.hosts.set(name, host);
  }

  #send(from: string, to: string, message: string): void {
    if (this.older.has(from) && message.includes('inquiry-reply')) return;
    if (this.#cut.has(`${from} ${to}`) || this.#draw(100) < (this.#options.loss ?? 0)) return;
    this.clock.for('network').after(1 + this.#draw(5), () => this.#arrive(from, to, message));
  }

  /** Delivers a forged message that appears to come from the store of `from`. */
  forge(from: string, to: string, message: object): void {
    this.#arrive(from, to, JSON.stringify({ v: WIRE_VERSION, ...message }));
  }

  #arrive(from: string, to: string, message: string): void {
    const waiting = this.#frozen.get(to);
    if (waiting !== undefined) waiting.push(() => this.#arrive(from, to, message));
    else if (!this.#cut.has(`${from} ${to}`))
      this.#handlers.get(to)?.(from, JSON.parse(message) as unknown, !this.memberHosts.has(from));
  }
}
