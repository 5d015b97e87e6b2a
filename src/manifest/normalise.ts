/**
 * Converts a manifest to a ClusterSpec. It accepts any input and uses placeholders for missing or
 * invalid parts, so that consistency can be checked even if the structure has errors. load.ts
 * returns a spec only if there are no errors.
 */
import type { CephPool } from '../model/ceph.ts';
import { resolve } from 'node:path';
import { NOTIFY_FORMATS, type NotifyTarget } from '../model/notify.ts';
import type {
  ArchiveSettings,
  BackupSettings,
  Commit,
  DriverName,
  EngineSpec,
  GroupSpec,
  HostSpec,
  LoggerSettings,
  LogFormat,
  LogSettings,
  MemberSpec,
  Packing,
  PgBouncerSettings,
  RouterLimit,
  RouterSettings,
  Storage,
  SwitchoverLoss,
  StoredVolume,
  ClusterSpec,
} from '../model/spec.ts';
import { encodeVolume } from '../contract/volumes.ts';
import { commitOf } from './commit.ts';
import { CEPH, ARCHIVE, BACKUP, ENGINE, GROUP, LOGS, MEMBER, ROUTER, VOLUME } from './defaults.ts';
import { plainSchedule } from './schedule.ts';
import { parseCompression, parseDuration, parseRatio, parseSize } from './units.ts';
import { OBJECT_STORE, roleOf } from './words.ts';
import { settingValue } from './spelling.ts';
import { defaultCoordinators } from './routers.ts';
import { withCitus } from '../engine/settings.ts';
import { holdWorkers } from '../engine/extensions.ts';

type Mapping = Record<string, unknown>;

/** Returns the spec that `raw` describes. Relative paths are resolved against `baseDir`. */
export function normalise(raw: unknown, baseDir: string): ClusterSpec {
  const manifest = mapping(raw);
  const hosts = each(manifest['hosts'], host);
  const names = Object.keys(hosts);
  const standbyOf = text(manifest['standby_of']);
  const enforceHba = manifest['enforce_pg_hba'];
  const notify: unknown[] = Array.isArray(manifest['notify']) ? manifest['notify'] : [];
  const onlyHost = names.length === 1 ? names[0]! : '';
  const groups = withSharding(
    each(manifest['groups'], (name, value) => ({
      ...group(name, mapping(value), onlyHost, baseDir),
      ...shardingOf(mapping(value), hosts, onlyHost),
    })),
  );
  for (const one of Object.values(groups))
    if (mapping(mapping(manifest['groups'])[one.name])['workers'] === 'held')
      Object.assign(one, holdWorkers(one));
  const volumes = each(manifest['volumes'], (name, value) => volume(name, value, baseDir));
  for (const one of Object.values(groups))
    if (one.storage === 'shared' && volumes[one.volume ?? '']?.ceph) one.isOnCeph = true;
  const needsCitus = Object.values(groups).some(({ usesCitus }) => usesCitus);
  return {
    cluster: text(manifest['cluster']) ?? '',
    ...(standbyOf === undefined ? {} : { standbyOf }),
    ...(manifest['monitoring'] === true && { monitoring: true }),
    ...(notify.length > 0 && { notify: notify.map((one) => target(mapping(one), baseDir)) }),
    ...(typeof enforceHba === 'boolean' && { enforceHba }),
    engine: { ...engine(mapping(manifest['engine']), baseDir), ...(needsCitus && { needsCitus }) },
    hosts,
    volumes,
    groups,
  };
}

function target(value: Mapping, baseDir: string): NotifyTarget {
  const [url, urlFile, secretFile, caFile] = ['url', 'url_file', 'secret_file', 'ca_file'].map(
    (key) => text(value[key]),
  );
  const heartbeatMs = duration(value['heartbeat']);
  return {
    ...(url !== undefined && { url }),
    ...(urlFile !== undefined && { urlFile: resolve(baseDir, urlFile) }),
    ...(secretFile !== undefined && { secretFile: resolve(baseDir, secretFile) }),
    ...(caFile !== undefined && { caFile: resolve(baseDir, caFile) }),
    format: NOTIFY_FORMATS.find((format) => format === value['format']) ?? 'json',
    ...(heartbeatMs !== null && { heartbeatMs }),
  };
}

/** PostgreSQL's default is 0, with which a datanode can't take part in distributed transactions. */
const PREPARED_TRANSACTIONS = { max_prepared_transactions: '200' };

function withSharding(groups: Record<string, GroupSpec>): Record<string, GroupSpec> {
  for (const gtm of Object.values(groups)) {
    const named = new Set(gtm.sharding?.datanodes);
    const datanodes = [...named].flatMap((name) =>
      Object.hasOwn(groups, name) ? groups[name]! : [],
    );
    for (const datanode of datanodes) datanode.isDatanode = true;
    for (const node of gtm.sharding?.engine === 'citus' ? [gtm, ...datanodes] : []) {
      node.usesCitus = true;
      node.settings = withCitus(node.settings);
    }
    for (const node of datanodes) node.settings = { ...PREPARED_TRANSACTIONS, ...node.settings };
    for (const node of datanodes) archiveWith(node, gtm);
    for (const node of [gtm, ...datanodes]) serveBackups(node, gtm);
  }
  return groups;
}

/** A restore to a mark needs the WAL of every datanode in each repository of the gtm. */
function archiveWith(node: GroupSpec, gtm: GroupSpec): void {
  if (gtm.backup === undefined || node.archive !== null) return;
  const own = new Set(Object.values(node.members).map((member) => member.host));
  const all = (gtm.repositories ?? [gtm]).flatMap(({ archive: archived }) => {
    const hosts = archived?.hosts?.filter((name) => own.has(name)) ?? null;
    if (archived === null || hosts?.length === 0) return [];
    return { archive: { ...archived, source: null, hosts } };
  });
  node.archive = all[0]?.archive ?? null;
  if (all.length > 1) node.repositories = all;
}

/** Gives `node` what the backups of `owner` need. That is the group itself, or its gtm. */
function serveBackups(node: GroupSpec, owner: GroupSpec): void {
  const { archive: archived } = owner;
  if ([owner, ...(owner.repositories ?? [])].some((one) => one.backup?.incremental != null))
    node.settings = { summarize_wal: 'on', ...node.settings };
  if (archived?.packing !== undefined && node.archive?.to === archived.to)
    node.archive.packing = archived.packing;
}

function engine(value: Mapping, baseDir: string): EngineSpec {
  const bin = text(value['bin']);
  return {
    kind: 'postgres',
    version: number(value['version']) ?? ENGINE.version,
    bin: bin === undefined ? ENGINE.bin : resolve(baseDir, bin),
  };
}

function host(name: string, value: unknown): HostSpec {
  const full = mapping(value);
  const [metricsPort, consolePort] = [number(full['metrics_port']), number(full['console_port'])];
  const zone = text(full['zone']) ?? number(full['zone'])?.toString();
  return {
    name,
    address: text(value) ?? text(full['address']) ?? '',
    port: number(full['port']) ?? null,
    ...(metricsPort !== undefined && { metricsPort }),
    ...(consolePort !== undefined && { consolePort }),
    ...(zone !== undefined && { zone }),
  };
}

function cephPool(value: Mapping, baseDir: string): CephPool {
  const keyring = text(value['keyring']);
  return {
    pool: text(value['pool']) ?? '',
    conf: resolve(baseDir, text(value['conf']) ?? CEPH.conf),
    user: text(value['user']) ?? CEPH.user,
    ...(keyring !== undefined && { keyring: resolve(baseDir, keyring) }),
  };
}

function volume(name: string, value: unknown, baseDir: string): StoredVolume {
  const full = mapping(value);
  const size = text(full['size']);
  const ceph = full['ceph'] === undefined ? null : cephPool(mapping(full['ceph']), baseDir);
  return encodeVolume({
    name,
    host: text(full['host']) ?? null,
    ...(ceph && { ceph }),
    path: ceph ? `ceph:${ceph.pool}` : resolve(baseDir, text(value) ?? text(full['path']) ?? ''),
    driver: (text(full['driver']) as DriverName | 'auto' | undefined) ?? VOLUME.driver,
    size: size === undefined ? VOLUME.size : parseSize(size),
    ...(full['compact'] === true && { compact: true }),
  });
}

function group(name: string, value: Mapping, onlyHost: string, baseDir: string): GroupSpec {
  const share = value['reclone_above'];
  const reinit = text(value['reinit']) as GroupSpec['reinit'];
  const mayLose = [...new Set(strings(value['switchover_may_lose']))].sort() as SwitchoverLoss[];
  const stallTimeoutMs = duration(value['stall_timeout']);
  const basis = {
    storage: (text(value['storage']) as Storage | undefined) ?? GROUP.storage,
    settings: settings(value['settings']),
    members: each(value['members'], (member, v) => memberOf(member, v, onlyHost, baseDir)),
  };
  return {
    name,
    storage: basis.storage,
    volume: text(value['volume']) ?? null,
    ...commitOf(text(value['commit']) as Commit | undefined, basis),
    settings: basis.settings,
    ...walOf(value, baseDir),
    ...(value['memory'] !== undefined && { memory: bytes(value['memory']) ?? ('auto' as const) }),
    ...(value['logs'] !== undefined && { logs: logs(value['logs']) }),
    ...lines('hba', value['pg_hba']),
    ...lines('ident', value['pg_ident']),
    ...declared(value, baseDir),
    failover: (text(value['failover']) as GroupSpec['failover'] | undefined) ?? GROUP.failover,
    ...(reinit !== undefined && { reinit }),
    recloneAbove: number(share) ?? parseRatio(text(share) ?? '') ?? GROUP.recloneAbove,
    checkpoint:
      (text(value['checkpoint']) as GroupSpec['checkpoint'] | undefined) ?? GROUP.checkpoint,
    electionTimeoutMs: duration(value['election_timeout']) ?? GROUP.electionTimeoutMs,
    electionDelayMs: duration(value['election_delay']) ?? GROUP.electionDelayMs,
    ...(stallTimeoutMs !== null && { stallTimeoutMs }),
    preferredPrimary: text(value['preferred_primary']) ?? GROUP.preferredPrimary,
    ...(mayLose.length > 0 && { switchoverMayLose: mayLose }),
    membershipTimeoutMs: duration(value['membership_timeout']) ?? GROUP.membershipTimeoutMs,
    joinLagBytes: bytes(value['join_lag']) ?? GROUP.joinLagBytes,
    electableLagBytes: bytes(value['electable_lag']) ?? GROUP.electableLagBytes,
    withoutMajority:
      (text(value['without_majority']) as GroupSpec['withoutMajority'] | undefined) ??
      GROUP.withoutMajority,
    requireTls: (value['require_tls'] as boolean | undefined) ?? GROUP.requireTls,
    ...(value['verify_tls'] === false && { skipsVerification: true }),
    logger: logger(mapping(value['logger'])),
    ...repositories(value, baseDir),
    // A sharded group has a router by default, because the router serves as its coordinator.
    router: router(value['router'] ?? value['sharding'] !== undefined, baseDir),
    ...(Boolean(value['pgbouncer']) && {
      pgbouncer: pgBouncer(mapping(value['pgbouncer']), baseDir),
    }),
    members: basis.members,
  };
}

function declared(value: Mapping, baseDir: string): Pick<GroupSpec, 'roles' | 'databases'> {
  const roles = Object.entries(mapping(value['roles'])).map(([name, one]) => {
    const file = text(mapping(one)['password_file']);
    return {
      name,
      settings: settings(mapping(one)['settings']),
      ...(file !== undefined && { passwordFile: resolve(baseDir, file) }),
    };
  });
  const databases = Object.entries(mapping(value['databases'])).map(([name, one]) => {
    const owner = text(mapping(one)['owner']);
    const listed = (key: string): string[] => strings(mapping(one)[key]) ?? [];
    return {
      name,
      ...(owner !== undefined && { owner }),
      extensions: listed('extensions'),
      read: listed('read'),
      ...('read_except' in mapping(one) && { readExcept: listed('read_except') }),
      write: listed('write'),
    };
  });
  return { ...(roles.length > 0 && { roles }), ...(databases.length > 0 && { databases }) };
}

function lines<K extends 'hba' | 'ident'>(key: K, value: unknown): { [P in K]?: string[] } {
  const found = strings(value)?.map((line) => line.trim()) ?? [];
  return found.length === 0 ? {} : ({ [key]: found } as { [P in K]?: string[] });
}

function logs(value: unknown): LogSettings {
  const full = mapping(value);
  return {
    format: (text(value) ?? text(full['format']) ?? LOGS.format) as LogFormat,
    fileBytes: bytes(full['file_size']) ?? LOGS.fileBytes,
    keepFiles: number(full['keep_files']) ?? LOGS.keepFiles,
  };
}

function logger(value: Mapping): LoggerSettings {
  const { purge } = value;
  return {
    purge: typeof purge === 'boolean' ? purge : GROUP.logger.purge,
    purgeEveryMs: duration(value['purge_every']) ?? GROUP.logger.purgeEveryMs,
    keepBytes: bytes(value['keep']) ?? GROUP.logger.keepBytes,
    keepMs: duration(value['keep_for']) ?? GROUP.logger.keepMs,
    maxBytes: bytes(value['limit']) ?? GROUP.logger.maxBytes,
    sendTimeoutMs: duration(value['send_timeout']) ?? GROUP.logger.sendTimeoutMs,
    packetBytes: bytes(value['packet']) ?? GROUP.logger.packetBytes,
  };
}

const place = (to: string, baseDir: string): string =>
  OBJECT_STORE.test(to) ? to : resolve(baseDir, to);

/** The placeholder for an entry without `to`. */
const NOWHERE: ArchiveSettings = { to: '', source: null, flushMs: ARCHIVE.flushMs, hosts: null };

function repositories(
  value: Mapping,
  baseDir: string,
): Pick<GroupSpec, 'archive' | 'backup' | 'repositories'> {
  const written = value['backup'];
  if (!Array.isArray(written)) {
    const backups = mapping(written);
    const archived = archive(value['archive'] ?? text(backups['to']), backups, baseDir);
    return {
      archive: archived,
      ...(written != null && { backup: backup(backups, archived, baseDir) }),
    };
  }
  const all = written.map(mapping).map((entry) => {
    const to = text(entry['to']);
    const archived = archive({ ...mapping(entry['archive']), to }, entry, baseDir) ?? NOWHERE;
    return { archive: archived, backup: backup(entry, archived, baseDir) };
  });
  return { archive: null, ...all[0], repositories: all };
}

function archive(value: unknown, backups: Mapping, baseDir: string): ArchiveSettings | null {
  const full = mapping(value);
  const to = text(value) ?? text(full['to']);
  if (to === undefined) return GROUP.archive;
  const remote = OBJECT_STORE.test(to);
  return {
    to: place(to, baseDir),
    source: (text(full['source']) as ArchiveSettings['source'] | undefined) ?? null,
    flushMs: duration(full['flush']) ?? (remote ? ARCHIVE.objectStoreFlushMs : ARCHIVE.flushMs),
    hosts: strings(full['hosts']),
    ...packing(backups, baseDir),
  };
}

function packing(value: Mapping, baseDir: string): { packing?: Packing } {
  const zstd = parseCompression(text(value['compression']) ?? '') || null;
  const bundle = value['bundle'] === true;
  const file = text(value['key_file']);
  const keyFile = file === undefined ? null : resolve(baseDir, file);
  return zstd === null && !bundle && keyFile === null ? {} : { packing: { zstd, bundle, keyFile } };
}

function backup(value: Mapping, archived: ArchiveSettings | null, baseDir: string): BackupSettings {
  const to = text(value['to']);
  const [keep, verify] = [mapping(value['keep']), mapping(value['verify'])];
  const count = (key: string): number => number(keep[key]) ?? 0;
  const scheduleIn = (written: unknown): string | null =>
    text(written) === undefined ? null : plainSchedule(text(written)!);
  const schedule = scheduleIn(value['verify']) ?? scheduleIn(verify['schedule']);
  const sql = text(verify['sql']);
  return {
    to: to === undefined ? (archived?.to ?? '') : place(to, baseDir),
    ...(value['full'] === 'never'
      ? { full: null, byHand: true }
      : { full: scheduleIn(value['full']) }),
    incremental: scheduleIn(value['incremental']),
    timezone: text(value['timezone']) ?? BACKUP.timezone,
    source: value['source'] === 'primary' ? 'primary' : BACKUP.source,
    rate: bytes(value['rate']),
    keep:
      Object.keys(keep).length === 0
        ? null
        : {
            days: count('days'),
            daily: count('daily'),
            weekly: count('weekly'),
            monthly: count('monthly'),
          },
    verify:
      schedule === null
        ? null
        : {
            schedule,
            sql: sql === undefined ? (strings(verify['sql']) ?? []) : [sql],
            database: text(verify['database']) ?? null,
          },
  };
}

function router(value: unknown, baseDir: string): RouterSettings | null {
  if (value === undefined || value === null || value === false) return GROUP.router ?? null;
  const full = mapping(value);
  const port = (key: string): number | null => number(full[key]) ?? null;
  const limits = (['role', 'database'] as const).flatMap((kind) =>
    Object.entries(mapping(full[`${kind}s`])).map(([name, one]) => limit(kind, name, mapping(one))),
  );
  return {
    hosts: strings(full['hosts']),
    ports: { rw: port('rw'), ro: port('ro'), split: port('split') },
    consistency:
      (text(full['consistency']) as RouterSettings['consistency'] | undefined) ??
      ROUTER.consistency,
    workers: number(full['workers']) ?? ROUTER.workers,
    connections: number(full['connections']) ?? ROUTER.connections,
    ...(number(full['connections']) !== undefined && { isFitted: false }),
    clients: number(full['clients']) ?? ROUTER.clients,
    waitMs: duration(full['wait']) ?? ROUTER.waitMs,
    maxLagMs: duration(full['max_lag']) ?? ROUTER.maxLagMs,
    drainMs: duration(full['drain']) ?? ROUTER.drainMs,
    ...idleTimeout(full),
    ...(limits.length > 0 && { limits }),
    ...certificate(full, baseDir),
  };
}

function limit(kind: RouterLimit['kind'], name: string, full: Mapping): RouterLimit {
  const [clients, connections] = [number(full['clients']), number(full['connections'])];
  return {
    kind,
    name,
    ...(clients !== undefined && { clients }),
    ...(connections !== undefined && { connections }),
    ...idleTimeout(full),
  };
}

function idleTimeout(full: Mapping): { idleMs?: number } {
  const idleMs = duration(full['idle_timeout']);
  return idleMs === null ? {} : { idleMs };
}

function certificate(full: Mapping, baseDir: string): Pick<RouterSettings, 'certificate'> {
  const [cert, key] = [text(full['ssl_cert_file']), text(full['ssl_key_file'])];
  if (cert === undefined || key === undefined) return {};
  return { certificate: { cert: resolve(baseDir, cert), key: resolve(baseDir, key) } };
}

function pgBouncer(full: Mapping, baseDir: string): PgBouncerSettings {
  const cves = each(full['cves'], (_, one) => (one === 'fixed' ? 'fixed' : 'accepted'));
  return {
    hosts: strings(full['hosts']),
    port: number(full['port']) ?? null,
    mode: full['mode'] === 'transaction' ? 'transaction' : 'session',
    ...(Object.keys(cves).length > 0 && { cves }),
    connections: number(full['connections']) ?? null,
    clients: number(full['clients']) ?? ROUTER.clients,
    waitMs: duration(full['wait']) ?? ROUTER.waitMs,
    drainMs: duration(full['drain']) ?? ROUTER.drainMs,
    settings: each(full['settings'], (_, one) => String(typeof one === 'boolean' ? +one : one)),
    ...certificate(full, baseDir),
  };
}

function shardingOf(
  gtm: Mapping,
  hosts: ClusterSpec['hosts'],
  onlyHost: string,
): Pick<GroupSpec, 'sharding'> {
  if (gtm['sharding'] === undefined) return {};
  const value = mapping(gtm['sharding']);
  const routers = router(gtm['router'], '/') ?? ROUTER;
  const byDefault = defaultCoordinators(hosts, routers).map((one) => [one.name, one]);
  return {
    sharding: {
      engine: value['engine'] === 'citus' ? 'citus' : 'postgres',
      datanodes: strings(value['datanodes']) ?? [],
      coordinators: each(value['coordinators'] ?? Object.fromEntries(byDefault), (name, one) => ({
        name,
        host: text(mapping(one)['host']) ?? onlyHost,
        port: number(mapping(one)['port']) ?? null,
      })),
      ...(value['coordinators'] == null && { hasDefaultCoordinators: true }),
    },
  };
}

function walOf(value: Mapping, baseDir: string): { wal?: string } {
  const wal = text(value['wal']);
  return wal === undefined ? {} : { wal: resolve(baseDir, wal) };
}

function memberOf(name: string, value: unknown, onlyHost: string, baseDir: string): MemberSpec {
  const full = mapping(value);
  const path = text(full['path']);
  const healthPort = number(full['health_port']);
  const tags = Object.entries(mapping(full['tags'])).map(([key, one]) => [key, String(one)]);
  return {
    name,
    host: text(full['host']) ?? onlyHost,
    role: roleOf(text(value) ?? text(full['role']) ?? '') ?? MEMBER.role,
    port: number(full['port']) ?? null,
    volume: text(full['volume']) ?? MEMBER.volume,
    path: path === undefined ? MEMBER.path : resolve(baseDir, path),
    ...walOf(full, baseDir),
    source: text(full['source']) ?? MEMBER.source,
    rate: bytes(full['rate']) ?? MEMBER.rate,
    ...(full['promote'] === false && { promote: false }),
    ...(full['reads'] === false && { reads: false }),
    ...(healthPort !== undefined && { healthPort }),
    ...(tags.length > 0 && { tags: Object.fromEntries(tags) }),
  };
}

/**
 * Converts setting names to lower case. PostgreSQL ignores their case, and otherwise one setting
 * could appear twice in the configuration file.
 */
function settings(value: unknown): Record<string, string> {
  const found: Record<string, string> = {};
  for (const [name, v] of Object.entries(mapping(value)))
    found[name.toLowerCase()] = settingValue(name.toLowerCase(), String(v ?? ''));
  return found;
}

function each<T>(value: unknown, read: (name: string, value: unknown) => T): Record<string, T> {
  return Object.fromEntries(
    Object.entries(mapping(value)).map(([name, v]) => [name, read(name, v)]),
  );
}

const mapping = (value: unknown): Mapping =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Mapping) : {};
const text = (value: unknown): string | undefined =>
  typeof value === 'string' ? value : undefined;
const strings = (value: unknown): string[] | null =>
  Array.isArray(value) ? value.filter((one): one is string => typeof one === 'string') : null;
const number = (value: unknown): number | undefined =>
  typeof value === 'number' ? value : undefined;
const duration = (value: unknown): number | null => parseDuration(text(value) ?? '');
const bytes = (value: unknown): number | null => parseSize(text(value) ?? '');
