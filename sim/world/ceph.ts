/**
 * A Ceph cluster with the group's image. Its exclusive lock keeps nobody from writing: only an entry
 * of the blocklist does, from when the OSD has the map with it, and until it expires.
 */
import type { ClientPurpose } from '../../src/contract/member-files.ts';
import { Mount, type DiskState } from '../model/mount.ts';
import type { Folder } from './disks.ts';
import { Image } from './images.ts';
import { CLIENT_HOST } from './network.ts';
import type { World } from './world.ts';

/** After this long, Ceph drops a silent client from the image's watchers. */
export const WATCH_MS = 30_000;

/** A replica's overlay, with what it shows of its snapshot. */
export interface Overlay {
  snapshot: string;
  image: Image;
}

export class CephClient extends Mount {
  readonly address: string;
  /** Of its OSD map. */
  readonly epoch: number;
  /** Null for a writer. */
  readonly snapshot: string | null;
  purpose: ClientPurpose | null = null;
  /** When Ceph last heard from it; null after it has signed off. */
  heardAt: number | null;
  readonly #ceph: Ceph;

  constructor(world: World, host: string, name: string, overlay: Overlay | null) {
    const [ceph, address] = [world.ceph!, `${host}:0/${world.nextPid()}`];
    const image = overlay?.image ?? ceph.image;
    super(world, host, { key: address, name, image, isView: false }, Infinity);
    this.#ceph = ceph;
    this.address = address;
    this.epoch = ceph.lags && world.random.chance(0.5) ? ceph.osdEpoch : ceph.epoch;
    this.snapshot = overlay?.snapshot ?? null;
    this.heardAt = world.clock.now;
    ceph.clients.push(this);
    this.#ping();
  }

  get isConnected(): boolean {
    return this.process.alive && this.image.user === this;
  }

  get state(): DiskState {
    const ceph = this.#ceph;
    if (!this.process.alive) return 'fails';
    if (this.process.frozen || !ceph.isReachedFrom(this.host)) return 'hangs';
    if (ceph.refuses(this) || (this.isComplete && !this.isConnected)) return 'fails';
    const waits = this.snapshot === null ? ceph.writesWait : this.world.disksHang.has(this.host);
    return waits ? 'hangs' : 'works';
  }

  protected ended(isHeard: boolean): void {
    if (isHeard) this.heardAt = null;
  }

  #ping(): void {
    if (this.#ceph.isReachedFrom(this.host)) this.heardAt = this.world.clock.now;
    this.process.after(WATCH_MS / 6, () => this.#ping());
  }
}

export class Ceph {
  readonly image: Image;
  size: number | null = null;
  isBlank = true;
  /** The number in the image that shows a rollback. */
  counter = 0;
  readonly metadata: Record<string, string> = {};
  readonly register = new Set<string>();
  readonly snapshots = new Map<string, Folder | undefined>();
  /** By the homes of the replicas. */
  readonly overlays = new Map<string, Overlay>();
  /** Every client that was ever started. */
  readonly clients: CephClient[] = [];
  /** Those that have written to the image, in the order of their first writes. */
  readonly writers: CephClient[] = [];
  lock: { address: string; cookie: string } | null = null;
  /** For each address, the map that has added it, and when it expires. */
  readonly blocklist = new Map<string, { epoch: number; until: number }>();
  /** The newest OSD map, and that of the OSD which has the image. */
  epoch = 1;
  osdEpoch = 1;

  isDown = false;
  /** `full`: the pool. `slow`: only the OSD with the image. */
  trouble: 'full' | 'slow' | null = null;
  /** Whether new maps reach the OSD, and some monitor, only much later. */
  lags = false;
  readonly barred = new Set<string>();
  /** The share of the commands that take effect long after their caller has given up. */
  lateness = 0;
  /** Called when a writer has been recorded, just before its first write. */
  beforeMount: ((client: CephClient) => void) | null = null;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
    this.image = new Image(world, 'ceph', '');
  }

  get writesWait(): boolean {
    return this.trouble !== null;
  }

  /** Ceph is on the side of the network on which the applications are. */
  isReachedFrom(host: string): boolean {
    return !this.isDown && !this.barred.has(host) && this.#world.network.linked(host, CLIENT_HOST);
  }

  refuses({ address }: CephClient): boolean {
    return (this.blocklist.get(address)?.epoch ?? Infinity) <= this.osdEpoch;
  }

  get watchers(): string[] {
    const since = this.#world.clock.now - WATCH_MS;
    return this.clients
      .filter((one) => one.heardAt !== null && one.heardAt > since && !this.refuses(one))
      .map(({ address }) => address);
  }

  /** The first entry for an address stays as it is. */
  addToBlocklist(address: string, ms: number): void {
    const { clock, random } = this.#world;
    if (this.blocklist.has(address)) return;
    const epoch = ++this.epoch;
    this.blocklist.set(address, { epoch, until: clock.now + ms });
    this.#world.trace(() => `ceph: ${address} is blocklisted in map ${epoch}`);
    clock.after(this.lags ? random.int(2_000, 15_000) : random.int(0, 300), () =>
      this.sendMap(epoch),
    );
    if (ms < 24 * 3_600_000) clock.after(ms, () => this.#expire(address));
  }

  /** An OSD fetches a map before it serves a client that has it. */
  sendMap(epoch: number): void {
    this.osdEpoch = Math.max(this.osdEpoch, epoch);
    const writer = this.writers.at(-1);
    if (writer?.isConnected !== true || !this.refuses(writer)) return;
    this.image.sever(false);
    this.image.user = null;
  }

  /** The first write of a client, or the first read of a snapshot. */
  mount(client: CephClient): void {
    const { image, snapshot, host, address } = client;
    if (snapshot === null) {
      this.#world.invariants.ceph.writes(client);
      this.writers.push(client);
      this.lock = { address, cookie: String(this.#world.nextPid()) };
    } else this.#world.invariants.ceph.reads(client);
    image.sever(true);
    image.user = client;
    client.folder = image.folder;
    if (client.folder !== undefined) client.folder.host = host;
    client.isComplete = true;
    this.#world.trace(() => `${host} mounts ${snapshot ?? 'the image'} as ${address}`);
  }

  #expire(address: string): void {
    this.blocklist.delete(address);
    this.#world.trace(() => `ceph: the entry of ${address} expires`);
    this.#world.invariants.ceph.unfenced(address);
  }
}
