/** The statements for what belongs to a table: defaults, constraints, indexes, triggers and so on. */
import { untrustedPlanningCode } from '../../privileged.ts';
import { isUnequalKey } from '../routines.ts';
import { newer, options, roleName, tablespaceOf, when, type Recipe } from './recipe.ts';

const inTablespaceOf = (index: string): [string, string] => [
  `'set local default_tablespace = ' || ${tablespaceOf(index)}`,
  "'reset default_tablespace'",
];

const addConstraint = (name = 'x.conname'): string =>
  `format('alter table %s add constraint %I %s', x.conrelid::regclass, ${name}, pg_get_constraintdef(x.oid))`;

const firing = (state: string): string =>
  `case ${state} when 'D' then 'disable' when 'A' then 'enable always' when 'R' then 'enable replica' else 'enable' end`;

const requireSafeKey = (validates: string, statement: string): string =>
  `format('call pg_temp.require_safe_key(%L, %L, %L, %L);', x.conrelid::regclass, x.confrelid::regclass, ${validates}, ${statement})`;

const VALIDATE = "format('alter table %s validate constraint %I', x.conrelid::regclass, x.conname)";

/**
 * A foreign key from or to a table in use is added NOT VALID, and validated after the commit, which
 * blocks no writer. A partitioned table can't do that before PostgreSQL 18. So its partitions do,
 * and it adopts their keys afterwards.
 */
const KEY_PHASE = `join pg_class c on c.oid = x.conrelid and x.contype = 'f' cross join lateral (
  with recursive up(id) as (select x.oid union select conparentid from up join pg_constraint on oid = id)
  select case
    when top.oid not in (table chosen) then null
    when top.conrelid in (table back) and top.confrelid in (table back)
      and not (${isUnequalKey('top.conrelid', 'top.confrelid')} and ${untrustedPlanningCode('top.confrelid')} is not null) then ${when('top.oid = x.oid', "'complete'")}
    when not top.convalidated then ${when('top.oid = x.oid', "'lock'")}
    when c.relkind = 'r' then 'lock'
    when top.oid = x.oid then 'adopt' end as phase
  from up join pg_constraint top on top.oid = id and top.conparentid = 0) key`;
const IS_VALIDATED_LATER = "key.phase = 'lock' and x.convalidated";

/** Policies must not hide rows from a validation. ALTER TABLE would lock the tables. */
const UNFORCED: [string, string] = [
  `format($$with changed as (update pg_class set relforcerowsecurity = false
      where relforcerowsecurity and oid in (%1$L::regclass, %2$L::regclass)
        and pg_has_role((select relowner from pg_class where oid = %1$L::regclass), relowner, 'usage') returning oid)
    select set_config('pgorbit.forced', array(table changed)::text, true)$$, x.conrelid::regclass, x.confrelid::regclass)`,
  "$$update pg_class set relforcerowsecurity = true where oid = any(current_setting('pgorbit.forced')::oid[])$$",
];

const INDEX = { catalog: 'pg_class', join: 'join pg_index on indexrelid = x.oid' };

export const PARTS: Recipe[] = [
  {
    catalog: 'pg_attrdef',
    join: 'join pg_attribute on (attrelid, attnum) = (adrelid, adnum)',
    sql: "format('alter table only %s alter %I set default %s', adrelid::regclass, attname, pg_get_expr(adbin, adrelid))",
  },
  {
    catalog: 'pg_constraint',
    where: "conrelid <> 0 and contype in ('c', 'n')",
    sql: `case when contype = 'n' and convalidated then '' else ${addConstraint()} end`,
  },
  {
    catalog: 'pg_constraint',
    join: 'join pg_class i on i.oid = conindid',
    where: "contype in ('p', 'u', 'x')",
    // The definition of a key lacks the options of its index.
    sql: `regexp_replace(${addConstraint('i.relname')}, '( DEFERRABLE( INITIALLY DEFERRED)?)?$',
      concat(${when("contype <> 'x'", `' with (' || ${options('i.reloptions')} || ')'`)}, '\\1'))`,
    around: inTablespaceOf('conindid'),
  },
  {
    catalog: 'pg_constraint',
    join: KEY_PHASE,
    sql: `case when key.phase is null then '' else concat(${addConstraint()}, ${when(IS_VALIDATED_LATER, "' not valid'")}) end`,
    phase: "coalesce(key.phase, 'lock')",
    around: [requireSafeKey("key.phase <> 'lock' and x.convalidated", addConstraint()), "''"],
  },
  {
    catalog: 'pg_constraint',
    join: KEY_PHASE,
    where: IS_VALIDATED_LATER,
    sql: VALIDATE,
    phase: "'validate'",
    around: [`${requireSafeKey('true', VALIDATE)} || ${UNFORCED[0]}`, UNFORCED[1]],
    optional: "'the validation'",
  },
  { ...INDEX, where: 'indisvalid', sql: 'pg_get_indexdef(x.oid)', around: inTablespaceOf('x.oid') },
  {
    ...INDEX,
    where: 'indisvalid',
    sql: `nullif(concat_ws('; ',
      ${when('indisclustered', "format('alter table %s cluster on %I', indrelid::regclass, relname)")},
      ${when('indisreplident', "format('alter table %s replica identity using index %I', indrelid::regclass, relname)")},
      (select string_agg(format('alter index %s alter %s set statistics %s', o.identity, attnum, attstattarget), '; ')
        from pg_attribute where attrelid = x.oid and attstattarget >= 0)), '')`,
    pieces: true,
  },
  {
    catalog: 'pg_trigger',
    sql: "case tgparentid when 0 then pg_get_triggerdef(x.oid) else '' end",
    phase: when('tgparentid <> 0', "'lock'"),
  },
  {
    catalog: 'pg_trigger',
    where: "tgenabled <> 'O' or tgparentid <> 0",
    sql: `format('alter table only %s %s trigger %I', tgrelid::regclass, ${firing('tgenabled')}, tgname)`,
  },
  {
    catalog: 'pg_rewrite',
    sql: `concat(pg_get_ruledef(x.oid),
      ${when("ev_enabled <> 'O'", `format('alter table %s %s rule %I', ev_class::regclass, ${firing('ev_enabled')}, rulename)`)})`,
  },
  {
    catalog: 'pg_policy',
    sql: `concat('create policy ', o.identity, ${when('not polpermissive', "' as restrictive'")},
      ' for ' || case polcmd when 'r' then 'select' when 'a' then 'insert' when 'w' then 'update' when 'd' then 'delete' end,
      ' to ', (select string_agg(${roleName('one')}, ', ') from unnest(polroles) one),
      ' using (' || pg_get_expr(polqual, polrelid) || ')', ' with check (' || pg_get_expr(polwithcheck, polrelid) || ')')`,
    essential: 'not polpermissive',
  },
  {
    catalog: 'pg_statistic_ext',
    sql: "concat(pg_get_statisticsobjdef(x.oid), '; alter statistics ' || o.identity || ' set statistics ' || nullif(stxstattarget, -1))",
  },
  {
    catalog: 'pg_publication_rel',
    join: 'join pg_publication p on p.oid = prpubid',
    sql: `concat(format('alter publication %I add table only %s', pubname, prrelid::regclass),
      (select ' (' || string_agg(quote_ident(attname), ', ') || ')' from pg_attribute where attrelid = prrelid and attnum = any(prattrs)),
      ' where (' || pg_get_expr(prqual, prrelid) || ')')`,
    phase: "'lock'",
    // A row filter has only built-in functions and types.
    inert: 'true',
    // An exception from FOR ALL TABLES can't be added, and without it the table would be published.
    essential: `${newer('x', 'prexcept')} = 'true'`,
  },
];
