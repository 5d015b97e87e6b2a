/**
 * The property calm: with the default timeouts, a short silence of one agent, machine or link ends no
 * server, gives no member new data, and begins no term.
 */
import { recordedTimeoutMs } from '../../src/decide/group/context.ts';
import { GROUP } from '../../src/manifest/defaults.ts';
import { STALL_TIMEOUT_MS } from '../../src/model/stall.ts';
import { freezeAgent, freezeHost } from '../faults/hosts.ts';
import { cutLink, isolate } from '../faults/network.ts';
import type { Prng } from '../kernel/prng.ts';
import { Violation } from '../kernel/violation.ts';
import { setElectionTimeout } from '../people/tuner.ts';
import type { World } from '../world/world.ts';

/** The longest silence that must do no harm. */
const TOLERATED_MS = 3_000;
const HICCUPS = 2;
/** The time after a hiccup in which its harm would show. */
const AFTER_MS = 4_000;

/** The group must be healthy, and stay so without further faults. */
export async function checkCalm(world: World, random: Prng): Promise<void> {
  const { clock } = world;
  await useDefaults(world);
  const before = stateOf(world);
  for (let left = HICCUPS; left > 0; left -= 1) {
    const ms = random.chance(0.5) ? TOLERATED_MS : random.int(500, TOLERATED_MS);
    if (random.chance(0.3)) setElectionTimeout(world, GROUP.electionTimeoutMs * random.int(1, 2));
    await clock.run(clock.now + random.int(0, 400));
    const what = hiccup(world, random, ms);
    await clock.run(clock.now + ms + AFTER_MS);
    const after = stateOf(world);
    if (after !== before)
      throw new Violation('calm', `${what} for ${ms} ms has turned ${before} into ${after}`);
  }
}

async function useDefaults(world: World): Promise<void> {
  const { clock } = world;
  const { electionTimeoutMs } = GROUP;
  const areInForce = (): boolean =>
    world.spec.electionTimeoutMs === electionTimeoutMs &&
    world.spec.stallTimeoutMs === STALL_TIMEOUT_MS &&
    recordedTimeoutMs(world.store.documents.record!.value) >= electionTimeoutMs;
  if (areInForce()) return;
  world
    .leader()
    ?.apply((spec) => ({ ...spec, electionTimeoutMs, stallTimeoutMs: STALL_TIMEOUT_MS }));
  // The next report brings a lease of the new length.
  await clock.run(clock.now + 1_500);
  if (!areInForce()) throw new Violation('calm', 'the default timeouts have not come into force');
}

function hiccup(world: World, random: Prng, ms: number): string {
  const primary = world.disks.servers.find(({ open }) => open)?.host;
  const [any, other] = [random.pick(world.hosts), random.pick(world.hosts)];
  const host = random.pick([primary, world.leader()?.host, any]) ?? any;
  const [what, strike] = random.pick<[string, () => void]>([
    [`a pause of the agent of ${host}`, () => freezeAgent(world, random, host, ms)],
    [`a pause of ${host}`, () => freezeHost(world, random, host, ms)],
    [`a blackout of ${host}`, () => isolate(world, host, ms)],
    [`a blackout between ${host} and ${other}`, () => cutLink(world, host, other, ms)],
  ]);
  strike();
  return what;
}

function stateOf({ store, disks }: World): string {
  const { term, members } = store.documents.record!.value;
  const each = Object.values(members).map(({ name, incarnation }) => {
    const server = disks.servers.find(({ member }) => member === name);
    return `${name}/${incarnation} ${server?.process.frozen ? 'suspended' : (server?.pid ?? 'down')}`;
  });
  return `term ${term} (${each.join(', ')})`;
}
