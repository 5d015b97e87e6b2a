/**
 * Disk faults: full and slow disks, WAL that is removed too early, and failing starts and copies.
 */
import type { Prng } from '../kernel/prng.ts';
import { segmentStart } from '../model/wal.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';

const member = (world: World, random: Prng): string => random.pick(Object.keys(world.spec.members));

function troubled(
  world: World,
  random: Prng,
  set: Set<string>,
  name: string,
  what: string,
  maxMs = 15_000,
): void {
  set.add(name);
  world.trace(() => `fault: ${name}: ${what}`);
  world.clock.after(random.int(500, maxMs), () => set.delete(name));
}

export const DISK_FAULTS: Record<string, Fault> = {
  // Removes WAL that a standby still needs.
  'wal-gone': (world) => {
    for (const server of world.disks.servers)
      if (server.open) server.data.oldest = segmentStart(server.data.flushed);
  },
  'start-fails': (world, random) =>
    troubled(world, random, world.startsFail, member(world, random), 'it cannot be started'),
  'copy-fails': (world, random) =>
    troubled(world, random, world.copiesFail, member(world, random), 'it cannot be copied'),
  'disk-slow': (world, random) =>
    troubled(world, random, world.slow, random.pick(world.hosts), 'its disk is slow'),
  // Slows down all disks except the primary's, so that the primary is ahead of all other members.
  'disks-slow': (world, random) => {
    const primary = world.disks.servers.find(({ open }) => open)?.host;
    for (const host of world.hosts)
      if (host !== primary) troubled(world, random, world.slow, host, 'its disk is slow');
  },
  'disk-full': (world, random) => {
    const loggers = Object.values(world.spec.members).filter(({ role }) => role === 'logger');
    if (loggers.length > 0)
      troubled(world, random, world.disksFull, random.pick(loggers).name, 'its disk is full');
  },
  // Any number of members, the primary included.
  'disks-full': (world, random) => {
    if (world.spec.storage !== 'local') return;
    const share = random.pick([0.3, 0.6, 1]);
    for (const name of Object.keys(world.spec.members))
      if (random.chance(share))
        troubled(world, random, world.disksFull, name, 'its disk is full', 40_000);
  },
  'space-used': (world, random) => {
    world.shares[member(world, random)] = random.chance(0.5) ? 0.9 : 0;
  },
};
