/** The times that the manual promises, with the default settings. Virtual time has no noise. */
import { expect, it } from 'vitest';
import { GROUP } from '../src/manifest/defaults.ts';
import { unsettled } from './check/settled.ts';
import { crashHost, freezeAgent } from './faults/hosts.ts';
import { isolate } from './faults/network.ts';
import { Prng } from './kernel/prng.ts';
import type { ModelPostgres } from './model/postgres.ts';
import { ALTERED } from './model/storage.ts';
import { startClients } from './people/load.ts';
import { memberSpec } from './world/topology.ts';
import { World } from './world/world.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const SEEDS = [1, 2, 3, 4, 5];
const LONG_MS = 120_000;

type Fault = (world: World, primary: ModelPostgres) => unknown;
type Effect = (world: World, primary: ModelPostgres) => boolean;

async function healthyGroup(seed: number): Promise<World> {
  const members = {
    n1: memberSpec('n1', 'h1', 'primary'),
    n2: memberSpec('n2', 'h2', 'replica'),
    n3: memberSpec('n3', 'h3', 'replica'),
  };
  const spec = {
    ...GROUP,
    name: 'main',
    storage: 'local',
    volume: null,
    commit: 'quorum',
    settings: {},
    members,
  } as const;
  const world = new World(
    { seed },
    {
      name: 'local-quorum',
      spec,
      hosts: HOSTS,
      voters: HOSTS,
      memberHosts: HOSTS,
      storageHost: null,
    },
  );
  world.troubled = false;
  startClients(world, new Prng(seed, 'clients'));
  // The fault comes at any point between two of the agents' periodic checks.
  await world.clock.run(world.random.int(20_000, 25_000));
  expect(unsettled(world)).toBeNull();
  return world;
}

/** The seconds from the fault to the effect, for each seed, in ascending order. */
async function measure(fault: Fault, effect: Effect): Promise<number[]> {
  const seconds: number[] = [];
  for (const seed of SEEDS) {
    const world = await healthyGroup(seed);
    const primary = world.disks.servers.find(({ open }) => open) as ModelPostgres;
    await fault(world, primary);
    const began = world.clock.now;
    expect(effect(world, primary)).toBe(false);
    await world.clock.run(began + LONG_MS, () => effect(world, primary));
    seconds.push((world.clock.now - began) / 1000);
  }
  return seconds.sort((a, b) => a - b);
}

const successorCommits: Effect = ({ invariants }) =>
  invariants.acknowledged.at(-1)!.record.timeline > 1;
const isSuspended: Effect = (_, primary) => primary.process.frozen;

it.each<[string, number, Fault, Effect]>([
  [
    'a primary without a majority is suspended',
    4.5,
    (world, { host }) => isolate(world, host, LONG_MS),
    isSuspended,
  ],
  [
    'a primary whose agent hangs is suspended',
    4.5,
    (world, { host }) => freezeAgent(world, world.random, host, LONG_MS),
    isSuspended,
  ],
  [
    'synchronous_standby_names returns',
    2,
    async ({ clock }, primary) => {
      primary.data.conf += `\n${ALTERED}\nsynchronous_standby_names = ''\n`;
      const reload = primary.reload();
      await clock.run(clock.now + LONG_MS, () => reload.done);
    },
    (_, primary) => primary.conf.synchronousNames !== '',
  ],
  [
    'a shutdown that has waited 4 s for a stuck backend is over',
    4.6,
    async (world, primary) => {
      primary.hasStuckBackend = true;
      world.leader()!.operate({ kind: 'switchover', group: 'main', to: 'n2' });
      await world.clock.run(world.clock.now + LONG_MS, () => primary.phase === 'stopping');
    },
    (_, primary) => !primary.alive,
  ],
])('%s within %d s', async (_, limit, fault, effect) => {
  const seconds = await measure(fault, effect);
  expect(seconds.at(-1)).toBeLessThanOrEqual(limit);
});

// The manual gives medians for these, and the model makes some steps slow at random.
it.each<[string, number, Fault]>([
  ['the primary crashes', 0.7, (_, primary) => primary.kill()],
  ['its machine fails', 6, (world, { host }) => crashHost(world, world.random, host, LONG_MS)],
  ['it hangs for longer than stall_timeout', 16, (_, primary) => primary.process.freeze()],
])('when %s, writes resume within %d s', async (_, limit, fault) => {
  const seconds = await measure(fault, successorCommits);
  expect(seconds[Math.floor(SEEDS.length / 2)]).toBeLessThanOrEqual(limit);
});
