/** Scenarios against the lease. They take long, and are injected only when they are named. */
import { setElectionTimeout } from '../people/tuner.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';
import { freezeAgent, later } from './hosts.ts';
import { isolate } from './network.ts';

const primaryHost = (world: World): string | undefined =>
  world.disks.servers.find(({ open }) => open)?.host;

export const LEASE_FAULTS: Record<string, Fault> = {
  // The primary is replaced while it is isolated. Then its reports pass again, but the messages of
  // the consensus arrive as late as from a full buffer.
  'late-news': (world, random) => {
    const host = primaryHost(world);
    const { lagging } = world.network;
    if (host === undefined || lagging.size > 0) return;
    const ms = random.int(8_000, 12_000);
    lagging.set(host, ms + 500);
    later(world, 1_000, () => isolate(world, host, ms - 1_000));
    later(world, ms + 3_000, () => lagging.delete(host));
  },
  // The primary is isolated, and its agent can't suspend it.
  'unattended-primary': (world, random) => {
    const host = primaryHost(world);
    if (host === undefined) return;
    const ms = random.int(8_000, 45_000);
    freezeAgent(world, random, host, ms);
    isolate(world, host, ms);
  },
  // The primary is isolated with a long lease, and then the timeout is lowered.
  'lowered-timeout': (world) => {
    const host = primaryHost(world);
    if (host === undefined || world.spec.electionTimeoutMs > 5_000) return;
    setElectionTimeout(world, 20_000);
    later(world, 2_000, () => isolate(world, host, 20_000));
    later(world, 5_000, () => setElectionTimeout(world, 1_000));
  },
};
