/** The queries with which stored-code.ts reads from the catalogs what a name can make a server run. */

/** Stands for the casts and comparisons that users have defined between built-in types. */
export const IMPLICIT = '';
/** Stands for all code of the database that sets something, for a statement whose names are unknown. */
export const ANY = 'any:';
/** Stands for the event triggers. */
export const DDL = 'ddl:';
/** Stands for the event triggers that run at a login. */
export const LOGIN = 'login:';
/** Precedes the `f` of `t.f`, which can mean f(t). */
export const FIELD = 'field:';

/**
 * `text`: source code. `declared`: that of a function with the comment SETS_NOTHING. `link`: one
 * further name. `sets`: it has no source, and may change settings that the server lists. `native`:
 * like `sets`, but unlikely. `local`: a relation whose contents differ on a replica. `keeps`: it uses
 * variables that last as long as the process.
 */
export type CodeKind = 'text' | 'declared' | 'link' | 'sets' | 'native' | 'local' | 'keeps';

/** The comment by which the owner of a function keeps its dynamic SQL from tying sessions. */
const SETS_NOTHING = 'pgorbit: sets nothing';
/** FirstNormalObjectId of PostgreSQL: objects with lower OIDs come from initdb. */
export const USER_OID = 16384;
/** Selects the texts in which findingsIn() may find a setting. */
const MAY_FIND = `set_config|setseed|set[[:space:]]+((session|local)[[:space:]]+)?([^[:space:]=]*[.%'']|role)|execute.*''set''`;
/** Of the dynamic SQL that a statement is not known to run, only this counts. */
const BUILDS_SET = `(execute|[(,=])[[:space:]]*(e?''|[$][a-z_]*[$])[[:space:]]*set[^a-z]`;
/** How PL/Python, PL/Perl, PL/Tcl and PLV8 keep data between calls. */
const GLOBALS = `[[:<:]](GD|SD|_SHARED|globalThis)[[:>:]]`;
/** The operators that syntax such as ORDER BY, CASE and BETWEEN uses without naming them. */
const COMPARES = `oprname = any ('{=,<>,<,<=,>,>=,~~,!~~,~~*,!~~*,~,!~}')`;
const IS_OURS = `(pronamespace = 'pg_catalog'::regnamespace and starts_with(proname, 'pgxc_'))`;
const SOURCE = `case when exists (select from pg_description
  where objoid = p.oid and strpos(description, '${SETS_NOTHING}') > 0) then 'declared' else 'text' end`;
/** A condition that holds if a stored expression calls set_config() or setseed(). */
const calls = (column: string): string => `${column}::text ~ ':funcid (2078|1599) '`;

/** Deparsing these locks the relation `c`. */
const DEPARSED = `
  select ev_type <> '1', 'text', regexp_replace(pg_get_ruledef(oid), '^CREATE', '') from pg_rewrite
    where ev_class = c.oid and c.relkind <> 'm' and oid >= ${USER_OID}
  union all select false, 'text', concat_ws(' ', pg_get_expr(polqual, c.oid), pg_get_expr(polwithcheck, c.oid))
    from pg_policy where polrelid = c.oid
  union all select true, 'text', substring(pg_get_triggerdef(oid) from ' WHEN (.*) EXECUTE FUNCTION ')
    from pg_trigger where tgrelid = c.oid and tgqual is not null
  union all select true, 'text', pg_get_expr(adbin, c.oid) from pg_attrdef where adrelid = c.oid
  union all select true, 'text', pg_get_expr(conbin, c.oid) from pg_constraint where conrelid = c.oid
  union all select true, 'text', pg_get_expr(tree, c.oid)
    from pg_index, lateral (values (indexprs), (indpred)) as trees(tree) where indrelid = c.oid`;

/** Takes no lock. A call of set_config() counts as one with a computed name. */
const REFERENCED = `
  select false, 'link', case used.refclassid when 'pg_proc'::regclass then 'function:' || used.refobjid
      when 'pg_type'::regclass then 'type:' || used.refobjid
      when 'pg_operator'::regclass then (select oprname::text from pg_operator where oid = used.refobjid)
      when 'pg_class'::regclass then (select relname::text from pg_class where oid = used.refobjid and c.relkind = 'v') end
    from pg_depend part join pg_depend used using (classid, objid)
    where part.refclassid = 'pg_class'::regclass and part.refobjid = c.oid and part.deptype in ('a', 'i')
      and classid <> 'pg_trigger'::regclass
  union all select false, 'text', 'set_config(' from (
    select ev_action from pg_rewrite where ev_class = c.oid and oid >= ${USER_OID}
    union all select polqual from pg_policy where polrelid = c.oid
    union all select polwithcheck from pg_policy where polrelid = c.oid
    union all select adbin from pg_attrdef where adrelid = c.oid
    union all select conbin from pg_constraint where conrelid = c.oid
  ) as trees(tree) where ${calls('tree')}`;

const ofRelations = (mayLock: boolean): string => `
  select attached.* from pg_class c, lateral (
    ${mayLock ? DEPARSED : REFERENCED}
    union all select true, 'link', case when not tgisinternal then 'function:' || tgfoid
        when tgfoid::regproc::text ~ '_(cascade|set)' then (select relname::text from pg_class where oid = tgconstrrelid) end
      from pg_trigger where tgrelid = c.oid
    union all select true, 'link', (select relname::text from pg_class where oid = inhrelid) from pg_inherits where inhparent = c.oid
    union all select false, 'local', '' where c.relkind = 'S' or c.relpersistence = 'u'
    union all select true, 'sets', '' where c.oid = 'pg_settings'::regclass
  ) as attached where relname = word::name`;

/** PostgreSQL forbids a function that is parallel safe to change a setting. */
const OF_FUNCTIONS = `
  select false, parts.* from pg_proc p, lateral (select lanname from pg_language where oid = prolang) l, lateral (
    select ${SOURCE}, concat_ws('; ',
        case when lanname in ('sql', 'plpgsql') then prosrc
          when lanname = 'internal' then replace(prosrc, '_by_name', '(')
          when lanname <> 'c' and prosrc ~* 'exec|spi_|cursor|eval' then 'execute unknown' end,
        pg_get_function_sqlbody(p.oid), pg_get_expr(proargdefaults, 0),
        (select concat_ws(' ', aggtransfn, aggfinalfn, aggmtransfn, aggminvtransfn, aggmfinalfn) from pg_aggregate where aggfnoid = p.oid))
      where lanname not in ('c', 'internal') or provolatile = 'v' or prokind = 'a'
    union all select case when lanname = 'c' and provolatile = 'v' and prorettype <> 'trigger'::regtype
        and pronamespace <> 'pg_catalog'::regnamespace then 'sets' else 'native' end, ''
      where lanname not in ('sql', 'plpgsql', 'internal') and proparallel <> 's' and provolatile <> 'i'
    union all select 'keeps', '' where lanname not in ('sql', 'plpgsql', 'internal', 'c')
      and prosrc ~ '${GLOBALS}' and ${SOURCE} = 'text'
    union all select 'link', 'type:' || type from unnest(proargtypes::oid[] || proallargtypes || prorettype) as type
      where type >= ${USER_OID}
  ) as parts
  where (proname = word::name or p.oid = function or proname = field and pronargs > 0 and pronargs - pronargdefaults <= 1)
    and p.oid >= ${USER_OID} and not ${IS_OURS}`;

/** A built-in function is known by its name. */
const called = (id: string): string =>
  `select false, case when ${id} < ${USER_OID} then 'text' else 'link' end,
    case when ${id} < ${USER_OID} then ${id}::regproc::text else 'function:' || ${id} end`;

/** A relation has a type of the same name, which leads to the types of its columns. */
const OF_TYPES = `
  select parts.* from pg_type t, lateral (
    select false, 'text', pg_get_expr(conbin, 0) from pg_constraint where contypid = t.oid
    union all select true, 'text', typdefault where typtype = 'd'
    union all select false, 'link', 'type:' || part from (
      values (typelem), (typbasetype)
      union all select atttypid from pg_attribute where attrelid = typrelid
      union all select rngsubtype from pg_range where t.oid in (rngtypid, rngmultitypid)
    ) as parts(part) where part >= ${USER_OID}
    union all ${called('id')} from (
      select castfunc from pg_cast where oid >= ${USER_OID} and (castsource in (t.oid, typarray)
        or casttarget in (t.oid, typarray) and castsource < ${USER_OID})
      union all select oprcode::oid from pg_operator where oid >= ${USER_OID} and ${COMPARES} and t.oid in (oprleft, oprright)
      union all select amproc::oid from pg_amproc where oid >= ${USER_OID} and amproclefttype = t.oid
    ) as used(id) where id <> 0
  ) as parts where (typname = word::name or typname = field and typtype = 'd' or t.oid = names.type) and t.oid >= ${USER_OID}`;

const OF_SYNTAX = `
  ${called('id')} from (
    select oprcode::oid from pg_operator where oid >= ${USER_OID} and oprname = word::name and not ${COMPARES}
    union all select oprcode::oid from pg_operator
      where word = '${IMPLICIT}' and oid >= ${USER_OID} and ${COMPARES} and greatest(oprleft, oprright) < ${USER_OID}
    union all select castfunc from pg_cast
      where word = '${IMPLICIT}' and oid >= ${USER_OID} and greatest(castsource, casttarget) < ${USER_OID}
    union all select evtfoid from pg_event_trigger where evtenabled <> 'D' and case when evtevent = 'login' then word = '${LOGIN}'
      else word = '${DDL}' and not exists (select from pg_depend where (classid, objid, deptype) = ('pg_proc'::regclass, evtfoid, 'e')) end
  ) as used(id) where id <> 0`;

const ANYWHERE = `
  select false, * from (
    select case when prosrc ~* '${BUILDS_SET}' then ${SOURCE} else 'declared' end, prosrc from pg_proc p
      where oid >= ${USER_OID} and pronamespace <> 'pg_catalog'::regnamespace and prosrc ~* '${MAY_FIND}'
    union all select 'text', pg_get_function_sqlbody(oid) from pg_proc where oid >= ${USER_OID} and ${calls('prosqlbody')}
    union all select 'text', pg_get_ruledef(oid) from pg_rewrite where oid >= ${USER_OID} and ${calls('ev_action')}
    union all select 'text', pg_get_expr(polqual, polrelid) from pg_policy where ${calls('polqual')}
    union all select 'text', pg_get_expr(adbin, adrelid) from pg_attrdef where ${calls('adbin')}
    union all select 'text', pg_get_expr(conbin, conrelid) from pg_constraint where ${calls('conbin')}
  ) as anywhere where word = '${ANY}'`;

/** The argument of numbered(). */
export const packed = (names: readonly string[]): string =>
  `'${Buffer.from(JSON.stringify(names)).toString('hex')}'`;

const numbered = (names: string): string => `(
    select word, number, substring(word from '^function:([0-9]{1,10})$')::oid as function,
      substring(word from '^type:([0-9]{1,10})$')::oid as type, substring(word from '^${FIELD}(.*)')::name as field
    from json_array_elements_text(convert_from(decode(${names}, 'hex'), 'UTF8')::json)
      with ordinality as given(word, number) offset 0
  ) as names`;

const versionsIn = (...catalogs: string[]): string =>
  catalogs.map((one) => `select xmin from ${one} where oid >= ${USER_OID}`).join(' union all ');
const SUM = 'sum(hashtext(xmin::text))';

/**
 * Each row has the position of a name in $1, and its stamp: a number that changes whenever its rows of
 * codeQuery() do. It takes some index probes, and locks no table. Whatever is attached to a relation
 * gets new rows in pg_depend when it is replaced. The relation's own row is left out, because TRUNCATE
 * changes it, and so are the views that merely use it.
 */
export const STAMPS = `
  select number, (select ${SUM} from (
    select parts.* from pg_class c, lateral (
      select c.oid::text::xid
      union all select '1' where relpersistence = 'u'
      union all select xmin from pg_depend where refclassid = 'pg_class'::regclass and refobjid = c.oid
        and (classid, deptype) <> ('pg_rewrite'::regclass, 'n')
    ) as parts where relname = word::name and relpersistence <> 't'
    union all select parts.* from pg_type t, lateral (
      select t.xmin
      union all select xmin from pg_constraint where contypid = t.oid
      union all select xmin from pg_attribute where attrelid = typrelid and attnum > 0 and atttypid >= ${USER_OID}
    ) as parts where (typname = coalesce(field, word::name) or t.oid = names.type)
      and t.oid >= ${USER_OID} and not pg_is_other_temp_schema(typnamespace)
    union all select parts.* from pg_proc p, lateral (
      select p.xmin union all select xmin from pg_description where objoid = p.oid and p.oid >= ${USER_OID}
    ) as parts where proname = coalesce(field, word::name) or p.oid = function
    union all select * from (${versionsIn('pg_operator', 'pg_cast', 'pg_amproc', 'pg_event_trigger')}) as everywhere
      where word = '${IMPLICIT}'
  ) as versions(xmin)) from ${numbered('$1')}`;

/** Like STAMPS, for ANY at this position. */
export const stampOfAny = (number: number): string => `select ${number}, ${SUM}
  from (${versionsIn('pg_proc', 'pg_rewrite', 'pg_policy', 'pg_attrdef', 'pg_constraint')}
    union all select xmin from pg_description where objoid >= ${USER_OID} and classoid = 'pg_proc'::regclass) as versions`;

/**
 * Each row has the position of a name in `names`, whether the code runs only on a write, its kind and
 * its text. The query runs with a client's settings, so names and texts are in hex, which is safe in
 * every encoding. lock_timeout keeps the client from waiting.
 * @param mayLock if false, the expressions of a relation are known only by their dependencies
 */
export const codeQuery = (names: readonly string[], mayLock: boolean): string => `
  set local search_path = pg_catalog, pg_temp; set local lock_timeout = 20; set local jit = off;
  set local statement_timeout = 0;
  select distinct number, on_write, kind, encode(convert_to(code, 'UTF8'), 'hex')
  from ${numbered(packed(names))},
  lateral (${[ofRelations(mayLock), OF_FUNCTIONS, OF_TYPES, OF_SYNTAX, ...(names.includes(ANY) ? [ANYWHERE] : [])].join(' union all ')}
    offset 0) as found(on_write, kind, code) where code is not null`;
