/** The calls to Ceph that concern one RBD image. Each is one program, and decides nothing. */
import type { CephPool } from '../../model/ceph.ts';
import { hasCode } from '../../system/errors.ts';
import { callCeph, Missing, poolIsFull, type CallOptions, type CephProgram } from './programs.ts';

export interface OsdMap {
  epoch: number;
  /** For each blocklisted address, the seconds until its entry ends. */
  blocklist: ReadonlyMap<string, number>;
  /** Whether writes to the pool wait for space. */
  isFull: boolean;
  /** The number of copies with which the pool still accepts writes. */
  minSize: number;
}

export interface RbdImage {
  /** `POOL/IMAGE`. */
  readonly name: string;
  /** The entries of the image's register (register.ts), as of one moment. */
  entries(options?: CallOptions): Promise<string[]>;
  addEntry(entry: string): Promise<void>;
  removeEntry(entry: string): Promise<void>;
  removeRegister(): Promise<void>;

  /** Null if the image does not exist. */
  info(): Promise<{ id: string; size: number } | null>;
  create(size: number): Promise<void>;
  /** Never shrinks the image, however late the command is. */
  grow(size: number): Promise<void>;
  hasObject(object: string, options?: CallOptions): Promise<boolean>;
  /** Whether nothing has been written to the first block of the image with this ID. */
  isBlank(id: string): Promise<boolean>;
  /** The bytes that the image and its snapshots take, before replication. It asks for each object. */
  storedBytes(options?: CallOptions): Promise<number>;
  /** A removal first enters the image in the pool's trash, whose object a full pool can't create. */
  createTrash(): Promise<void>;
  /** Also continues a removal that was interrupted, after which info() finds nothing. */
  remove(options?: CallOptions): Promise<void>;
  metadata(): Promise<Record<string, string>>;
  setMetadata(key: string, value: string): Promise<void>;

  /** The addresses of the clients that have opened the image or a snapshot, and are not silent. */
  watchers(): Promise<string[]>;
  /** The holder of the exclusive lock. `cookie` usually changes if it has lost touch with the image. */
  lock(): Promise<{ address: string; cookie: string } | null>;
  /** An entry that the address has already stays as it is. */
  blocklist(address: string, seconds: number): Promise<void>;
  osdMap(options?: CallOptions): Promise<OsdMap>;

  snapshots(): Promise<string[]>;
  createSnapshot(name: string): Promise<void>;
  removeSnapshot(name: string): Promise<void>;
}

/**
 * A change of the image sends several messages to all its clients. Each waits 5 s for one that has
 * died, until Ceph forgets it after 30 s. A program that is killed meanwhile is the next such client.
 */
const CHANGE_MS = 90_000;
const ASK_MS = 3_000;
const TRASH = 'rbd_trash';

const ifMissing =
  <T>(instead: T) =>
  (error: unknown): T => {
    if (error instanceof Missing) return instead;
    throw error;
  };

interface OsdDump {
  epoch: number;
  flags?: string;
  blocklist: Record<string, string>;
  pools: { pool_name: string; flags_names: string; min_size: number }[];
}

/** @param signal ends the programs that run */
export function openImage(pool: CephPool, image: string, signal?: AbortSignal): RbdImage {
  const name = `${pool.pool}/${image}`;
  const register = `pgorbit.${image}`;
  const call = (program: CephProgram, args: string[], options?: CallOptions): Promise<string> =>
    callCeph(pool, program, args, { signal, ...options });
  const rados = (args: string[], options?: CallOptions): Promise<string> =>
    call('rados', ['--pool', pool.pool, ...args], options);
  const rbd = async (args: string[], options?: CallOptions): Promise<void> =>
    void (await call('rbd', args, options));
  const change = (args: string[]): Promise<void> => rbd(args, { timeoutMs: CHANGE_MS });
  const ask = async <T>(args: string[], options?: CallOptions): Promise<T> =>
    JSON.parse((await call('rbd', [...args, '--format=json'], options)) || '{}') as T;
  const osdMap = async (options?: CallOptions): Promise<OsdMap> =>
    osdMapOf(await call('ceph', ['osd', 'dump', '--format=json'], options), pool.pool, Date.now());
  const hasObject = (object: string, options?: CallOptions): Promise<boolean> =>
    rados(['stat', object], options).then(() => true, ifMissing(false));
  /** A write to a full pool waits. */
  const explainWait = async (failure: unknown): Promise<never> => {
    const map = hasCode(failure, 'host-unreachable')
      ? await osdMap({ timeoutMs: ASK_MS }).catch(() => null)
      : null;
    throw map?.isFull ? poolIsFull(pool.pool) : failure;
  };
  return {
    name,
    entries: async (options) =>
      (await rados(['listomapkeys', register], options).catch(ifMissing('')))
        .split('\n')
        .filter(Boolean),
    addEntry: async (entry) =>
      void (await rados(['setomapval', register, entry, '-']).catch(explainWait)),
    removeEntry: async (entry) =>
      void (await rados(['rmomapkey', register, entry]).catch(ifMissing('')).catch(explainWait)),
    removeRegister: async () =>
      void (await rados(['rm', '--force-full', register]).catch(ifMissing(''))),

    info: () => ask<{ id: string; size: number }>(['info', name]).catch(ifMissing(null)),
    // An object map would be wrong after a lock has been broken without a fence. Ceph's configuration may name another pool for data.
    create: (size) =>
      rbd([
        'create',
        name,
        `--size=${size}B`,
        '--image-feature=exclusive-lock',
        `--data-pool=${pool.pool}`,
      ]),
    grow: (size) => change(['resize', name, `--size=${size}B`, '--no-progress']),
    hasObject,
    isBlank: async (id) => !(await hasObject(`rbd_data.${id}.${'0'.repeat(16)}`)),
    async storedBytes(options) {
      type Usage = { images: { used_size: number }[] };
      const { images } = await ask<Usage>(['du', name, '--exact'], options);
      return images.reduce((sum, one) => sum + one.used_size, 0);
    },
    createTrash: () =>
      rados(['create', TRASH]).then(
        () => undefined,
        async (error: unknown) => {
          if (!(await hasObject(TRASH))) throw error;
        },
      ),
    remove: (options) => rbd(['rm', name, '--no-progress'], options).catch(ifMissing(undefined)),
    metadata: () => ask(['image-meta', 'list', name]),
    setMetadata: (key, value) => change(['image-meta', 'set', name, key, value]),

    watchers: async () =>
      (await ask<{ watchers: { address: string }[] }>(['status', name])).watchers.map(
        ({ address }) => address,
      ),
    async lock() {
      const [holder] = await ask<{ address: string; id: string }[]>(['lock', 'ls', name]);
      return holder === undefined ? null : { address: holder.address, cookie: holder.id };
    },
    blocklist: async (address, seconds) =>
      void (await call('ceph', ['osd', 'blocklist', 'add', address, String(seconds)])),
    osdMap,

    snapshots: async () =>
      (await ask<{ name: string }[]>(['snap', 'ls', name])).map((one) => one.name),
    createSnapshot: (snapshot) =>
      change(['snap', 'create', `${name}@${snapshot}`, '--skip-quiesce', '--no-progress']),
    removeSnapshot: (snapshot) =>
      change(['snap', 'rm', `${name}@${snapshot}`, '--no-progress']).catch(ifMissing(undefined)),
  };
}

/** Pure. */
export function osdMapOf(dump: string, name: string, now: number): OsdMap {
  // The monitors of Ceph 18.2.0 to 18.2.4 write these for a pool's scores.
  const json = dump.replaceAll(/(?<=":)-?(inf|nan)\b/g, 'null');
  const { epoch, flags, blocklist, pools } = JSON.parse(json) as OsdDump;
  const pool = pools.find((one) => one.pool_name === name);
  const left = Object.entries(blocklist).map(
    ([address, until]) => [address, (Date.parse(until) - now) / 1000] as const,
  );
  return {
    epoch,
    blocklist: new Map(left),
    isFull: `${flags},${pool?.flags_names}`.split(',').includes('full'),
    minSize: pool?.min_size ?? 0,
  };
}

/** The names of the pool's images. */
export const listImages = async (pool: CephPool, options?: CallOptions): Promise<string[]> =>
  JSON.parse(await callCeph(pool, 'rbd', ['ls', pool.pool, '--format=json'], options)) as string[];
