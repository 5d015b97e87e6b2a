/**
 * Chooses the group for a seed: storage, commit mode, members and their hosts, and the agents that
 * vote.
 */
import { GROUP } from '../../src/manifest/defaults.ts';
import { commitByVoters } from '../../src/model/commit.ts';
import type { Commit, GroupSpec, MemberSpec, Role, Storage } from '../../src/model/spec.ts';
import { Prng } from '../kernel/prng.ts';

export const TOPOLOGIES = [
  'shared-async',
  'shared-quorum',
  'local-quorum',
  'local-async',
  'local-default',
  'network-async',
  'network-quorum',
  'ceph-async',
  'ceph-quorum',
] as const;
export type TopologyName = (typeof TOPOLOGIES)[number];

/** The host that stores a network volume. `clones` is false for the driver `copy`. */
export interface StorageHostSpec {
  host: string;
  clones: boolean;
}

export interface Topology {
  name: TopologyName;
  spec: GroupSpec;
  hosts: string[];
  voters: string[];
  /** The hosts on which members are placed. */
  memberHosts: string[];
  storageHost: StorageHostSpec | null;
}

/** The names of the members, and of the standby that groups on local storage may have. */
export const NAMES = ['n1', 'n2', 'n3', 'n4', 'n5'];
export const STANDBY = 's1';

export const memberSpec = (name: string, host: string, role: Role): MemberSpec => ({
  name,
  host,
  role,
  port: 5431 + NAMES.indexOf(name),
  volume: null,
  path: null,
  source: null,
  rate: null,
});

/** The standby usually follows a logger, because this case has the most rules. */
export const standbySpec = (random: Prng, hosts: readonly string[]): MemberSpec => ({
  ...memberSpec(STANDBY, random.pick(hosts), 'standby'),
  source: random.weighted([
    [3, 'logger'],
    [1, 'replica'],
    [1, null],
  ]),
});

/** What loading the manifest does, also after each edit. */
export const withDerivedCommit = (spec: GroupSpec): GroupSpec =>
  spec.isCommitChosen === false ? { ...spec, commit: commitByVoters(spec) } : spec;

/** Whether commits wait for a quorum, whatever members come and go. */
export const hasWrittenQuorum = ({ commit, isCommitChosen }: GroupSpec): boolean =>
  commit === 'quorum' && isCommitChosen !== false;

/**
 * A group on a network volume or on Ceph is one on shared storage, as in the manifest.
 * @param name the kind of group, or null to let the seed choose.
 */
export function drawTopology(seed: number, random: Prng, name: TopologyName | null): Topology {
  const unnamed = new Prng(seed, 'default commit');
  const like = unnamed.pick(['quorum', 'async']);
  const group = drawGroup(
    random,
    new Prng(seed, 'timeout'),
    name?.replace(/network|ceph/, 'shared').replace('default', like) as TopologyName | undefined,
  );
  if (group.spec.storage === 'local' && (name?.endsWith('default') ?? unnamed.chance(0.3))) {
    const spec = withDerivedCommit({ ...group.spec, isCommitChosen: false });
    return { ...group, name: 'local-default', spec };
  }
  const own = new Prng(seed, 'storage host');
  const isDrawn = own.chance(0.5) && group.spec.storage === 'shared';
  if (name?.startsWith('ceph') ?? (isDrawn && new Prng(seed, 'ceph').chance(0.4)))
    return { ...group, name: `ceph-${group.spec.commit}`, spec: { ...group.spec, isOnCeph: true } };
  if (!(name?.startsWith('network') ?? isDrawn)) return group;
  const host = own.chance(0.6) ? 'st' : own.pick(group.hosts);
  const votes = host === 'st' && own.chance(0.4);
  return {
    ...group,
    name: `network-${group.spec.commit}`,
    hosts: [...new Set([...group.hosts, host])],
    voters: votes ? [host, ...group.voters.slice(1)] : group.voters,
    storageHost: { host, clones: own.chance(0.75) },
  };
}

function drawGroup(random: Prng, own: Prng, name: TopologyName | undefined): Topology {
  const drawn = random.weighted<TopologyName>([
    [5, 'shared-async'],
    [2, 'shared-quorum'],
    [9, 'local-quorum'],
    [4, 'local-async'],
  ]);
  const kind = name ?? drawn;
  const [storage, commit] = kind.split('-') as [Storage, Commit];
  const big = random.chance(0.4);
  const hosts = storage === 'local' && big ? ['h1', 'h2', 'h3', 'h4', 'h5'] : ['h1', 'h2', 'h3'];
  const voters = random.chance(storage === 'shared' ? 0.4 : 0.1)
    ? ['h1']
    : hosts.slice(0, random.chance(0.3) ? 3 : hosts.length);
  const count =
    storage === 'shared'
      ? random.int(2, 4)
      : commit === 'quorum'
        ? big
          ? random.pick([3, 5, 5])
          : 3
        : random.int(2, hosts.length);
  const loggers = storage === 'local' && commit === 'quorum' ? random.int(0, (count - 1) / 2) : 0;
  const members = Object.fromEntries(
    NAMES.slice(0, count).map((member, i) => {
      const host = storage === 'shared' ? random.pick(hosts) : hosts[i]!;
      return [
        member,
        memberSpec(member, host, i === 0 ? 'primary' : i >= count - loggers ? 'logger' : 'replica'),
      ];
    }),
  );
  const spec: GroupSpec = {
    ...GROUP,
    name: 'main',
    storage,
    volume: storage === 'shared' ? 'main' : null,
    commit,
    ...(storage === 'local' && { isCommitChosen: true }),
    settings: {},
    failover: random.chance(0.85) ? 'automatic' : 'manual',
    recloneAbove: 0.5,
    checkpoint: 'fast',
    joinLagBytes: random.pick([8, 200]),
    membershipTimeoutMs: random.pick([3_000, 15_000]),
    withoutMajority: random.chance(0.8) ? 'stop' : 'run',
    stallTimeoutMs: random.pick([3_000, 5_000, 15_000]),
    // With the shorter timeout, more faults lead to a failover.
    electionTimeoutMs: own.chance(0.6) ? 2_000 : GROUP.electionTimeoutMs,
    members,
  };
  if (storage === 'local' && random.chance(0.3)) spec.members[STANDBY] = standbySpec(random, hosts);
  return { name: kind, spec, hosts, voters, memberHosts: hosts, storageHost: null };
}
