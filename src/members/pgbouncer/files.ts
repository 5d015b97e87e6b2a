/** Generates the files of PgBouncer. Pure. */
import { join } from 'node:path';
import { PGBOUNCER } from '../../contract/proxies.ts';
import type { PgBouncerConfig } from '../../contract/router.ts';
import { EVERYWHERE, pgBouncerWord } from '../../engine/pgbouncer-rules.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import { SUPERVISOR, type Role } from './users.ts';

/** Leads the agent's check to `postgres`, by a connection for which clients do not compete. */
export const CHECK_DATABASE = 'pgorbit_check';
/** Leads it to `template1`, while `postgres` does not answer. */
export const DETOUR_DATABASE = 'pgorbit_check_template1';
export const isOfCheck = (database: unknown): boolean =>
  database === CHECK_DATABASE || database === DETOUR_DATABASE;
/** For the rows of SHOW, among which PgBouncer also lists its own database and those of the check. */
export const isOfClients = ({ database, user }: Record<string, unknown>): boolean =>
  !isOfCheck(database) && !(database === PGBOUNCER && (user ?? PGBOUNCER) === PGBOUNCER);
/** A primary that is about to stop takes the end of such a session for the pause of its PgBouncer. */
export const PROBE_APPLICATION = 'pgorbit pgbouncer';
export const INI = 'pgbouncer.ini';
export const USERS = 'userlist.txt';

export interface Target {
  member: string;
  /** An IP address, a host name, or the folder of a Unix socket. */
  host: string;
  port: number;
  /** Whether `host` is an IP address of the name that the server's certificate has. */
  isResolved: boolean;
}

/** The user's `settings` come after these. */
const DEFAULTS = {
  ignore_startup_parameters: 'extra_float_digits',
  log_connections: '0',
  log_disconnections: '0',
  log_stats: '0',
  listen_backlog: '4096',
  server_idle_timeout: '20',
  // Only a new connection is checked by the server. None is used for more than twice this time (pools.ts).
  server_lifetime: '25',
  // Until the next attempt, PgBouncer disconnects every client of the pool that sends a query.
  server_login_retry: '0.1',
  // Connections whose other machine is lost end within a minute, like those of the servers.
  tcp_keepidle: '20',
  tcp_keepintvl: '5',
  tcp_keepcnt: '5',
  tcp_user_timeout: '45000',
};

export const settingOf = ({ pgbouncer }: PgBouncerConfig, name: keyof typeof DEFAULTS): string =>
  pgbouncer.settings[name] ?? DEFAULTS[name];

/** For PgBouncer, 0 would mean no limit. */
export const waitSeconds = ({ waitMs }: PgBouncerConfig): number => Math.max(waitMs, 1) / 1000;

const sectionOf = (settings: Record<string, string | number>): string =>
  [
    '[pgbouncer]',
    ...Object.entries(settings).map(([name, value]) => `${name} = ${value}`),
    '',
  ].join('\n');

/**
 * @param roles those that may log in
 * @param folder as PgBouncer's account reaches it
 * @returns the contents by the files' names, except USERS. INI is the last one.
 */
export function filesOf(
  config: PgBouncerConfig,
  folder: string,
  target: Target,
  roles: readonly Role[],
): Record<string, string> {
  const { endpoints, connections, remoteTls, pgbouncer } = config;
  const tls = config.ownTls ?? config.tls;
  const pems = Object.entries({
    client_tls_cert_file: tls?.cert,
    client_tls_key_file: tls?.key,
    server_tls_ca_file: remoteTls !== null && 'ca' in remoteTls ? remoteTls.ca : undefined,
    server_tls_cert_file: pgbouncer.clientCertificate?.cert,
    server_tls_key_file: pgbouncer.clientCertificate?.key,
  }).flatMap(([key, pem]) => (pem ? [{ key, pem, file: key.replace(/_file$/, '.pem') }] : []));
  const server = `host='${target.host.replaceAll("'", "''")}' port=${target.port}`;
  const monitors = `,${roles.flatMap((one) => (one.monitors ? one.name : [])).join()},`;
  // PgBouncer searches the list for a name, and takes its spaces and commas for separators.
  const namesakes = roles.filter((one) => !one.monitors && monitors.includes(one.name));
  const settings = {
    ...DEFAULTS,
    ...pgbouncer.settings,
    listen_addr: endpoints.map(({ host }) => host).join(),
    listen_port: endpoints[0]!.port,
    unix_socket_dir: '',
    pool_mode: pgbouncer.mode,
    default_pool_size: connections,
    max_db_connections: connections,
    max_client_conn: config.clients,
    query_wait_timeout: waitSeconds(config),
    auth_type: 'hba',
    auth_hba_file: join(folder, 'pg_hba.conf'),
    auth_file: join(folder, USERS),
    admin_users: SUPERVISOR,
    stats_users: monitors,
    client_tls_sslmode: tls === null ? 'disable' : config.requireTls ? 'require' : 'allow',
    server_tls_sslmode: serverMode(config, target),
    ...Object.fromEntries(pems.map(({ key, file }) => [key, join(folder, file)])),
  };
  return {
    ...Object.fromEntries(pems.map(({ file, pem }) => [file, pem])),
    'pg_hba.conf': rulesOf(config, namesakes),
    [INI]: [
      '; pgorbit writes this file. Change the key pgbouncer of the manifest instead.',
      `; primary = ${target.member}`,
      '[databases]',
      `* = ${server}`,
      `${CHECK_DATABASE} = ${server} dbname=postgres pool_size=1`,
      // A login that ends after the check has left must not hold up CREATE DATABASE.
      `${DETOUR_DATABASE} = ${server} dbname=template1 pool_size=1 connect_query='set idle_session_timeout = 1000'`,
      sectionOf(settings),
    ].join('\n'),
  };
}

function serverMode({ remoteTls, pgbouncer }: PgBouncerConfig, target: Target): string {
  if (remoteTls === null) return 'disable';
  if (isLocal(target.host)) return pgbouncer.prefersTls ? 'prefer' : 'disable';
  if (!('ca' in remoteTls)) return 'require';
  return target.isResolved ? 'verify-ca' : 'verify-full';
}

/**
 * As on the servers, everybody whom no rule matches may log in with a password.
 * @param namesakes those whom `stats_users` might admit by mistake
 */
function rulesOf({ account, endpoints, hba }: PgBouncerConfig, namesakes: readonly Role[]): string {
  const own = endpoints.flatMap(({ host }) =>
    isLocal(host) ? [] : `${host}/${host.includes(':') ? 128 : 32}`,
  );
  const checks = `${CHECK_DATABASE},${DETOUR_DATABASE}`;
  const forAll = (who: string, method: string): string[] =>
    EVERYWHERE.map((network) => `host ${who} ${network} ${method}`);
  return [
    ...['127.0.0.0/8', '::1/128', ...own].map(
      (network) =>
        `host ${PGBOUNCER},${checks} ${SUPERVISOR},${pgBouncerWord(account.user)} ${network} scram-sha-256`,
    ),
    ...forAll(`${checks} all`, 'reject'),
    ...forAll(`all ${SUPERVISOR}`, 'reject'),
    ...namesakes.flatMap(({ name }) => forAll(`${PGBOUNCER} ${pgBouncerWord(name)}`, 'reject')),
    ...hba,
    ...forAll('all all', 'scram-sha-256'),
    '',
  ].join('\n');
}

/** The value of a line in the text of INI. */
export const settingIn = (ini: string, name: string): string | undefined =>
  new RegExp(`^(?:; )?${name} = (.*)$`, 'm').exec(ini)?.[1];
