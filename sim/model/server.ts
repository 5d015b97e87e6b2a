/**
 * The common part of PostgreSQL and loggers: a process on a host, WAL on a disk, and replication
 * connections to followers and to an upstream.
 */
import { SimProcess } from '../kernel/process.ts';
import type { World } from '../world/world.ts';
import type { Data, Folder } from '../world/disks.ts';
import type { Mount } from './mount.ts';
import type { Receiver } from './receiver.ts';
import type { Stream } from './stream.ts';

/** The interval at which a flush on a hung disk checks whether it can end, in ms. */
const HUNG_MS = 200;

export type Phase = 'booting' | 'recovering' | 'ready' | 'stopping';

export interface ServerOptions {
  folder: Folder;
  port: number;
  /** The home folder of the member. */
  home: string;
}

export abstract class Server {
  readonly world: World;
  readonly pid: number;
  readonly member: string;
  readonly host: string;
  readonly folder: Folder;
  /** The attached image that contains the folder, on a network volume. */
  readonly mount: Mount | undefined;
  readonly data: Data;
  readonly port: number;
  readonly home: string;
  readonly process: SimProcess;
  phase: Phase = 'booting';
  inRecovery = true;
  sessions = 0;
  replayed = 0;
  receiver: Receiver | null = null;
  /**
   * The WAL senders, including those whose follower has disappeared without closing the connection.
   * The array is never changed in place.
   */
  streams: readonly Stream[] = [];
  readonly onExit: (() => void)[] = [];
  /** Whether the postmaster alone is stopped. Sessions and WAL senders then continue. */
  postmasterHangs = false;
  /** Whether SIGKILL has been sent, and the processes remain until their disk answers. */
  doomed = false;
  #flushing = false;

  constructor(world: World, options: ServerOptions) {
    const { folder, port, home } = options;
    if (folder.data === null) throw new Error('no data to start on');
    this.world = world;
    this.pid = world.nextPid();
    this.member = folder.marker.member;
    this.host = folder.host;
    this.folder = folder;
    this.mount = world.disks.mountOf(folder);
    this.data = folder.data;
    this.port = port;
    this.home = home;
    this.process = new SimProcess(world.clock, `${this.member}:${this.pid}`);
    world.disks.servers.push(this);
  }

  get alive(): boolean {
    return this.process.alive;
  }

  /** Whether the server accepts writes. It does not while it shuts down. */
  get open(): boolean {
    return this.alive && !this.doomed && !this.inRecovery && this.phase !== 'stopping';
  }

  /** Whether the server would answer a new connection now. */
  get answers(): boolean {
    return this.alive && this.phase === 'ready' && !this.process.frozen;
  }

  abstract stop(mode: 'smart' | 'fast' | 'immediate'): void;
  /** Called when more WAL has been flushed. */
  protected abstract advanced(): void;
  /** Called when a follower has reported its position. */
  abstract heard(stream: Stream): void;
  /** A client session starts or ends. */
  abstract session(change: 1 | -1): void;

  /** Sends SIGKILL to all processes of the server. Written data remain. */
  kill(): void {
    if (!this.alive || this.doomed) return;
    if (!this.waitsForDisk) return this.exit();
    this.doomed = true;
    this.process.freeze({ forGood: true });
    this.world.trace(() => `${this.member}'s process ${this.pid} cannot be killed`);
  }

  get flushing(): boolean {
    return this.#flushing;
  }

  /** Whether a process is blocked by a disk that hangs. */
  get waitsForDisk(): boolean {
    if (!this.#flushing) return false;
    return this.mount === undefined
      ? this.world.disksHang.has(this.host)
      : this.mount.state === 'hangs';
  }

  /** False if the data are in an image to which nothing can be written now. */
  get reachesImage(): boolean {
    return this.mount === undefined || this.mount.state === 'works';
  }

  /** Calls `write` as soon as the image can be written to. An I/O error ends the server instead. */
  protected durably(write: () => void): void {
    if (this.reachesImage) write();
    else if (this.mount!.state === 'hangs') this.process.after(HUNG_MS, () => this.durably(write));
    else this.#panic();
  }

  #panic(): void {
    this.mount!.hasFailed = true;
    this.exit();
  }

  /** Flushes all WAL written so far. If a flush is already in progress, another one follows. */
  flush(): void {
    if (this.#flushing || !this.alive || this.data.flushed >= this.data.wal.length) return;
    this.#flushing = true;
    const end = this.data.wal.length;
    const done = (): void => {
      if (this.waitsForDisk) return void this.process.after(HUNG_MS, done);
      this.#flushing = false;
      if (!this.reachesImage) return this.#panic();
      if (this.world.disksFull.has(this.member)) {
        // A primary panics. A standby does, too, or only its WAL receiver ends.
        if (this.data.logger === null) {
          if (!this.inRecovery || this.world.random.chance(0.02)) return this.exit();
          this.receiver?.end();
        }
        this.process.after(200, () => this.flush());
        return;
      }
      this.data.flushed = Math.max(this.data.flushed, Math.min(end, this.data.wal.length));
      this.spread();
      this.advanced();
      this.flush();
    };
    this.process.after(this.world.fsyncMs(this.world.storage?.host ?? this.host), done);
  }

  /** Appends a line to the server's log. */
  log(line: string): void {
    this.world.disks.home(this.home).log.push(line);
  }

  /** Sends flushed WAL to the followers. Other WAL is never sent. */
  spread(): void {
    for (const stream of this.streams) stream.pump();
  }

  /** @param silently true if the host has lost power, so that peers see no connection close */
  exit(silently = false): void {
    this.process.kill();
    this.receiver?.end(silently);
    for (const stream of this.streams) stream.closeBySender(silently);
    this.world.disks.forget(this);
    this.world.trace(() => `${this.member}'s process ${this.pid} is gone (${this.data.state})`);
    for (const tell of this.onExit.splice(0)) tell();
  }
}
