/**
 * The storage host of a network volume: the members' images on its disk, and the processes that
 * export them. These outlive its agent.
 */
import { SimProcess } from '../kernel/process.ts';
import type { Mount } from '../model/mount.ts';
import { IMAGES, type Folder } from './disks.ts';
import type { StorageHostSpec } from './topology.ts';
import type { World } from './world.ts';

export class Image {
  /** The host for which it was created. */
  readonly host: string;
  /** The fence mark, which lies beside the image. */
  fenced = 0;
  /** The machine that has mounted it last, except as a view. */
  user: Mount | null = null;
  /** Whether a server was running on it when its export was last revoked. */
  wasInUse = false;
  readonly #world: World;
  #path: string;
  /** WAL that the storage host has flushed without being asked by the server. */
  #durable = 0;

  constructor(world: World, name: string, host: string) {
    this.#world = world;
    this.#path = `${IMAGES}/${name}`;
    this.host = host;
  }

  /**
   * The member's folder; undefined if the file system is empty. While a machine can write to the
   * image, both have the same object. WAL after `flushed` may then still be in that machine's cache.
   */
  get folder(): Folder | undefined {
    return this.#world.disks.folders.get(this.#path);
  }

  set folder(folder: Folder | undefined) {
    const { folders } = this.#world.disks;
    if (folder === undefined) folders.delete(this.#path);
    else folders.set(this.#path, folder);
  }

  rename(name: string): void {
    const { folder } = this;
    this.folder = undefined;
    this.#path = `${IMAGES}/${name}`;
    this.folder = folder;
  }

  /** What has arrived at the storage host, which flushes it to make the copy. */
  copy(): Folder | undefined {
    const copy = this.#copy(this.user?.isConnected !== true);
    if (copy?.data != null) copy.data.flushed = this.#durable = copy.data.wal.length;
    return copy;
  }

  /**
   * Ends the sharing of the folder with its user, whose later changes stay in its own cache.
   * @param keepsAll false if an arbitrary part of the unflushed WAL is lost
   */
  sever(keepsAll: boolean): void {
    this.folder = this.#copy(keepsAll);
  }

  flush(): void {
    this.#durable = this.folder?.data?.wal.length ?? 0;
  }

  #copy(keepsAll: boolean): Folder | undefined {
    const { folder } = this;
    if (folder?.data == null) return folder && { ...folder };
    const { wal, flushed, slots } = folder.data;
    const least = keepsAll ? wal.length : Math.max(flushed, this.#durable);
    const end = this.#world.random.int(least, wal.length);
    return { ...folder, data: { ...folder.data, wal: wal.slice(0, end), slots: new Set(slots) } };
  }
}

/** Serves one image to the first client that has its key. */
export interface Exporter {
  key: string;
  name: string;
  image: Image;
  /** Whether the client's writes are thrown away. */
  isView: boolean;
  process: SimProcess;
  client: Mount | null;
}

export class StorageMachine {
  readonly host: string;
  readonly clones: boolean;
  readonly images = new Map<string, Image>();
  /** The exporters that run. The array is never changed in place. */
  exporters: readonly Exporter[] = [];
  /** Hosts that can't reach the exporters, although they may reach the agent. */
  readonly barred = new Set<string>();
  /** The share of requests that arrive long after their sender has given up. */
  lateness = 0;
  readonly #world: World;

  constructor(world: World, { host, clones }: StorageHostSpec) {
    this.#world = world;
    this.host = host;
    this.clones = clones;
  }

  startExporter(name: string, image: Image, isView: boolean): Exporter {
    const key = String(this.#world.nextPid());
    const process = new SimProcess(this.#world.clock, `exporter:${key}`);
    const exporter = { key, name, image, isView, process, client: null };
    this.exporters = [...this.exporters, exporter];
    return exporter;
  }

  endExporter(exporter: Exporter): void {
    if (!exporter.isView && exporter.client?.isConnected) exporter.image.sever(false);
    exporter.process.kill();
    this.exporters = this.exporters.filter((one) => one !== exporter);
  }

  /** Whether packets pass between the host and the exporters' ports. */
  isReachedFrom(host: string): boolean {
    const { off, network } = this.#world;
    return !off.has(this.host) && !this.barred.has(host) && network.reaches(host, this.host);
  }

  /** The exporters that run on a host. */
  processesOn(host: string): SimProcess[] {
    return host === this.host ? this.exporters.map(({ process }) => process) : [];
  }

  /** The storage host loses what it has not flushed. */
  losePower(host: string): void {
    if (host !== this.host) return;
    for (const exporter of this.exporters) this.endExporter(exporter);
    for (const image of this.images.values()) {
      image.sever(false);
      image.flush();
    }
  }
}
