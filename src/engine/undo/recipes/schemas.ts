/** The statements for schemas, and for what they contain besides relations. */
import { collate, COLUMN, IS_COLUMN, newer, roleName, when, type Recipe } from './recipe.ts';

export const SCHEMAS: Recipe[] = [
  { catalog: 'pg_namespace', sql: "'create schema ' || o.identity", inert: 'true' },
  {
    catalog: 'pg_extension',
    sql: "format('create extension %I schema %s', extname, extnamespace::regnamespace)",
    // PostGIS refuses to have its script audited.
    around: ["'set pgaudit.log = none'", "'reset pgaudit.log'"],
  },
  {
    catalog: 'pg_type',
    where: "typtype = 'e'",
    sql: `format('create type %s as enum (%s)', o.identity,
      (select string_agg(quote_literal(enumlabel), ', ' order by enumsortorder) from pg_enum where enumtypid = x.oid))`,
    inert: 'true',
  },
  {
    catalog: 'pg_type',
    where: "typtype = 'c'",
    sql: `format('create type %s as (%s)', o.identity,
      (select string_agg(${COLUMN}, ', ' order by attnum) from pg_attribute where attrelid = x.typrelid and ${IS_COLUMN}))`,
    inert: 'true',
  },
  {
    catalog: 'pg_type',
    join: 'join pg_range on rngtypid = x.oid join pg_opclass c on c.oid = rngsubopc',
    where: 'rngcanonical = 0',
    sql: `concat(format('create type %s as range (subtype = %s, multirange_type_name = %s, subtype_opclass = %s.%I',
        o.identity, rngsubtype::regtype, rngmultitypid::regtype, opcnamespace::regnamespace, opcname),
      ', collation = ' || nullif(rngcollation, 0)::regcollation, ', subtype_diff = ' || nullif(rngsubdiff::oid, 0)::regproc, ')')`,
  },
  {
    catalog: 'pg_type',
    where: "typtype = 'd'",
    sql: `concat('create domain ', o.identity, ' as ', format_type(typbasetype, typtypmod), ${collate('x.typcollation', 'x.typbasetype')},
      ' default (' || pg_get_expr(typdefaultbin, 0) || ')',
      ${when("typnotnull and not exists (select from pg_constraint where contypid = x.oid and contype = 'n')", "' not null'")})`,
  },
  {
    catalog: 'pg_constraint',
    where: 'contypid <> 0',
    sql: "format('alter domain %s add constraint %I %s', contypid::regtype, conname, pg_get_constraintdef(x.oid))",
    phase: when('not convalidated', "'complete'"),
  },
  {
    catalog: 'pg_proc',
    where: "prokind <> 'a'",
    sql: "regexp_replace(pg_get_functiondef(x.oid), '^CREATE OR REPLACE', 'CREATE')",
    inert: 'proargdefaults is null and prosqlbody is null',
  },
  {
    catalog: 'pg_collation',
    sql: `concat('create collation ', o.identity, ' (deterministic = ', collisdeterministic::text,
      ', provider = ', case collprovider when 'i' then 'icu' when 'b' then 'builtin' else 'libc' end,
      ', lc_collate = ' || quote_literal(collcollate), ', lc_ctype = ' || quote_literal(collctype),
      ', locale = ' || quote_literal(coalesce(${newer('x', 'colllocale')}, ${newer('x', 'colliculocale')})),
      ', rules = ' || quote_literal(${newer('x', 'collicurules')}), ')')`,
    inert: 'true',
  },
  {
    catalog: 'pg_default_acl',
    join: 'cross join aclexplode(defaclacl)',
    sql: `format('alter default privileges for role %s in schema %s grant %s on %s to %s %s',
      defaclrole::regrole, defaclnamespace::regnamespace, privilege_type,
      case defaclobjtype when 'r' then 'tables' when 'S' then 'sequences' when 'f' then 'functions' else 'types' end,
      ${roleName('grantee')}, ${when('is_grantable', "'with grant option'")})`,
    phase: "'complete'",
    inert: 'true',
  },
  {
    catalog: 'pg_publication_namespace',
    join: 'join pg_publication p on p.oid = pnpubid',
    sql: "format('alter publication %I add tables in schema %s', pubname, pnnspid::regnamespace)",
    phase: "'lock'",
    inert: 'true',
  },
];
