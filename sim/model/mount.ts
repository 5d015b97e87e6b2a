/**
 * An image that is attached to a host: the NBD client of src/volume/network/client.sh, and the
 * file system on it. It outlives the agent, and never reconnects.
 */
import { SILENT_S } from '../../src/volume/network/attachment.ts';
import { SimProcess } from '../kernel/process.ts';
import type { Folder } from '../world/disks.ts';
import type { Exporter, Image } from '../world/images.ts';
import type { World } from '../world/world.ts';

/** What becomes of a request to the disk. */
export type DiskState = 'works' | 'hangs' | 'fails';

/** `name` is the member's. The writes to a view are thrown away. */
export type Mounted = Pick<Exporter, 'key' | 'name' | 'image' | 'isView'>;

const PROBE_MS = 500;

export abstract class Mount {
  readonly host: string;
  readonly name: string;
  readonly image: Image;
  readonly isView: boolean;
  readonly process: SimProcess;
  /** The member's folder as this host sees it. */
  folder: Folder | undefined;
  /** Whether the agent has finished attaching it. */
  isComplete = false;
  /** Whether the file system has shut down, because a write has failed. */
  hasFailed = false;
  /** Whether small files are read from the cache, and so without the storage. */
  readonly caches: boolean;
  patienceMs: number;
  /** Why the client has ended; null while it runs. */
  why: string | null = null;
  protected readonly world: World;
  #quietMs = 0;

  constructor(world: World, host: string, of: Mounted, patienceMs: number) {
    this.world = world;
    this.host = host;
    ({ name: this.name, image: this.image, isView: this.isView } = of);
    this.patienceMs = patienceMs;
    this.caches = world.random.chance(0.6);
    this.process = new SimProcess(world.clock, `client:${of.key}`);
    this.process.after(PROBE_MS, () => this.#probe());
  }

  /** Whether the client shares its folder with the image. If not, no write arrives ever again. */
  abstract get isConnected(): boolean;
  abstract get state(): DiskState;
  /** @param isHeard whether the storage learns of the end */
  protected abstract ended(isHeard: boolean): void;

  get isSilent(): boolean {
    return this.#quietMs > SILENT_S * 1000;
  }

  /** Creates or deletes the member's folder. */
  setFolder(folder: Folder | undefined): void {
    this.folder = folder;
    if (this.isConnected) this.image.folder = folder;
  }

  /** Ends the client. @param isFlushed whether the file system was unmounted first */
  end(why: string, isFlushed = false): void {
    if (!this.process.alive) return;
    const isHeard = this.state === 'works';
    if (this.isConnected && !this.isView) this.image.sever(isFlushed && isHeard);
    this.process.kill();
    this.why = why;
    this.ended(isHeard);
    this.world.trace(
      () => `${this.host} has no ${this.isView ? 'view' : 'image'} of ${this.name}: ${why}`,
    );
    this.#releaseKilled();
  }

  #probe(): void {
    const { state } = this;
    this.#quietMs = state === 'hangs' ? this.#quietMs + PROBE_MS : 0;
    if (state === 'fails') return this.end('the connection has ended');
    if (this.#quietMs > Math.max((SILENT_S + 2) * 1000, this.patienceMs))
      return this.end('the storage has not answered');
    if (state === 'works') this.#releaseKilled();
    this.process.after(PROBE_MS, () => this.#probe());
  }

  /** A killed server exits when its requests to the disk have ended. */
  #releaseKilled(): void {
    const server = this.world.disks.serverIn(this.folder);
    if (server?.doomed) server.exit();
  }
}

/** The client of a storage host's exporter. */
export class ExportMount extends Mount {
  readonly #exporter: Exporter;

  constructor(world: World, host: string, exporter: Exporter, patienceMs: number) {
    super(world, host, exporter, patienceMs);
    const { image, isView } = exporter;
    this.#exporter = exporter;
    this.folder = isView ? image.copy() : image.folder;
    exporter.client = this;
    if (!isView) image.user = this;
  }

  get isConnected(): boolean {
    return this.process.alive && this.#exporter.process.alive;
  }

  get state(): DiskState {
    const storage = this.world.storage!;
    const { process: exporter } = this.#exporter;
    if (!this.process.alive) return 'fails';
    // A client learns that its exporter is gone only from a packet of the storage host.
    if (this.process.frozen || !storage.isReachedFrom(this.host)) return 'hangs';
    if (!exporter.alive) return 'fails';
    return exporter.frozen || this.world.disksHang.has(storage.host) ? 'hangs' : 'works';
  }

  protected ended(isHeard: boolean): void {
    if (isHeard) this.world.storage!.endExporter(this.#exporter);
  }
}
