/** A server runs, but does not work: its postmaster or its disk hangs, or its port is blocked. */
import type { Prng } from '../kernel/prng.ts';
import { ModelPostgres } from '../model/postgres.ts';
import type { Server } from '../model/server.ts';
import { CLIENT_HOST } from '../world/network.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';
import { freezeAgent } from './hosts.ts';

/** Makes a fault that usually strikes the primary, and lasts for up to twice the stall timeout. */
const hang =
  (strike: (world: World, server: Server, ms: number, random: Prng) => void): Fault =>
  (world, random) => {
    const servers = world.disks.servers.filter((one) => one instanceof ModelPostgres);
    if (servers.length === 0) return;
    const primary = random.chance(0.8) ? servers.find(({ open }) => open) : undefined;
    const ms = random.int(500, 2 * (world.spec.stallTimeoutMs ?? 0) + 6_000);
    strike(world, primary ?? random.pick(servers), ms, random);
  };

export const HANGS: Record<string, Fault> = {
  // Sessions and WAL senders continue, so the server still acknowledges commits.
  'hang-postmaster': hang((world, server, ms) => {
    if (server.postmasterHangs) return;
    world.trace(() => `fault: the postmaster of ${server.member} hangs`);
    server.postmasterHangs = true;
    world.clock.after(ms, () => (server.postmasterHangs = false));
  }),
  'hang-server': hang((world, server, ms) => {
    if (server.process.frozen) return;
    world.trace(() => `fault: all processes of ${server.member} hang`);
    server.process.freeze();
    world.clock.after(ms, () => server.process.thaw());
  }),
  // The agent stores nothing and gets no new orders. It may also be blocked altogether.
  'hang-disk': hang((world, { host }, ms, random) => {
    if (world.disksHang.has(host)) return;
    world.trace(() => `fault: the disk of ${host} hangs`);
    world.disksHang.add(host);
    if (world.leader()?.host === host || random.chance(0.3)) freezeAgent(world, random, host, ms);
    world.clock.after(ms, () => mendDisk(world, host));
  }),
  'block-port': hang((world, { host }, ms) => {
    if (world.network.blockedFor(CLIENT_HOST, host) !== null) return;
    world.trace(() => `fault: the servers' ports on ${host} are blocked`);
    world.network.blockPorts(host);
    world.clock.after(ms, () => world.network.openPorts(host));
  }),
};

function mendDisk(world: World, host: string): void {
  if (!world.disksHang.delete(host)) return;
  world.trace(() => `the disk of ${host} answers again`);
  world.disksMendedAt.set(host, world.clock.now);
  for (const server of world.disks.servers.filter((one) => one.host === host && one.doomed))
    server.exit();
}

export function endHangs(world: World): void {
  for (const server of world.disks.servers) server.postmasterHangs = false;
  for (const host of world.hosts) mendDisk(world, host);
}
