/**
 * The model of a PostgreSQL server. As in reality, its data directory decides whether it becomes a
 * standby: with standby.signal it recovers and follows its upstream, otherwise it recovers and
 * accepts writes.
 */
import { settingsIn } from '../../src/engine/config.ts';
import type { World } from '../world/world.ts';
import type { Data } from '../world/disks.ts';
import { Receiver, REFUSALS } from './receiver.ts';
import { Server, type ServerOptions } from './server.ts';
import { RECEIVER_TIMEOUT_MS, Stream } from './stream.ts';
import { counts, SyncCommits } from './sync-commit.ts';
import { admits, segmentStart, timelineOf } from './wal.ts';

/** The settings of pgorbit.conf that the model uses. */
interface Conf {
  /** The port of the upstream, and the application_name, from primary_conninfo. */
  upstream: number | null;
  name: string;
  slot: string | null;
  synchronousNames: string;
}

const USED = /^(?:primary_conninfo|primary_slot_name|synchronous_standby_names) .*/gm;

function confOf(text: string): Conf {
  const settings = settingsIn(text.match(USED)?.join('\n') ?? '');
  const conninfo = settings.get('primary_conninfo') ?? '';
  const port = /port='(\d+)'/.exec(conninfo)?.[1];
  return {
    upstream: port === undefined ? null : Number(port),
    name: /application_name='([^']*)'/.exec(conninfo)?.[1] ?? '',
    slot: settings.get('primary_slot_name') ?? null,
    synchronousNames: settings.get('synchronous_standby_names') ?? '',
  };
}

const CONNECT_TIMEOUT_MS = 2_000;
const STATUS_MS = 1_000;

export class ModelPostgres extends Server {
  /** The settings that the postmaster has loaded. New connections use these. */
  conf: Conf;
  /**
   * The settings that the startup process has loaded. It loads them between two records, and
   * therefore not while replay is blocked by a conflict.
   */
  #startupConf: Conf;
  /** A conflicting query holds up replay until this time. */
  pausedUntil = 0;
  /** `paused`: by pg_wal_replay_pause(). */
  replay: 'normal' | 'slow' | 'paused' = 'normal';
  /** Whether a smart shutdown is waiting for sessions to end. */
  smart = false;
  /** Whether a backend ignores SIGTERM, so that a shutdown never ends. */
  hasStuckBackend = false;
  hasPromoteFile = false;
  readonly commits: SyncCommits;
  /** The last restartpoint. A copy of the data without WAL has to continue from here. */
  restartPoint = 0;
  #saidAt = 0;

  constructor(world: World, options: ServerOptions) {
    super(world, options);
    this.conf = confOf(this.data.conf);
    this.#startupConf = this.conf;
    this.commits = new SyncCommits(this, this.conf.synchronousNames);
    this.#writeAfter(world.random.int(3, 40), () => this.#boot());
  }

  /** For work that takes `ms`, and that flushes files. */
  #writeAfter(ms: number, write: () => void): void {
    this.process.after(ms, () => this.durably(write));
  }

  stop(mode: 'smart' | 'fast' | 'immediate'): void {
    if (!this.alive) return;
    if (this.postmasterHangs) this.process.after(STATUS_MS, () => this.stop(mode));
    else if (mode === 'immediate')
      this.process.after(this.world.random.int(1, 10), () => this.kill());
    else this.process.deliver(() => this.#stopGently(mode));
  }

  #stopGently(mode: 'smart' | 'fast'): void {
    if (this.phase === 'booting' || this.phase === 'recovering') {
      this.kill();
      return;
    }
    if (mode === 'smart' && this.sessions > 0) {
      this.smart = true;
      this.phase = 'stopping';
      return;
    }
    if (this.phase === 'stopping' && !this.smart) return;
    this.#shutDown();
  }

  session(change: 1 | -1): void {
    if (!this.alive || this.sessions + change < 0 || (change === 1 && this.phase !== 'ready'))
      return;
    this.sessions += change;
    if (this.smart && this.sessions === 0) this.#shutDown();
  }

  // ------------------------------------------------------------------ writing

  /** Commits a transaction. `done` is called when PostgreSQL would acknowledge it to the client. */
  commit(number: number, done: () => void): void {
    const { wal } = this.data;
    wal.push({ timeline: timelineOf(wal), commit: number });
    this.commits.add(wal.length, done);
    this.flush();
  }

  protected override advanced(): void {
    if (this.inRecovery) this.receiver?.flushed();
    else this.commits.settle();
  }

  override heard(stream: Stream): void {
    if (!this.open) return;
    this.world.invariants.counted(this, this.streams.filter(counts));
    this.commits.heard(stream);
  }

  // ------------------------------------------------------------------ configuration

  /**
   * Simulates SIGHUP: each process loads the settings at a different time, the postmaster first.
   * @returns an object that says whether the postmaster has done so
   */
  reload(): { readonly done: boolean } {
    const { random } = this.world;
    const reload = { done: false };
    this.process.after(random.int(1, 8), () => {
      this.conf = confOf(this.data.conf);
      reload.done = true;
      const { synchronousNames } = this.conf;
      for (const stream of this.streams) {
        this.process.after(random.int(0, 3), () => {
          stream.names = synchronousNames;
        });
      }
      this.process.after(random.int(0, 3), () => {
        if (this.open) this.commits.define(synchronousNames);
      });
    });
    return reload;
  }

  /** Whether replay is neither paused nor behind. */
  get replaysAll(): boolean {
    return (
      this.replay !== 'paused' &&
      this.world.clock.now >= this.pausedUntil &&
      this.replayed >= this.data.flushed
    );
  }

  /** Sends SIGTERM to the WAL receiver. */
  endReceiver(): void {
    const { receiver } = this;
    if (receiver !== null) this.process.after(this.world.random.int(1, 8), () => receiver.end());
  }

  // ------------------------------------------------------------------ starting and promoting

  /**
   * Binds the port and creates the shared memory. Files that a crash left unflushed are flushed
   * first, as in SyncDataDirectory().
   */
  #boot(): void {
    const { disks, random, invariants } = this.world;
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
    invariants.serverStarts(this);
    this.phase = 'recovering';
    this.#writeAfter(random.int(30, 400), () => {
      this.phase = 'ready';
      this.data.flushed = this.data.wal.length;
      this.replayed = this.data.wal.length;
      this.restartPoint = this.data.wal.length;
      if (this.data.standbySignal) {
        this.data.state = 'in archive recovery';
        this.#recover();
      } else this.#open('recovered');
    });
  }

  /**
   * Simulates pg_promote(): all received WAL is replayed, then a new timeline starts. Its number is
   * the first one without a history file.
   */
  promote(byHand = false): void {
    const { random, invariants } = this.world;
    this.#writeAfter(random.int(5, 60), () => {
      if (this.phase !== 'ready' || !this.inRecovery) return;
      this.receiver?.end();
      const { data } = this;
      const timeline =
        Math.max(timelineOf(data.wal), timelineOf(this.#restoreFrom()?.wal ?? []), data.reserved) +
        1;
      const begin = { timeline, commit: null };
      if (byHand) invariants.strays.add(begin);
      else invariants.timelineMade(timeline, this.member);
      data.wal.push(begin);
      data.flushed = data.wal.length;
      this.replayed = data.wal.length;
      data.standbySignal = false;
      this.commits.define(this.conf.synchronousNames);
      this.#open('promoted');
      this.spread();
    });
  }

  #open(how: string): void {
    this.inRecovery = false;
    this.data.state = 'in production';
    const { wal } = this.data;
    this.world.trace(
      () =>
        `${this.member} accepts writes (${how}), timeline ${timelineOf(wal)}, WAL ${wal.length}, names ${this.conf.synchronousNames || 'none'}`,
    );
    this.world.invariants.opened(this);
    this.#watchStreams();
  }

  #watchStreams(): void {
    for (const stream of this.streams) stream.checkSilence();
    this.process.after(STATUS_MS, () => this.#watchStreams());
  }

  // ------------------------------------------------------------------ recovering

  /**
   * Simulates the startup process, which streams from the upstream or reads WAL with the restore
   * script, a little at a time.
   */
  #recover(): void {
    if (!this.inRecovery) return;
    const { random, clock } = this.world;
    for (const stream of this.streams) stream.checkSilence();
    if (this.phase === 'ready') {
      if (clock.now >= this.pausedUntil) this.#replay();
      this.#tend();
    }
    this.process.after(random.int(30, 120), () => this.#recover());
  }

  #replay(): void {
    const { data } = this;
    const { random } = this.world;
    this.#startupConf = this.conf;
    this.#restore();
    if (this.replay === 'normal' && !random.chance(0.1))
      this.replayed = Math.max(this.replayed, data.flushed);
    else if (this.replay === 'slow' && this.replayed < data.flushed && random.chance(0.05))
      this.replayed += 1;
    const { upstream, name } = this.#startupConf;
    if (this.receiver !== null && (this.receiver.port !== upstream || this.receiver.name !== name))
      this.receiver.end();
    // A WAL receiver is started only when there is nothing left to replay.
    else if (this.receiver === null && upstream !== null && this.replaysAll)
      this.#connect(this.#startupConf);
  }

  /** The data directory from whose pg_wal the restore script reads, or null. */
  #restoreFrom(): Data | null {
    const { disks } = this.world;
    const { restoreFrom } = disks.home(this.home);
    const folder = restoreFrom === null ? undefined : disks.folderOf(restoreFrom);
    if (folder === undefined) return null;
    return (disks.mountOf(folder)?.state ?? 'works') === 'works' ? folder.data : null;
  }

  #restore(): void {
    const restored = this.#restoreFrom();
    const { data } = this;
    if (restored === null || !this.reachesImage || admits(data.wal, restored.wal) !== 'ok') return;
    const end = Math.min(restored.wal.length, data.wal.length + this.world.random.int(1, 200));
    if (data.wal.length > 0 && data.wal.length <= restored.wal.length)
      this.world.invariants.continues(this.member, data.wal, restored.wal);
    for (let i = data.wal.length; i < end; i += 1) data.wal.push(restored.wal[i]!);
    data.flushed = data.wal.length;
  }

  /**
   * Simulates the timers of the WAL receiver: it reports its position at intervals, and disconnects
   * if the upstream is silent.
   */
  #tend(): void {
    const { receiver, world } = this;
    const stream = receiver?.stream;
    if (!receiver || !stream) return;
    if (stream.quietFor() > RECEIVER_TIMEOUT_MS) receiver.end();
    else if (world.clock.now - this.#saidAt >= STATUS_MS) {
      this.#saidAt = world.clock.now;
      receiver.flushed();
    }
  }

  #connect(conf: Conf): void {
    const { world } = this;
    const receiver = new Receiver(this, conf.upstream!, conf.name);
    this.process.after(world.random.int(2, 12), () => {
      if (receiver.ended) return;
      const upstream = world.disks.listening(receiver.port);
      const silent =
        upstream !== undefined &&
        (upstream.process.frozen ||
          upstream.postmasterHangs ||
          !world.network.reaches(this.host, upstream.host));
      if (silent) this.process.after(CONNECT_TIMEOUT_MS, () => receiver.end());
      else if (
        upstream === undefined ||
        upstream === this ||
        world.disksFull.has(this.member) ||
        upstream.phase !== 'ready' ||
        !this.#served(upstream, conf.slot)
      )
        receiver.end();
      else this.#stream(receiver, upstream, conf);
    });
  }

  #served(upstream: Server, slot: string | null): boolean {
    const { length } = this.data.wal;
    // Only one WAL sender at a time can use a slot. A candidate fetches missing WAL without a slot.
    const free =
      slot === null ||
      (upstream.data.slots.has(slot) && !upstream.streams.some((stream) => stream.slot === slot));
    if (!free) return false;
    const fit =
      length < upstream.data.oldest
        ? 'removed'
        : admits(this.data.wal, upstream.data.wal, upstream.data.flushed, segmentStart(length));
    if (fit !== 'ok') this.log(REFUSALS[fit]);
    return fit === 'ok';
  }

  #stream(receiver: Receiver, upstream: Server, conf: Conf): void {
    const from = Math.max(segmentStart(this.data.wal.length), upstream.data.oldest);
    const names = upstream instanceof ModelPostgres ? upstream.conf.synchronousNames : '';
    receiver.streams(
      new Stream(upstream, receiver, { name: receiver.name, slot: conf.slot, from, names }),
    );
  }

  // ------------------------------------------------------------------ stopping

  /**
   * A clean shutdown sends its checkpoint record to all streaming standbys before the server exits.
   */
  #shutDown(): void {
    this.phase = 'stopping';
    this.commits.abandon();
    this.smart = false;
    if (this.hasStuckBackend) return;
    const { random } = this.world;
    this.#writeAfter(random.chance(0.1) ? random.int(500, 3_000) : random.int(10, 200), () => {
      const { wal } = this.data;
      if (!this.inRecovery) {
        wal.push({ timeline: timelineOf(wal), commit: null });
        this.data.flushed = wal.length;
        this.spread();
      }
      this.receiver?.end();
      this.#waitForStreams();
    });
  }

  #waitForStreams(): void {
    for (const stream of this.streams) stream.checkSilence();
    if (
      !this.inRecovery &&
      this.streams.some((stream) => (stream.flushed ?? 0) < this.data.wal.length)
    ) {
      this.process.after(20, () => this.#waitForStreams());
      return;
    }
    this.durably(() => {
      this.data.state = this.inRecovery ? 'shut down in recovery' : 'shut down';
      this.exit();
    });
  }
}
