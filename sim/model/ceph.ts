/** The simulated counterparts of image.ts, client.ts and overlays.ts in src/volume/ceph. */
import { basename, dirname } from 'node:path';
import type { Machine } from '../../src/members/machine.ts';
import type { CephOrders } from '../../src/members/orders.ts';
import { cephOrders } from '../../src/agent/host/record-orders.ts';
import type { GroupRecord } from '../../src/model/record.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import type { RbdImage } from '../../src/volume/ceph/image.ts';
import { unreachable, type CallOptions } from '../../src/volume/ceph/programs.ts';
import { memberDirIn } from '../../src/volume/network/attachment.ts';
import { CephClient, WATCH_MS } from '../world/ceph.ts';
import { Image } from '../world/images.ts';
import type { World } from '../world/world.ts';
import type { ModelAgent } from './agent.ts';
import { answers } from './attachments.ts';
import { notSimulated } from './storage.ts';

const POOL = { pool: 'pool', conf: '/ceph.conf', user: 'pgorbit' };
const SIZE = 2 ** 30;
const ID = 'id';
const TIMEOUT_MS = 20_000;
const POLL_MS = 100;

export function cephOrdersOf(
  { ceph, rules }: World,
  record: GroupRecord,
  member: string,
): CephOrders {
  const orders = cephOrders({ ceph: POOL, size: SIZE }, record, member);
  if (rules.writerInConsensus) return orders;
  return {
    ...orders,
    get writers() {
      return ceph!.clients.flatMap((one) =>
        one.name === member && one.snapshot === null ? one.address : [],
      );
    },
  };
}

/** Who runs Ceph's programs. */
export type Caller = Pick<ModelAgent, 'world' | 'host' | 'pause' | 'record'>;

export function imageFor(caller: Caller, signal?: AbortSignal): RbdImage {
  const { world, host } = caller;
  const { clock, random, rules, invariants } = world;
  const ceph = world.ceph!;
  const waitWhile = async (holds: () => boolean, timeoutMs = TIMEOUT_MS): Promise<void> => {
    await caller.pause(60, 10, signal);
    for (let waited = 0; holds() && !signal?.aborted; waited += POLL_MS) {
      if (waited >= timeoutMs) throw unreachable(POOL);
      await caller.pause(POLL_MS, POLL_MS, signal);
    }
    signal?.throwIfAborted();
  };
  const read = async <T>(answer: () => T, { timeoutMs }: CallOptions = {}): Promise<T> => {
    await waitWhile(() => !ceph.isReachedFrom(host), timeoutMs);
    const result = answer();
    await caller.pause(10);
    return result;
  };
  const change = async (effect: () => unknown): Promise<void> => {
    if (ceph.lateness === 0 || !random.chance(ceph.lateness)) return void (await read(effect));
    clock.after(random.int(0, 2 * TIMEOUT_MS), () => world.troubled && effect());
    await waitWhile(() => true);
  };
  const write = async (effect: () => unknown): Promise<void> => {
    await waitWhile(() => ceph.trouble === 'full');
    await change(effect);
  };
  const holder = (): CephClient | undefined =>
    ceph.writers.find(({ address }) => address === ceph.lock?.address);
  const isKept = (entry: string): boolean =>
    (rules.writerInRegister || !entry.startsWith('writer')) &&
    (rules.readerInRegister || !entry.startsWith('reader'));
  const shown = (entry: string): string =>
    rules.laterTermSeen ? entry : entry.replace(/^(writer \d+) \d+/, '$1 0');

  return {
    name: 'pool/image',
    entries: (options) => read(() => [...ceph.register].map(shown), options),
    addEntry: (entry) => write(() => isKept(entry) && ceph.register.add(entry)),
    removeEntry: (entry) => write(() => ceph.register.delete(entry)),
    info: () => read(() => (ceph.size === null ? null : { id: ID, size: ceph.size })),
    create: (size) => write(() => (ceph.size ??= size)),
    hasObject: () => read(() => true),
    isBlank: () => read(() => ceph.isBlank),
    metadata: () => read(() => ({ ...ceph.metadata })),
    setMetadata: (key, value) => write(() => (ceph.metadata[key] = value)),
    watchers: () => read(() => ceph.watchers),
    lock: () => read(() => ceph.lock),
    async blocklist(address, seconds) {
      invariants.ceph.fences(address, caller.record?.term ?? Infinity);
      await change(() => rules.blocklist && ceph.addToBlocklist(address, seconds * 1000));
    },
    osdMap: (options) =>
      read(() => {
        const entries = [...ceph.blocklist].map(
          ([address, { until }]) => [address, (until - clock.now) / 1000] as const,
        );
        const believed = ceph.clients.map(({ address }) => [address, Infinity] as const);
        return {
          epoch: ceph.epoch,
          blocklist: new Map(rules.blocklist && rules.blocklistReadBack ? entries : believed),
          isFull: ceph.trouble === 'full',
          minSize: 2,
        };
      }, options),
    snapshots: () => read(() => [...ceph.snapshots.keys()]),
    async createSnapshot(name) {
      const isAwaited = (): boolean =>
        ceph.watchers.includes(ceph.lock?.address ?? '') && holder()?.state !== 'works';
      await waitWhile(isAwaited, 3 * WATCH_MS);
      await write(() => {
        // The lock of a silent holder is broken, and it takes the lock again when it wakes.
        if (ceph.lock !== null && holder()?.state !== 'works')
          ceph.lock = { ...ceph.lock, cookie: String(world.nextPid()) };
        ceph.snapshots.set(name, ceph.image.copy());
      });
    },
    removeSnapshot: (name) =>
      change(() => {
        // The OSDs learn of the removal from a map.
        ceph.sendMap(++ceph.epoch);
        ceph.snapshots.delete(name);
        world.trace(() => `ceph: ${name} is removed`);
        invariants.ceph.snapshotRemoved();
      }),
    grow: notSimulated,
    storedBytes: notSimulated,
    remove: notSimulated,
    createTrash: async () => undefined,
    removeRegister: notSimulated,
  };
}

export function cephOf(agent: ModelAgent): Machine['ceph'] {
  const { world, host } = agent;
  const { disks, rules } = world;
  const clientAt = (folder: string): CephClient | undefined =>
    disks.mounts.get(memberDirIn(folder)) as CephClient | undefined;
  const lost = (): PgorbitError => new PgorbitError('host-unreachable', 'the client has ended');
  const connected = async (folder: string): Promise<CephClient> => {
    const client = clientAt(folder)!;
    await agent.pause(100, 10);
    world.ceph!.sendMap(client.epoch);
    if (await answers(agent, client)) return client;
    throw lost();
  };
  const removeOverlay = async (home: string): Promise<void> => {
    await agent.pause();
    const { overlays } = world.ceph!;
    const image = overlays.get(home)?.image;
    if (image !== undefined) image.folder = undefined;
    overlays.delete(home);
  };
  return {
    openImage: (_pool, _name, signal) => imageFor(agent, signal),
    unique: () => world.nextPid().toString(16),
    clients: {
      async start({ folder, overlay, logFile }) {
        const ceph = world.ceph!;
        const snapshots = await imageFor(agent).snapshots();
        if (overlay !== undefined && !snapshots.includes(overlay.snapshot)) throw lost();
        const home = dirname(dirname(logFile));
        const own = overlay === undefined ? null : ceph.overlays.get(home)!;
        if (clientAt(folder) !== undefined) throw new TypeError(`${folder} is attached twice`);
        const client = new CephClient(world, host, basename(home), own);
        disks.mounts.set(memberDirIn(folder), client);
        await agent.pause(200, 20);
        return { address: client.address, epoch: rules.newOsdMap ? client.epoch : Infinity };
      },
      async format(folder) {
        const client = await connected(folder);
        world.invariants.ceph.writes(client);
        const { image } = world.ceph!;
        if (image.folder !== undefined) throw new TypeError('an image with data is formatted');
        world.ceph!.isBlank = false;
      },
      async mount(folder) {
        const client = clientAt(folder)!;
        if (client.snapshot === null) world.ceph!.beforeMount?.(client);
        world.ceph!.mount(await connected(folder));
      },
      counterOf: (folder, address) => ({
        read: async () => world.ceph!.counter,
        async write(value) {
          const client = clientAt(folder);
          if (client === undefined || client.address !== address || !(await answers(agent, client)))
            throw lost();
          world.ceph!.counter = value;
        },
      }),
      purposeOf: (folder) => clientAt(folder)?.purpose ?? null,
      async notePurpose(folder, purpose) {
        await agent.pause();
        clientAt(folder)!.purpose = purpose;
      },
      backlogOf: (folder) => (clientAt(folder)?.state === 'hangs' ? 0 : null),
      // The model has neither keys nor single requests.
      requestsOf: async () => null,
      epochOf: async () => null,
      keyDigestOf: async () => undefined,
      isStopped: (folder) => clientAt(folder)?.process.frozen === true,
    },
    overlays: {
      async find(home) {
        const overlay = world.ceph!.overlays.get(home);
        return overlay === undefined ? null : { snapshot: overlay.snapshot, bytes: 0 };
      },
      async create(home, snapshot) {
        await removeOverlay(home);
        const image = new Image(world, `${host}-${basename(home)}`, host);
        image.folder = world.ceph!.snapshots.get(snapshot);
        image.sever(true);
        world.ceph!.overlays.set(home, { snapshot, image });
      },
      grow: async () => undefined,
      remove: removeOverlay,
    },
  };
}
