/** Reads what a server has of the declared roles and databases. It reads only catalogs. */
import { BOUNDED_SETTINGS } from '../../model/role-settings.ts';
import type { DatabaseSpec, Declared } from '../../model/declared.ts';
import { foreignCodeIn } from '../foreign-code.ts';
import { inSession, type Sql } from '../sql.ts';
import { hasGivenName, isPrivate } from '../undo/private-tables.ts';
import { NEWEST } from '../../model/versions.ts';
import { type Access, ACCESSES, accessRole, type ObjectKind, PRIVILEGES } from './access.ts';

export interface RoleFacts {
  name: string;
  verifier: string | null;
  mayLogIn: boolean;
  isSuperuser: boolean;
  inherits: boolean;
  /** Each has the form `name=value`. */
  settings: string[];
  members: string[];
}

/** Who has given the role of `read` or `write` a privilege on a table or on one of its columns. */
export interface TableGrants {
  /** Quoted. */
  name: string;
  /** Whether the table's owner has. */
  isOpen: boolean;
  otherGrantors: string[];
}

/** What the role of `read` or `write` has in a database. */
export interface AccessFacts {
  /** The objects on which it lacks a privilege, with quoted names. */
  lacking: { kind: ObjectKind; name: string }[];
  /** The private tables of undos. */
  undos: TableGrants[];
  /** Whose future objects it gets, in one schema or in all. */
  defaults: { kind: ObjectKind; creator: string; schema: string | null }[];
}

/** What `read` leaves out, besides the tables of extensions and undos. */
export interface Closed {
  tables: (TableGrants & { isExcepted: boolean })[];
  /** A table with row security that is partitioned or has children, and so may get more. */
  parent: string | null;
  /** The names in `read_except` that no table has. */
  unknown: string[];
}

export interface Contents {
  extensions: string[];
  /** The roles with the privilege CREATE on the schema `public`; null if there is no such schema. */
  creators: string[] | null;
  /** A function or operator in `public` that no superuser owns. */
  foreignCode: string | null;
  access: Partial<Record<Access, AccessFacts>>;
  /** Present if the database has `read`. */
  closed?: Closed;
}

export interface DatabaseFacts {
  name: string;
  owner: string;
  ownerIsSuperuser: boolean;
  /** The roles with the privilege CONNECT, among which may be `public`. */
  admitted: string[];
  /** Null if it accepts no connections. */
  contents: Contents | null;
}

export interface Facts {
  major: number;
  /** The extensions whose scripts are safe in a schema that others can write to. */
  trusted: string[];
  roles: RoleFacts[];
  databases: DatabaseFacts[];
}

/** For a group that has yet to be created. */
export const NO_SERVER: Facts = { major: NEWEST, trusted: [], roles: [], databases: [] };

const PATIENT = { timeoutMs: 60_000 };

const SERVER = `
select current_setting('server_version_num')::int / 10000 as major,
  array(select e.name::text from pg_available_extensions e join pg_available_extension_versions v
    on (v.name, v.version) = (e.name, e.default_version) where trusted and $1) as trusted`;

const ROLES = `
select rolname::text as name, rolpassword as verifier, rolsuper as "isSuperuser", rolinherit as inherits,
  rolcanlogin and coalesce(rolvaliduntil > now(), true) as "mayLogIn",
  array(select unnest(${BOUNDED_SETTINGS}) from pg_db_role_setting where setrole = r.oid and setdatabase = 0) as settings,
  array(select distinct pg_get_userbyid(member)::text from pg_auth_members where roleid = r.oid) as members
from pg_authid r where rolname::text = any ($1)`;

const holders = (acl: string, privilege: string): string => `
array(select case grantee when 0 then 'public' else pg_get_userbyid(grantee)::text end
  from aclexplode(${acl}) where privilege_type = '${privilege}')`;

/** A connection limit of -2 means that DROP DATABASE was interrupted. */
const DATABASES = `
select datname::text as name, rolname::text as owner, rolsuper as "ownerIsSuperuser",
  datallowconn and datconnlimit <> -2 as "isOpen",
  ${holders("coalesce(datacl, acldefault('d', datdba))", 'CONNECT')} as admitted
from pg_database join pg_roles r on r.oid = datdba where datname::text = any ($1)`;

const CONTENTS = `
select array(select extname::text from pg_extension) as extensions,
  (select ${holders('nspacl', 'CREATE')} from pg_namespace where nspname = 'public') as creators,
  ${foreignCodeIn("to_regnamespace('public')")} as "foreignCode"`;

/** $1 is the role, and $2 its privileges by the kind of object. */
const IS_GRANTED = `
($2::jsonb -> kind) <@ to_jsonb(array(select privilege_type from aclexplode(acl)
  where grantee = (select oid from pg_roles where rolname::text = $1)))`;

/** An extension decides by itself who may use its objects. */
const isOfNoExtension = (row: string): string => `
not exists (select from pg_depend where (classid, objid, deptype) = (${row}.tableoid, ${row}.oid, 'e'))`;

const LACKING = `
with schemas as (
  select oid, nspname, nspacl from pg_namespace n
  where nspname !~ '^(pg_|information_schema$|pgorbit$)' and ${isOfNoExtension('n')}
)
select kind, name from (
  select 'schema', quote_ident(nspname), nspacl from schemas
  union all
  select case relkind when 'S' then 'sequence' else 'table' end, format('%I.%I', nspname, relname), relacl
  from pg_class c join schemas s on s.oid = relnamespace
  where relkind in ('r', 'p', 'v', 'm', 'f', 'S') and ${isOfNoExtension('c')} and not ${isPrivate('c')}
) as objects(kind, name, acl) where not ${IS_GRANTED} order by name`;

/** The columns of TableGrants for the role $1, without the name. */
const grantsOn = (table: string): string => `lateral (
  select count(*) filter (where grantor = relowner) > 0 as "isOpen",
    coalesce(array_agg(distinct pg_get_userbyid(grantor)::text) filter (where grantor <> relowner), '{}') as "otherGrantors"
  from (select relacl union all select attacl from pg_attribute where attrelid = ${table}.oid and not attisdropped) as lists(acl),
    aclexplode(acl)
  where grantee = (select oid from pg_roles where rolname::text = $1)) as grants`;

const UNDOS = `
select format('%s.%I', relnamespace::regnamespace, relname) as name, grants.* from pg_class c, ${grantsOn('c')}
where ${hasGivenName('c')} and ${isPrivate('c')} and relpersistence <> 't'
order by name`;

/**
 * A query is checked only against the privileges and policies of the table that it names. So the rows
 * of a table are also read through its ancestors and descendants. $2 is `read_except`.
 */
const CLOSED = `
with recursive tables as (
  select c.oid, nspname, relname, relkind, relacl, relowner, relrowsecurity, format('%I.%I', nspname, relname) as name
  from pg_class c join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p', 'v', 'm', 'f') and relpersistence <> 't' and nspname !~ '^(pg_|pgorbit$)'
), named as (
  select oid, given from unnest($2::text[]) given left join tables
    on given = nspname || '.' || relname or (nspname = 'public' and given = relname::text)
), below as (
  select oid from named union select inhrelid from pg_inherits join below on oid = inhparent
), excepted as (
  select oid from below union select inhparent from pg_inherits join excepted on oid = inhrelid
), secured as (
  select oid from tables where relrowsecurity
  union select inhrelid from pg_inherits join secured on oid = inhparent
), closed as (
  select name, e.oid is not null as "isExcepted", grants.*
  from tables t left join excepted e on e.oid = t.oid left join secured s on s.oid = t.oid, ${grantsOn('t')}
  where e.oid is not null or (s.oid is not null and not relrowsecurity)
)
select (select coalesce(json_agg(closed order by name), '[]') from closed) as tables,
  (select min(name) from tables where relrowsecurity
    and (relkind = 'p' or oid in (select inhparent from pg_inherits))) as parent,
  array(select given from named where oid is null) as unknown`;

const DEFAULTS = `
select kind, creator, schema from (
  select case defaclobjtype when 'n' then 'schema' when 'r' then 'table' when 'S' then 'sequence' end,
    pg_get_userbyid(defaclrole)::text, nspname::text, defaclacl
  from pg_default_acl left join pg_namespace n on n.oid = defaclnamespace
) as defaults(kind, creator, schema, acl) where ${IS_GRANTED}`;

export const readRoles = (sql: Sql, names: readonly string[]): Promise<RoleFacts[]> =>
  sql.query<RoleFacts>(ROLES, [names], PATIENT);

/** @param open returns a superuser's session with pgorbit's search_path */
export function readFacts(open: (database: string) => Sql, declared: Declared): Promise<Facts> {
  const specs = new Map(declared.databases.map((spec) => [spec.name, spec]));
  const names = [...specs.keys()];
  return inSession(open('postgres'), async (sql) => {
    const roles = await readRoles(sql, [
      ...declared.roles.map(({ name }) => name),
      ...names.flatMap((name) => ACCESSES.map((access) => accessRole(access, name))),
    ]);
    type Row = Omit<DatabaseFacts, 'contents'> & { isOpen: boolean };
    const databases: DatabaseFacts[] = [];
    let lacksExtension = false;
    for (const { isOpen, ...row } of await sql.query<Row>(DATABASES, [names], PATIENT)) {
      const spec = specs.get(row.name)!;
      const contents = isOpen
        ? await inSession(open(row.name), (inside) => readContents(inside, spec))
        : null;
      lacksExtension ||= spec.extensions.some((name) => !contents?.extensions.includes(name));
      databases.push({ ...row, contents });
    }
    type Server = Pick<Facts, 'major' | 'trusted'>;
    const [server] = await sql.query<Server>(SERVER, [lacksExtension], PATIENT);
    return { ...server!, roles, databases };
  });
}

async function readContents(sql: Sql, spec: DatabaseSpec): Promise<Contents> {
  const [found] = await sql.query<Omit<Contents, 'access'>>(CONTENTS, [], PATIENT);
  const contents: Contents = { ...found!, access: {} };
  for (const access of ACCESSES.filter((one) => spec[one].length > 0)) {
    const values = [accessRole(access, spec.name), JSON.stringify(PRIVILEGES[access])];
    contents.access[access] = {
      lacking: await sql.query(LACKING, values, PATIENT),
      undos: await sql.query(UNDOS, values.slice(0, 1), PATIENT),
      defaults: await sql.query(DEFAULTS, values, PATIENT),
    };
  }
  if (spec.read.length > 0) {
    const values = [accessRole('read', spec.name), spec.readExcept ?? []];
    contents.closed = (await sql.query<Closed>(CLOSED, values, PATIENT))[0]!;
  }
  return contents;
}
