/** Single faults that last, in a healthy group with the default timeouts. */
import { SNAPSHOT_HOLD_MS } from '../../src/model/ceph.ts';
import { freezeHost } from '../faults/hosts.ts';
import { cutLink } from '../faults/network.ts';
import type { Prng } from '../kernel/prng.ts';
import { Violation } from '../kernel/violation.ts';
import type { World } from '../world/world.ts';

const LASTS_MS = [30_000, 60_000] as const;
/** Earlier failovers for a hang lengthen the wait for the next one. */
const REPLACED_MS = 600_000;

/** Each returns when its fault has ended. */
export const LONG_FAULTS = {
  /** The property one-link: while a third host reaches both ends, the primary stays. */
  async 'broken-link'(world: World, random: Prng): Promise<void> {
    const { clock, disks, hosts, network, store } = world;
    const primary = disks.servers.find(({ open }) => open);
    // A link to the storage host is not relayed.
    if (primary === undefined || hosts.length < 3 || world.storage !== null) return;
    const one = random.pick([primary.host, random.pick(hosts)]);
    const others = hosts.filter((host) => host !== one);
    const other = random.pick([others.find((host) => host === world.leader()?.host), undefined]);
    const ends = [one, other ?? random.pick(others)] as const;
    if (!hosts.some((host) => !ends.includes(host) && !world.old.has(host))) return;
    if (ends.some((host) => world.old.has(host))) return;
    const { term, voters, members } = store.documents.record!.value;
    // A primary that loses the majority of its voters commits nothing, and is rightly replaced.
    const away = ends.includes(primary.host) ? ends.find((host) => host !== primary.host) : null;
    const lost = voters.filter((name) => members[name]?.host === away).length;
    if (lost > 0 && 2 * lost >= voters.length) return;
    const ms = random.int(...LASTS_MS);
    network.relays = world.rules.relay;
    cutLink(world, ...ends, ms);
    const isHarmed = (): boolean => !primary.answers || store.documents.record!.value.term !== term;
    await clock.run(clock.now + ms, isHarmed);
    if (isHarmed())
      throw new Violation(
        'one-link',
        `the link ${ends.join('-')} has cost ${primary.member} its role`,
      );
  },

  /** The host's router goes on with what it knows, while the primary may change. */
  async 'absent-agent'(world: World, random: Prng): Promise<void> {
    const { clock, hosts } = world;
    const host = random.pick(hosts);
    world.trace(() => `fault: the agent of ${host} stays away`);
    world.agents.get(host)?.process.kill();
    await clock.run(clock.now + random.int(1_000, 8_000));
    world.leader()?.operate({ kind: 'switchover', group: world.group, to: null });
    await clock.run(clock.now + random.int(...LASTS_MS));
    world.startAgent(host);
  },

  /** The property ceph-trouble: while Ceph fails for all, commits wait, and the primary stays. */
  async 'ceph-trouble'(world: World, random: Prng): Promise<void> {
    const { clock, disks, store } = world;
    const ceph = world.ceph!;
    const primary = disks.servers.find(({ open }) => open)!;
    const { term } = store.documents.record!.value;
    const what = random.pick(['down', 'full', 'slow'] as const);
    world.trace(() => `fault: Ceph is ${what} for a long time`);
    if (what === 'down') ceph.isDown = true;
    else ceph.trouble = what;
    await clock.run(clock.now + random.int(...LASTS_MS));
    Object.assign(ceph, { isDown: false, trouble: null });
    await clock.run(clock.now + 20_000);
    if (!primary.open || store.documents.record!.value.term !== term)
      throw new Violation('ceph-trouble', `Ceph was ${what}, which has ended ${primary.member}`);
  },

  /** A replica's machine sleeps for longer than it holds its snapshot. */
  async 'ceph-absent-reader'(world: World, random: Prng): Promise<void> {
    const { clock, disks } = world;
    const { host: primary } = disks.servers.find(({ open }) => open)!;
    const host = disks.servers.find((one) => one.host !== primary)?.host;
    // This fault takes long to simulate.
    if (host === undefined || random.chance(0.8)) return;
    const ms = SNAPSHOT_HOLD_MS + 150_000;
    freezeHost(world, random, host, ms);
    await clock.run(clock.now + ms);
  },

  /** The property ceph-lost: if only the primary's machine has lost Ceph, another one takes over. */
  async 'ceph-lost'(world: World): Promise<void> {
    const { clock, disks, spec } = world;
    const { barred } = world.ceph!;
    const { host } = disks.servers.find(({ open }) => open)!;
    // The record keeps a primary that the manifest has dropped, and the former host of a member.
    const { members, voters } = world.store.documents.record!.value;
    const isElsewhere = (name: string): boolean => (members[name]?.host ?? host) !== host;
    const others = Object.values(spec.members).filter(({ name }) => isElsewhere(name));
    const hasQuorum =
      spec.commit === 'async' || 2 * voters.filter(isElsewhere).length > voters.length;
    if (spec.failover !== 'automatic' || !hasQuorum || !others.some((one) => one.promote !== false))
      return;
    world.trace(() => `fault: ${host} does not reach Ceph for a long time`);
    barred.add(host);
    const isReplaced = (): boolean => disks.servers.some((one) => one.open && one.host !== host);
    await clock.run(clock.now + REPLACED_MS, isReplaced);
    barred.clear();
    if (!isReplaced()) throw new Violation('ceph-lost', `nobody has taken over from ${host}`);
  },
};

export type LongFault = keyof typeof LONG_FAULTS;

export const longFaultsOf = ({ ceph }: World): LongFault[] =>
  (Object.keys(LONG_FAULTS) as LongFault[]).filter(
    (name) => ceph !== null || !name.startsWith('ceph'),
  );
