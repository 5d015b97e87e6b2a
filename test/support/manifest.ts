/** Creates manifests for tests and benchmarks. */

interface CommonOptions {
  cluster?: string;
  /** The major version of PostgreSQL. The default is the newest that is installed. */
  version?: number;
  /** The folder of PostgreSQL's programs. */
  bin?: string;
  /**
   * The first port of the agents. The members' ports begin at `firstPort + 20`. By default pgorbit
   * chooses the ports, which may then conflict with those of other tests.
   */
  firstPort?: number;
  settings?: Record<string, string | number>;
}

export interface ManifestOptions extends CommonOptions {
  /** The folder of the shared volume. */
  volume: string;
  compact?: boolean;
  driver?: 'auto' | 'btrfs' | 'reflink' | 'copy';
  /** The `size` of the volume in the manifest. Without it, the folder is used as it is. */
  size?: string;
  /** The storage host, if the volume is a network volume. */
  storedOn?: string;
  /** The number of replicas. The default is 2. */
  replicas?: number;
  /** The number of hosts. The default is one per member, but at most 3. */
  hosts?: number;
  failover?: 'automatic' | 'manual';
  recloneAbove?: number;
  /** The first of the three ports of a router. By default there is none. */
  routerPort?: number;
  checkpoint?: 'fast' | 'spread';
}

export interface QuorumManifestOptions extends CommonOptions {
  /** The `archive` of the group in the manifest. */
  archive?: string;
  /** Its `backup`. */
  backup?: string;
  electionTimeout?: string;
}

/**
 * A manifest with one group `main` on a shared volume. n1 is the primary, and n2 and so on are
 * replicas, on the hosts h1 and so on, which all have the address 127.0.0.1.
 */
export function sharedManifest(options: ManifestOptions): string {
  const { replicas = 2, routerPort: port } = options;
  return text(
    options,
    options.hosts ?? Math.min(replicas + 1, 3),
    ['primary', ...Array.from({ length: replicas }, () => 'replica' as const)],
    [
      'groups:\n  main:\n    storage: shared\n    volume: main\n    commit: async',
      ...(options.failover === undefined ? [] : [`    failover: ${options.failover}`]),
      ...(options.recloneAbove === undefined ? [] : [`    reclone_above: ${options.recloneAbove}`]),
      ...(port === undefined
        ? []
        : [`    router: { rw: ${port}, ro: ${port + 1}, split: ${port + 2} }`]),
      ...(options.checkpoint === undefined ? [] : [`    checkpoint: ${options.checkpoint}`]),
    ],
    `volumes:\n  main: { ${options.storedOn === undefined ? '' : `host: ${options.storedOn}, `}path: ${JSON.stringify(options.volume)}, driver: ${options.driver ?? 'auto'}${options.size === undefined ? '' : `, size: ${options.size}`}${options.compact ? ', compact: true' : ''} }`,
  );
}

/**
 * A manifest with one quorum group `main` on local storage: the primary n1, the replica n2 and the
 * logger n3, on separate hosts with the address 127.0.0.1.
 */
export function quorumManifest(options: QuorumManifestOptions): string {
  return text(
    options,
    3,
    ['primary', 'replica', 'logger'],
    [
      'groups:\n  main:\n    storage: local\n    commit: quorum',
      ...(options.electionTimeout === undefined
        ? []
        : [`    election_timeout: ${options.electionTimeout}`]),
      ...(options.archive === undefined ? [] : [`    archive: ${options.archive}`]),
      ...(options.backup === undefined ? [] : [`    backup: ${options.backup}`]),
    ],
  );
}

/** A sharded cluster without replicas: the gtm, a coordinator and dn1 on h1, and dn2 on h2. */
export const shardedManifest = ({ version, firstPort }: { version: number; firstPort: number }) =>
  `cluster: test
engine: { kind: postgres, version: ${version} }
hosts:
  h1: { address: 127.0.0.1, port: ${firstPort} }
  h2: { address: 127.0.0.1, port: ${firstPort + 1} }
groups:
  gtm:
    storage: local
    sharding: { datanodes: [dn1, dn2], coordinators: { co1: { host: h1, port: ${firstPort + 35} } } }
    members: { g1: { host: h1, role: primary, port: ${firstPort + 20} } }
  dn1:
    storage: local
    members: { d1: { host: h1, role: primary, port: ${firstPort + 21} } }
  dn2:
    storage: local
    members: { d2: { host: h2, role: primary, port: ${firstPort + 22} } }
`;

/**
 * @param group the lines of the group before its settings
 * @param before the lines before the groups
 */
function text(
  { cluster, version, bin, firstPort, settings }: CommonOptions,
  hosts: number,
  roles: ('primary' | 'replica' | 'logger')[],
  group: string[],
  ...before: string[]
): string {
  const port = (above: number): string =>
    firstPort === undefined ? '' : `, port: ${firstPort + above}`;
  const host = (i: number): string => `h${i + 1}: { address: 127.0.0.1${port(i)} }`;
  const set = Object.entries(settings ?? {}).map(([name, value]) => `      ${name}: ${value}`);
  return [
    `cluster: ${cluster ?? 'test'}`,
    ...(version === undefined
      ? []
      : [
          `engine: { kind: postgres, version: ${version}${bin === undefined ? '' : `, bin: ${bin}`} }`,
        ]),
    `hosts: { ${Array.from({ length: hosts }, (_, i) => host(i)).join(', ')} }`,
    ...before,
    ...group,
    ...(set.length === 0 ? [] : ['    settings:', ...set]),
    '    members:',
    ...roles.map(
      (role, i) => `      n${i + 1}: { host: h${(i % hosts) + 1}, role: ${role}${port(20 + i)} }`,
    ),
    '',
  ].join('\n');
}
