/**
 * Combinations of faults that random faults rarely produce. In each scenario, only one rule of the
 * quorum prevents a loss.
 */
import { acknowledgementsOf } from '../../src/decide/group/quorum.ts';
import type { MemberSpec } from '../../src/model/spec.ts';
import { SENDER_TIMEOUT_MS } from '../model/stream.ts';
import type { Prng } from '../kernel/prng.ts';
import { ModelLogger } from '../model/logger.ts';
import { ModelPostgres } from '../model/postgres.ts';
import type { Server } from '../model/server.ts';
import { CLIENT_HOST } from '../world/network.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';
import { crashHost, freezeAgent, freezeHost, kill, later } from './hosts.ts';
import { isolate } from './network.ts';
import { hasWrittenQuorum } from '../world/topology.ts';

/** How often `once` checks its condition, in ms. */
const LOOK_MS = 3;

export const CONSPIRACIES: Record<string, Fault> = {
  // The primary can reach only the clients and one other host, which may crash and restart.
  minority: (world, random) => {
    const server = world.disks.servers.find(({ open }) => open);
    if (server !== undefined) apart(world, random, server);
  },
  // The primary is frozen until an election begins. atPromises() continues the scenario.
  depose: (world, random) => {
    const server = world.disks.servers.find(({ open, process }) => open && !process.frozen);
    if (server !== undefined) freezeHost(world, random, server.host, random.int(3_000, 15_000));
  },
  // A superseded primary that does not know about its successor is resumed, and can reach one
  // follower and clients.
  comeback: (world, random) => {
    const term = world.store.documents.record?.value.term ?? 0;
    const server = world.disks.servers.find((one) => one.open && one.folder.marker.term < term);
    if (server === undefined) return;
    wake(world);
    apart(world, random, server);
  },
  // The primary can reach only one other host. That host loses power, returns at once, and is then
  // isolated itself.
  bridge: (world, random) => {
    const server = world.disks.servers.find(({ open }) => open);
    if (server === undefined) return;
    const friends = friendly(world, random, server);
    if (friends.length === 0) return;
    const friend = random.pick(friends);
    cutOff(
      world,
      [server.host, CLIENT_HOST],
      world.hosts.filter((host) => host !== friend),
      random.int(4_000, 9_000),
    );
    later(world, random.int(50, 400), () => crashHost(world, random, friend, random.int(50, 300)));
    later(world, random.int(1_000, 1_600), () =>
      cutOff(world, [friend], world.hosts, random.int(4_000, 9_000)),
    );
  },
  // Only one follower receives the last WAL of a primary that then crashes. The follower's agent is
  // frozen, so the follower keeps connecting to the old primary's address. Much later, a switchover
  // makes the old primary the primary again, in a new term.
  forgotten: (world, random) => {
    const server = world.disks.servers.find(({ open }) => open);
    const followers = world.disks.servers.filter(
      (one) => one instanceof ModelPostgres && one.inRecovery && one.host !== server?.host,
    );
    // Only one such scenario at a time.
    const told = [...world.agents.values()].some(({ process }) => process.frozen);
    if (server === undefined || followers.length === 0 || told) return;
    const { host } = random.pick(followers);
    freezeAgent(world, random, host, random.int(15_000, 30_000));
    cutOff(world, [server.host, host, CLIENT_HOST], world.hosts, random.int(2_500, 5_000));
    later(world, random.int(50, 800), () => kill(world, server));
    for (let ms = 4_000; ms < 20_000; ms += 2_000)
      later(world, ms, () => giveBack(world, server.member));
  },
  // While the voters change, the primary reaches only as many of the new ones as a commit needs.
  outvoted: (world, random) =>
    once(
      world,
      5_000,
      () => world.store.documents.record?.value.voterChange != null,
      () => later(world, random.int(10, 150), () => outvote(world, random)),
    ),
  // A replica is promoted, and only loggers confirm its commits. Then its agent is frozen, and its
  // host loses power, so that only the loggers have its timeline. The old primary, which has
  // written more WAL on the old timeline, returns and is elected with the votes of those loggers.
  unheard: (world, random) => {
    const server = world.disks.servers.find(({ open }) => open);
    const heirs = world.disks.servers.filter(
      (one) => one instanceof ModelPostgres && one.inRecovery && one.host !== server?.host,
    );
    const loggers = world.disks.servers.filter((one) => one instanceof ModelLogger);
    if (server === undefined || heirs.length === 0 || loggers.length === 0) return;
    const heir = random.pick(heirs);
    cutOff(world, [heir.host, ...loggers.map(({ host }) => host)], world.hosts, 15_000);
    once(
      world,
      15_000,
      () => heir.open,
      () => {
        freezeAgent(world, random, heir.host, 20_000);
        later(world, random.int(200, 800), () => {
          // The host stays down for longer than the time limit of a promotion.
          crashHost(world, random, heir.host, random.int(16_000, 30_000));
          wake(world);
        });
      },
    );
  },
  // A member is removed while its host is isolated and does not learn about it. In the meantime, a
  // member of the same name is added on another host, or on the same host with another role.
  namesake: (world, random) => {
    const { spec } = world;
    const leader = world.leader();
    const primary = world.store.documents.record?.value.primary;
    const gone = Object.values(spec.members).filter(
      ({ name, host, role }) =>
        (role === 'replica' || role === 'logger') && name !== primary && host !== leader?.host,
    );
    if (leader === undefined || gone.length === 0) return;
    const member = random.pick(gone);
    world.trace(
      () => `manifest: ${member.name} is removed from ${member.host}, and will be added again`,
    );
    leader.apply((now) => ({
      ...now,
      members: Object.fromEntries(
        Object.entries(now.members).filter(([name]) => name !== member.name),
      ),
    }));
    once(
      world,
      10_000,
      () => world.store.documents.record?.value.members[member.name] === undefined,
      () => {
        isolate(world, member.host, random.int(8_000, 20_000));
        const next = elsewhere(world, random, member);
        world
          .leader()
          ?.apply((now) =>
            now.members[member.name] === undefined
              ? { ...now, members: { ...now.members, [member.name]: next } }
              : now,
          );
      },
    );
  },
  // Several hosts lose power at the same moment.
  blackout: (world, random) => {
    const primary = world.disks.servers.find(({ open }) => open)?.host;
    for (const host of world.hosts)
      if (host === primary ? random.chance(0.8) : random.chance(0.6))
        crashHost(world, random, host);
  },
};

/**
 * Returns a new member with the same name: on another host (a free one on local storage), or on the
 * same host with the roles logger and replica exchanged.
 */
function elsewhere(world: World, random: Prng, { role, host, ...member }: MemberSpec): MemberSpec {
  const { storage, members } = world.spec;
  if (storage === 'local' && hasWrittenQuorum(world.spec) && random.chance(0.5))
    return { ...member, host, role: role === 'logger' ? 'replica' : 'logger' };
  const others = world.memberHosts.filter((one) => one !== host);
  const free =
    storage === 'local'
      ? others.filter((one) => !Object.values(members).some((other) => other.host === one))
      : [];
  return { ...member, role, host: random.pick(free.length > 0 ? free : others) };
}

/** Calls `strike` as soon as `when` is true, if this happens within `ms`. */
export function once(world: World, ms: number, when: () => boolean, strike: () => void): void {
  if (when()) strike();
  else if (ms > 0) later(world, LOOK_MS, () => once(world, ms - LOOK_MS, when, strike));
}

/** Returns the hosts of the other servers or, at random, only those of the loggers. */
function friendly(world: World, random: Prng, server: Server): string[] {
  const friends = world.disks.servers.filter((one) => one.host !== server.host);
  const loggers = friends.filter((one) => one instanceof ModelLogger);
  return (loggers.length > 0 && random.chance(0.5) ? loggers : friends).map(({ host }) => host);
}

function apart(world: World, random: Prng, server: Server): void {
  const friends = friendly(world, random, server);
  if (friends.length === 0) return;
  const friend = random.pick(friends);
  // A frozen agent does not stop its primary.
  if (random.chance(0.5)) freezeAgent(world, random, server.host, random.int(3_000, 10_000));
  if (random.chance(0.5))
    later(world, random.int(0, 1_000), () =>
      crashHost(world, random, friend, random.int(200, 3_000)),
    );
  conspire(world, server, [friend], random.int(2_500, 9_000));
}

function conspire(world: World, server: Server, friends: readonly string[], ms: number): void {
  const side = [server.host, ...friends, CLIENT_HOST];
  cutOff(world, side, world.hosts, ms);
}

function outvote(world: World, random: Prng): void {
  const server = world.disks.servers.find(({ open }) => open);
  const record = world.store.documents.record?.value;
  if (server === undefined || record?.voterChange == null) return;
  const { voters, members, voterChange } = record;
  const others = voterChange.to.filter((name) => name !== server.member);
  const friends = [...others]
    .sort((a, b) => Number(voters.includes(a)) - Number(voters.includes(b)))
    .slice(0, acknowledgementsOf(voterChange.to.length))
    .flatMap((name) => members[name]?.host ?? []);
  conspire(world, server, friends, random.int(4_000, 9_000));
}

/** A user requests a switchover back to the old primary. */
function giveBack(world: World, member: string): void {
  const agent = world.leader();
  const record = world.store.documents.record?.value;
  if (agent !== undefined && record?.primary !== member)
    agent.operate({ kind: 'switchover', group: world.group, to: member });
}

/** Cuts the network between the given hosts and all others for a while. */
export function cutOff(
  world: World,
  side: readonly string[],
  all: readonly string[],
  ms: number,
): void {
  const pairs = side.flatMap((one) =>
    all
      .filter((other) => !side.includes(other))
      .flatMap((other): [string, string][] => [
        [one, other],
        [other, one],
      ]),
  );
  world.trace(() => `fault: ${side.join(', ')} are apart from the others`);
  for (const [from, to] of pairs) world.network.cut(from, to);
  world.clock.after(ms, () => {
    for (const [from, to] of pairs) world.network.mend(from, to);
  });
}

/**
 * Called when the voters are asked for their promises. The old primary is resumed at that moment.
 * In addition, a voter that has promised may lose power before it learns who was elected, and then
 * return while it can reach the old primary.
 */
export function atPromises(world: World, random: Prng, old: string): void {
  const server = world.disks.servers.find((one) => one.member === old && !one.inRecovery);
  if (server === undefined) return;
  wake(world);
  freezeAgent(world, random, server.host, random.int(9_000, 18_000));
  if (random.chance(0.5)) return;
  later(world, random.int(30, 150), () => {
    const friends = friendsOf(world, random, server);
    for (const friend of friends) crashHost(world, random, friend, random.int(50, 1_500));
    // The partition outlasts wal_sender_timeout, which frees the slots of the crashed followers.
    if (friends.length > 0)
      conspire(world, server, friends, SENDER_TIMEOUT_MS + random.int(2_000, 9_000));
  });
}

/**
 * Called just before a switchover stops the primary. Its successor is disconnected from it for
 * longer than wal_sender_timeout, so that the successor lacks the WAL that other members confirm.
 */
export function atSwitchover(world: World, random: Prng, from: string, to: string): void {
  const [old, next] = [from, to].map(
    (name) => world.disks.servers.find(({ member }) => member === name)?.host,
  );
  if (old === undefined || next === undefined || old === next) return;
  world.trace(() => `fault: ${from} and ${to} are apart`);
  for (const [one, other] of [
    [old, next],
    [next, old],
  ] as const) {
    world.network.cut(one, other);
    world.clock.after(SENDER_TIMEOUT_MS + random.int(200, 3_000), () =>
      world.network.mend(one, other),
    );
  }
}

/** Chooses enough hosts to give the old primary a quorum, but never the new primary's host. */
function friendsOf(world: World, random: Prng, old: Server): string[] {
  const record = world.store.documents.record?.value;
  const hosts = new Set(
    world.disks.servers
      .filter(
        ({ member, host }) =>
          host !== old.host && member !== (record?.promotion?.candidate ?? record?.primary),
      )
      .map(({ host }) => host),
  );
  const chosen: string[] = [];
  for (
    const count = acknowledgementsOf(record?.voters.length ?? 0);
    chosen.length < count && hosts.size > 0;
  ) {
    const friend = random.pick([...hosts]);
    hosts.delete(friend);
    chosen.push(friend);
  }
  return chosen;
}

/** Resumes everything that is frozen, and repairs the network. */
function wake(world: World): void {
  world.network.mendAll();
  for (const server of world.disks.servers) server.process.thaw();
  for (const agent of world.agents.values()) agent.process.thaw();
}
