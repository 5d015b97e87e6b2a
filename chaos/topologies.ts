/** The kinds of clusters that faults are injected into. */

export const CLUSTER = 'chaos';
export const AGENT_PORT = 7400;

/**
 * The places of the two load clients. NEAR may be isolated together with the primary, while FAR
 * stays connected to the other hosts, and uses the routers or PgBouncers if there are any.
 */
export const NEAR = 'near';
export const FAR = 'far';
/** The machine on which the operator types commands. Faults do not affect it. */
export const OPS = 'ops';

/** The host that stores a network volume. It has no member. */
export const STORAGE = 'storage';
/** Where it has the volume: in an image file on its own disk, so that a power cut affects it. */
export const STORED_AT = '/srv/volume';

/** The place of the monitor and the three OSDs of Ceph. */
export const CEPH = 'ceph';

/** Where a machine has its WAL with `wal`. Faults treat this folder like a disk of its own. */
export const WAL_AT = '/srv/wal';

/** The databases of a cluster with PgBouncer. Its commands can't name the last two. */
export const DATABASES = [
  ...Array.from({ length: 13 }, (_, i) => `db${i + 1}`),
  `it's "odd"`,
  'd'.repeat(62),
  '数据库'.repeat(7),
];

type Role = 'primary' | 'replica' | 'logger';

interface Shape {
  /** With `shared`, the hosts are places on this computer. Otherwise each is a machine. */
  storage: 'local' | 'shared' | 'network' | 'ceph';
  roles: readonly Role[];
  router?: true;
  pgbouncer?: true;
  wal?: true;
  /** Whether the manifest has host names instead of addresses. */
  names?: true;
}

const SHAPES = {
  'three-node': { storage: 'local', roles: ['primary', 'replica', 'logger'] },
  routed: { storage: 'local', roles: ['primary', 'replica', 'logger'], router: true, names: true },
  'local-replicas': { storage: 'local', roles: ['primary', 'replica', 'replica'], names: true },
  // The third host has only an agent, so that a majority of the agents can decide on a failover.
  two: { storage: 'local', roles: ['primary', 'replica'] },
  five: { storage: 'local', roles: ['primary', 'replica', 'replica', 'logger', 'logger'] },
  wal: { storage: 'local', roles: ['primary', 'replica', 'replica'], wal: true },
  pgbouncer: { storage: 'local', roles: ['primary', 'replica', 'replica'], pgbouncer: true },
  shared: { storage: 'shared', roles: ['primary', 'replica', 'replica'] },
  network: { storage: 'network', roles: ['primary', 'replica', 'replica'] },
  ceph: { storage: 'ceph', roles: ['primary', 'replica', 'replica'] },
} satisfies Record<string, Shape>;

export type TopologyName = keyof typeof SHAPES;
export const TOPOLOGIES = Object.keys(SHAPES) as TopologyName[];

export interface Topology extends Shape {
  name: TopologyName;
  hosts: string[];
  members: Record<string, { host: string; role: Role }>;
  /**
   * Whether a row that was read on a replica must never disappear. This does not hold with five
   * voters, where the primary and one replica are not a majority: a standby shows every commit that
   * it has replayed, even if it was not acknowledged.
   */
  replicaSightsStay: boolean;
}

export function topologyOf(name: TopologyName): Topology {
  const shape: Shape = SHAPES[name];
  const { roles } = shape;
  return {
    ...shape,
    name,
    replicaSightsStay: roles.length < 5,
    hosts: [
      ...Array.from({ length: Math.max(3, roles.length) }, (_, i) => `h${i + 1}`),
      ...(shape.storage === 'network' ? [STORAGE] : []),
    ],
    members: Object.fromEntries(roles.map((role, i) => [`n${i + 1}`, { host: `h${i + 1}`, role }])),
  };
}

/** Whether each acknowledged commit is on the disks of several members. */
export const commitsByQuorum = ({ storage, roles }: Topology): boolean =>
  storage === 'local' && roles.length > 2;

export interface ManifestInput {
  topology: Topology;
  version: number;
  addresses: Record<string, string>;
  /** The manifest's entry for the volume, unless the storage is local. */
  volume: object | null;
}

export function manifestOf({ topology, version, addresses, volume }: ManifestInput): string {
  const members = Object.entries(topology.members).map(
    ([name, { host, role }]) => `      ${name}: { host: ${host}, role: ${role} }`,
  );
  return [
    `cluster: ${CLUSTER}`,
    `engine: { kind: postgres, version: ${version} }`,
    'monitoring: true',
    'hosts:',
    ...topology.hosts.map(
      (host) => `  ${host}: { address: ${addresses[host]}, port: ${AGENT_PORT} }`,
    ),
    ...(volume === null ? [] : [`volumes: { main: ${JSON.stringify(volume)} }`]),
    'groups:\n  main:',
    ...(topology.storage !== 'local'
      ? ['    storage: shared\n    volume: main']
      : ['    storage: local']),
    '    stall_timeout: 4s',
    ...(topology.wal ? [`    wal: ${WAL_AT}`] : []),
    ...(topology.router ? ['    router: true'] : []),
    ...(topology.pgbouncer
      ? [
          '    pgbouncer: { mode: transaction, cves: { CVE-2026-107350: accepted, CVE-2026-145683: accepted } }',
        ]
      : []),
    // Small values, since the hosts have small disks.
    '    settings: { shared_buffers: 16MB, max_wal_size: 96MB, min_wal_size: 32MB, wal_keep_size: 32MB, log_connections: off }',
    ...(topology.roles.includes('logger')
      ? ['    logger: { keep: 64MB, keep_for: 0s, limit: 256MB }']
      : []),
    '    members:',
    ...members,
    '',
  ].join('\n');
}
