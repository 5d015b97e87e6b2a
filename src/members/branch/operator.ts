/**
 * Sets up the role that the console's operators get on a branch. It can do everything to the data,
 * and nothing to the machine.
 *
 * A role is *privileged* if it could reach the machine, or become a role that could. The operator
 * takes over what these roles own, and is a member of all others. Because it can then attach its
 * code to any table, no code may be left that runs with a privileged role's rights for it.
 */
import type { Copy } from '../../backup/copy/copy.ts';
import { inEachDatabase, PATIENT } from '../../backup/copy/cut-off.ts';
import { setPassword } from '../../engine/accounts.ts';
import { depends, FIRST_OID, PRIVILEGED, UNSAFE_FUNCTIONS } from '../../engine/privileged.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import { BRANCH_OPERATOR as OPERATOR } from '../../model/branch.ts';
import { PgorbitError } from '../../system/errors.ts';

/** The changes in one transaction. Each holds locks until its end. */
const BATCH = 50;

const WITH_MEMBERS = `
  with recursive found(oid) as (
    select unnest($1::oid[])
    union select member from pg_auth_members join found on roleid = found.oid where member <> '${OPERATOR}'::regrole)
  select oid, oid = '${OPERATOR}'::regrole as "isOperator" from found`;

/** What the roles $1 own, outside the schemas of PostgreSQL and pgorbit. */
const OWNED = `
  select o.*, ${depends('o.catalog', 'o.oid', 'e')} as of_extension, (pg_identify_object(catalog, o.oid, 0)).identity
  from (
    select tableoid, oid, nspowner, oid, 'schema' from pg_namespace
    union all select tableoid, oid, relowner, relnamespace,
        case relkind when 'S' then 'sequence' when 'v' then 'view' else 'table' end
      from pg_class c where relkind in ('r', 'p', 'v', 'm')
        or relkind = 'S' and (not ${depends("'pg_class'", 'c.oid', 'a')} or ${depends("'pg_class'", 'c.oid', 'e')})
    union all select tableoid, oid, proowner, pronamespace, 'routine' from pg_proc
      where prokind = 'a' or prolang in (select oid from pg_language where lanpltrusted)
    union all select tableoid, oid, typowner, typnamespace, 'type' from pg_type where typtype in ('c', 'd', 'e', 'r')
    union all select tableoid, oid, collowner, collnamespace, 'collation' from pg_collation
    union all select tableoid, oid, stxowner, stxnamespace, 'statistics' from pg_statistic_ext
    union all select tableoid, oid, cfgowner, cfgnamespace, 'text search configuration' from pg_ts_config
    union all select tableoid, oid, dictowner, dictnamespace, 'text search dictionary' from pg_ts_dict
    union all select tableoid, oid, pubowner, 0, 'publication' from pg_publication
      where not puballtables and oid not in (select pnpubid from pg_publication_namespace)
    union all select tableoid, oid, spcowner, 0, 'tablespace' from pg_tablespace where oid >= ${FIRST_OID}
    union all select tableoid, oid, datdba, 0, 'database' from pg_database where datname = current_database()
  ) o(catalog, oid, owner, schema, kind)
  where owner = any($1::oid[]) and not ${depends('o.catalog', 'o.oid', 'i')}
    and schema not in (select oid from pg_namespace where nspname ~ '^(pg_|information_schema$|pgorbit$)')`;

/**
 * The statements that are still to be run in this database. An extension's tables keep their owner,
 * because its library may write to them as a superuser, and would fire the operator's triggers.
 */
const PENDING = `
  select oid, owner, format('alter %s %s owner to ${OPERATOR}', kind, identity) as statement
    from (${OWNED}) o where not of_extension
  union all select oid, null, format('grant %s on %s %s to ${OPERATOR}',
      case kind when 'schema' then 'usage' when 'sequence' then 'all' else 'select, insert, update, delete, truncate' end, kind, identity)
    from (${OWNED}) o where of_extension and not case kind
      when 'schema' then has_schema_privilege('${OPERATOR}', oid, 'usage')
      when 'sequence' then has_sequence_privilege('${OPERATOR}', oid, 'update')
      when 'table' then has_table_privilege('${OPERATOR}', oid, 'truncate') else true end
  union all select oid, null, format('revoke all on routine %s from public', oid::regprocedure)
    from (${UNSAFE_FUNCTIONS}) f where exists (select from aclexplode(acl) where grantee = 0)`;

const REVOKE = `
  select format('revoke %s from ${OPERATOR} granted by %s cascade', roleid::regrole, grantor::regrole) as statement
  from pg_auth_members where member = '${OPERATOR}'::regrole and roleid = any($1::oid[])`;

const GRANT = `
  select format('grant %I to ${OPERATOR} with admin option', rolname) as statement from pg_roles
  where (oid >= ${FIRST_OID} or rolname in ('pg_read_all_stats', 'pg_signal_backend')) and oid <> all($1::oid[])
    and not pg_has_role(oid, '${OPERATOR}', 'member') and not pg_has_role('${OPERATOR}', oid, 'usage')`;

/** Former owners keep their rights as members of the new one. */
const KEEP = `
  select format('grant ${OPERATOR} to %I', rolname) as statement from pg_roles
  where oid = any($1::oid[]) and not pg_has_role(oid, '${OPERATOR}', 'member')`;

/**
 * Can be repeated, and then covers what has been created since. A new role can't log in until all
 * is done.
 * @param server opens sessions of a superuser
 */
export async function setUpOperator(
  server: Pick<Copy, 'connect'>,
  password: string,
): Promise<void> {
  await inSession(server.connect(), async (sql) => {
    await createRole(sql);
    const privileged = await findPrivileged(server, sql);
    await runAll(sql, REVOKE, privileged);
    await inEachDatabase(server, (one) => takeOver(one, privileged));
    await runAll(sql, GRANT, privileged);
    await setPassword(sql, { user: OPERATOR, password });
    await sql.query(`set synchronous_commit = on; alter role ${OPERATOR} login`, [], PATIENT);
  });
}

async function createRole(sql: Sql): Promise<void> {
  const [found] = await sql.query<{ exists: boolean; version: number }>(
    `select to_regrole('${OPERATOR}') is not null as exists, current_setting('server_version_num')::int as version`,
  );
  // Before PostgreSQL 16, CREATEROLE can grant pg_execute_server_program.
  const roles =
    found!.version >= 160_000
      ? `createrole; alter role ${OPERATOR} set createrole_self_grant = 'set, inherit'`
      : 'nocreaterole';
  await sql.query(
    `${found!.exists ? 'alter' : 'create'} role ${OPERATOR} nosuperuser noreplication inherit createdb bypassrls ${roles};
     alter role ${OPERATOR} set lo_compat_privileges = on;
     grant set on parameter session_replication_role to ${OPERATOR}`,
    [],
    PATIENT,
  );
}

async function findPrivileged(server: Pick<Copy, 'connect'>, sql: Sql): Promise<number[]> {
  const direct = new Set<number>();
  await inEachDatabase(server, async (one) => {
    for (const { oid } of await one.query<{ oid: number }>(PRIVILEGED, [], PATIENT))
      direct.add(oid);
  });
  const all = await sql.query<{ oid: number; isOperator: boolean }>(WITH_MEMBERS, [[...direct]]);
  if (all.some(({ isOperator }) => isOperator))
    throw new PgorbitError('unsafe', `the role ${OPERATOR} has rights that reach beyond the data`, {
      hint: "as the branch's superuser, revoke its rights on settings, catalogs, foreign servers and restricted functions",
    });
  return all.map(({ oid }) => oid);
}

async function takeOver(sql: Sql, privileged: number[]): Promise<void> {
  const ask = <T extends object>(text: string, ...params: unknown[]): Promise<T[]> =>
    sql.query<T>(text, params, PATIENT);
  // They would also fire in the script of a trusted extension, which runs as a superuser.
  await ask("update pg_event_trigger set evtenabled = 'D' where evtenabled <> 'D'");
  const pending = await ask<{ oid: number; owner: number | null; statement: string }>(
    PENDING,
    privileged,
  );
  await runAll(sql, KEEP, [...new Set(pending.flatMap(({ owner }) => owner ?? []))]);
  for (let at = 0; at < pending.length; at += BATCH) {
    const batch = pending.slice(at, at + BATCH);
    await ask(['begin', ...batch.map(({ statement }) => statement)].join(';'));
    // An operator who is connected could have given one of these names to another object.
    const [left] = await ask<{ statement: string }>(
      `select statement from (${PENDING}) p where oid = any($2::oid[])`,
      privileged,
      batch.map(({ oid }) => oid),
    );
    await ask(left === undefined ? 'commit' : 'rollback');
    if (left !== undefined)
      throw new PgorbitError('operation-failed', `\`${left.statement}\` had no effect`, {
        hint: 'try again while nobody changes definitions on the branch',
      });
  }
  await ask(
    'update pg_proc set prosecdef = false where prosecdef and proowner = any($1::oid[])',
    privileged,
  );
}

/** Runs the statements that a query makes for these roles. */
async function runAll(sql: Sql, query: string, roles: number[]): Promise<void> {
  for (const { statement } of await sql.query<{ statement: string }>(query, [roles], PATIENT))
    await sql.query(statement, [], PATIENT);
}
