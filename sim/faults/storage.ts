/** Faults of a network volume: of its storage host, of the exports, and of the requests for them. */
import type { Prng } from '../kernel/prng.ts';
import type { Exporter, StorageMachine } from '../world/images.ts';
import type { World } from '../world/world.ts';
import { cutOff, once } from './conspiracies.ts';
import type { Fault } from './fault.ts';
import { crashAgent, crashHost, freezeAgent, freezeHost, kill, later } from './hosts.ts';
import { isolate } from './network.ts';

const onStorage =
  (strike: (world: World, random: Prng, storage: StorageMachine) => void): Fault =>
  (world, random) =>
    strike(world, random, world.storage!);

/** The primary of the newest term. Superseded ones may still run on this storage. */
const writerOf = (world: World): string | undefined =>
  world.disks.servers.find(({ open, mount }) => open && mount?.isConnected)?.host;

/** Usually the host of the primary. */
export const victim = (world: World, random: Prng): string =>
  (random.chance(0.7) ? writerOf(world) : undefined) ?? random.pick(world.hosts);

/** Both shorter and longer than a client's patience. */
export const outage = (random: Prng): number =>
  random.chance(0.5) ? random.int(200, 5_000) : random.int(5_000, 25_000);

export const STORAGE_FAULTS: Record<string, Fault> = {
  'crash-storage-agent': onStorage((world, random, { host }) => crashAgent(world, random, host)),
  // Requests pile up, and are carried out when their senders have given up.
  'freeze-storage-agent': onStorage((world, random, { host }) => freezeAgent(world, random, host)),
  'crash-storage-host': onStorage((world, random, { host }) => crashHost(world, random, host)),
  'kill-exporter': onStorage((world, random, { exporters }) => {
    if (exporters.length > 0) killExporter(world, random.pick(exporters));
  }),
  'kill-client': (world, random) => {
    const mounts = [...world.disks.mounts.values()];
    if (mounts.length === 0) return;
    world.trace(() => 'fault: an NBD client is killed');
    random.pick(mounts).end('its NBD client was killed');
  },
  'cut-from-storage': onStorage((world, random, { host }) => {
    const one = victim(world, random);
    if (one !== host) cutOff(world, [one], [host], outage(random));
  }),
  'cut-from-exports': onStorage((world, random, { barred }) => {
    const host = victim(world, random);
    world.trace(() => `fault: ${host} reaches no exporter`);
    barred.add(host);
    world.clock.after(outage(random), () => barred.delete(host));
  }),
  'cut-from-agents': (world, random) => silence(world, victim(world, random), outage(random)),
  // The primary keeps its image and its clients, and does not learn that it is replaced.
  'leave-with-storage': onStorage((world, random, storage) => {
    const host = writerOf(world);
    if (host === undefined) return;
    const others = world.hosts.filter((one) => one !== storage.host);
    cutOff(world, [host], others, outage(random) + 3_000);
  }),
  'outdate-storage': onStorage((world, random, { host }) =>
    outdate(world, host, random.int(5_000, 40_000)),
  ),
  // A candidate is frozen until another one has been promoted. Then it reaches the storage host, but
  // gets no newer orders. The storage host may have heard of no later term either.
  'outdate-candidate': onStorage((world, random, storage) => {
    const server = world.disks.servers.find(({ open }) => open);
    if (server === undefined || world.network.outdated.size > 0) return;
    kill(world, server);
    const candidate = (): string | undefined =>
      world.disks.servers.find(({ member }) => world.goalOf(member) === 'promote')?.host;
    once(
      world,
      3_000,
      () => candidate() !== undefined,
      () => {
        const host = candidate()!;
        freezeAgent(world, random, host, random.int(17_000, 22_000));
        outdate(world, host, 28_000);
        if (random.chance(0.5)) outdate(world, storage.host, 28_000);
      },
    );
  }),
  // The machine returns much later, and its network later still.
  'suspend-host': (world, random) => {
    const [host, ms] = [victim(world, random), random.int(20_000, 50_000)];
    freezeHost(world, random, host, ms);
    if (random.chance(0.5)) isolate(world, host, ms + random.int(100, 5_000));
  },
  'late-requests': onStorage((world, random, storage) => {
    storage.lateness = random.pick([0.2, 0.5]);
    world.trace(() => `fault: ${storage.lateness * 100} % of the requests for images arrive late`);
    world.clock.after(random.int(3_000, 20_000), () => (storage.lateness = 0));
    // The requests that set an image aside or delete it are the dangerous ones.
    if (random.chance(0.5))
      world.leader()?.operate({ kind: 'reclone', group: world.group, members: null, drainMs: 500 });
  }),
  // The replicas lack the last commits of a primary that crashes. A user accepts a loss, although
  // none is necessary, and the views end while the candidate reads them.
  'lose-views': onStorage((world, random, storage) => {
    const server = world.disks.servers.find(({ open }) => open);
    const replicas = world.disks.servers.filter(
      (one) => one.inRecovery && one.host !== server?.host,
    );
    if (server === undefined || replicas.length === 0) return;
    const { group } = world;
    const { member } = random.pick(replicas);
    world.network.blockPorts(server.host);
    world.clock.after(2_000, () => world.network.openPorts(server.host));
    later(world, 500, () => kill(world, server));
    for (let ms = 510; ms < 2_000; ms += random.int(100, 300))
      later(world, ms, () => {
        world.leader()?.operate({ kind: 'promote', group, member, force: true, acceptLoss: true });
        for (const view of storage.exporters.filter(({ isView }) => isView))
          killExporter(world, view);
      });
  }),
};

function killExporter(world: World, exporter: Exporter): void {
  world.trace(() => `fault: the exporter of ${exporter.name} is killed`);
  world.storage!.endExporter(exporter);
}

export function outdate(world: World, host: string, ms: number): void {
  world.trace(() => `fault: the agent of ${host} hears nothing of the leading agent`);
  world.network.outdated.add(host);
  world.clock.after(ms, () => world.network.outdated.delete(host));
}

function silence(world: World, host: string, ms: number): void {
  world.trace(() => `fault: the agent of ${host} reaches no other agent`);
  world.network.silenced.add(host);
  world.clock.after(ms, () => world.network.silenced.delete(host));
}

export function endStorageFaults(world: World): void {
  const { storage } = world;
  if (storage === null) return;
  storage.lateness = 0;
  storage.barred.clear();
  for (const { process } of [...world.disks.mounts.values(), ...storage.exporters]) process.thaw();
}
