/**
 * The catalogs of a sharded cluster, in each database of the gtm: which table is on which datanode,
 * and the outcomes of distributed transactions. They are in `pg_catalog`, as in Postgres-XC, so
 * that every search path contains them, and pg_dump does not dump them.
 */
import { GATE, SET_UP_GATE } from '../commit/gate.ts';
import { EXEMPT_INDEXES } from './compat.ts';
import {
  CHANNEL,
  COMPUTES_ROWS,
  CONSTRAINTS_IN_SCOPE,
  DEFINITION_FUNCTIONS,
  SCOPED,
} from './definitions.sql.ts';
import { TOUCHED } from './guards.sql.ts';
import { VIEW_RIGHTS } from './views.sql.ts';

/** Derives a prepared transaction's identifier from its secret, like gidOf() in decisions.ts. */
const GID = `'pgorbit_' || encode(sha256(convert_to(secret, 'UTF8')), 'hex')`;

/** Keeps pg_dump from dumping the privileges on these relations in pg_catalog. */
export const markAsBuiltIn = (names: readonly string[]): string => `
insert into pg_init_privs
  select oid, 'pg_class'::regclass, 0, 'i', relacl from pg_class
  where relname = any ('{${names.join()}}') and relnamespace = 'pg_catalog'::regnamespace and relacl is not null
    and not exists (select from pg_init_privs where objoid = oid and classoid = 'pg_class'::regclass);`;

/** Creates the objects that the gtm needs with either sharding engine. Requires a superuser. */
export const SET_UP_GTM = `
set local allow_system_table_mods = on;
set local client_min_messages = warning;
set local search_path = pg_catalog, pg_temp;

create table if not exists pg_catalog.pgxc_datanode (node_name name primary key);
-- Only that of the database postgres is used (commit/mark-board.ts).
create table if not exists pg_catalog.pgxc_mark (
  id uuid primary key default gen_random_uuid(),
  barrier text,
  pid int4 not null default pg_backend_pid(),
  -- Unlike jsonb, this keeps the order of the datanodes.
  moment json
);
do $$ begin
  if not has_database_privilege('pgorbit_monitor', current_database(), 'connect') then
    execute format('grant connect on database %I to pgorbit_monitor', current_database());
  end if;
  grant select, update on pg_catalog.pgxc_datanode to pgorbit_monitor;
  grant select, insert (barrier), delete on pg_catalog.pgxc_mark to pgorbit_monitor;
exception when undefined_object then null; end $$;
${markAsBuiltIn(['pgxc_datanode', 'pgxc_mark'])}

create or replace function pg_catalog.pgxc_pool_reload() returns bool
language sql set search_path = pg_catalog, pg_temp as $$ select true $$;
`;

/** The tables of a WITH query `related`, each as a MovingTable. */
const MOVING_TABLES = `
  select json_build_object('oid', id, 'name', id::regclass, 'hasRows', relkind = 'r',
    'columns', array(select quote_ident(attname) from pg_attribute
      where attrelid = id and attnum > 0 and not attisdropped and attgenerated = ''),
    'keyType', format_type(atttypid, null),
    'distribution', json_build_object('column', attname, 'nodes', pcnodes, 'method',
      case pclocatortype when 'H' then 'hash' when 'M' then 'modulo' when 'R' then 'replication' else 'roundrobin' end),
    'parents', array(select inhparent from pg_inherits where inhrelid = id),
    'references', array(select confrelid from pg_constraint where conrelid = id and contype = 'f'))
  from related join pgxc_class on pcrelid = id join pg_class on oid = id
  left join pg_attribute on attrelid = id and attnum = pcattnum order by id`;

const definedAmong = (oids: string): string => `
  select json_build_object('name', pcrelid::regclass, 'locator', pclocatortype, 'nodes', pcnodes, 'column', attname,
    'keyType', format_type(atttypid, null))
  from pgxc_class join pg_class on oid = pcrelid left join pg_attribute on attrelid = pcrelid and attnum = pcattnum
  where pcrelid = any (${oids})
    and (pclocatortype = 'R' or pcattnum > 0 and relkind = 'r' and has_table_privilege(oid, 'trigger')
      and exists (select from pg_trigger where tgrelid = pcrelid and ${COMPUTES_ROWS}))`;

/** Creates the catalogs of the default engine that do not exist yet. A superuser has to execute it. */
export const SET_UP_CATALOG = `${SET_UP_GTM}
create table if not exists pg_catalog.pgxc_class (
  pcrelid oid primary key,
  pclocatortype "char" not null,
  pcattnum int2 not null,
  pcnodes name[] not null,
  -- Whether the coordinator has chosen the distribution, and may therefore choose another one.
  pcautomatic bool not null default false
);
${EXEMPT_INDEXES}
create table if not exists pg_catalog.pgxc_group (
  group_name name primary key,
  group_members name[] not null
);
create table if not exists pg_catalog.pgxc_transaction (
  gid text primary key,
  owner name not null,
  commits bool not null,
  decided timestamptz not null default now(),
  -- When an agent has finished the transaction, because its coordinator did not.
  recovered timestamptz
);
create or replace view pg_catalog.pgxc_recovered_xacts as
  select * from pg_catalog.pgxc_transaction where recovered is not null;
create table if not exists pg_catalog.pgxc_barrier ();
-- A mark locks this to hold decisions back. A lock on pgxc_transaction would have to wait for VACUUM.
create table if not exists pg_catalog.pgxc_decision_lock ();${SET_UP_GATE}
create table if not exists pg_catalog.pgxc_map as select 0::int8 as version;
create table if not exists pg_catalog.pgxc_last_move as select 0::int8 as version, '{}'::oid[] as tables;
do $$ begin
  grant update on pg_catalog.pgxc_barrier to pgorbit_monitor;
exception when undefined_object then null; end $$;
grant select on pg_catalog.pgxc_recovered_xacts, pg_catalog.pgxc_class, pg_catalog.pgxc_group,
  pg_catalog.pgxc_transaction, pg_catalog.pgxc_exempt to public;

create or replace function pg_catalog.pgxc_distribute(
  relation oid, method "char", attribute int2, nodes name[], automatic bool = null) returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  if pg_has_role(session_user, (select relowner from pg_class where oid = relation), 'MEMBER') is not true then
    raise insufficient_privilege using message = 'must be owner of table ' || relation::regclass;
  end if;
  insert into pgxc_class as old values (relation, method, attribute, nodes, coalesce(automatic, false))
    on conflict (pcrelid) do update
    set pclocatortype = method, pcattnum = attribute, pcnodes = nodes,
      pcautomatic = coalesce(automatic, old.pcautomatic and old.pclocatortype = method and old.pcattnum = attribute);
end $$;

create or replace function pg_catalog.pgxc_forget_dropped() returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  delete from pgxc_class where pcrelid in (select pcrelid from pgxc_class
    where not exists (select from pg_class where oid = pcrelid) for update skip locked);
end $$;

-- Every role can see the identifiers of prepared transactions. An identifier is therefore the hash
-- of a secret, and only the coordinator that knows the secret can decide the outcome.
create or replace function pg_catalog.pgxc_commit(secret text) returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  lock pg_catalog.pgxc_decision_lock in row share mode;
  insert into pg_catalog.pgxc_transaction values (${GID}, session_user, true);
  -- The decision has to be durable, whatever the session has set.
  if current_setting('synchronous_commit') <> 'on' then
    set local synchronous_commit = on;
  end if;
end $$;

-- Like pgxc_commit(), but a transaction that has been rolled back does not fail the others.
create or replace function pg_catalog.pgxc_commit_all(secrets text[]) returns table (id text, outcome bool)
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  lock pg_catalog.pgxc_decision_lock in row share mode;
  return query insert into pg_catalog.pgxc_transaction as earlier
    select ${GID}, session_user, true from unnest(secrets) as secret
    on conflict (gid) do update set commits = earlier.commits returning gid, commits;
  if current_setting('synchronous_commit') <> 'on' then
    set local synchronous_commit = on;
  end if;
end $$;

create or replace function pg_catalog.pgxc_settle(secret text) returns bool
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  set local synchronous_commit = on;
  -- Only a commit that has written something waits for the replicas, which may lack the row.
  insert into pgxc_transaction as earlier values (${GID}, session_user, false)
    on conflict (gid) do update set commits = earlier.commits;
  return (select commits from pgxc_transaction where gid = ${GID});
end $$;

-- Returns a table, and all that are connected with it by foreign keys or inheritance (MovingTable).
create or replace function pg_catalog.pgxc_related(relation oid) returns setof json
language sql stable set search_path = pg_catalog, pg_temp set jit = off as $$
  with recursive links(a, b) as (
    select conrelid, confrelid from pg_constraint where contype = 'f'
    union all select inhrelid, inhparent from pg_inherits
  ), related(id) as (
    select relation union select case id when a then b else a end from related join links on id in (a, b)
  )
  ${MOVING_TABLES} $$;

-- Like pgxc_related(), but only with those that are connected directly.
create or replace function pg_catalog.pgxc_neighbors(scope oid[]) returns setof json ${SCOPED} as $$ begin return query
  with related(id) as (
    select distinct unnest(scope
      || array(select unnest(array[conrelid, confrelid]) from pg_constraint where oid = any (${CONSTRAINTS_IN_SCOPE}) and contype = 'f')
      || array(select unnest(array[inhrelid, inhparent]) from pg_inherits where inhrelid = any (scope) or inhparent = any (scope)))
  )
  ${MOVING_TABLES};
end $$;

-- Returns the distributed tables whose definitions this transaction may have changed (Defined).
create or replace function pg_catalog.pgxc_defined() returns setof json
language sql stable set search_path = pg_catalog, pg_temp as $$
  ${definedAmong(`array(select relation from pg_lock_status()
    where pid = pg_backend_pid() and mode in ('ShareRowExclusiveLock', 'AccessExclusiveLock'))`)} $$;
create or replace function pg_catalog.pgxc_defined(scope oid[]) returns setof json ${SCOPED}
as $$ begin return query ${definedAmong('scope')}; end $$;

-- The lock on the row makes transactions commit in the order of their versions.
grant select on pg_catalog.pgxc_map, pg_catalog.pgxc_last_move to public;
create or replace function pg_catalog.pgxc_next_map(relation oid) returns int8
language sql security definer set search_path = pg_catalog, pg_temp as $$
  update pgxc_map set version = version + 1
  where pg_has_role(session_user, (select relowner from pg_class where oid = relation), 'MEMBER') returning version $$;
create or replace function pg_catalog.pgxc_publish_moves(moved oid[]) returns int8
language sql security definer set search_path = pg_catalog, pg_temp as $$
  with next as (update pgxc_map set version = version + 1
    where exists (select from pgxc_class where pcrelid = any (moved) and age(xmin) <= 0) returning version)
  update pgxc_last_move set version = next.version, tables = moved from next returning next.version $$;

-- Coordinators execute these functions of Citus as ALTER TABLE (citus-functions.ts).
create or replace function pg_catalog.create_reference_table(table_name regclass) returns void
language plpgsql as $$ begin
  raise feature_not_supported using message = 'create_distributed_table and create_reference_table must be called alone',
    hint = 'Write SELECT and one call, or use ALTER TABLE with DISTRIBUTE BY.';
end $$;
create or replace function pg_catalog.create_distributed_table(table_name regclass, distribution_column text,
  distribution_type text = 'hash', colocate_with text = 'default', shard_count int = null) returns void
language sql as $$ select pg_catalog.create_reference_table(table_name) $$;
${DEFINITION_FUNCTIONS}${TOUCHED}${VIEW_RIGHTS}

${markAsBuiltIn(['pgxc_class', 'pgxc_group', 'pgxc_transaction', 'pgxc_barrier', 'pgxc_map', 'pgxc_last_move', 'pgxc_recovered_xacts', 'pgxc_exempt', GATE])}
notify ${CHANNEL};
`;

/** Creates pgxc_node, which lists coordinators and datanodes from the member's status file. */
export const SET_UP_NODES = `
set allow_system_table_mods = on;
create or replace view pg_catalog.pgxc_node as
  select node.*, false as nodeis_primary, false as nodeis_preferred
  from json_to_recordset(pgorbit.status_file() -> 'nodes')
    as node(node_name name, node_type "char", node_port int, node_host text);
reset allow_system_table_mods`;
