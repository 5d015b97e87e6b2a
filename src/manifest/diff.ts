/**
 * Compares the cluster in force with a manifest, and finds changes that are impossible in a running
 * cluster.
 */
import type {
  ArchiveSettings,
  ClusterSpec,
  CoordinatorSpec,
  EngineSpec,
  GroupSpec,
  HostSpec,
  LoggerSettings,
  MemberSpec,
  RouterSettings,
  VolumeSpec,
} from '../model/spec.ts';
import type { Change } from './change.ts';
import { needsRestart } from './restart.ts';
import { formatDuration, formatSize } from './units.ts';

export { formatChanges } from './change.ts';
export type { Change } from './change.ts';

type Refusal = NonNullable<Change['refused']>;

/**
 * Returns the changes from `before` to `after`, in the order in which they are shown; `before` is
 * null if there is no cluster yet. `running` is the major version that is running, if known: if the
 * manifest merely begins or ceases to name this version, there is no change.
 */
export function diffSpecs(
  before: ClusterSpec | null,
  after: ClusterSpec,
  running: number | null = null,
): Change[] {
  if (before === null) {
    return [
      plus(
        'cluster',
        after.cluster,
        null,
        after.standbyOf === undefined ? null : `standby of ${after.standbyOf}`,
      ),
      ...Object.values(after.hosts).map((h) => plus('host', h.name, null, h.address)),
      ...Object.values(after.volumes).map((v) => plus('volume', v.name, null, volumeDetail(v))),
      ...Object.values(after.groups).flatMap(wholeGroup),
    ];
  }
  if (before.cluster !== after.cluster) {
    return [
      change('cluster', before.cluster, null, 'name', before.cluster, after.cluster, 'nothing', {
        reason: 'a cluster cannot be renamed: folders, slots and certificates contain its name',
        instead: `restore \`cluster: ${before.cluster}\`; to create another cluster, run \`pgorbit up\` with this manifest while no cluster is selected`,
      }),
    ];
  }
  const major = running ?? after.engine.version;
  // These groups can be removed, because their rows move to other datanodes first.
  const datanodes = new Set(
    Object.values(before.groups).flatMap((g) => g.sharding?.datanodes ?? []),
  );
  return [
    ...siteChanges(before.standbyOf, after.standbyOf),
    ...engineChanges(before.engine, after.engine, running),
    ...pairs(
      before.hosts,
      after.hosts,
      (h) => [plus('host', h.name, null, h.address)],
      hostChanges,
      (h) => [minus('host', h.name, null, h.address)],
    ),
    ...pairs(
      before.volumes,
      after.volumes,
      (v) => [plus('volume', v.name, null, volumeDetail(v))],
      volumeChanges,
      (v) => [minus('volume', v.name, null, v.path)],
    ),
    ...pairs(
      before.groups,
      after.groups,
      wholeGroup,
      (b, a) => [...groupChanges(b, a, major), ...shardingChanges(b, a, before, after)],
      (g) => [
        minus(
          'group',
          g.name,
          null,
          `${Object.keys(g.members).length} members`,
          datanodes.has(g.name)
            ? null
            : {
                reason: 'removing a group would delete its data',
                instead: `restore group ${g.name}; to delete the whole cluster, run \`pgorbit destroy --yes\``,
              },
        ),
      ],
    ),
  ];
}

/** `standby_of` only matters when a cluster is created, so it may be omitted later. */
function siteChanges(before: string | undefined, after: string | undefined): Change[] {
  if (after === undefined || before === after) return [];
  return [
    change('cluster', after, null, 'standby_of', before ?? 'none', after, 'nothing', {
      reason: 'only a new cluster can become a standby site: this one has its own data',
      instead: 'omit `standby_of`, or create another cluster with it',
    }),
  ];
}

function wholeGroup(g: GroupSpec): Change[] {
  const detail = `${g.storage} storage${g.volume === null ? '' : ` on ${g.volume}`}, commit ${g.commit}`;
  return [
    plus('group', g.name, null, detail),
    ...Object.values(g.members).map((m) => plus('member', m.name, g.name, memberDetail(m))),
  ];
}

function engineChanges(b: EngineSpec, a: EngineSpec, running: number | null): Change[] {
  const changes: Change[] = [];
  const was = running ?? b.version;
  const will = a.version ?? was;
  if (will !== was) {
    changes.push(
      change(
        'engine',
        'postgres',
        null,
        'version',
        b.version === null && running === null ? 'newest' : String(was),
        String(will),
        'restart',
        was === null
          ? null
          : {
              reason: 'PostgreSQL cannot use the data files of another major version',
              instead: `restore \`version: ${was}\`; to upgrade, create a cluster with version ${will} and move the data with pg_dump or logical replication`,
            },
      ),
    );
  }
  if (a.bin !== b.bin)
    changes.push(
      change(
        'engine',
        'postgres',
        null,
        'bin',
        b.bin ?? 'automatic',
        a.bin ?? 'automatic',
        'restart',
      ),
    );
  return changes;
}

function hostChanges(b: HostSpec, a: HostSpec): Change[] {
  const instead = 'add a host with another name, add members there, and remove this one';
  const changes: Change[] = [];
  if (a.address !== b.address) {
    changes.push(
      change('host', a.name, null, 'address', b.address, a.address, 'nothing', {
        reason: 'agents, members and certificates refer to the host by its address',
        instead,
      }),
    );
  }
  if (a.port !== null && a.port !== b.port) {
    const refused = b.port === null ? null : { reason: 'the other agents use this port', instead };
    changes.push(
      change(
        'host',
        a.name,
        null,
        'port',
        b.port === null ? 'automatic' : String(b.port),
        String(a.port),
        'nothing',
        refused ?? {
          reason: 'the agent already listens on a port that it has chosen',
          instead: 'omit `port`, or specify the one that `pgorbit status` shows',
        },
      ),
    );
  }
  return changes;
}

function volumeChanges(b: VolumeSpec, a: VolumeSpec): Change[] {
  const changes: Change[] = [];
  const differ = (field: string, from: string, to: string, refused: Refusal | null): void => {
    changes.push(change('volume', a.name, null, field, from, to, 'nothing', refused));
  };
  if (a.path !== b.path)
    differ('path', b.path, a.path, {
      reason: 'the data of the members are in the old folder',
      instead: 'restore the old path, or add another volume with the new path',
    });
  if (a.driver !== b.driver && a.driver !== 'auto' && b.driver !== 'auto') {
    differ('driver', b.driver, a.driver, {
      reason: 'the members were created with the old driver',
      instead: `restore \`driver: ${b.driver}\`, or add another volume with the new driver`,
    });
  } else if (a.driver !== b.driver) differ('driver', b.driver, a.driver, null);
  if (a.size !== null && a.size !== b.size) {
    const grows = b.size !== null && a.size > b.size;
    differ(
      'size',
      b.size === null ? 'that of the file system' : formatSize(b.size),
      formatSize(a.size),
      grows
        ? null
        : b.size === null
          ? {
              reason: 'the volume is not an image file, so its size is that of the file system',
              instead: 'omit `size`',
            }
          : {
              reason: 'a volume can grow, but not shrink',
              instead: `restore \`size: ${formatSize(b.size)}\``,
            },
    );
  }
  return changes;
}

function groupChanges(b: GroupSpec, a: GroupSpec, major: number | null): Change[] {
  const fixed = (field: 'storage' | 'volume', from: string, to: string): Change[] =>
    from === to
      ? []
      : [
          change('group', a.name, null, field, from, to, 'nothing', {
            reason: 'the data of the members are stored there',
            instead: `restore \`${field}: ${from}\`; to move the data, create another group and use pg_dump or logical replication`,
          }),
        ];
  const free = (field: string, from: string, to: string): Change[] =>
    from === to ? [] : [change('group', a.name, null, field, from, to)];
  return [
    ...fixed('storage', b.storage, a.storage),
    ...(a.storage === b.storage ? fixed('volume', b.volume ?? 'none', a.volume ?? 'none') : []),
    ...free('commit', b.commit, a.commit),
    ...free('failover', b.failover, a.failover),
    ...free('reclone_above', percent(b.recloneAbove), percent(a.recloneAbove)),
    ...free('checkpoint', b.checkpoint, a.checkpoint),
    ...free(
      'election_timeout',
      formatDuration(b.electionTimeoutMs),
      formatDuration(a.electionTimeoutMs),
    ),
    ...free('election_delay', formatDuration(b.electionDelayMs), formatDuration(a.electionDelayMs)),
    ...free('preferred_primary', b.preferredPrimary ?? 'none', a.preferredPrimary ?? 'none'),
    ...free(
      'membership_timeout',
      formatDuration(b.membershipTimeoutMs),
      formatDuration(a.membershipTimeoutMs),
    ),
    ...free('join_lag', formatSize(b.joinLagBytes), formatSize(a.joinLagBytes)),
    ...free('electable_lag', formatSize(b.electableLagBytes), formatSize(a.electableLagBytes)),
    ...free('without_majority', b.withoutMajority, a.withoutMajority),
    ...free('require_tls', String(b.requireTls), String(a.requireTls)),
    ...loggerFields(b.logger).flatMap(([field, from], i) =>
      free(`logger.${field}`, from, loggerFields(a.logger)[i]![1]),
    ),
    ...archiveChanges(b.archive, a.archive).flatMap(([field, from, to]) =>
      free(`archive.${field}`, from, to),
    ),
    ...free('pg_hba', listText(b.hba), listText(a.hba)),
    ...free('pg_ident', listText(b.ident), listText(a.ident)),
    ...routerChanges(b.router, a.router).flatMap(([field, from, to]) =>
      free(`router.${field}`, from, to),
    ),
    ...settingChanges(b, a, major),
    ...pairs(
      b.members,
      a.members,
      (m) => [plus('member', m.name, a.name, memberDetail(m))],
      (x, y) => memberChanges(a.name, x, y),
      (m) => [
        minus(
          'member',
          m.name,
          a.name,
          m.role === 'primary' ? 'primary' : null,
          m.role === 'primary'
            ? {
                reason: 'the primary cannot be removed',
                instead: `switch over first: run \`pgorbit switchover\`, then \`pgorbit remove ${m.name}\``,
              }
            : null,
        ),
      ],
    ),
  ];
}

function shardingChanges(
  b: GroupSpec,
  a: GroupSpec,
  before: ClusterSpec,
  after: ClusterSpec,
): Change[] {
  const [from = [], to = []] = [b, a].map(({ sharding }) => sharding?.datanodes);
  const [was, will] = [from, to].map((names) => names.join(', ') || 'none');
  const place = ({ host, port }: CoordinatorSpec): string =>
    `on ${host}${port === null ? '' : `, port ${port}`}`;
  const [had, wanted] = [b.sharding?.engine, a.sharding?.engine];
  if (had !== undefined && wanted !== undefined && had !== wanted)
    return [
      change('group', a.name, null, 'sharding.engine', had, wanted, 'nothing', {
        reason: 'the engine is chosen when a sharded cluster is created',
        instead: 'create another cluster, and copy the data as docs/guide/citus.md describes',
      }),
    ];
  return [
    ...(was === will
      ? []
      : [
          change(
            'group',
            a.name,
            null,
            'sharding.datanodes',
            was!,
            will!,
            'nothing',
            refuseDatanodes(from, to, before, after),
          ),
        ]),
    ...pairs(
      b.sharding?.coordinators ?? {},
      a.sharding?.coordinators ?? {},
      (c) => [plus('coordinator', c.name, a.name, place(c))],
      (x, y) =>
        place(x) === place(y)
          ? []
          : [change('coordinator', y.name, a.name, 'runs', place(x), place(y))],
      (c) => [minus('coordinator', c.name, a.name, place(c))],
    ),
  ];
}

function refuseDatanodes(
  from: string[],
  to: string[],
  before: ClusterSpec,
  after: ClusterSpec,
): Refusal | null {
  if (from.length === 0 || to.length === 0)
    return {
      reason: 'whether a group is sharded is decided when it is created',
      instead: 'create another cluster, and move the data with pg_dump',
    };
  if (!from.some((name) => to.includes(name)))
    return {
      reason: 'no datanode would be left to take the rows',
      instead: 'add the new datanodes first, and remove the old ones afterwards',
    };
  const old = to.find((name) => !from.includes(name) && Object.hasOwn(before.groups, name));
  if (old !== undefined)
    return {
      reason: `group ${old} exists already, and lacks the definitions of the sharded cluster`,
      instead: 'add a new group as the datanode',
    };
  const kept = from.find((name) => !to.includes(name) && Object.hasOwn(after.groups, name));
  if (kept === undefined) return null;
  return {
    reason: `datanode ${kept} cannot become an ordinary group`,
    instead: `remove group ${kept} from the manifest as well`,
  };
}

const listText = (lines: string[] = []): string => lines.join('; ') || 'none';

/** The keys of `logger` with their values, formatted as in a manifest. */
const loggerFields = (logger: LoggerSettings): [field: string, value: string][] => [
  ['purge', String(logger.purge)],
  ['purge_every', formatDuration(logger.purgeEveryMs)],
  ['keep', formatSize(logger.keepBytes)],
  ['keep_for', formatDuration(logger.keepMs)],
  ['limit', formatSize(logger.maxBytes)],
  ['send_timeout', formatDuration(logger.sendTimeoutMs)],
  ['packet', formatSize(logger.packetBytes)],
];

/** A cluster document from before this key was introduced has none. */
function archiveChanges(
  b: ArchiveSettings | null | undefined,
  a: ArchiveSettings | null,
): [field: string, from: string, to: string][] {
  if (!b || a === null) return [['to', b?.to ?? 'none', a?.to ?? 'none']];
  const fields = (one: ArchiveSettings): [string, string][] => [
    ['to', one.to],
    ['source', one.source ?? 'automatic'],
    ['flush', formatDuration(one.flushMs)],
    ['hosts', one.hosts?.join(', ') ?? 'all'],
  ];
  return fields(b).map(([field, from], i) => [field, from, fields(a)[i]![1]]);
}

function routerChanges(
  b: RouterSettings | null | undefined,
  a: RouterSettings | null | undefined,
): [field: string, from: string, to: string][] {
  if (!b || !a) return [['hosts', routerFields(b)[0]![1], routerFields(a)[0]![1]]];
  return routerFields(b).map(([field, from], i) => [field, from, routerFields(a)[i]![1]]);
}

const routerFields = (
  router: RouterSettings | null | undefined,
): [field: string, value: string][] =>
  !router
    ? [['hosts', 'none']]
    : [
        ['hosts', router.hosts?.join(', ') ?? 'all'],
        ...Object.entries(router.ports).map(([endpoint, port]): [string, string] => [
          endpoint,
          String(port ?? 'automatic'),
        ]),
        ['consistency', router.consistency],
        ['workers', String(router.workers ?? 1)],
        ['connections', String(router.connections)],
        ['clients', String(router.clients)],
        ['wait', formatDuration(router.waitMs)],
        ['max_lag', formatDuration(router.maxLagMs)],
        ['drain', formatDuration(router.drainMs)],
      ];

function settingChanges(b: GroupSpec, a: GroupSpec, major: number | null): Change[] {
  const names = [...new Set([...Object.keys(b.settings), ...Object.keys(a.settings)])];
  return names.flatMap((name) => {
    const from = Object.hasOwn(b.settings, name) ? b.settings[name]! : null;
    const to = Object.hasOwn(a.settings, name) ? a.settings[name]! : null;
    if (from === to) return [];
    return [
      {
        ...change(
          'group',
          a.name,
          null,
          name,
          from,
          to,
          needsRestart(name, major) ? 'restart' : 'reload',
        ),
        setting: true,
      },
    ];
  });
}

function memberChanges(group: string, b: MemberSpec, a: MemberSpec): Change[] {
  const changes: Change[] = [];
  if (a.host !== b.host) {
    changes.push(
      change('member', a.name, group, 'host', b.host, a.host, 'nothing', {
        reason: 'a member cannot move to another host',
        instead: `restore \`host: ${b.host}\`, add a member with another name on ${a.host}, and remove ${a.name} once the new member is streaming`,
      }),
    );
  }
  const stays = (
    field: 'volume' | 'path',
    from: string | null,
    to: string | null,
    none: string,
  ): void => {
    if (from !== to)
      changes.push(
        change('member', a.name, group, field, from ?? none, to ?? none, 'nothing', {
          reason: `the data of ${a.name} are stored there`,
          instead: `${from === null ? `omit \`${field}\`` : `restore \`${field}: ${from}\``}, add a member with another name in the new place, and remove ${a.name} once the new member is streaming`,
        }),
      );
  };
  stays('volume', b.volume, a.volume, "the group's");
  stays('path', b.path, a.path, "the agent's home");
  if (a.source !== b.source)
    changes.push(
      change('member', a.name, group, 'source', b.source ?? 'primary', a.source ?? 'primary'),
    );
  if (a.rate !== b.rate)
    changes.push(change('member', a.name, group, 'rate', rateText(b.rate), rateText(a.rate)));
  if (a.role !== b.role) {
    const inPlace = elected(a.role) && elected(b.role);
    changes.push(
      change(
        'member',
        a.name,
        group,
        'role',
        b.role,
        a.role,
        inPlace ? 'switchover' : 'nothing',
        inPlace
          ? null
          : {
              reason: `a ${b.role} cannot become a ${a.role}`,
              instead: `add a ${a.role} with another name, and remove ${a.name}`,
            },
      ),
    );
  }
  // If the manifest no longer names a port, the present one is kept.
  if (a.port !== null && a.port !== b.port)
    changes.push(
      change(
        'member',
        a.name,
        group,
        'port',
        b.port === null ? 'automatic' : String(b.port),
        String(a.port),
        'restart',
      ),
    );
  return changes;
}

const rateText = (rate: number | null): string =>
  rate === null ? 'unlimited' : `${formatSize(rate)}/s`;
const elected = (role: MemberSpec['role']): boolean => role === 'primary' || role === 'replica';

/**
 * Compares two sets of named objects: first those in both, then the new ones, then the removed
 * ones.
 */
function pairs<T>(
  before: Record<string, T>,
  after: Record<string, T>,
  added: (a: T) => Change[],
  both: (b: T, a: T) => Change[],
  removed: (b: T) => Change[],
): Change[] {
  const kept = Object.entries(after).filter(([name]) => Object.hasOwn(before, name));
  return [
    ...kept.flatMap(([name, a]) => both(before[name]!, a)),
    ...Object.entries(after)
      .filter(([name]) => !Object.hasOwn(before, name))
      .flatMap(([, a]) => added(a)),
    ...Object.entries(before)
      .filter(([name]) => !Object.hasOwn(after, name))
      .flatMap(([, b]) => removed(b)),
  ];
}

const BARE = { field: null, before: null, after: null, setting: false, needs: 'nothing' } as const;
const plus = (
  kind: Change['kind'],
  name: string,
  group: string | null,
  detail: string | null,
): Change => ({ ...BARE, op: '+', kind, name, group, detail, refused: null });
const minus = (
  kind: Change['kind'],
  name: string,
  group: string | null,
  detail: string | null,
  refused: Refusal | null = null,
): Change => ({ ...BARE, op: '-', kind, name, group, detail, refused });

function change(
  kind: Change['kind'],
  name: string,
  group: string | null,
  field: string,
  before: string | null,
  after: string | null,
  needs: Change['needs'] = 'nothing',
  refused: Refusal | null = null,
): Change {
  return {
    op: '~',
    kind,
    name,
    group,
    field,
    before,
    after,
    setting: false,
    needs: refused ? 'nothing' : needs,
    detail: null,
    refused,
  };
}

const memberDetail = (m: MemberSpec): string =>
  `${m.role} on ${m.host}${m.port === null ? '' : `, port ${m.port}`}${m.volume === null ? '' : `, volume ${m.volume}`}${m.path === null ? '' : `, ${m.path}`}`;
const volumeDetail = (v: VolumeSpec): string =>
  `${v.path}, driver ${v.driver}${v.size === null ? '' : `, ${formatSize(v.size)}`}`;
const percent = (share: number): string => `${Number((share * 100).toFixed(4))}%`;
