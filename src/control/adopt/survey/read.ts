/** Reads the facts, the settings and the rules of the source. Changes nothing there. */
import { shownServer } from '../../../engine/foreign/server.ts';
import type { SourceServer } from '../../../model/adoption.ts';
import { inSession, type Sql } from '../../../engine/sql.ts';
import { plainSessionOn, type Reached, sessionOn } from './connect.ts';
import type { SourceFacts } from './facts.ts';
import type { RemoteFiles } from './rule-files.ts';
import { optionsIn, type SettingRow, settingsInForce, type SourceSettings } from './settings.ts';

/** pg_database_size() looks at every file. */
const SLOW = { timeoutMs: 120_000 };

export const filesOf = (sql: Sql): RemoteFiles => ({
  async read(path) {
    const [row] = await sql.query<{ bytes: Buffer | null }>(
      'select pg_read_binary_file($1, 0, 100000000, true) as bytes',
      [path],
    );
    return row?.bytes?.toString() ?? null;
  },
  list: async (folder) =>
    (await sql.query<{ name: string }>('select pg_ls_dir($1) as name', [folder])).map(
      ({ name }) => name,
    ),
});

export async function readSettings(server: SourceServer, sql: Sql): Promise<SourceSettings> {
  return inSession(plainSessionOn(server), async (plain) => {
    // No operator is used, and each name has its schema, because search_path is the server's.
    const rows = await plain.query<SettingRow>(
      `select name, pg_catalog.current_setting(name) as shown, reset_val as reset,
         boot_val as standard, source from pg_catalog.pg_settings`,
    );
    const files = await sql.query<{ name: string; value: string }>(
      'select name, setting as value from pg_file_settings where name is not null order by seqno',
    );
    const options = optionsIn((await filesOf(sql).read('postmaster.opts')) ?? '');
    return settingsInForce(rows, [...files, ...options]);
  });
}

const FACTS = `
select version() as build, s.system_identifier::text as "systemIdentifier",
  case when pg_is_in_recovery() then c.timeline_id
    else ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int end as timeline,
  current_setting('data_directory') as "dataDirectory", current_setting('config_file') as "configFile",
  (select sum(pg_database_size(oid))::float8 from pg_database) as bytes,
  i.bytes_per_wal_segment as "walSegmentBytes", i.database_block_size as "blockBytes",
  i.wal_block_size as "walBlockBytes", i.data_page_checksum_version > 0 as checksums,
  (select rolname from pg_authid where oid = 10) as "bootstrapSuperuser",
  array(select datname::text from pg_database where datallowconn and datconnlimit <> -2 order by 1) as databases,
  array(select json_build_object('name', rolname, 'password', case when rolpassword is null then 'none'
    when rolpassword like 'md5%' then 'md5' else 'scram' end)
    from pg_authid where rolcanlogin order by rolname) as logins,
  array(select rolname::text from pg_authid where starts_with(rolname, 'pgorbit_') order by 1) as "ownRoles",
  array(select json_build_object('name', spcname, 'location', pg_tablespace_location(oid))
    from pg_tablespace where oid >= 16384 order by spcname) as tablespaces,
  array(select json_build_object('name', slot_name, 'kind', slot_type, 'active', active)
    from pg_replication_slots order by slot_name) as slots,
  array(select application_name from pg_stat_replication order by 1) as senders,
  array(select gid from pg_prepared_xacts order by 1) as prepared,
  array(select datname || '.' || subname from pg_subscription join pg_database d on d.oid = subdbid
    where subenabled order by 1) as subscriptions,
  array(select name from pg_settings where pending_restart order by 1) as "pendingRestart",
  exists(select from pg_db_role_setting left join pg_database d on d.oid = setdatabase
    left join pg_roles r on r.oid = setrole, unnest(setconfig) one
    where coalesce(datname = current_database(), true) and coalesce(rolname = session_user, true)
      and lower(one) = 'default_transaction_isolation=serializable') as "isSerializable",
  exists(select from pg_stat_activity where application_name like 'Patroni%') as "hasPatroni"
from pg_control_system() s, pg_control_checkpoint() c, pg_control_init() i`;

const UNLOGGED = `select current_database() || '.' || oid::regclass as name from pg_class
  where relpersistence = 'u' and relkind in ('r', 'S') order by 1`;

type Row = SourceFacts & { build: string; hasPatroni: boolean };

/** The processor and the operating system in the result of version(), as Node names them. Pure. */
export function platformOf(build: string): string | null {
  if (/Visual C|msvc|mingw|windows/i.test(build)) return 'win32';
  const [, cpu, system = ''] = / on ([a-z0-9_]+)-([\w.-]+)/.exec(build) ?? [];
  if (cpu === undefined) return null;
  const names: Record<string, string> = { x86_64: 'x64', aarch64: 'arm64', powerpc64le: 'ppc64' };
  return `${system.includes('linux') ? 'linux' : system} ${names[cpu] ?? cpu}`;
}

/** @param text the copy of its configuration that Patroni keeps in the data directory */
function ignoredSlotsIn(text: string | null): SourceFacts['ignoredSlots'] {
  try {
    const { ignore_slots: slots } = JSON.parse(text ?? '{}') as { ignore_slots?: unknown };
    return Array.isArray(slots) ? slots.filter((one) => one instanceof Object) : [];
  } catch {
    return [];
  }
}

export async function readFacts(
  { server, major, version, isStandby }: Reached,
  sql: Sql,
  settings: SourceSettings,
): Promise<SourceFacts> {
  const { build, hasPatroni, ...row } = (await sql.query<Row>(FACTS, [], SLOW))[0]!;
  const patroni = await filesOf(sql).read('patroni.dynamic.json');
  const unlogged: string[] = [];
  for (const database of row.databases) {
    const session = sessionOn(server, database);
    try {
      const rows = await session.query<{ name: string }>(UNLOGGED, [], SLOW);
      unlogged.push(...rows.map(({ name }) => name));
    } catch {
      // The check of the builds reports a database that refuses the account.
    } finally {
      await session.close();
    }
  }
  return {
    ...row,
    where: shownServer(server),
    user: server.user,
    database: server.database,
    major,
    version,
    platform: platformOf(build),
    isStandby,
    unlogged,
    patroni: hasPatroni || patroni !== null ? settings.get('cluster_name')!.value : null,
    ignoredSlots: ignoredSlotsIn(patroni),
    debian: /^\/etc\/postgresql\/(\d+\/[^/]+)\/postgresql\.conf$/.exec(row.configFile)?.[1] ?? null,
  };
}
