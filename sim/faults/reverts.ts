/**
 * A host's disk goes back in time, or is wiped. Quorum groups on local storage must survive this for
 * one disk at a time.
 */
import { unsettled } from '../check/settled.ts';
import type { Prng } from '../kernel/prng.ts';
import { isAside, type Snapshot } from '../world/disks.ts';
import type { RaftDisk } from '../world/raft.ts';
import { CLIENT_HOST } from '../world/network.ts';
import type { World } from '../world/world.ts';
import { cutOff } from './conspiracies.ts';
import type { Fault } from './fault.ts';
import { crashHost, kill, later } from './hosts.ts';
import { hasWrittenQuorum } from '../world/topology.ts';

/** A host needs at least this long to boot with another disk, in ms. */
const SWAP_MS = 1_500;
/** The time in which a primary that is cut off is replaced, and its successor commits. */
const DEPOSE_MS = 6_000;

export const REVERTS: Record<string, Fault> = {
  'revert-disk': (world, random) => goBack(world, random, 'snapshot'),
  'wipe-disk': (world, random) => goBack(world, random, 'empty'),
  // The only voter that still has the last commits stays away for longer than an election waits.
  'revert-unheard': (world, random) => goBack(world, random, 'snapshot', 'absent'),
  // The primary is replaced while its host is cut off. Then all hosts lose power, and one of those
  // that know of the failover forgets it. It is back before the others that know.
  'revert-decided': (world, random) => goBack(world, random, 'snapshot', 'decided'),
  'wipe-decided': (world, random) => goBack(world, random, 'empty', 'decided'),
  // All servers are shut down cleanly, as by `pgorbit down`. The disk is copied then, and put back
  // after the group has run again.
  'revert-stopped': (world, random) => {
    const primary = world.disks.servers.find(({ open }) => open);
    if (primary === undefined || !mayRevert(world)) return;
    world.trace(() => `fault: somebody shuts ${primary.member} down`);
    primary.onExit.push(() => goBack(world, random, 'snapshot', undefined, primary.host));
    primary.stop('fast');
  },
};

export function mayRevert(world: World): boolean {
  return world.spec.storage === 'local' && hasWrittenQuorum(world.spec) && world.troubled;
}

/** Takes the snapshot now, and puts it back later while the host has no power. */
function goBack(
  world: World,
  random: Prng,
  to: 'snapshot' | 'empty',
  holder?: 'absent' | 'decided',
  chosen?: string,
): void {
  const primary = world.disks.servers.find(({ open }) => open)?.host;
  if (!mayRevert(world)) return;
  const host =
    holder === 'decided'
      ? random.pick(world.hosts.filter((one) => one !== primary))
      : (chosen ?? (random.chance(0.5) ? primary : undefined) ?? random.pick(world.hosts));
  const snapshot = to === 'empty' ? null : world.disks.snapshot(host);
  const raft = { ...world.raftDisks.get(host)! };
  const { removals, members = {} } = world.store.documents.record?.value ?? {};
  // A snapshot would bring back the files of a removed member, which no agent deletes any more.
  const leaves = Object.values(members).some(
    (one) => one.host === host && one.goal.kind === 'remove',
  );
  later(world, random.int(300, 9_000), () => {
    // The last disk that went back counts as a fault until the group has repaired it.
    if (world.reverted && (unsettled(world) !== null || !isOnAllVoters(world))) return;
    if ([...world.raftDisks.values()].some(({ doubted }) => doubted)) return;
    world.reverted = true;
    // One host falls behind, so that the last commits are on as few disks as possible.
    const writer = world.disks.servers.find(({ open }) => open)?.host;
    const behind = random.pick(world.hosts.filter((one) => one !== host && one !== writer));
    const lagMs = holder === 'decided' ? DEPOSE_MS : random.pick([0, 300, 900]);
    if (holder === 'decided' && writer !== undefined)
      cutOff(
        world,
        [writer],
        world.hosts.filter((one) => one !== writer),
        lagMs + 100,
      );
    else if (lagMs > 0 && writer !== undefined)
      cutOff(world, [behind], [writer, CLIENT_HOST], lagMs + 100);
    later(world, lagMs, () => {
      const record = world.store.documents.record?.value;
      if (world.off.has(host) || record?.removals !== removals || !isElsewhere(world, host)) return;
      if (leaves || (!keepsData(world, host, snapshot) && !isReplaceable(world, host))) return;
      const all = holder !== undefined || random.chance(0.5);
      for (const one of all ? world.hosts : [host]) {
        const stays = holder === 'absent' && one !== host && one !== behind && random.chance(0.7);
        const late = holder === 'decided' && one !== host && one !== writer;
        const ms = stays ? random.int(14_000, 20_000) : random.int(SWAP_MS, 5_000);
        crashHost(world, random, one, late ? ms + 4_000 : ms);
      }
      swap(world, host, snapshot);
      if (holder !== 'absent') swapAgent(world, host, raft, to);
      if (!all) later(world, random.int(0, 6_000), () => killPrimary(world));
    });
  });
}

function killPrimary(world: World): void {
  for (const server of world.disks.servers.filter(({ open }) => open)) kill(world, server);
}

function swap(world: World, host: string, snapshot: Snapshot | null): void {
  world.trace(
    () => `fault: the disk of ${host} ${snapshot === null ? 'is wiped' : 'goes back in time'}`,
  );
  world.disks.restore(host, snapshot);
  world.invariants.reverted();
}

/** The agent's Raft state is on the same disk. An only voter could not get it back. */
function swapAgent(world: World, host: string, old: RaftDisk, to: 'snapshot' | 'empty'): void {
  if (world.voters.length < 2) return;
  const blank = { term: 0, vote: null, last: { ...old.last, term: 0, index: 0 } };
  Object.assign(world.raftDisks.get(host)!, old, to === 'empty' ? blank : {}, {
    doubted: world.rules.recovery,
  });
}

/** The folders of the voters whose promises would count, in the old and in the new set. */
function voterFolders(world: World): { host: string; has: boolean }[][] {
  const record = world.store.documents.record?.value;
  const last = world.invariants.acknowledged.at(-1);
  if (record === undefined) return [[]];
  return [record.voters, record.voterChange?.to ?? record.voters].map((names) =>
    names.map((name) => {
      const { host, incarnation, joined, unheard } = record.members[name]!;
      const has = world.disks
        .inUse()
        .some(
          ({ marker, data }) =>
            marker.member === name &&
            marker.incarnation === incarnation &&
            ![...world.invariants.strays].some((stray) => data?.wal.includes(stray)) &&
            (last === undefined || (data?.wal[last.at] === last.record && data.flushed > last.at)),
        );
      return { host, has: has && joined && unheard === undefined };
    }),
  );
}

const isOnAllVoters = (world: World): boolean =>
  voterFolders(world).every((set) => set.every(({ has }) => has));

/** Whether the host has at most one of several voters, and the others are a working group. */
function isElsewhere(world: World, host: string): boolean {
  return voterFolders(world).every(
    (set) =>
      set.length > 1 &&
      set.filter((one) => one.host === host).length <= 1 &&
      set.filter(({ has }) => has).length > set.length / 2,
  );
}

/**
 * Whether the snapshot has data of the present incarnation for each member of the host, which the
 * loggers' WAL can bring up to date.
 */
function keepsData(world: World, host: string, snapshot: Snapshot | null): boolean {
  const folders = (snapshot?.folders ?? []).filter(([path]) => !isAside(path));
  const { members } = world.store.documents.record!.value;
  const loggers = world.disks
    .inUse()
    .filter(({ marker }) => members[marker.member]?.role === 'logger');
  const needed = Math.max(1, ...loggers.map(({ data }) => data?.oldest ?? 0));
  return Object.values(members)
    .filter((member) => member.host === host)
    .every(({ name, incarnation }) =>
      folders.some(
        ([, { marker, data }]) =>
          marker.member === name &&
          marker.incarnation === incarnation &&
          (data?.wal.length ?? 0) >= needed,
      ),
    );
}

/** Whether the group recovers by itself if the members of the host lose their data. */
function isReplaceable(world: World, host: string): boolean {
  const { voters, members, voterChange, operation, promotion } =
    world.store.documents.record!.value;
  const others = voters.map((name) => members[name]!).filter((member) => member.host !== host);
  return (
    world.spec.failover === 'automatic' &&
    (voterChange ?? operation ?? promotion) === null &&
    unsettled(world) === null &&
    others.some(({ role }) => role === 'replica')
  );
}
