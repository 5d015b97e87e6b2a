/**
 * The functions on the gtm with which coordinators read and check definitions. They are written in
 * PL/pgSQL, which keeps their plans, and have a search path of their own, so that they print
 * qualified names and call no function of a user.
 */
import { READ_ALL_DEFINITIONS } from './compat.ts';

/** The comment by which the owner of a function declares that it uses no distributed table. */
export const USES_NO_TABLES = 'pgorbit: uses no tables';

/** The channel on which coordinators hear that definitions have changed. */
export const CHANNEL = 'pgorbit_definitions';

const HEADER = 'language plpgsql stable set search_path = pg_catalog, pg_temp set jit = off';
/**
 * For a function that looks up a few rows in catalogs, which a migration fills faster than they are
 * analyzed. Its tables are joined by their indexes, in the order in which they are written.
 */
export const BY_INDEX = `set enable_seqscan = off set enable_mergejoin = off set enable_hashjoin = off
set join_collapse_limit = 1 set plan_cache_mode = force_generic_plan set jit = off`;
/** FirstNormalObjectId: users' objects have this OID or a higher one. */
export const FIRST_USER_OID = 16_384;

const IS_OURS = `(pronamespace = 'pg_catalog'::regnamespace and proname ~ '^(pgxc|create)_')`;

/** The catalogs that describe a relation, each with its column for the relation's OID. */
const RELATION_CATALOGS = {
  pg_class: 'oid',
  pg_attribute: 'attrelid',
  pg_attrdef: 'adrelid',
  pg_constraint: 'conrelid',
  pg_inherits: 'inhrelid',
  pg_policy: 'polrelid',
  pg_rewrite: 'ev_class',
  pg_trigger: 'tgrelid',
};
/** A number that changes whenever the row of a catalog is updated. */
const versionOf = (row: string): string =>
  `(hashtidextended(${row}.ctid, ${row}.xmin::text::int8 * 65536 + ${row}.tableoid::int8) >> 16)`;
/** @param chosen the end of a condition on a relation's OID */
const relationsWith = (chosen: string): string => `
  select c.*, nspname, version
  from (select id, bit_xor(one) + ${DOCUMENT} from (${Object.entries(RELATION_CATALOGS)
    .map(
      ([catalog, id]) => `select ${id}, ${versionOf('r')} from ${catalog} r where ${id} ${chosen}`,
    )
    // With Citus, pgxc_class is a view, which has no system columns.
    .concat(
      `select pcrelid, hashtextextended(r::text, 0) >> 16 from pgxc_class r where pcrelid ${chosen}`,
    )
    .join(' union all ')}) as parts(id, one) group by id) as v(id, version)
  join pg_class c on c.oid = id join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p', 'v', 'm', 'f', 'S') and not starts_with(nspname, 'pg_')`;

/** Is part of every version, so that coordinators read everything again if the document has new fields. */
const DOCUMENT = 6;
/** The functions and procedures of users that can execute SQL. Those in C are assumed not to. */
const CODE = `select oid from pg_proc where oid >= ${FIRST_USER_OID} and not ${IS_OURS}
  and prolang not in (select oid from pg_language where lanname in ('c', 'internal'))`;

/** Whether a row of pg_trigger is a trigger BEFORE INSERT OR UPDATE FOR EACH ROW. */
export const COMPUTES_ROWS = 'tgtype & 3 = 3 and tgtype & 20 <> 0';

/** @param events TRIGGER_TYPE_INSERT and the like, from PostgreSQL's catalog/pg_trigger.h */
const triggersFor = (events: number, condition = 'true'): string => `
  array(select proname from pg_trigger join pg_proc p on p.oid = tgfoid
    where tgrelid = c.oid and not tgisinternal and tgenabled <> 'D' and tgtype & ${events} <> 0 and ${condition})`;

/** For a row of pg_proc that can be called with one argument: whether that can be a table's row. */
const TAKES = `case when pronargs > 0 and pronargs - pronargdefaults <= 1 then (
  select case when typcategory = 'C' or typname ~ '^(record|any(compatible)?(element|nonarray)?)$' then 'row' else 'value' end
  from pg_type where oid = coalesce(case when pronargs = 1 then nullif(provariadic, 0) end, proargtypes[0])) end`;

const userTypes = (oids: string): string =>
  `array(select typname from pg_type where oid = any (${oids}) and oid >= ${FIRST_USER_OID})`;

/**
 * PostgreSQL locks the tables that it has to name to print a view, a policy, a CHECK constraint or the
 * body of a function. pgxc_try_deparse() returns null instead of waiting, and keeps no lock.
 */
const DEPARSE = `
create or replace function pg_catalog.pgxc_deparse(catalog regclass, object oid) returns json ${HEADER} as $$ begin
  if catalog = 'pg_proc'::regclass then
    return (select json_build_object('body', concat_ws('; ', pg_get_expr(proargdefaults, 0), pg_get_function_sqlbody(oid)))
      from pg_proc where oid = object);
  end if;
  return (select json_build_object(
    'definition', case when relkind = 'v' then pg_get_viewdef(c.oid) end,
    'policies', array(select concat_ws(' and ', pg_get_expr(polqual, c.oid), pg_get_expr(polwithcheck, c.oid))
      from pg_policy where polrelid = c.oid and relrowsecurity order by oid),
    'policyIds', array(select oid from pg_policy where polrelid = c.oid and relrowsecurity order by oid),
    'checks', array(select pg_get_expr(conbin, conrelid) from pg_constraint where conrelid = c.oid and contype = 'c'))
    from pg_class c where oid = object);
end $$;

create or replace function pg_catalog.pgxc_try_deparse(catalog regclass, object oid) returns json ${HEADER}
set lock_timeout = '1ms' as $$
declare
  code json;
begin
  code := pgxc_deparse(catalog, object);
  raise 'read';
exception when raise_exception or lock_not_available then
  return code;
end $$;`;

/** The definitions of those rows of the WITH query `relations` that satisfy a condition. */
const relationsAsJson = (condition: string, waits: string): string => `
  array(select json_build_object(
    'version', version, 'oid', c.oid, 'schema', nspname, 'name', relname, 'kind', relkind,
    'columns', array(
      select json_build_object(
        'name', attname, 'number', attnum,
        'type', case typtype when 'd' then pgxc_type_of_copy(atttypid, atttypmod) else format_type(atttypid, atttypmod) end,
        'lostDomain', case when typtype = 'd' then
          case when pgxc_type_of_copy(atttypid, atttypmod) <> format_type(atttypid, atttypmod) then typname end end,
        'baseType', format_type(coalesce(nullif(typbasetype, 0), atttypid), -1),
        'hasUserType', atttypid >= ${FIRST_USER_OID},
        'collation', case when attcollation not in (0, 100) then attcollation::regcollation end,
        'default', case
          when attidentity <> '' then format('pg_catalog.pgxc_nextval(%s, %L)', c.oid, attname)
          when attgenerated = '' then coalesce(pg_get_expr(adbin, 0), pg_get_expr(typdefaultbin, 0)) end,
        'generated', attgenerated <> '')
      from pg_attribute join pg_type t on t.oid = atttypid
      left join pg_attrdef on adrelid = attrelid and adnum = attnum
      where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum),
    'primaryKey', array(select attname from pg_constraint join pg_attribute
      on attrelid = conrelid and attnum = any (conkey) where conrelid = c.oid and contype = 'p' and not condeferrable),
    'uniqueKeys', array(select json_agg(attname) from pg_constraint k join pg_attribute
      on attrelid = conrelid and attnum = any (conkey) where conrelid = c.oid and contype = 'u' and not condeferrable
        and not exists (select from pg_constraint where conrelid = c.oid and contype = 'n' and not convalidated)
      group by k.oid having bool_and(attnotnull)),
    'isUnread', code is null, 'definition', code -> 'definition', 'checks', code -> 'checks',
    'policies', code -> 'policies', 'policyIds', code -> 'policyIds',
    'options', array(select option_name from pg_options_to_table(reloptions)
      where case when starts_with(option_name, 'security_') then option_value::bool end),
    'hasColumnGrants', exists (select from pg_attribute where attrelid = c.oid and attacl is not null),
    'hasRowSecurity', relrowsecurity,
    'hasRules', exists (select from pg_rewrite where ev_class = c.oid and ev_type <> '1'),
    'triggers', ${triggersFor(4 | 8 | 16)},
    'truncateTriggers', ${triggersFor(32)},
    'beforeDelete', ${triggersFor(8, 'tgtype & 3 = 3')},
    'beforeUpdate', ${triggersFor(16, 'tgtype & 3 = 3')},
    'defersTriggers', cardinality(${triggersFor(4 | 8 | 16, 'tgdeferrable')}) > 0,
    'transitionEvents', (select bit_or(tgtype) from pg_trigger
      where tgrelid = c.oid and tgenabled <> 'D' and coalesce(tgoldtable, tgnewtable) is not null),
    'computesRows', exists (select from pg_trigger where tgrelid = c.oid and tgenabled <> 'D' and ${COMPUTES_ROWS}),
    'callsCode', exists (select from pg_depend part join pg_depend called using (classid, objid)
      where part.refclassid = 'pg_class'::regclass and part.refobjid = c.oid and part.deptype in ('a', 'i')
        and called.refclassid = 'pg_proc'::regclass and called.refobjid in (${CODE})),
    'parents', array(select inhparent from pg_inherits where inhrelid = c.oid),
    'references', array(select confrelid from pg_constraint where conrelid = c.oid and contype = 'f'),
    'changedBy', array(select inhparent from pg_inherits where inhrelid = c.oid
      union all select confrelid from pg_constraint where conrelid = c.oid
        and (confdeltype in ('c', 'n', 'd') or confupdtype in ('c', 'n', 'd'))),
    'method', pclocatortype,
    'key', (select attname from pg_attribute where attrelid = c.oid and attnum = pcattnum),
    'nodes', pcnodes, 'shards', to_jsonb(pgxc_class) -> 'pcshards')
    from relations c left join pgxc_class on pcrelid = c.oid, lateral (select case
      when relkind <> 'v' and not relrowsecurity and relchecks = 0 then '{"policies": [], "policyIds": [], "checks": []}'
      when ${waits} then pgxc_deparse('pg_class', c.oid) else pgxc_try_deparse('pg_class', c.oid) end offset 0) as texts(code)
    where ${condition})`;

/**
 * Returns the JSON document that Tables reads: the versions of all relations and routines, and the
 * definitions of those whose versions the caller does not know yet.
 */
const DEFINITIONS = `
-- Old rows may violate a constraint of a domain that is NOT VALID. They are copied as its base type.
create or replace function pg_catalog.pgxc_type_of_copy(type oid, modifier int) returns text ${HEADER} as $$
declare
  name text := format_type(type, modifier);
  domain record;
begin
  loop
    select typbasetype, typtypmod into domain from pg_type where oid = type and typtype = 'd';
    exit when not found;
    if exists (select from pg_constraint where contypid = type and not convalidated) then
      name := format_type(domain.typbasetype, domain.typtypmod);
    end if;
    type := domain.typbasetype;
  end loop;
  return name;
end $$;

create or replace function pg_catalog.pgxc_read_definitions(known int8[], waits bool) returns json ${HEADER}
set plan_cache_mode = force_generic_plan as $$ begin return (
with relations as (${relationsWith(`>= ${FIRST_USER_OID}`)}
), routines as (
  select p.oid, ${versionOf('p')} + marked::int + 2 * ${DOCUMENT} as version, marked
  from pg_proc p, lateral (select p.oid in (select objoid from pg_description
    where objoid >= ${FIRST_USER_OID} and strpos(description, '${USES_NO_TABLES}') > 0)) as m(marked)
  where p.oid >= ${FIRST_USER_OID} and not ${IS_OURS}
)
select json_build_object(
  'map', (select version from pgxc_map),
  'versions', array(select version from relations union all select version from routines),
  'relations', ${relationsAsJson('version not in (select unnest(known))', 'waits')},
  'routines', array(select json_build_object(
    'version', version, 'oid', p.oid, 'name', proname, 'usesNoTables', marked,
    'immutable', provolatile = 'i' and prokind = 'f',
    'isScalar', prokind = 'f' and not proretset and (select typtype <> 'p' from pg_type where oid = prorettype),
    'isOpaque', provolatile = 'v' and prolang not in (select oid from pg_language where lanname in ('sql', 'plpgsql')),
    'takes', ${TAKES}, 'settings', proconfig,
    'types', ${userTypes('proargtypes::oid[] || prorettype')},
    'body', case
      when prokind = 'a' then (select concat_ws('() ', aggtransfn, aggfinalfn, aggmtransfn, '')
        from pg_aggregate where aggfnoid = p.oid)
      when prolang in (select oid from pg_language where lanname in ('c', 'internal')) then ''
      when prosqlbody is null then concat_ws('; ', pg_get_expr(proargdefaults, 0), prosrc)
      when waits then pgxc_deparse('pg_proc', p.oid) ->> 'body' else pgxc_try_deparse('pg_proc', p.oid) ->> 'body' end)
    from routines join pg_proc p using (oid) where version not in (select unnest(known))),
  'hasImplicitCode', exists (select from pg_depend d where refclassid = 'pg_proc'::regclass and refobjid = any (array(${CODE}))
    and (classid = any ('{pg_cast,pg_operator,pg_type,pg_amproc}'::regclass[])
      or classid = 'pg_constraint'::regclass and (select contypid <> 0 from pg_constraint where oid = objid))
    and not exists (select from pg_depend where (classid, objid, deptype) = (d.refclassid, d.refobjid, 'e'))),
  'hasCollatedTypes', exists (select from pg_type where oid >= ${FIRST_USER_OID} and typcollation not in (0, 100))
    or exists (select from pg_class join pg_attribute on attrelid = oid
      where oid >= ${FIRST_USER_OID} and relkind = 'c' and attcollation not in (0, 100)),
  'conversions', array(
    select json_build_object('code', format('%I()', proname), 'isImplicit', castcontext <> 'e',
      'target', (select typname from pg_type where oid = casttarget), 'types', ${userTypes('array[castsource, casttarget]')})
    from pg_cast c join pg_proc p on p.oid = castfunc
    where c.oid >= ${FIRST_USER_OID} and (provolatile <> 'i' or castfunc in (${CODE}))
    union all
    select json_build_object('code', pg_get_expr(conbin, 0), 'isImplicit', false, 'target', typname, 'types', '{}'::name[],
      'isNested', exists (select from pg_depend where refclassid = t.tableoid and refobjid in (t.oid, typarray) and deptype = 'n'
        and (classid = t.tableoid or (select relkind = 'c' from pg_class where oid = objid))))
    from pg_constraint join pg_type t on t.oid = contypid where contypid >= ${FIRST_USER_OID} and contype = 'c'),
  'fields', array(select attname::text from pg_class join pg_attribute on attrelid = oid where oid >= ${FIRST_USER_OID} and relkind = 'c'
    union select unnest(proargnames) from pg_proc where oid >= ${FIRST_USER_OID} and proargmodes is not null and not ${IS_OURS}),
  'ownEqualities', array(select distinct family from pg_operator, (values ('integer', '{int2,int4,int8}'::regtype[]),
      ('text', '{text,varchar}'), ('uuid', '{uuid}')) as families(family, types)
    where oid >= ${FIRST_USER_OID} and oprname = '=' and (array[oprleft, oprright]::regtype[] <@ types
      or family = 'text' and 'varchar'::regtype in (oprleft, oprright)) order by 1),
  'operators', array(select array[oprname, proname] from pg_operator o
    join pg_proc p on p.oid = oprcode where o.oid >= ${FIRST_USER_OID}))
); end $$;`;

/**
 * For the functions of a *scope*: the OIDs of the only relations that a statement can have changed.
 * Their time does not grow with the database.
 */
export const SCOPED = `${HEADER} ${BY_INDEX}`;
/** The constraints of the tables in `scope`, and the foreign keys that reference them. */
export const CONSTRAINTS_IN_SCOPE = `array(select objid from pg_depend
  where refclassid = 'pg_class'::regclass and refobjid = any (scope) and classid = 'pg_constraint'::regclass)`;

const SCOPES = `
-- A relation, its descendants and their sequences. It is null if an event trigger may have changed more.
create or replace function pg_catalog.pgxc_scope(relation oid) returns oid[] ${SCOPED} as $$
declare
  family oid[] := array(with recursive tables(id) as (select relation where relation is not null
    union select inhrelid from pg_inherits join tables on inhparent = id) table tables);
begin
  return family || array(select objid from pg_depend where refclassid = 'pg_class'::regclass and refobjid = any (family)
    and classid = 'pg_class'::regclass and (select relkind = 'S' from pg_class where oid = objid))
  where not exists (select from pg_event_trigger where oid > 0);
end $$;

-- A map stands for all moves up to its version. The result is null if the caller has missed more than the last.
create or replace function pg_catalog.pgxc_read_scope(scope oid[], known_map int8) returns json ${SCOPED} as $$
declare
  map int8 := (select version from pgxc_map);
begin
  if map <> known_map then
    scope := (select scope || tables from pgxc_last_move where version = map and version = known_map + 1);
  end if;
  if scope is null then
    return null;
  end if;
  return (with relations as (${relationsWith('= any (scope)')})
    select json_build_object('map', map, 'scope', scope, 'relations', ${relationsAsJson('true', 'false')}));
end $$;`;

/** Returns the session's temporary relations by name, with the query of each view. */
const TEMPORARY = `
create or replace function pg_catalog.pgxc_temporary() returns json ${HEADER} as $$ begin
  return (select json_object_agg(relname, case when relkind = 'v' then pg_get_viewdef(oid) end)
    from pg_class where relnamespace = pg_my_temp_schema() and pg_my_temp_schema() <> 0);
end $$;`;

/** The next value of an identity column. It requires the privilege to insert, as in PostgreSQL. */
const NEXTVAL = `
create or replace function pg_catalog.pgxc_nextval(relation oid, attribute text) returns int8
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  if not has_any_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), relation, 'INSERT')
    or not exists (select from pg_attribute where attrelid = relation and attname = attribute and attidentity <> '') then
    raise insufficient_privilege using message = 'permission denied for table ' || relation::regclass;
  end if;
  return nextval(coalesce(pg_get_serial_sequence(relation::regclass::text, attribute),
    pg_get_serial_sequence(pg_partition_root(relation)::text, attribute)));
end $$;`;

/**
 * Returns the columns that can be the distribution column of a table, if their types allow it. The
 * best one comes first. `fits` says whether a column belongs to all unique constraints.
 */
const CANDIDATES = `
create or replace function pg_catalog.pgxc_candidates(relation oid)
returns table (name name, type text, fits bool) ${SCOPED} as $$ begin return query
  select attname,
    case when attgenerated = '' and collisdeterministic is not false then format_type(atttypid, null) else '' end,
    not exists (select from pg_index where indrelid = relation and (indisunique or indisexclusion)
      and case when attnum = any (indkey) then not pgxc_is_key(indexrelid, attnum) else true end)
  from pg_attribute left join pg_collation c on c.oid = attcollation
  where attrelid = relation and attnum > 0 and not attisdropped
  order by exists (select from pg_constraint join pgxc_class on pcrelid = confrelid
      where conrelid = relation and attnum = conkey[array_position(confkey, pcattnum)]) desc,
    (select array_position(conkey, attnum) from pg_constraint where conrelid = relation and contype = 'p'),
    attnum;
end $$;

-- Whether an index has the column, and takes two of its values for equal only if their hashes are equal.
create or replace function pg_catalog.pgxc_is_key(index oid, attribute int2) returns bool ${SCOPED}
as $$ begin return exists (
  select from pg_index, generate_series(1, indnkeyatts) as n,
    lateral (select oid, opcfamily, opcintype from pg_opclass where oid = indclass[n - 1] offset 0) as c, pg_operator o
  where indexrelid = index and indkey[n - 1] = attribute
    and o.oid = case when indisexclusion then (select conexclop[n] from pg_constraint where conindid = index and contype <> 'f')
      else (select amopopr from pg_amop where (amopfamily, amoplefttype, amoprighttype, amopstrategy) = (opcfamily, opcintype, opcintype, 3)) end
    and (oprcode = any ('{int2eq,int4eq,int8eq,texteq,uuid_eq}'::regproc[])
        and (select collisdeterministic from pg_collation where oid = indcollation[n - 1]) is not false
      or (indrelid, attribute, indcollation[n - 1], c.oid) in (table pgxc_exempt) and (oprname = '=' or not indisexclusion)));
end $$;`;

/**
 * Returns the definitions that distributed tables cannot have, such as constraints that a datanode
 * cannot check on its own rows. `culprit` is the table whose distribution would have to change.
 * `model`, if not null, is the table whose distribution it would need.
 */
const violations = (isScoped: boolean): string => {
  const only = (condition: string): string => (isScoped ? `(${condition}) and` : '');
  const keys = only(`pg_constraint.oid = any (${CONSTRAINTS_IN_SCOPE})`);
  return `
create or replace function pg_catalog.pgxc_violations(${isScoped ? 'scope oid[]' : ''})
returns table (message text, hint text, kind text, culprit oid, model oid) ${isScoped ? SCOPED : HEADER} as $$ begin return query
  select format('table %s must be distributed like its parent %s', inhrelid::regclass, inhparent::regclass),
    'Use the same DISTRIBUTE BY clause for both. Temporary and foreign tables cannot be distributed.',
    'parent', inhrelid, inhparent
  from pg_inherits left join pgxc_class a on a.pcrelid = inhrelid left join pgxc_class b on b.pcrelid = inhparent
  where ${only('inhrelid = any (scope) or inhparent = any (scope)')} (a.pclocatortype, a.pcnodes, (select attname from pg_attribute where attrelid = a.pcrelid and attnum = a.pcattnum))
    is distinct from (b.pclocatortype, b.pcnodes, (select attname from pg_attribute where attrelid = b.pcrelid and attnum = b.pcattnum))
  union all
  select format('%s constraint %s on table %s must include the distribution column',
      case when indisunique then 'unique' else 'exclusion' end, indexrelid::regclass, indrelid::regclass),
    'Add the column to the constraint, with its own collation and operator class, or distribute the table by REPLICATION.', 'unique', indrelid, null
  from pgxc_class join pg_index on indrelid = pcrelid
  where ${only('pcrelid = any (scope)')} case when pclocatortype = 'R' or not (indisunique or indisexclusion) then false
    when not indisexclusion and indkey[0] = pcattnum and pcattnum > 0 and indcollation[0] in (0, 100)
      and indclass[0] in (select oid from pg_opclass where oid < ${FIRST_USER_OID} and opcname ~ '^(int[248]|text|uuid)_ops') then false
    else pcattnum = 0 or not pgxc_is_key(indexrelid, pcattnum) end
  union all
  select format('foreign key constraint %s on table %s references rows on other datanodes', conname, conrelid::regclass),
    format('Distribute %s by REPLICATION, or both tables by the columns of the foreign key.', confrelid::regclass),
    'foreign key', confrelid, null
  from pg_constraint left join pgxc_class a on a.pcrelid = conrelid left join pgxc_class b on b.pcrelid = confrelid
  where ${keys} contype = 'f' and coalesce(a.pcrelid, b.pcrelid) is not null
    and (b.pclocatortype = 'R' and a.pcnodes <@ b.pcnodes
      or a.pclocatortype in ('H', 'M') and a.pclocatortype = b.pclocatortype and a.pcnodes = b.pcnodes
      and a.pcattnum = conkey[array_position(confkey, b.pcattnum)]) is not true
  union all
  select format('foreign key constraint %s would update the distribution column of table %s', conname, conrelid::regclass),
    'Distribute the table by another column, or remove the action of the foreign key.', 'action', conrelid, null
  from pg_constraint join pgxc_class a on a.pcrelid = conrelid join pgxc_class b on b.pcrelid = confrelid
  where ${keys} contype = 'f' and a.pcattnum = any (conkey)
    and (confdeltype in ('n', 'd') and a.pcattnum = any (coalesce(confdelsetcols, conkey))
      or confupdtype in ('n', 'd') or confupdtype = 'c' and b.pclocatortype = 'R')
  union all
  select format('cannot drop the distribution column of table %s, or give it this type', pcrelid::regclass),
    'Distribute the table by another column first.', 'column', pcrelid, null
  from pgxc_class join pg_attribute on attrelid = pcrelid and attnum = pcattnum
  where ${only('pcrelid = any (scope)')} (atttypid <> all (case pclocatortype when 'M' then '{int2,int4,int8}'::regtype[]
      else '{int2,int4,int8,text,varchar,uuid}' end)
    or attcollation > 100 and not (select collisdeterministic from pg_collation where oid = attcollation));
end $$;`;
};

/** The functions that both engines need. */
export const READING_FUNCTIONS = DEPARSE + DEFINITIONS + READ_ALL_DEFINITIONS + TEMPORARY;
export const DEFINITION_FUNCTIONS =
  READING_FUNCTIONS + NEXTVAL + CANDIDATES + violations(false) + violations(true) + SCOPES;

/**
 * Returns the names of PostgreSQL's own relations and functions, as the JSON document that
 * readBuiltIn() reads. It needs the search path `pg_catalog`.
 */
export const READ_BUILT_IN = `
select json_build_object(
  'relations', array(select relname from pg_class where relnamespace = 'pg_catalog'::regnamespace),
  'immutable', array(select proname from pg_proc where pronamespace = 'pg_catalog'::regnamespace
    group by proname having bool_and(provolatile = 'i' and prokind = 'f')),
  'unary', array(select distinct concat(proname, ' ', takes) from pg_proc, lateral (select ${TAKES}) as t(takes)
    where pronamespace = 'pg_catalog'::regnamespace and takes is not null),
  'volatile', array(select distinct proname from pg_proc
    where pronamespace = 'pg_catalog'::regnamespace and provolatile = 'v'))`;
