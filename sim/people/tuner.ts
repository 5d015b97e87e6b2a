/** Simulates administrators who change `election_timeout`, and who upgrade the agents one by one. */
import { crashAgent } from '../faults/hosts.ts';
import type { Prng } from '../kernel/prng.ts';
import type { World } from '../world/world.ts';

export function setElectionTimeout(world: World, electionTimeoutMs: number): void {
  world.trace(() => `manifest: election_timeout ${electionTimeoutMs} ms`);
  world.leader()?.apply((spec) => ({ ...spec, electionTimeoutMs }));
}

/** Beside agents of 0.2.0 the timeout is only raised, as docs/upgrade.md demands. */
export function startTuner(world: World, random: Prng): void {
  const isMixed = world.old.size > 0;
  const act = (): void => {
    if (!world.troubled) return;
    const wanted = random.pick([1_000, 2_000, 5_000, 20_000]);
    if (!isMixed) setElectionTimeout(world, wanted);
    else
      world.leader()?.apply((spec) => ({
        ...spec,
        electionTimeoutMs: Math.max(spec.electionTimeoutMs, Math.min(wanted, 5_000)),
      }));
    world.clock.after(random.gap(4_000), act);
  };
  world.clock.after(random.gap(4_000), act);
}

/** Upgrades some of the agents of 0.2.0 while the faults last. */
export function startUpgrades(world: World, random: Prng): void {
  for (const host of world.old)
    if (random.chance(0.5))
      world.clock.after(random.int(0, 40_000), () => {
        if (world.troubled && world.old.delete(host)) crashAgent(world, random, host);
      });
}
