/**
 * The model of a logger's process (src/wal/logger). It stores WAL, acknowledges and sends only what
 * it has flushed, and stores its election promises itself. After each start, it has no upstream
 * until its agent assigns one.
 */
import { PgorbitError } from '../../src/system/errors.ts';
import type { Data } from '../world/disks.ts';
import type { World } from '../world/world.ts';
import { Receiver } from './receiver.ts';
import { ModelPostgres } from './postgres.ts';
import { Server, type ServerOptions } from './server.ts';
import { Stream } from './stream.ts';
import { admits, segmentStart, timelineOf } from './wal.ts';

export interface LoggerUpstream {
  port: number;
  name: string;
  slot: string | null;
  term: number;
}

export class ModelLogger extends Server {
  upstream: LoggerUpstream | null = null;
  /** Whether the last attempt to connect has found that the upstream has removed the next WAL. */
  lacksWal = false;

  constructor(world: World, options: ServerOptions) {
    super(world, options);
    this.process.after(world.random.int(5, 60), () => this.#boot());
  }

  stop(): void {
    this.process.deliver(() => this.process.after(this.world.random.int(1, 20), () => this.exit()));
  }

  override session(): void {}
  override heard(): void {}

  /**
   * After this call, the logger acknowledges nothing from a lower term. @throws if it has promised
   * a higher term.
   */
  promise(term: number): void {
    const { state } = this;
    if (term < state.promised)
      throw new PgorbitError(
        'unsafe',
        `${this.member} has promised term ${state.promised}, which is higher than ${term}`,
      );
    if (this.world.disksFull.has(this.member) && term > state.promised)
      throw new PgorbitError('volume-full', `${this.member} has no space for a promise`);
    this.data.logger = {
      ...state,
      promised: term,
      promisedDurably: this.world.rules.promiseDurable ? term : state.promisedDurably,
    };
    if (this.world.rules.promiseCuts && this.upstream !== null && this.upstream.term < term) {
      this.upstream = null;
      this.receiver?.end();
    }
  }

  follow(upstream: LoggerUpstream): void {
    this.promise(upstream.term);
    this.receiver?.end();
    this.upstream = upstream;
  }

  get state(): NonNullable<Data['logger']> {
    return this.data.logger ?? { promised: 0, promisedDurably: 0, walTerm: 0 };
  }

  protected override advanced(): void {
    this.replayed = this.data.flushed;
    const term = this.upstream?.term ?? 0;
    if (term !== 0 && this.state.walTerm !== term)
      this.data.logger = { ...this.state, walTerm: term };
    this.receiver?.flushed();
  }

  #boot(): void {
    const { disks } = this.world;
    const other = disks.servers.find(
      (server) =>
        server !== this &&
        server.alive &&
        server.phase !== 'booting' &&
        (server.folder === this.folder || server.port === this.port),
    );
    if (other !== undefined) {
      this.exit();
      return;
    }
    this.phase = 'ready';
    this.data.flushed = this.data.wal.length;
    this.replayed = this.data.flushed;
    this.#tend();
  }

  #tend(): void {
    const { random, disksFull } = this.world;
    for (const stream of this.streams) stream.checkSilence();
    const { receiver } = this;
    if (receiver?.stream && receiver.stream.silentFor() > 5_000) receiver.end();
    else if (receiver?.stream) receiver.flushed();
    else if (receiver === null && this.upstream !== null && !disksFull.has(this.member))
      this.#connect(this.upstream);
    this.process.after(random.int(50, 250), () => this.#tend());
  }

  #connect(to: LoggerUpstream): void {
    const { world } = this;
    const receiver = new Receiver(this, to.port, to.name);
    this.process.after(world.random.int(2, 12), () => {
      if (receiver.ended) return;
      this.lacksWal = false;
      const upstream = world.disks.listening(to.port);
      const silent =
        upstream !== undefined &&
        (upstream.process.frozen ||
          upstream.postmasterHangs ||
          !world.network.reaches(this.host, upstream.host));
      if (silent) this.process.after(2_000, () => receiver.end());
      else if (upstream === undefined || upstream.phase !== 'ready' || !this.#fits(upstream, to))
        receiver.end();
      else {
        const names = upstream instanceof ModelPostgres ? upstream.conf.synchronousNames : '';
        const from = segmentStart(this.data.wal.length);
        receiver.streams(
          new Stream(upstream, receiver, {
            name: to.name,
            slot: world.rules.slotForLoggers ? to.slot : null,
            from: Math.max(from, upstream.data.oldest),
            names,
          }),
        );
      }
    });
  }

  /**
   * Whether the logger can continue from the upstream. WAL after the fork of the timelines is
   * truncated.
   */
  #fits(upstream: Server, to: LoggerUpstream): boolean {
    const { data, world } = this;
    const source = upstream.data;
    if (
      to.slot !== null &&
      world.rules.slotForLoggers &&
      (!source.slots.has(to.slot) || upstream.streams.some((stream) => stream.slot === to.slot))
    )
      return false;
    if (data.wal.length === 0) {
      // A new logger starts with the current segment of its upstream.
      const start = segmentStart(source.flushed);
      data.wal.push(...source.wal.slice(0, start));
      data.flushed = start;
      data.oldest = start;
      return true;
    }
    this.lacksWal = data.wal.length < source.oldest;
    if (this.lacksWal) return false;
    const fit = admits(data.wal, source.wal, source.flushed);
    if (fit !== 'forked') return fit === 'ok';
    const own = timelineOf(data.wal);
    const fork = source.wal.findIndex((record) => record.timeline > own);
    if (fork < 0 || !source.wal.some((record) => record.timeline === own)) return false;
    world.invariants.truncated(this.folder, fork, this.member);
    data.wal.length = Math.min(data.wal.length, fork);
    data.flushed = data.wal.length;
    // The upstream may have removed the WAL at the fork.
    return data.wal.length >= source.oldest;
  }
}
