/** Faults of Ceph, of the way to it, and of its clients. */
import { fenceWriters, recordWriter } from '../../src/volume/ceph/fence.ts';
import { takeImageOver } from '../../src/volume/ceph/ownership.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { SimProcess } from '../kernel/process.ts';
import type { Prng } from '../kernel/prng.ts';
import { imageFor } from '../model/ceph.ts';
import { CephClient, WATCH_MS, type Ceph } from '../world/ceph.ts';
import { CLIENT_HOST } from '../world/network.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';
import { crashHost, freezeHost, kill, later } from './hosts.ts';
import { isolate } from './network.ts';
import { outage, outdate, STORAGE_FAULTS, victim } from './storage.ts';

const onCeph =
  (strike: (world: World, random: Prng, ceph: Ceph) => void): Fault =>
  (world, random) =>
    strike(world, random, world.ceph!);

/** A fault that sets a field of Ceph for a while. */
const setting = <K extends keyof Ceph>(what: string, key: K, value: Ceph[K], normal: Ceph[K]) =>
  onCeph((world, random, ceph) => {
    world.trace(() => `fault: ${what}`);
    ceph[key] = value;
    world.clock.after(outage(random), () => (ceph[key] = normal));
  });

/** Makes the primary's machine lose power, and strikes when the next writer is about to mount. */
const atNextMount = (strike: (world: World, random: Prng, client: CephClient) => void): Fault =>
  onCeph((world, random, ceph) => {
    ceph.beforeMount = (client) => {
      ceph.beforeMount = null;
      strike(world, random, client);
    };
    crashHost(world, random, victim(world, random));
  });

export const CEPH_FAULTS: Record<string, Fault> = {
  'ceph-down': setting('Ceph is down', 'isDown', true, false),
  'pool-full': setting('the pool is full', 'trouble', 'full', null),
  'osd-slow': setting('an OSD is slow', 'trouble', 'slow', null),
  'maps-lag': setting('new OSD maps are late', 'lags', true, false),
  'late-commands': setting("some of Ceph's commands take effect late", 'lateness', 0.3, 0),
  'cut-from-ceph': onCeph((world, random, { barred }) => {
    const host = victim(world, random);
    world.trace(() => `fault: ${host} does not reach Ceph`);
    barred.add(host);
    world.clock.after(outage(random), () => barred.delete(host));
  }),
  'kill-ceph-client': STORAGE_FAULTS['kill-client']!,
  'leave-with-ceph': STORAGE_FAULTS['cut-from-agents']!,
  'suspend-ceph-host': STORAGE_FAULTS['suspend-host']!,
  'freeze-ceph-client': onCeph((world, random, { writers }) => {
    const client = writers.at(-1);
    world.trace(() => `fault: the client ${client?.address} is frozen`);
    client?.process.freeze();
    world.clock.after(2 * outage(random), () => client?.process.thaw());
  }),
  // As `rbd lock rm` does. The entry expires while the machine is still frozen.
  'short-entry': onCeph((world, random, ceph) => {
    const client = ceph.writers.at(-1);
    if (client === undefined) return;
    world.trace(() => `fault: somebody blocklists ${client.address} for a short time`);
    ceph.addToBlocklist(client.address, random.int(15_000, 25_000));
    freezeHost(world, random, client.host, random.int(26_000, 35_000));
  }),
  'lose-register-entries': onCeph((world, _, { register, writers }) => {
    const last = writers.at(-1)?.address;
    world.trace(() => `fault: somebody deletes the register's entry for ${last}`);
    for (const entry of register) if (entry.endsWith(` ${last}`)) register.delete(entry);
  }),
  // The machine sleeps until its client is no watcher any more, and wakes with old orders.
  'late-client': atNextMount((world, random, { host }) => {
    const ms = WATCH_MS + random.int(1_000, 20_000);
    freezeHost(world, random, host, ms);
    if (random.chance(0.5)) outdate(world, host, ms + random.int(100, 10_000));
  }),
  'successor-dies': atNextMount((world, random, { host, name }) =>
    later(world, random.int(0, 800), () => {
      const server = world.disks.servers.find(({ member }) => member === name);
      if (server !== undefined && random.chance(0.5)) kill(world, server);
      else crashHost(world, random, host);
    }),
  ),
  // The machine finds its client fenced, and hears nothing of its successor.
  'old-orders': onCeph((world, random) => {
    const [host, ms] = [victim(world, random), random.int(12_000, 20_000)];
    isolate(world, host, ms);
    outdate(world, host, ms + random.int(2_000, 15_000));
  }),
};

/** The group never recovers from these, so they strike only on request. */
export const FATAL_CEPH_FAULTS: Record<string, Fault> = {
  // Another cluster takes the image over, while a recorded client sleeps or the group goes on.
  'take-over': atNextMount((world, random, { host }) => {
    const sleeps = random.chance(0.7);
    if (sleeps) {
      // Without a majority, nobody else fences the client.
      for (const other of world.hosts) freezeHost(world, random, other, WATCH_MS + 8_000);
      outdate(world, host, 2 * WATCH_MS);
    }
    later(world, (sleeps ? WATCH_MS + 1_000 : 0) + random.int(0, 500), () =>
      takeOver(world, random),
    );
  }),
};

/** The steps of `up --take-over`, and of the new cluster's first member. */
function takeOver(world: World, random: Prng): void {
  const { clock } = world;
  const process = new SimProcess(clock, 'heir', true);
  const pause = (most = 4, least = 0): Promise<void> =>
    sleep(random.int(least, most), undefined, process);
  const image = imageFor({ world, host: CLIENT_HOST, pause, record: null });
  const claim = { clusterId: `heir${world.nextPid()}`, term: Number.MAX_SAFE_INTEGER };
  const run = async (): Promise<void> => {
    await takeImageOver(image, claim.clusterId);
    const fence = await fenceWriters(image, claim, []);
    const client = new CephClient(world, CLIENT_HOST, 'heir', null);
    const { address } = client;
    client.purpose = { address, term: claim.term, size: 0, fenced: [], isSettled: true };
    await recordWriter(image, fence, address);
    world.ceph!.sendMap(fence.epoch);
    if (client.state === 'works') world.ceph!.mount(client);
  };
  world.trace(() => 'fault: another cluster takes the image over');
  clock.resumed = true;
  void run().catch((error: unknown) => world.trace(() => `the take-over fails: ${String(error)}`));
}

export function endCephFaults({ ceph }: World): void {
  if (ceph === null) return;
  Object.assign(ceph, {
    isDown: false,
    trouble: null,
    lags: false,
    lateness: 0,
    beforeMount: null,
  });
  ceph.barred.clear();
  for (const { process } of ceph.clients) process.thaw();
}
