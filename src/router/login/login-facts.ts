/** What PostgreSQL looks up for a login, as the router reads it from the catalogs. Pure. */
import { BOUNDED_SETTINGS } from '../../model/role-settings.ts';
import { UNDO_ROLES_SQL } from '../../model/top.ts';

export interface FactsQuery {
  user: string;
  database: string;
  /** Whether the client's startup parameters may choose a role, so that memberships matter. */
  choosesRole: boolean;
}

export interface LoginFacts {
  /** What PostgreSQL stores of the password; null without a role or a valid password. */
  verifier: string | null;
  /** The OIDs of the role and the database. */
  identity: string;
  hasDatabase: boolean;
  canLogIn: boolean;
  isSuperuser: boolean;
  /** Whether the role has the privileges of pg_monitor, and those of pg_signal_backend. */
  monitors: boolean;
  signals: boolean;
  /** Whether the role or the database has the connection limit 0. */
  isBarred: boolean;
  /** The settings of ALTER ROLE and ALTER DATABASE that apply, by their names in lower case. */
  defaults: ReadonlyMap<string, string>;
  /** Whether some of them are left out, because they are too large. */
  isOversized: boolean;
  /** Whether the database may have an event trigger for logins, as it can from PostgreSQL 17 on. */
  hasLoginTrigger: boolean;
  /** Equal if the two logins get equal server processes. The password is no part of it. */
  print: string;
}

/** The parameters are those of FactsQuery. The connection's search_path is pg_catalog. */
export const FACTS_SQL = `select pgorbit.password_verifier(r.rolname), concat(r.oid, '/', d.oid),
  r.rolcanlogin, r.rolsuper, pg_has_role(r.oid, 'pg_monitor', 'usage'),
  pg_has_role(r.oid, 'pg_signal_backend', 'usage'), 0 in (r.rolconnlimit, d.datconnlimit), s.defaults, s.oversized,
  to_jsonb(d) -> 'dathasloginevt' = 'true',
  row(r.rolinherit, r.rolcreaterole, r.rolcreatedb, r.rolreplication, r.rolbypassrls, r.rolconnlimit,
    d.datallowconn, d.datconnlimit, has_database_privilege(r.oid, d.oid, 'connect'),
    array(select (parname, grantee, privilege_type)::text from pg_parameter_acl, aclexplode(paracl)
      where grantee <> grantor and grantee not in (${UNDO_ROLES_SQL})
      order by parname, grantee, privilege_type),
    case when $3::bool or strpos(s.defaults, '"role=') > 0 then (
      with recursive roles(oid, grant_row) as (select r.oid, null::text union
        select m.roleid, m::text from pg_auth_members m, roles where m.member = roles.oid)
      select hashtextextended(string_agg(grant_row, '' order by grant_row), 0) from roles) end)
  from pg_roles r left join pg_database d on d.datname = $2::name, lateral (
    select json_agg(setting order by setrole <> 0, setdatabase <> 0, setting)
      filter (where setting is not null)::text, bool_or(setting is null)
    from pg_db_role_setting left join unnest(${BOUNDED_SETTINGS}) setting on true
    where setrole in (0, r.oid) and setdatabase in (0, d.oid)) s(defaults, oversized)
  where r.rolname = $1::name`;

/** @param row empty if there is no such role */
export function factsOf([verifier = null, ...row]: (string | null)[]): LoginFacts {
  const [
    identity,
    canLogIn,
    isSuperuser,
    monitors,
    signals,
    isBarred,
    defaults,
    isOversized,
    hasLoginTrigger,
  ] = row;
  const settings = (JSON.parse(defaults ?? '[]') as string[]).map((text) => {
    const equals = text.indexOf('=');
    return [text.slice(0, equals).toLowerCase(), text.slice(equals + 1)] as const;
  });
  return {
    verifier,
    identity: identity ?? '',
    hasDatabase: /\d$/.test(identity ?? ''),
    canLogIn: canLogIn === 't',
    isSuperuser: isSuperuser === 't',
    monitors: monitors === 't',
    signals: signals === 't',
    isBarred: isBarred === 't',
    defaults: new Map(settings),
    isOversized: isOversized === 't',
    hasLoginTrigger: hasLoginTrigger === 't',
    print: JSON.stringify(row),
  };
}

/** Reads the values with which a session has begun; null for those that need a privilege. */
export const INITIAL_SQL = `select pg_catalog.encode(pg_catalog.convert_to(pg_catalog.json_object_agg(
    pg_catalog.lower(name), case when context operator(pg_catalog.=) 'user' then reset_val end
  )::pg_catalog.text, 'UTF8'), 'hex') from pg_catalog.pg_settings`;

export type InitialSettings = Readonly<Record<string, string | null>>;

/**
 * The value for the startup parameter `options` with which a new server process begins with the
 * settings of an earlier login, although ALTER ROLE or ALTER DATABASE has changed them since.
 */
export function formerDefaults(
  then: LoginFacts['defaults'],
  now: LoginFacts['defaults'],
  initial: InitialSettings,
): string[] {
  return [...new Set([...then.keys(), ...now.keys()])].flatMap((name) => {
    const unlisted = name === 'role' ? 'none' : name.includes('.') ? '' : null;
    const value = Object.hasOwn(initial, name)
      ? initial[name]!
      : unlisted === null
        ? null
        : (then.get(name) ?? unlisted);
    if (value === null || then.get(name) === now.get(name)) return [];
    return [`-c ${name}=${value.replaceAll(/[\s\\]/g, '\\$&')}`];
  });
}
