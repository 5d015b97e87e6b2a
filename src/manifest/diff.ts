/**
 * Compares the cluster in force with a manifest, and finds changes that are impossible in a running
 * cluster.
 */
import { hasDefaultSchedule } from './schedule.ts';
import { pgBouncerFields, portText, routerFields } from './diff-routers.ts';
import type {
  ClusterSpec,
  CoordinatorSpec,
  EngineSpec,
  GroupSpec,
  HostSpec,
  MemberSpec,
  Retention,
  VolumeSpec,
} from '../model/spec.ts';
import type { Change } from '../model/change.ts';
import type { NotifyTarget } from '../model/notify.ts';
import { BACKUP, LOGS } from './defaults.ts';
import { needsRestart } from './restart.ts';
import type { Declared } from '../model/declared.ts';
import { formatDuration, formatSize } from './units.ts';
import { stallTimeoutOf } from '../model/stall.ts';
import { decodeVolume } from '../contract/volumes.ts';
import { needsCollector } from '../engine/settings.ts';
import { logFields, memoryText } from './group-keys.ts';
import { shareText, sharingOf } from './sizing.ts';
import { same } from '../system/same.ts';
import { hasSeveral, placesOf, repositoriesOf, repositoryAt } from '../contract/repositories.ts';

export { formatChanges } from './change.ts';
export type { Change };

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
    const detail = after.standbyOf === undefined ? null : `standby of ${after.standbyOf}`;
    const empty = { ...after, hosts: {}, volumes: {}, groups: {} };
    return [plus('cluster', after.cluster, null, detail), ...diffSpecs(empty, after)];
  }
  if (before.cluster !== after.cluster) {
    return fieldsOf('cluster', before.cluster)('name', before.cluster, after.cluster, {
      reason: 'a cluster cannot be renamed: folders, slots and certificates contain its name',
      instead: `restore \`cluster: ${before.cluster}\`; to create another cluster, run \`pgorbit up\` with this manifest while no cluster is selected`,
    });
  }
  const major = running ?? after.engine.version;
  // Unlike other groups, datanodes can be removed: their rows move to other datanodes first.
  const datanodes = new Set(
    Object.values(before.groups).flatMap((g) => g.sharding?.datanodes ?? []),
  );
  const compare = fieldsOf('cluster', after.cluster);
  return [
    ...siteChanges(before.standbyOf, after.standbyOf),
    ...compare('monitoring', String(before.monitoring ?? false), String(after.monitoring ?? false)),
    ...notifyChanges(after.cluster, before.notify, after.notify),
    ...compare(
      'enforce_pg_hba',
      String(before.enforceHba ?? 'not set'),
      String(after.enforceHba ?? before.enforceHba ?? 'not set'),
    ),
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
      (v) => [plus('volume', v.name, null, volumeDetail(decodeVolume(v)))],
      (b, a) => volumeChanges(decodeVolume(b), decodeVolume(a)),
      (v) => [minus('volume', v.name, null, v.path)],
    ),
    ...pairs(
      before.groups,
      after.groups,
      wholeGroup,
      (b, a) => [
        ...groupChanges(b, a, major),
        ...shardingChanges(b, a, before, after),
        ...memoryChanges(b, a, before, after),
      ],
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

/** A URL is a secret, so only its change is shown. */
function notifyChanges(
  cluster: string,
  before: NotifyTarget[] = [],
  after: NotifyTarget[] = [],
): Change[] {
  if (same(before, after)) return [];
  const words = ({ format, urlFile, secretFile, caFile, heartbeatMs }: NotifyTarget): string =>
    `${format} to ${urlFile === undefined ? 'a URL' : `the URL in ${urlFile}`}${secretFile === undefined ? '' : ` signed with ${secretFile}`}${caFile === undefined ? '' : ` trusting ${caFile}`}${heartbeatMs === undefined ? '' : ` every ${formatDuration(heartbeatMs)}`}`;
  const [from, to] = [before, after].map((targets) => targets.map(words).join(', ') || 'none');
  return fieldsOf('cluster', cluster)('notify', from!, from === to ? `${to} (another URL)` : to!);
}

/** `standby_of` only matters when a cluster is created, so it may be omitted later. */
function siteChanges(before: string | undefined, after: string | undefined): Change[] {
  if (after === undefined || before === after) return [];
  return fieldsOf('cluster', after)('standby_of', before ?? 'none', after, {
    reason: 'only a new cluster can become a standby site: this one has its own data',
    instead: 'omit `standby_of`, or create another cluster with it',
  });
}

function wholeGroup(g: GroupSpec): Change[] {
  const detail = `${g.storage} storage${g.volume === null ? '' : ` on ${g.volume}`}, commit ${g.commit}`;
  return [
    plus('group', g.name, null, detail),
    ...Object.values(g.members).map((m) => plus('member', m.name, g.name, memberDetail(m))),
    ...declaredChanges({}, g),
  ];
}

function declaredChanges(b: Partial<Declared>, a: GroupSpec): Change[] {
  const [before, after] = [declaredFields(b), declaredFields(a)];
  return (['role', 'database'] as const).flatMap((kind) =>
    pairs(
      before[kind],
      after[kind],
      ({ name, fields }) => [
        plus(kind, name, a.name, [...fields].map((field) => field.join(' ')).join('; ') || null),
      ],
      ({ fields: from }, { name, fields: to }) =>
        [...new Set([...from.keys(), ...to.keys()])].flatMap((key) =>
          fieldsOf(kind, name, a.name)(key, from.get(key) ?? 'none', to.get(key) ?? 'none'),
        ),
      ({ name }) => [minus(kind, name, a.name, 'no longer managed, but not dropped')],
    ),
  );
}

type Written = { name: string; fields: Map<string, string> };

/** The keys that the roles and databases have, with their values as in a manifest. */
function declaredFields({
  roles = [],
  databases = [],
}: Partial<Declared>): Record<'role' | 'database', Record<string, Written>> {
  const entry = (
    name: string,
    values: Record<string, string | string[] | undefined>,
  ): [string, Written] => {
    const given = Object.entries(values).flatMap(([key, value = []]) => {
      const all = [value].flat().sort();
      return all.length === 0 ? [] : [[key, all.join(', ')] as const];
    });
    return [name, { name, fields: new Map(given) }];
  };
  return {
    role: Object.fromEntries(
      roles.map((one) => entry(one.name, { ...one.settings, password_file: one.passwordFile })),
    ),
    database: Object.fromEntries(
      databases.map(({ name, readExcept, ...values }) =>
        entry(name, { ...values, read_except: readExcept }),
      ),
    ),
  };
}

function engineChanges(b: EngineSpec, a: EngineSpec, running: number | null): Change[] {
  const compare = fieldsOf('engine', 'postgres');
  const was = running ?? b.version;
  const will = a.version ?? was;
  const effect =
    was === null
      ? 'restart'
      : {
          reason: 'PostgreSQL cannot use the data files of another major version',
          instead: `restore \`version: ${was}\`; ${(will ?? was) > was ? `\`pgorbit upgrade --major ${will}\` upgrades the cluster` : `after \`pgorbit upgrade --major\`, \`pgorbit upgrade --rollback\` goes back`}`,
        };
  return [
    ...compare('version', String(was ?? 'newest'), String(will ?? 'newest'), effect),
    ...compare('bin', b.bin ?? 'automatic', a.bin ?? 'automatic', 'restart'),
  ];
}

const useOf = ({ isForStandbys }: HostSpec): string =>
  isForStandbys ? 'standbys only (no router unless named)' : 'general';

function hostChanges(b: HostSpec, a: HostSpec): Change[] {
  const compare = fieldsOf('host', a.name);
  const instead = `add a host with another name, add members there, and remove this one; if its machine is lost, use \`pgorbit host replace ${a.name}\``;
  const portInUse =
    b.port === null
      ? {
          reason: 'the agent already listens on a port that it has chosen',
          instead: 'omit `port`, or specify the one that `pgorbit status` shows',
        }
      : { reason: 'the other agents use this port', instead };
  return [
    ...compare('address', b.address, a.address, {
      reason: 'agents, members and certificates refer to the host by its address',
      instead,
    }),
    ...compare('port', portText(b.port), portText(a.port ?? b.port), portInUse),
    ...compare('metrics_port', portText(b.metricsPort), portText(a.metricsPort ?? b.metricsPort)),
    ...compare('console_port', portText(b.consolePort), portText(a.consolePort)),
    ...compare('zone', b.zone ?? null, a.zone ?? null),
    ...compare('use', useOf(b), useOf(a)),
  ];
}

function volumeChanges(b: VolumeSpec, a: VolumeSpec): Change[] {
  const compare = fieldsOf('volume', a.name);
  const otherDriver = {
    reason: 'the members were created with the old driver',
    instead: `restore \`driver: ${b.driver}\`, or add another volume with the new driver`,
  };
  const changes = [
    ...compare('host', b.host ?? 'none', a.host ?? 'none', {
      reason: `the data of the members are ${b.host === null ? 'in folders, not in images' : `on ${b.host}`}`,
      instead: `${b.host === null ? 'omit `host`' : `restore \`host: ${b.host}\``}; to move the data, set up a standby site on the new volume, and switch over to it`,
    }),
    ...(['conf', 'user', 'keyring'] as const).flatMap((key) =>
      compare(`ceph.${key}`, b.ceph?.[key] ?? 'none', a.ceph?.[key] ?? 'none'),
    ),
    ...compare('compact', String(b.compact ?? false), String(a.compact ?? false)),
    ...compare('path', b.path, a.path, {
      reason: `the data of the members are in the old ${b.ceph ? 'pool' : 'folder'}`,
      instead: b.ceph
        ? 'restore the old pool'
        : 'restore the old path, or add another volume with the new path',
    }),
    ...compare(
      'driver',
      b.driver,
      a.driver,
      a.driver === 'auto' || b.driver === 'auto' ? null : otherDriver,
    ),
  ];
  if (a.size === null) return changes;
  const from = b.size === null ? 'that of the file system' : formatSize(b.size);
  const refusal =
    b.size === null
      ? {
          reason: 'the volume is not an image file, so its size is that of the file system',
          instead: 'omit `size`',
        }
      : {
          reason: 'a volume can grow, but not shrink',
          instead: `restore \`size: ${formatSize(b.size)}\``,
        };
  // An NBD client learns the size of its device only when it connects.
  const needs = a.traits.movesImage ? 'restart' : null;
  const grows = b.size !== null && a.size > b.size;
  return [...changes, ...compare('size', from, formatSize(a.size), grows ? needs : refusal)];
}

function groupChanges(b: GroupSpec, a: GroupSpec, major: number | null): Change[] {
  const compare = fieldsOf('group', a.name);
  const fixed = (field: 'storage' | 'volume', from: string, to: string): Change[] =>
    compare(field, from, to, {
      reason: 'the data of the members are stored there',
      instead: `restore \`${field}: ${from}\`; to move the data, create another group and use pg_dump or logical replication`,
    });
  const isList = hasSeveral(b) || hasSeveral(a);
  const free = (group: GroupSpec): Record<string, string> => freeFields(group, !isList);
  const wanted = free(a);
  return [
    ...fixed('storage', b.storage, a.storage),
    ...(a.storage === b.storage ? fixed('volume', b.volume ?? 'none', a.volume ?? 'none') : []),
    ...Object.entries(free(b)).flatMap(([field, from]) =>
      compare(
        field,
        from,
        wanted[field] ?? from,
        field === 'backup.key_file' ? refuseKey(b, a) : null,
      ),
    ),
    ...(isList ? listChanges(b, a) : []),
    ...compare('wal', b.wal ?? 'none', a.wal ?? 'none', 'restart'),
    ...logChanges(b, a),
    ...settingChanges(b, a, major),
    ...declaredChanges(b, a),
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

function logChanges(b: GroupSpec, a: GroupSpec): Change[] {
  const wanted = logFields(a.logs ?? LOGS);
  const needs =
    needsCollector(b.logs?.format) === needsCollector(a.logs?.format) ? 'reload' : 'restart';
  return Object.entries(logFields(b.logs ?? LOGS)).flatMap(([field, from]) =>
    fieldsOf('group', a.name)(field, from, wanted[field]!, field === 'logs.format' ? needs : null),
  );
}

/** With `auto`, a member's memory also changes with the other members of its machine. */
function memoryChanges(
  b: GroupSpec,
  a: GroupSpec,
  before: ClusterSpec,
  after: ClusterSpec,
): Change[] {
  const compare = fieldsOf('group', a.name);
  const needs = Object.hasOwn(a.settings, 'shared_buffers') ? 'reload' : 'restart';
  if (b.memory !== 'auto' || a.memory !== 'auto')
    return compare('memory', memoryText(b), memoryText(a), needs);
  const staying = Object.values(a.members).filter(
    ({ name, role }) => role !== 'logger' && Object.hasOwn(b.members, name),
  );
  return [...new Set(staying.map(({ host }) => host))].flatMap((host) => {
    const share = (spec: ClusterSpec): string => shareText(sharingOf(spec, host), `all of ${host}`);
    return compare('memory', share(before), share(after), needs);
  });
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
  const compare = fieldsOf('group', a.name);
  const [had, wanted] = [b.sharding?.engine, a.sharding?.engine];
  if (had !== undefined && wanted !== undefined && had !== wanted)
    return compare('sharding.engine', had, wanted, {
      reason: 'the engine is chosen when a sharded cluster is created',
      instead: 'create another cluster, and copy the data as docs/guide/move-to-citus.md describes',
    });
  return [
    ...compare('sharding.datanodes', was!, will!, refuseDatanodes(from, to, before, after)),
    ...pairs(
      b.sharding?.coordinators ?? {},
      a.sharding?.coordinators ?? {},
      (c) => [plus('coordinator', c.name, a.name, place(c))],
      (x, y) => fieldsOf('coordinator', y.name, a.name)('runs', place(x), place(y)),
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

/** The archiver would stop. The path of the key may change. */
function refuseKey(
  { archive: before }: Pick<GroupSpec, 'archive'>,
  { archive: after }: Pick<GroupSpec, 'archive'>,
): Refusal | null {
  if (before === null || before.to !== after?.to) return null;
  if (Boolean(before.packing?.keyFile) === Boolean(after.packing?.keyFile)) return null;
  return {
    reason: `the repository ${before.to} is encrypted from its beginning or not at all`,
    instead: 'name a new repository in the same change, and take a backup there',
  };
}

const listText = (lines: string[] = []): string => lines.join('; ') || 'none';

/**
 * The keys of a group that can always be changed, with their values as in a manifest. An archive or
 * a router that is absent has only one key, so that adding or removing it is a single change.
 */
const freeFields = (
  { logger, router, ...g }: GroupSpec,
  withRepository: boolean,
): Record<string, string> => ({
  commit: g.commit,
  failover: g.failover,
  reinit: g.reinit ?? 'automatic',
  workers: g.heldWorkers === undefined ? 'running' : 'held',
  reclone_above: percent(g.recloneAbove),
  checkpoint: g.checkpoint,
  election_timeout: formatDuration(g.electionTimeoutMs),
  election_delay: formatDuration(g.electionDelayMs),
  stall_timeout: formatDuration(stallTimeoutOf(g)),
  preferred_primary: g.preferredPrimary ?? 'none',
  switchover_may_lose: g.switchoverMayLose?.join(', ') ?? 'nothing',
  membership_timeout: formatDuration(g.membershipTimeoutMs),
  join_lag: formatSize(g.joinLagBytes),
  electable_lag: formatSize(g.electableLagBytes),
  without_majority: g.withoutMajority,
  require_tls: String(g.requireTls),
  verify_tls: String(g.skipsVerification !== true),
  'logger.purge': String(logger.purge),
  'logger.purge_every': formatDuration(logger.purgeEveryMs),
  'logger.keep': formatSize(logger.keepBytes),
  'logger.keep_for': formatDuration(logger.keepMs),
  'logger.limit': formatSize(logger.maxBytes),
  'logger.send_timeout': formatDuration(logger.sendTimeoutMs),
  'logger.packet': formatSize(logger.packetBytes),
  ...(withRepository && repositoryFields(g)),
  pg_hba: listText(g.hba),
  pg_ident: listText(g.ident),
  ...routerFields(router),
  ...pgBouncerFields(g.pgbouncer),
});

/** The keys of a group that have been normalised to one value, with their values as in a manifest. */
export const groupFields = (group: GroupSpec): Record<string, string> => ({
  ...freeFields(group, true),
  ...logFields(group.logs ?? LOGS),
  'backup.to': group.backup?.to ?? 'none',
  wal: group.wal ?? 'none',
  memory: memoryText(group),
});

function fullText(backup: GroupSpec['backup']): string {
  if (backup === undefined) return 'none';
  return hasDefaultSchedule(backup) ? `${BACKUP.full} (default)` : (backup.full ?? 'never');
}

const repositoryFields = ({
  archive,
  backup,
}: Pick<GroupSpec, 'archive' | 'backup'>): Record<string, string> => ({
  'archive.to': archive?.to ?? 'none',
  ...(archive && {
    'archive.source': archive.source ?? 'automatic',
    'archive.flush': formatDuration(archive.flushMs),
    'archive.hosts': archive.hosts?.join(', ') ?? 'all',
  }),
  'backup.full': fullText(backup),
  'backup.incremental': backup?.incremental ?? 'none',
  'backup.timezone': backup?.timezone ?? BACKUP.timezone,
  'backup.source': backup?.source ?? BACKUP.source,
  'backup.rate': rateText(backup?.rate ?? null),
  'backup.keep': backup?.keep ? formatRetention(backup.keep) : 'everything',
  'backup.compression': archive?.packing?.zstd ? `zstd:${archive.packing.zstd}` : 'none',
  'backup.bundle': String(archive?.packing?.bundle ?? false),
  'backup.key_file': archive?.packing?.keyFile ?? 'none',
  'backup.verify': backup?.verify?.schedule ?? 'none',
  'backup.verify.sql': listText(backup?.verify?.sql),
  'backup.verify.database': backup?.verify?.database ?? 'default',
});

/** Entries are compared by their place, so that a new order changes only the list itself. */
function listChanges(b: GroupSpec, a: GroupSpec): Change[] {
  const compare = fieldsOf('group', a.name);
  const places = (group: GroupSpec): string => placesOf(group).join(', ') || 'none';
  return [
    ...compare('backup.to', places(b), places(a)),
    ...repositoriesOf(a).flatMap((to) => {
      const from = repositoryAt(b, to.archive.to);
      const wanted = repositoryFields(to);
      return Object.entries(from === undefined ? {} : repositoryFields(from)).flatMap(
        ([field, value]) =>
          compare(
            `${field} of ${to.archive.to}`,
            value,
            wanted[field]!,
            field === 'backup.key_file' ? refuseKey(from!, to) : null,
          ),
      );
    }),
  ];
}

const formatRetention = (keep: Retention): string =>
  Object.entries(keep)
    .flatMap(([rule, count]) => (count === 0 ? [] : [`${rule} ${count}`]))
    .sort()
    .join(', ');

function settingChanges(b: GroupSpec, a: GroupSpec, major: number | null): Change[] {
  const names = [...new Set([...Object.keys(b.settings), ...Object.keys(a.settings)])];
  return names.flatMap((name) => {
    const from = Object.hasOwn(b.settings, name) ? b.settings[name]! : null;
    const to = Object.hasOwn(a.settings, name) ? a.settings[name]! : null;
    const needs = needsRestart(name, major) ? 'restart' : 'reload';
    const [change] = fieldsOf('group', a.name)(name, from, to, needs);
    return change === undefined ? [] : [{ ...change, setting: true }];
  });
}

function memberChanges(group: string, b: MemberSpec, a: MemberSpec): Change[] {
  const compare = fieldsOf('member', a.name, group);
  const stays = (field: 'volume' | 'path', from: string | null, to: string | null, none: string) =>
    compare(field, from ?? none, to ?? none, {
      reason: `the data of ${a.name} are stored there`,
      instead: `${from === null ? `omit \`${field}\`` : `restore \`${field}: ${from}\``}, add a member with another name in the new place, and remove ${a.name} once the new member is streaming`,
    });
  const otherRole = {
    reason: `a ${b.role} cannot become a ${a.role}`,
    instead: `add a ${a.role} with another name, and remove ${a.name}`,
  };
  return [
    ...compare('host', b.host, a.host, {
      reason: 'a member cannot move to another host',
      instead: `restore \`host: ${b.host}\`, add a member with another name on ${a.host}, and remove ${a.name} once the new member is streaming`,
    }),
    ...stays('volume', b.volume, a.volume, "the group's"),
    ...stays('path', b.path, a.path, "the agent's home"),
    ...compare('wal', b.wal ?? "the group's", a.wal ?? "the group's", 'restart'),
    ...compare('source', b.source ?? 'primary', a.source ?? 'primary'),
    ...compare('rate', rateText(b.rate), rateText(a.rate)),
    ...compare('promote', String(b.promote ?? true), String(a.promote ?? true)),
    ...compare('reads', String(b.reads ?? true), String(a.reads ?? true)),
    ...compare('health_port', portText(b.healthPort), portText(a.healthPort ?? b.healthPort)),
    ...compare('tags', tagsText(b.tags), tagsText(a.tags)),
    ...compare(
      'role',
      b.role,
      a.role,
      elected(a.role) && elected(b.role) ? 'switchover' : otherRole,
    ),
    // If the manifest no longer names a port, the current one is kept.
    ...compare('port', portText(b.port), portText(a.port ?? b.port), 'restart'),
  ];
}

const tagsText = (tags: MemberSpec['tags']): string =>
  tags === undefined ? 'none' : JSON.stringify(tags, Object.keys(tags).sort());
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
  const onlyIn = (one: Record<string, T>, other: Record<string, T>): T[] =>
    Object.entries(one).flatMap(([name, value]) => (Object.hasOwn(other, name) ? [] : [value]));
  const kept = Object.entries(after).filter(([name]) => Object.hasOwn(before, name));
  return [
    ...kept.flatMap(([name, a]) => both(before[name]!, a)),
    ...onlyIn(after, before).flatMap((a) => added(a)),
    ...onlyIn(before, after).flatMap((b) => removed(b)),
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

/**
 * Returns a function that compares one field of an object, and returns a list of at most one
 * change. Its argument `effect` says what the change needs, or why it is refused.
 */
function fieldsOf(kind: Change['kind'], name: string, group: string | null = null) {
  return (
    field: string,
    before: string | null,
    after: string | null,
    effect: Change['needs'] | Refusal | null = null,
  ): Change[] => {
    const change = { ...plus(kind, name, group, null), op: '~' as const, field, before, after };
    if (before === after) return [];
    return [
      { ...change, ...(typeof effect === 'string' ? { needs: effect } : { refused: effect }) },
    ];
  };
}

const memberDetail = (m: MemberSpec): string =>
  `${m.role} on ${m.host}${m.port === null ? '' : `, port ${m.port}`}${m.volume === null ? '' : `, volume ${m.volume}`}${m.path === null ? '' : `, ${m.path}`}`;
const volumeDetail = (v: VolumeSpec): string =>
  `${v.path}${v.host === null ? '' : ` on ${v.host}`}${v.ceph ? '' : `, driver ${v.driver}`}${v.size === null ? '' : `, ${formatSize(v.size)}`}`;
const percent = (share: number): string => `${Number((share * 100).toFixed(4))}%`;
