/** Reads what a running database system needs of a build. It changes nothing, and works on a standby. */
import { basename, isAbsolute } from 'node:path';
import type { BuildFeature, BuildQuestion, CollationNeed, Need, Needs } from '../../model/build.ts';
import { errnoOf } from '../../system/errors.ts';
import { inSession, type Sql } from '../sql.ts';

const LIMIT = { timeoutMs: 60_000 };
const INSUFFICIENT_PRIVILEGE = '42501';
/** invalid_authorization_specification: pg_hba.conf does not admit the account. */
const NO_RULE = '28000';
const NO_SUCH_DATABASE = '3D000';

const LIBRARY_SETTINGS = [
  'shared_preload_libraries',
  'session_preload_libraries',
  'local_preload_libraries',
  'archive_library',
];
const COMPRESSION_SETTINGS = ['default_toast_compression', 'wal_compression'];
/** The methods of pg_hba.conf that only some builds have. */
export const METHODS: Readonly<Record<string, BuildFeature>> = {
  ldap: 'ldap',
  gss: 'gssapi',
  pam: 'pam',
};

/** The names of the columns for locales differ between the major versions. */
const DATABASES = `
  select datname as name, datallowconn as open, datlocprovider as provider,
    datcollate as collate, datctype as ctype, datcollversion as recorded,
    coalesce(to_jsonb(d)->>'datlocale', to_jsonb(d)->>'daticulocale') as icu,
    pg_database_collation_actual_version(oid) as actual
  from pg_database d where datconnlimit <> -2 order by datname`;

interface Database {
  name: string;
  open: boolean;
  provider: string;
  collate: string | null;
  ctype: string | null;
  icu: string | null;
  recorded: string | null;
  actual: string | null;
}

/**
 * The collations in use. An index also depends on those of its expressions and its predicate, and
 * of the range types that it contains. B-trees compare the strings in jsonb by the default collation
 * (100), and the fields of a row by their own.
 */
const COLLATIONS = `
  with keys as (
    select indexrelid as rel, indcollation::oid[] as collations, indclass::oid[] as classes,
      concat(indexprs, indpred) as code
    from pg_index where indexrelid >= 16384
    union all
    select partrelid, partcollation::oid[], partclass::oid[], concat(partexprs)
    from pg_partitioned_table where partstrat = 'r'),
  uses as (
    select rel, unnest(collations) as coll from keys
    union select rel, (regexp_matches(code, ':inputcollid (\\d+)', 'g'))[1]::oid from keys
    union select rel, 100 from keys join pg_opclass o on o.oid = any (classes)
      join pg_am m on m.oid = opcmethod where amname = 'btree' and opcname = 'jsonb_ops'
    union select rel, rngcollation from keys join pg_attribute on attrelid = rel
      join pg_range on atttypid in (rngtypid, rngmultitypid)
    union select rel, field.attcollation from keys join pg_attribute a on a.attrelid = rel
      join pg_type t on t.oid = a.atttypid join pg_attribute field on field.attrelid = t.typrelid)
  select case when c.oid <> 100 then format('%s.%I', collnamespace::regnamespace, collname) end as name,
    collprovider as provider, collcollate as collate, collctype as ctype, collversion as recorded,
    coalesce(to_jsonb(c)->>'colllocale', to_jsonb(c)->>'colliculocale') as icu,
    case when c.oid <> 100 then pg_collation_actual_version(c.oid) end as actual,
    coalesce(used.dependents, 0) as dependents, coalesce(used.examples, '{}') as examples
  from pg_collation c left join (
    select coll, count(*)::int as dependents, (array_agg(rel::regclass::text order by rel))[:3] as examples
    from uses group by coll) used on used.coll = c.oid
  where c.oid = 100 or used.coll is not null
    or c.oid >= 16384 and collnamespace <> 'pg_catalog'::regnamespace
    or c.oid in (select attcollation from pg_attribute
      union select refobjid from pg_depend where refclassid = 'pg_collation'::regclass)
  order by 1 nulls first`;

type Collation = Omit<Database, 'name' | 'open'> &
  Pick<CollationNeed, 'name' | 'dependents' | 'examples'>;

/** The functions that initdb creates belong to the build, and are not carried into another. */
const CONTENTS = `
  select 'extension' as kind, extname::text as name, extversion as detail from pg_extension
  union all
  select 'library', probin, min(p.oid::regproc::text)
  from pg_proc p join pg_language l on l.oid = prolang
  where lanname = 'c' and p.oid >= 16384 group by probin
  union all
  (select 'lz4', 'lz4', format('%s.%I', attrelid::regclass, attname)
   from pg_attribute where attcompression = 'l' and not attisdropped order by attrelid, attnum limit 1)
  order by 1, 2`;

const SETTINGS = `
  select name, reset_val as value, null as owner from pg_settings where name = any ($1)
  union all
  select split_part(one, '=', 1), substr(one, strpos(one, '=') + 1),
    concat_ws(' in ', 'role ' || nullif(setrole, 0)::regrole, 'database ' || datname)
  from pg_db_role_setting left join pg_database d on d.oid = setdatabase, unnest(setconfig) one
  where split_part(one, '=', 1) = any ($1)`;

/** pgorbit's sessions override session_preload_libraries, and a change may wait for a restart. */
const FILE_SETTINGS = `
  select distinct on (name) name, setting as value, null as owner
  from pg_file_settings where name = any ($1) order by name, seqno desc`;

interface Setting {
  name: string;
  value: string;
  owner: string | null;
}

/**
 * Connects to each database in turn. What the account may not read is named in `unread`.
 * @param open returns a session with pgorbit's search_path, which this function closes
 * @param first a database that is known to exist
 */
export async function readNeeds(
  open: (database: string) => Sql,
  first = 'postgres',
): Promise<Needs> {
  const [needs, databases] = await inSession(
    open(first),
    async (sql) =>
      [await readServer(sql), await sql.query<Database>(DATABASES, [], LIMIT)] as const,
  );
  for (const database of databases) {
    const { name } = database;
    let collations: Collation[] = [];
    try {
      if (database.open)
        collations = await inSession(open(name), (sql) => readDatabase(sql, name, needs));
      else if (name !== 'template0')
        needs.unread.push(`database ${name}, which accepts no connections`);
    } catch (error) {
      if (errnoOf(error) === NO_SUCH_DATABASE) continue;
      if (errnoOf(error) !== INSUFFICIENT_PRIVILEGE && errnoOf(error) !== NO_RULE) throw error;
      needs.unread.push(`database ${name}, to which the account may not connect`);
    }
    needs.collations.push(...collationsOf(database, collations));
  }
  return needs;
}

/**
 * The collations on which an index depends, and of which this server has another version than the
 * recorded one. It does not fail, but leaves out the databases that can't be read.
 */
export async function findResorted(
  open: (database: string) => Sql,
): Promise<{ found: CollationNeed[]; isComplete: boolean }> {
  let isComplete = true;
  const ask = async <T extends object>(database: string, text: string): Promise<T[]> => {
    try {
      return await inSession(open(database), (sql) => sql.query<T>(text, [], LIMIT));
    } catch (error) {
      if (errnoOf(error) !== NO_SUCH_DATABASE) isComplete = false;
      return [];
    }
  };
  const found: CollationNeed[] = [];
  for (const database of await ask<Database>('postgres', DATABASES))
    if (database.open)
      found.push(
        ...collationsOf(database, await ask<Collation>(database.name, COLLATIONS)).filter(
          ({ recorded, actual, dependents }) =>
            dependents > 0 && recorded !== null && actual !== null && recorded !== actual,
        ),
      );
  return { found, isComplete };
}

/** @param collations the default one first; none if the database was not read */
function collationsOf(database: Database, collations: readonly Collation[]): CollationNeed[] {
  const [{ dependents, examples } = { dependents: 0, examples: [] }, ...named] = collations;
  return [{ ...database, name: null, dependents, examples }, ...named].flatMap((one) =>
    localesOf(database.name, one),
  );
}

async function readServer(sql: Sql): Promise<Needs> {
  const [server] = await sql.query<{ major: number; lz4: boolean; ssl: boolean }>(
    `select current_setting('server_version_num')::int / 10000 as major, 'lz4' = any (enumvals) as lz4,
       current_setting('ssl')::bool as ssl
     from pg_settings where name = 'default_toast_compression'`,
  );
  const needs: Needs = {
    major: server!.major,
    extensions: [],
    libraries: [],
    features: server!.ssl ? [{ name: 'ssl', by: 'the setting ssl', setting: 'ssl' }] : [],
    knowsLz4: server!.lz4,
    collations: [],
    unread: [],
  };
  const ifAllowed = <T extends object>(
    what: string,
    text: string,
    params: unknown[],
  ): Promise<T[]> =>
    sql.query<T>(text, params, LIMIT).catch((error: unknown) => {
      if (errnoOf(error) !== INSUFFICIENT_PRIVILEGE) throw error;
      needs.unread.push(`${what}, which only a superuser may read`);
      return [];
    });
  const names = [[...LIBRARY_SETTINGS, ...COMPRESSION_SETTINGS]];
  for (const { name, value, owner } of [
    ...(await sql.query<Setting>(SETTINGS, names, LIMIT)),
    ...(await ifAllowed<Setting>('the configuration files', FILE_SETTINGS, names)),
  ]) {
    const use: Omit<Need, 'name'> =
      owner === null
        ? { by: `the setting ${name}`, setting: name }
        : { by: `the setting ${name} of ${owner || 'all roles'}` };
    const method = value.toLowerCase();
    if (LIBRARY_SETTINGS.includes(name))
      needs.libraries.push(...librariesIn(value).map((one) => ({ name: one, ...use })));
    else if (method === 'lz4' || method === 'zstd') needs.features.push({ name: method, ...use });
  }
  for (const { method } of await ifAllowed<{ method: string }>(
    'pg_hba.conf',
    'select distinct auth_method as method from pg_hba_file_rules where auth_method = any ($1)',
    [Object.keys(METHODS)],
  ))
    needs.features.push({ name: METHODS[method]!, by: 'a rule in pg_hba.conf', setting: 'hba' });
  for (const { slot, plugin } of await sql.query<{ slot: string; plugin: string }>(
    'select slot_name as slot, plugin from pg_replication_slots where plugin is not null',
  ))
    needs.libraries.push({ name: libraryName(plugin), by: `the replication slot ${slot}` });
  return needs;
}

/** Adds to `needs`, and returns the collations. The default collation is the first. */
async function readDatabase(sql: Sql, database: string, needs: Needs): Promise<Collation[]> {
  const rows = await sql.query<{ kind: string; name: string; detail: string }>(CONTENTS, [], LIMIT);
  for (const { kind, name, detail } of rows) {
    const where = `${detail} in database ${database}`;
    if (kind === 'extension') needs.extensions.push({ name, version: detail, database });
    else if (kind === 'lz4') needs.features.push({ name: kind, by: `column ${where}` });
    else needs.libraries.push({ name: libraryName(name), by: `function ${where}` });
  }
  return sql.query<Collation>(COLLATIONS, [], LIMIT);
}

/** A server needs the C library's locales of a database even if another provider sorts. */
function localesOf(database: string, collation: Collation): CollationNeed[] {
  const { provider, collate, ctype, icu, name, recorded, actual, dependents, examples } = collation;
  const sorting = { recorded, actual, dependents, examples };
  const unsorted = { recorded: null, actual: null, dependents: 0, examples: [] };
  const libc = [...new Set([collate, ctype])].flatMap((locale): CollationNeed[] => {
    if (locale === null || locale === 'C' || locale === 'POSIX') return [];
    const sorts = provider === 'c' && locale === collate;
    return [{ database, name, provider: 'libc', locale, ...(sorts ? sorting : unsorted) }];
  });
  if (provider !== 'i') return libc;
  return [{ database, name, provider: 'icu', locale: icu ?? '', ...sorting }, ...libc];
}

/** `$libdir/hstore.so` is called `hstore`. A file elsewhere keeps its path. */
const libraryName = (path: string): string => (isAbsolute(path) ? path : basename(path, '.so'));

/** The libraries in the value of a setting such as shared_preload_libraries. */
export const librariesIn = (value: string): string[] =>
  (value.match(/"[^"]*"|[^,\s][^,]*/g) ?? [])
    .map((one) => libraryName(one.trim().replace(/^"(.*)"$/, '$1')))
    .filter((name) => name !== '');

/** What a description of a build has to cover, so that `needs` can be judged. */
export function questionOf({ collations, libraries }: Needs): BuildQuestion {
  const locales = new Map(
    collations.map(({ provider, locale }) => [`${provider} ${locale}`, { provider, locale }]),
  );
  const files = new Set(libraries.map(({ name }) => name).filter((name) => isAbsolute(name)));
  return { locales: [...locales.values()], files: [...files] };
}
