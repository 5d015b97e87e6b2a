/**
 * An image that is attached to a host: the NBD client of src/volume/network/client.sh, and the
 * file system on it. It outlives the agent, and never reconnects.
 */
import { SILENT_S } from '../../src/volume/network/attachment.ts';
import { SimProcess } from '../kernel/process.ts';
import type { Folder } from '../world/disks.ts';
import type { Exporter, StorageMachine } from '../world/images.ts';
import type { World } from '../world/world.ts';

/** What becomes of a request to the disk. */
export type DiskState = 'works' | 'hangs' | 'fails';

const PROBE_MS = 500;

export class Mount {
  readonly host: string;
  readonly exporter: Exporter;
  readonly process: SimProcess;
  /** The member's folder as this host sees it. */
  folder: Folder | undefined;
  /** Whether the agent has finished attaching it. */
  isComplete = false;
  /** Whether the file system has shut down, because a write has failed. */
  hasFailed = false;
  /** Whether small files are read from the cache, and so without the storage host. */
  readonly caches: boolean;
  patienceMs: number;
  /** Why the client has ended; null while it runs. */
  why: string | null = null;
  readonly #world: World;
  readonly #storage: StorageMachine;
  #quietMs = 0;

  constructor(world: World, host: string, exporter: Exporter, patienceMs: number) {
    const { image, isView } = exporter;
    this.#world = world;
    this.#storage = world.storage!;
    this.host = host;
    this.exporter = exporter;
    this.patienceMs = patienceMs;
    this.caches = world.random.chance(0.6);
    this.process = new SimProcess(world.clock, `client:${exporter.key}`);
    this.folder = isView ? image.copy() : image.folder;
    exporter.client = this;
    if (!isView) image.user = this;
    this.process.after(PROBE_MS, () => this.#probe());
  }

  /** Whether both ends of the connection exist. If not, no write arrives ever again. */
  get isConnected(): boolean {
    return this.process.alive && this.exporter.process.alive;
  }

  get state(): DiskState {
    const storage = this.#storage;
    if (!this.process.alive) return 'fails';
    // A client learns that its exporter is gone only from a packet of the storage host.
    if (this.process.frozen || !storage.isReachedFrom(this.host)) return 'hangs';
    if (!this.exporter.process.alive) return 'fails';
    const hangs = this.exporter.process.frozen || this.#world.disksHang.has(storage.host);
    return hangs ? 'hangs' : 'works';
  }

  get isSilent(): boolean {
    return this.#quietMs > SILENT_S * 1000;
  }

  /** Ends the client. @param isFlushed whether the file system was unmounted first */
  end(why: string, isFlushed = false): void {
    if (!this.process.alive) return;
    const { exporter } = this;
    const isHeard = this.state === 'works';
    if (this.isConnected && !exporter.isView) exporter.image.sever(isFlushed && isHeard);
    this.process.kill();
    this.why = why;
    if (isHeard) this.#storage.endExporter(exporter);
    this.#world.trace(
      () => `${this.host} has no ${exporter.isView ? 'view' : 'image'} of ${exporter.name}: ${why}`,
    );
    this.#releaseKilled();
  }

  #probe(): void {
    const { state } = this;
    this.#quietMs = state === 'hangs' ? this.#quietMs + PROBE_MS : 0;
    if (state === 'fails') return this.end('the connection has ended');
    if (this.#quietMs > Math.max((SILENT_S + 2) * 1000, this.patienceMs))
      return this.end('the storage host has not answered');
    if (state === 'works') this.#releaseKilled();
    this.process.after(PROBE_MS, () => this.#probe());
  }

  /** A killed server exits when its requests to the disk have ended. */
  #releaseKilled(): void {
    const server = this.#world.disks.serverIn(this.folder);
    if (server?.doomed) server.exit();
  }
}
