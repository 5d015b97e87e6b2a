/** The end of the faults, if some hosts do not return. */
import type { Prng } from '../kernel/prng.ts';
import type { World } from '../world/world.ts';
import { crashHost, powerOn } from './hosts.ts';

/** How long a second failure waits for the group to react to the first one, in ms. */
const REACTION_MS = 30_000;

/** Loses a minority of the hosts, until `bringBack()`. Other faults go on meanwhile. */
export async function loseHosts(world: World, random: Prng): Promise<void> {
  const primary = random.chance(0.7) ? await failTwice(world, random) : primaryHost(world);
  lose(world, random, primary ?? random.pick(world.hosts));
  if (world.hosts.length >= 5 && random.chance(0.7)) lose(world, random, random.pick(world.hosts));
}

export function bringBack(world: World): void {
  world.lost.clear();
  for (const host of world.hosts) powerOn(world, host);
}

function lose(world: World, random: Prng, host: string): void {
  world.trace(() => `fault: ${host} is lost`);
  world.lost.add(host);
  crashHost(world, random, host);
}

function primaryHost({ store }: World): string | undefined {
  const { primary, promotion, members } = store.documents.record?.value ?? {};
  return members?.[primary ?? promotion?.candidate ?? '']?.host;
}

/**
 * The first failure: a member is to get new data, because it was the primary or on request. The
 * function returns before the repair, during it, or shortly after it.
 * @returns the host of the primary by then
 */
async function failTwice(world: World, random: Prng): Promise<string | undefined> {
  const { clock, store, group } = world;
  const before = store.documents.record?.value;
  const first = primaryHost(world);
  if (before === undefined || first === undefined) return undefined;
  const member = random.pick(Object.keys(before.members));
  if (random.chance(0.8) || world.reverted) lose(world, random, first);
  else world.leader()?.operate({ kind: 'reinit', group, member });
  const isGivenUp = (): boolean =>
    Object.values(store.documents.record!.value.members).some(
      ({ name, incarnation }) => incarnation > (before.members[name]?.incarnation ?? Infinity),
    );
  await clock.run(clock.now + REACTION_MS, isGivenUp);
  if (world.lost.size === 0 && random.chance(0.5))
    lose(world, random, before.members[member]!.host);
  if (world.lost.size > 0) await clock.run(clock.now + random.pick([0, 30, 300, 3_000]));
  bringBack(world);
  if (random.chance(0.5)) await clock.run(clock.now + random.int(0, 2_500));
  return primaryHost(world);
}
