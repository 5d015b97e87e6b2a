/**
 * Generates a member's configuration from the defaults of pgorbit, the needs of the volume's
 * driver, the manifest and the member's goal. Pure.
 */
import { renderConfig } from '../../engine/config.ts';
import type { ControlData } from '../../engine/control.ts';
import { hasRequireAuth, needsCertificate, serverTls } from '../../engine/server-tls.ts';
import {
  citusSettingsFor,
  CEPH_SETTINGS,
  DEFAULT_SETTINGS,
  logSettings,
  volumeSettings,
} from '../../engine/settings.ts';
import type { SourceServer } from '../../model/adoption.ts';
import type { Endpoint, Goal } from '../../model/record.ts';
import type { Account, DriverName, LogFormat } from '../../model/spec.ts';
import { type AddressBook, knownIps } from '../../system/addresses.ts';
import { SILENCE_MS } from '../../system/tcp.ts';
import { sourceSslMode, type CredentialFiles } from './source.ts';
import { holdOnStandby, PRELOADED, WORKERS } from '../../engine/extensions.ts';
import type { DerivedSetting } from '../../model/report.ts';
import { SENDER_TIMEOUT } from '../../wire/own-settings.ts';

export interface ConfigurationInput {
  major: number;
  member: string;
  /** `image` on a network volume. */
  driver: DriverName | 'image';
  /** Whether the WAL is on a disk of its own, where the volume's ways do not apply. */
  hasWalDisk?: boolean;
  isOnCeph?: boolean;
  /** The settings in the manifest. */
  settings: Record<string, string>;
  /** Whether the group has `workers: held`. */
  holdsWorkers?: boolean;
  derived?: readonly DerivedSetting[] | undefined;
  logFormat?: LogFormat | undefined;
  goal: Goal;
  /** What the names of the hosts stand for. */
  ips?: AddressBook | undefined;
  replication: Account;
  /** Present while the cluster adopts a foreign server. */
  source?: SourceServer | undefined;
  /** The paths as seen by PostgreSQL's operating-system user. */
  files: CredentialFiles;
  /** Null if connections are not encrypted. `serves` says whether this server has a certificate. */
  tls: { serves: boolean } | null;
  /** Whether `files.authorities` has the roots of a certificate that `settings` name. */
  verifies?: boolean;
  /** Whether `files.siteAuthorities` has those of the other site's servers. */
  verifiesSite?: boolean;
  restoreCommand: string;
  /** Whether commits in this group wait for a majority of the voters. */
  quorum: boolean;
  /** Whether the server runs, and its effective WAL level is `logical`. */
  runsLogical: boolean;
  /** The slots for which logical consumers wait (awaited-slots.ts). */
  awaitedSlots: readonly string[];
  /** A standby's minimum values for LIMITS, from its pg_control. Null for a primary. */
  limits: ControlData['limits'] | null;
  /** Set for a node of Citus, which also connects to its own address. */
  citus?: { address: string } | undefined;
  /** Whether routers may log in with a certificate. */
  trustsRouters?: boolean;
  /** Whether the member has yet to join with its first data after a major upgrade. */
  followsUpgrade?: boolean;
  /** Whether the data have so many files that syncfs is quicker (engine/sync-method.ts). */
  syncfs?: boolean | undefined;
  /** Set if the agent can't close the connections of lost machines (engine/lost-clients.ts). */
  needsUserTimeout?: boolean;
}

/**
 * A standby does not start if one of these settings is lower than on the primary ("Hot Standby",
 * "Administrator's Overview"). A lowered value therefore takes effect on a standby only after the
 * standby has replayed the primary's change. `standard` is the value if nobody sets one.
 */
export const LIMITS: readonly [name: string, key: keyof ControlData['limits'], standard: string][] =
  [
    ['max_connections', 'maxConnections', '100'],
    ['max_worker_processes', 'maxWorkerProcesses', '8'],
    ['max_wal_senders', 'maxWalSenders', '16'],
    ['max_prepared_transactions', 'maxPreparedTransactions', '0'],
    ['max_locks_per_transaction', 'maxLocksPerTransaction', '64'],
  ];

/**
 * The synchronous_standby_names of a member that must not accept writes. No standby has this name,
 * so if an abandoned promotion completes nevertheless, no commit is acknowledged.
 */
const NOBODY = 'ANY 1 ("nobody@0")';

/** The text of pgorbit.conf. */
export function configurationOf(input: ConfigurationInput): string {
  const { goal } = input;
  const own: Record<string, string> = {
    ...DEFAULT_SETTINGS(input.major),
    ...(input.hasWalDisk !== true && volumeSettings(input.driver)),
    ...(input.isOnCeph === true && CEPH_SETTINGS),
    ...logSettings(input.logFormat ?? 'stderr', input.member),
    ...Object.fromEntries((input.derived ?? []).map(({ name, value }) => [name, value])),
    ...(input.citus && citusSettingsFor(input.major)),
  };
  for (const name of Object.keys(own)) if (own[name] === '') delete own[name];
  if (goal.kind === 'primary') delete own['wal_receiver_timeout'];
  // The kernel would prefer this limit to the user's keepalives.
  if (
    input.needsUserTimeout === true &&
    !Object.keys(input.settings).some((name) => name.startsWith('tcp_keepalives_'))
  )
    own['tcp_user_timeout'] = String(SILENCE_MS);
  own['include_if_exists'] = input.files.address;
  own['cluster_name'] = input.member;
  own['restore_command'] = input.restoreCommand;
  own['recovery_target_timeline'] = 'latest';
  const names = 'synchronousNames' in goal ? goal.synchronousNames : undefined;
  own['synchronous_standby_names'] =
    names ?? (input.quorum && goal.kind !== 'create' ? NOBODY : '');
  if (input.tls?.serves === true) {
    own['ssl'] = 'on';
    own['ssl_cert_file'] = input.files.certificate;
    own['ssl_key_file'] = input.files.key;
  }
  if (input.trustsRouters === true) own['ssl_ca_file'] = input.files.routerAuthority;
  if (input.citus !== undefined) {
    const { nodeCertificate: sslcert, nodeKey: sslkey } = input.files;
    own['ssl_ca_file'] = sslcert;
    own['citus.local_hostname'] = input.citus.address;
    // tcp_user_timeout covers data that are never acknowledged, which keepalives do not.
    own['citus.node_conninfo'] = connectionString({
      ...sslMode(input),
      sslcert,
      sslkey,
      ...KEEPALIVES,
      tcp_user_timeout: '30000',
    });
  }
  // After an upgrade, commits wait for this start. The data have just been flushed with syncfs, so
  // that a second one is fast, whereas the default would send the disk one request for each file.
  if (input.followsUpgrade === true || input.syncfs === true)
    own['recovery_init_sync_method'] = 'syncfs';
  // This is PostgreSQL's default. It is written here to override a line in postgresql.conf.
  if (input.quorum) own['synchronous_commit'] = 'on';
  if (goal.kind === 'follow') {
    own['primary_conninfo'] = conninfo(input, goal.upstream, goal.name);
    if (goal.slot !== '') own['primary_slot_name'] = goal.slot;
  }
  if (keepsLogicalSlots(input)) {
    own['sync_replication_slots'] = 'on';
    own['synchronized_standby_slots'] = input.awaitedSlots.join(', ');
  }
  const user = { ...input.settings };
  // With a lower level, this setting makes the postmaster of a standby exit in early releases of 17.
  // The manifest's level does not count: it needs a restart, and ALTER SYSTEM may override it.
  // PostgreSQL 19 would log a complaint again and again while the primary has no logical slot.
  if (!input.runsLogical)
    for (const settings of [own, user]) delete settings['sync_replication_slots'];
  if (goal.kind !== 'primary' && names !== undefined) {
    // The new primary must not wait for queries on this member before it has replayed its WAL.
    for (const name of ['max_standby_archive_delay', 'max_standby_streaming_delay'])
      user[name] = '0';
    // If the last segment is three quarters full, a promotion creates the next one before it lets
    // clients write (PreallocXlogFiles() in xlog.c). Clients should not have to wait while 16 MB of
    // zeros are written.
    own['wal_init_zero'] = 'off';
  }
  for (const [name, key, standard] of LIMITS) {
    const wanted = user[name] ?? own[name] ?? standard;
    if (input.limits !== null && Number(wanted) < input.limits[key])
      user[name] = String(input.limits[key]);
  }
  if (input.holdsWorkers === true && user[WORKERS] !== input.settings[WORKERS] && !input.citus)
    Object.assign(user, holdOnStandby(user[PRELOADED]));
  return renderConfig({ own, user });
}

/**
 * Whether logical slots with `failover = true` are copied to the standbys ("Logical Replication
 * Failover"). PostgreSQL 17 and 18 need `wal_level = logical` in the manifest. From 19 on, the first
 * logical slot raises the level, so its consumer has to find everything in place.
 */
export const keepsLogicalSlots = (input: Pick<ConfigurationInput, 'major' | 'settings'>): boolean =>
  input.major >= 19 ||
  (input.major >= 17 && input.settings['wal_level']?.toLowerCase() === 'logical');

/**
 * The libpq parameters for TLS. libpq checks the server's certificate, and the host name in it,
 * only on request ("SSL Support").
 * Without `sslmode`, libpq uses TLS if the server offers it.
 */
function sslMode(input: ConfigurationInput, site?: string): Record<string, string> {
  const kind = serverTls(input.settings);
  if (kind === 'off') return {};
  const [verifies, sslrootcert] =
    site === undefined
      ? [kind === 'cluster' || input.verifies, input.files.authorities]
      : [input.verifiesSite, input.files.siteAuthorities];
  return verifies === true ? { sslmode: 'verify-full', sslrootcert } : { sslmode: 'require' };
}

/**
 * A libpq connection string ("Connection Strings"). The application name tells the primary which
 * member connects, and in which term. The password is left out, because members of pg_monitor can
 * read this setting.
 */
function conninfo(input: ConfigurationInput, upstream: Endpoint, name: string): string {
  const [hostaddr] = knownIps(upstream.address, input.ips ?? {});
  return connectionString({
    host: upstream.address,
    // libpq then asks no name server, and uses `host` only to verify the certificate.
    ...(hostaddr === undefined ? {} : { hostaddr }),
    port: String(upstream.port),
    user: input.replication.user,
    passfile: input.files.passfile,
    ...(upstream.site !== undefined && input.source !== undefined
      ? sourceSslMode(input.source, input.files)
      : protection(input, upstream)),
    application_name: name,
    // The synchronization of logical slots needs a database to connect to.
    ...(keepsLogicalSlots(input) ? { dbname: 'postgres' } : {}),
    connect_timeout: '2',
    ...(input.settings['wal_sender_timeout'] === undefined && {
      options: `-c wal_sender_timeout=${SENDER_TIMEOUT}`,
      // The WAL receiver ignores connect_timeout, and TCP's attempts get up to a minute apart.
      tcp_user_timeout: '10000',
    }),
    ...KEEPALIVES,
  });
}

const protection = (
  input: ConfigurationInput,
  { address, site }: Endpoint,
): Record<string, string> => ({
  ...(input.tls !== null && needsCertificate(address, input.major)
    ? sslMode(input, site)
    : input.trustsRouters === true && { sslmode: 'disable' }),
  // Otherwise a process that takes the port of a stopped upstream could ask for the password.
  ...(hasRequireAuth(input.major) ? { require_auth: 'scram-sha-256' } : {}),
});

/**
 * TCP keepalives detect within seconds that a server has disappeared without closing the
 * connection.
 */
const KEEPALIVES = { keepalives_idle: '2', keepalives_interval: '1', keepalives_count: '8' };

function connectionString(parts: Record<string, string>): string {
  return Object.entries(parts)
    .map(([key, value]) => `${key}='${value.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`)
    .join(' ');
}
