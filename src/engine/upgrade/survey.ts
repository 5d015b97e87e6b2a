/** Asks the running primary for everything that decides whether and how it can be upgraded. */
import { basename, join } from 'node:path';
import { readdir } from '../../system/paths/fs.ts';
import { mendedIndexes } from '../builds/mended.ts';
import { AUTO_CONF_FILE, CONFIG_FILE } from '../config.ts';
import { FORMER_LINKS } from '../isolation.ts';
import { isProtected } from '../settings.ts';
import type { Builds, UpgradeJob } from './job.ts';
import { migrationQuery } from './migration.ts';
import { inSession, SqlSession } from '../sql.ts';

export const PATIENT = { timeoutMs: 600_000 };

export interface Slot {
  name: string;
  /** Null for a physical slot. */
  database: string | null;
  active: boolean;
  lost: boolean;
  /** Whether a logical slot without a consumer has changes that were not consumed. */
  behind?: boolean;
}

export interface Database {
  name: string;
  relations: number;
  /** The relations that pg_dump locks. */
  lockable: number;
  catalogBytes: number;
  unloggedBytes: number;
  /** Whether users' objects depend on pgorbit's views and functions, or have privileges on them. */
  usesOwnObjects: boolean;
  /** See VERSIONED_VALUES. */
  versionedValues: string[];
  /** See textSearch(). */
  textSearch: string[];
  /** See mendedIndexes(). */
  mended: string[];
  /** See migrationQuery(). */
  migration: string[][];
}

export interface Survey {
  /** The role that initdb has created. */
  installUser: { name: string; canLogin: boolean };
  /** The row of template0 in pg_database, whose columns differ between versions. */
  template: Record<string, string | null> & { encoding: string };
  bytes: number;
  /** How many locks all sessions together can hold at least. */
  locks: number;
  /** The OIDs of the databases whose names are not UTF-8, to which pgorbit can't connect. */
  unreachable: string[];
  preparedTransactions: string[];
  slots: Slot[];
  subscriptions: { name: string; enabled: boolean }[];
  /** Whether this is a copy that `resume --reconnect` would connect to other systems. */
  isCutOff: boolean;
  tablespaces: { oid: string; name: string; location: string }[];
  /** The settings of postgresql.conf and of the files that it includes, except pgorbit's. */
  baseSettings: Record<string, string>;
  /** The settings of ALTER SYSTEM. */
  autoSettings: Record<string, string>;
  /** Settings and links by which a copy would use the primary's own files. */
  waysBack: string[];
  hbaFile: string;
  /** The names that ALTER ROLE and ALTER DATABASE have set. */
  sessionSettings: string[];
  databases: Database[];
}

const list = (select: string): string => `(select coalesce(json_agg(r), '[]') from (${select}) r)`;

/** The limit -2 marks a database whose DROP was interrupted. */
export const DATABASE_NAMES =
  'select datname::text as name from pg_database where datallowconn and datconnlimit <> -2 order by 1';

const SYSTEM = `select
  (select json_build_object('name', rolname, 'canLogin', rolcanlogin) from pg_roles where oid = 10) as "installUser",
  (select to_jsonb(d) || jsonb_build_object('encoding', pg_encoding_to_char(encoding)) from pg_database d where datname = 'template0') as template,
  (select sum(pg_database_size(oid))::float8 from pg_database) as bytes,
  current_setting('max_locks_per_transaction')::int * current_setting('max_connections')::int as locks,
  array(select gid from pg_prepared_xacts order by 1) as "preparedTransactions",
  ${list(`select slot_name as name, database, active, wal_status is not distinct from 'lost' as lost from pg_replication_slots where not temporary and (slot_type = 'logical' or slot_name not like 'pgorbit\\_%') order by 1`)} as slots,
  ${list(`select datname || '.' || subname as name, subenabled as enabled from pg_subscription join pg_database d on d.oid = subdbid order by 1`)} as subscriptions,
  ${list('select oid::text, spcname as name, pg_tablespace_location(oid) as location from pg_tablespace where oid >= 16384 order by 2')} as tablespaces,
  ${list('select sourcefile as file, lower(name) as name, setting as value from pg_file_settings where name is not null and setting is not null order by seqno')} as lines,
  array(select distinct split_part(one, '=', 1) from pg_db_role_setting, unnest(setconfig) one order by 1) as "sessionSettings",
  to_regclass('${FORMER_LINKS}') is not null as "isCutOff",
  current_setting('hba_file') as "hbaFile",
  ${list('select oid::text, datname as name from pg_database where datallowconn and datconnlimit <> -2 order by 2')} as names`;

/**
 * pgorbit's views and functions are members of plpgsql, so that dumps leave them out
 * (members/postgres/views/objects.ts).
 */
export const OWN_OBJECTS = `select classid, objid from pg_depend
  where deptype = 'e' and objid >= 16384 and refclassid = 'pg_extension'::regclass
    and refobjid = (select oid from pg_extension where extname = 'plpgsql' and oid < 16384)`;

/** For WITH: the pairs of types of which one has values of the other in it. */
export const CONTAINED_TYPES = `contains (outside, inside) as (
    select oid, typelem from pg_type union all select oid, typbasetype from pg_type
    union all select rngtypid, rngsubtype from pg_range
    union all select rngmultitypid, rngtypid from pg_range
    union all select reltype, atttypid from pg_class join pg_attribute on attrelid = oid where oid >= 16384)`;

/**
 * The columns of tables, materialized views and indexes that can store a composite value with the
 * column versions (catalogs.ts) of its type, also inside arrays, domains and ranges.
 */
export const VERSIONED_VALUES = `with recursive ${CONTAINED_TYPES},
  versioned (type) as (
    select reltype from pg_class join pg_attribute on attrelid = oid
    where oid >= 16384 and reltype <> 0 and (attisdropped or strpos(attoptions::text, 'pg_attver=') > 0)
    union select outside from contains join versioned on inside = type where outside <> 0)
  select format('%s.%I', attrelid::regclass, attname) as name
  from pg_attribute join pg_class c on c.oid = attrelid
  where attrelid >= 16384 and relkind in ('r', 'm', 'i') and atttypid in (select type from versioned)
  order by 1`;

/**
 * What PostgreSQL computes differently from 18 on, if the database's locale provider is not libc:
 * the indexes of full-text search and of pg_trgm, and stored tsvectors. 19 adds fuzzystrmatch. See
 * "Migration" in the release notes.
 */
const textSearch = (from: number, to: number): string => `with changed as (
    select classid, objid from pg_depend join pg_extension e on e.oid = refobjid
    where refclassid = 'pg_extension'::regclass and deptype = 'e'
      and (extname = 'pg_trgm' and ${from} < 18 and ${to} >= 18 or extname = 'fuzzystrmatch' and ${from} < 19 and ${to} >= 19)),
  found as (
    select 'index ' || indexrelid::regclass as name from pg_index
    where indexrelid in (select objid from pg_depend where classid = 'pg_class'::regclass and (refclassid, refobjid) in (select * from changed))
      or ${from} < 18 and ${to} >= 18 and (
        concat(indexprs, indpred) ~ ':(func|op)resulttype (3614|3615) |:opno (3760|3761) '
        or exists (select from pg_opclass where oid = any (indclass::oid[]) and opcintype = 'tsvector'::regtype))
    union all
    select format('column %s.%I', attrelid::regclass, attname)
    from pg_attribute join pg_class c on c.oid = attrelid join pg_type t on t.oid = atttypid
    where ${from} < 18 and ${to} >= 18 and relkind in ('r', 'm') and 'tsvector'::regtype in (t.oid, typbasetype, typelem))
  select name from found
  where (select datlocprovider <> 'c' from pg_database where datname = current_database()) order by 1`;

const databaseQuery = ({ running, new: next }: Builds): string => `with own as (${OWN_OBJECTS}),
  parts as (select classid, objid from own
    union select 'pg_type'::regclass, reltype from pg_class join own on classid = 'pg_class'::regclass and objid = oid
    union select 'pg_type'::regclass, typarray from pg_type join own on classid = 'pg_class'::regclass and objid = typrelid
    union select 'pg_rewrite'::regclass, oid from pg_rewrite join own on classid = 'pg_class'::regclass and objid = ev_class)
select count(*)::int as relations,
  count(*) filter (where oid >= 16384 and relkind in ('r', 'p'))::int as lockable,
  ${migrationQuery(running.major, next.major)} as migration,
  coalesce(sum(pg_relation_size(oid)) filter (where oid < 16384), 0)::float8 as "catalogBytes",
  coalesce(sum(pg_relation_size(oid)) filter (where relpersistence = 'u'), 0)::float8 as "unloggedBytes",
  exists (select from pg_depend where (refclassid, refobjid) in (select * from parts) and (classid, objid) not in (select * from parts))
  or exists (select from pg_shdepend where deptype = 'a' and (classid, objid) in (select * from own)
    and dbid = (select oid from pg_database where datname = current_database())
    and refobjid::regrole::text not in ('pg_monitor', 'pgorbit_monitor')) as "usesOwnObjects",
  array(${mendedIndexes(running.version, next.version)}) as mended,
  array(${VERSIONED_VALUES}) as "versionedValues",
  array(${textSearch(running.major, next.major)}) as "textSearch"
from pg_class`;

/** The first version whose logical slots and states of subscriptions pg_upgrade carries over. */
export const CARRIES_LOGICAL = 17;

/** Runs `work` in a session of the agent's account on the primary. */
export async function onPrimary<T>(
  job: UpgradeJob,
  database: string,
  work: (sql: SqlSession) => Promise<T>,
): Promise<T> {
  const sql = new SqlSession({
    host: job.primary.socketDir,
    port: job.primary.port,
    ...job.agent,
    database,
    connectTimeoutMs: 60_000,
    major: job.builds.running.major,
    settings: ['jit=off'],
  });
  return inSession(sql, work);
}

type SystemRow = Omit<
  Survey,
  'baseSettings' | 'autoSettings' | 'databases' | 'waysBack' | 'unreachable'
> & {
  lines: { file: string; name: string; value: string }[];
  names: { oid: string; name: string }[];
};

export async function surveyPrimary(job: UpgradeJob): Promise<Survey> {
  const row = async <T extends object>(database: string, text: string): Promise<T> =>
    (await onPrimary(job, database, (sql) => sql.query<T>(text, [], PATIENT)))[0]!;
  const { lines, names, ...system } = await row<SystemRow>('postgres', SYSTEM);
  // The table stays, empty, if a user's object depends on it.
  const hasLinks = `select exists (table ${FORMER_LINKS}) as found`;
  system.isCutOff &&= (await row<{ found: boolean }>('postgres', hasLinks)).found;
  const databases: Database[] = [];
  const isGarbled = ({ name }: { name: string }): boolean => name.includes('\uFFFD');
  for (const { name } of names.filter((one) => !isGarbled(one)))
    databases.push({ ...(await row<Database>(name, databaseQuery(job.builds))), name });
  if (job.builds.running.major >= CARRIES_LOGICAL)
    for (const slot of system.slots)
      if (slot.database !== null && !slot.active && !slot.lost)
        slot.behind = await onPrimary(job, slot.database, (sql) => isBehind(sql, slot.name));
  const settingsOf = (isFile: (name: string) => boolean): Record<string, string> =>
    Object.fromEntries(
      lines
        .filter(({ file, name }) => isFile(basename(file)) && !isProtected(name))
        .map(({ name, value }) => [name, value]),
    );
  return {
    ...system,
    databases,
    unreachable: names.filter(isGarbled).map(({ oid }) => oid),
    waysBack: [
      ...lines.filter(({ name }) => PLACES.has(name)).map(({ name }) => `the setting ${name}`),
      ...(await linksIn(job.primary.dataDir)).map((name) => `the link ${name}`),
    ],
    baseSettings: settingsOf((file) => file !== CONFIG_FILE && file !== AUTO_CONF_FILE),
    autoSettings: settingsOf((file) => file === AUTO_CONF_FILE),
  };
}

const PLACES = new Set(['data_directory', 'hba_file', 'external_pid_file']);

/** The folders with data that are links, except those that a base backup follows. */
async function linksIn(dataDir: string): Promise<string[]> {
  const links = async (folder: string): Promise<string[]> =>
    (await readdir(join(dataDir, folder), { withFileTypes: true }))
      .filter((entry) => entry.isSymbolicLink())
      .map(({ name }) => join(folder, name));
  const top = (await links('')).filter((name) => /^(base|global|pg_(?!wal$|log$)\w+)$/.test(name));
  return [...top, ...(await links('base'))];
}

/** Decodes with a temporary copy of the slot. If that is not possible, the slot counts as behind. */
async function isBehind(sql: SqlSession, slot: string): Promise<boolean> {
  const copy = `upgrade_${process.pid}`;
  try {
    await sql.query("select pg_copy_logical_replication_slot($1, $2, true, 'test_decoding')", [
      slot,
      copy,
    ]);
    const changes = await sql.query(
      'select from pg_logical_slot_peek_binary_changes($1, null, 1) limit 1',
      [copy],
      PATIENT,
    );
    await sql.query('select pg_drop_replication_slot($1)', [copy]);
    return changes.length > 0;
  } catch {
    return true;
  }
}
