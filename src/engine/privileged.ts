/** SQL that finds the *privileged* roles: those that could reach the server's machine. */
import { BRANCH_OPERATOR as OPERATOR } from '../model/branch.ts';

/** FirstNormalObjectId: initdb has made the objects below it. */
export const FIRST_OID = 16_384;

/** @param types of pg_depend: `e` for a member of an extension, `i` for a part of another object */
export const depends = (catalog: string, oid: string, types: string): string =>
  `exists (select from pg_depend d where d.classid = ${catalog}::regclass and d.objid = ${oid}
     and d.objsubid = 0 and d.deptype = any('{${types}}'))`;

/** The functions outside the trusted languages that users have made, or that not all may call. */
export const UNSAFE_FUNCTIONS = `
  select p.oid, proowner, coalesce(proacl, acldefault('f', proowner)) as acl
  from pg_proc p join pg_language l on l.oid = prolang
  where not lanpltrusted and prokind <> 'a'
    and (p.oid >= ${FIRST_OID} and not ${depends("'pg_proc'", 'p.oid', 'e,i')}
      or p.oid in (select objoid from pg_init_privs where classoid = 'pg_proc'::regclass
        and not exists (select from aclexplode(initprivs) where grantee = 0)))`;

/** The roles that are privileged by their attributes, or by their rights in this database. */
export const PRIVILEGED = `
  with unsafe as (${UNSAFE_FUNCTIONS}),
  files as (
    select ftrelid from pg_foreign_table join pg_foreign_server s on s.oid = ftserver
    join pg_foreign_data_wrapper w on w.oid = srvfdw where fdwname <> 'postgres_fdw'),
  holders(role) as (
    select proowner from unsafe
    union select grantee from unsafe, aclexplode(acl)
    union select grantee from pg_parameter_acl, aclexplode(paracl)
      where (parname, privilege_type) <> ('session_replication_role', 'SET')
    union select grantee from pg_foreign_data_wrapper, aclexplode(fdwacl)
    union select grantee from pg_foreign_server, aclexplode(coalesce(srvacl, acldefault('S', srvowner)))
    union select grantee from pg_class c, aclexplode(coalesce(relacl, acldefault('r', relowner)))
      where c.oid < ${FIRST_OID} and privilege_type <> 'SELECT' or c.oid in (table files)
    union select grantee from pg_attribute, aclexplode(attacl)
      where attrelid < ${FIRST_OID} and privilege_type <> 'SELECT' or attrelid in (table files))
  select oid from pg_roles
  where rolsuper or rolreplication
    or rolcreaterole and current_setting('server_version_num')::int < 160000
    or rolname in ('pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program', 'pg_create_subscription')
    or rolname = 'pg_read_all_data' and exists (table files)
    or rolname ~ '^pgorbit_(?!read|write)' and rolname <> '${OPERATOR}'
    or oid >= ${FIRST_OID} and oid in (table holders)`;

/**
 * An ordinary role's function that may run when a query of the table is planned, or null. The planner
 * evaluates immutable functions in indexes, statistics, partition keys and virtual columns, and in the
 * domains that these use. It leaves CHECK constraints alone without constraint_exclusion.
 */
export const untrustedPlanningCode = (table: string): string => `(
  with recursive tables(id) as (
    select ${table}::oid union select inhrelid from pg_inherits join tables on inhparent = id
  ), used(class, id) as (
    select part.* from tables, lateral (
      select 'pg_class'::regclass::oid, id
      union all select 'pg_class'::regclass, relid from pg_partition_ancestors(id)
      union all select 'pg_class'::regclass, indexrelid from pg_index where indrelid = id
      union all select tableoid, oid from pg_statistic_ext where stxrelid = id
      union all select d.tableoid, d.oid from pg_attrdef d join pg_attribute on attrelid = adrelid and attnum = adnum
        where adrelid = id and attgenerated = 'v') as part
    union
    select part.* from used, lateral (
      select refclassid, refobjid from pg_depend where classid = class and objid = id and objsubid = 0
      union all select tableoid, oid from pg_constraint where class = 'pg_type'::regclass and contypid = id) as part
  )
  select id::regprocedure from used where class = 'pg_proc'::regclass
    and not (select rolsuper from pg_proc p join pg_roles r on r.oid = proowner where p.oid = id) limit 1)`;
