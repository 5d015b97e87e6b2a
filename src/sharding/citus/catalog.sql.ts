/** Postgres-XC's catalogs as views of Citus's, and the functions that coordinators call on the gtm. */
import { markAsBuiltIn } from '../catalog/catalog.sql.ts';
import { READING_FUNCTIONS } from '../catalog/definitions.sql.ts';
import { GATE, SET_UP_GATE } from '../commit/gate.ts';

/** For each database of each node. Requires a superuser. */
export const SET_UP_CITUS_NODE = `
set local allow_system_table_mods = on;${SET_UP_GATE}${markAsBuiltIn([GATE])}`;

/**
 * Creates these objects in a database that has Citus installed. Requires a superuser. Citus does
 * not use pg_dist_node.noderack, so pgorbit stores the name of the node's group there.
 */
export const SET_UP_CITUS_CATALOG = `${SET_UP_CITUS_NODE}

create or replace view pg_catalog.pgxc_class as
  select logicalrelid::oid as pcrelid,
    case when partmethod = 'h' then 'H' when repmodel = 't' then 'R' else 'N' end::"char" as pclocatortype,
    coalesce(substring(partkey from ':varattno ([0-9]+)')::int2, '0') as pcattnum, pcnodes, pcshards
  from pg_dist_partition join (
    select logicalrelid, array_agg(distinct noderack::name) as pcnodes,
      jsonb_agg(jsonb_build_object('from', shardminvalue::int8, 'node', noderack) order by shardminvalue::int8)
        filter (where partmethod = 'h') as pcshards
    from pg_dist_partition join pg_dist_shard using (logicalrelid)
    join pg_dist_placement using (shardid) join pg_dist_node using (groupid)
    where groupid <> 0 group by logicalrelid) as shards using (logicalrelid);

-- An outdated map of the rows does no harm with Citus, so its version never changes.
create or replace view pg_catalog.pgxc_map as select 0::int8 as version;

-- How many rows have been deleted from pg_dist_transaction (hold.ts).
create unlogged table if not exists pg_catalog.pgxc_forgotten (records int8);
grant select on pg_catalog.pgxc_class, pg_catalog.pgxc_map, pg_catalog.pgxc_forgotten to public;
${markAsBuiltIn(['pgxc_class', 'pgxc_map', 'pgxc_forgotten'])}

create or replace function pg_catalog.pgxc_distribute(relation regclass, method "char", key name) returns void
language plpgsql set search_path = pg_catalog, pg_temp as $$
declare
  -- undistribute_table() gives the table a new OID.
  qualified text = relation;
  hasRows bool;
  old record;
begin
  select pclocatortype, attname into old from pgxc_class
    left join pg_attribute on attrelid = pcrelid and attnum = pcattnum where pcrelid = relation;
  if (old.pclocatortype, old.attname) is not distinct from (method, key) then
    return;
  end if;
  -- alter_distributed_table() would drop foreign keys. undistribute_table() reports an error instead.
  if old.pclocatortype = 'H' and method = 'H'
    and not exists (select from pg_constraint where contype = 'f' and relation in (conrelid, confrelid)) then
    perform alter_distributed_table(relation, key);
    return;
  elsif old.pclocatortype is not null then
    perform undistribute_table(relation);
  end if;
  execute format('select exists (select from %s)', qualified) into hasRows;
  if method = 'R' then
    perform create_reference_table(qualified);
  else
    perform create_distributed_table(qualified, key, colocate_with => case method when 'H' then 'default' else 'none' end);
  end if;
  if hasRows and not exists (select from pg_constraint where confrelid = qualified::regclass) then
    perform truncate_local_data_after_distributing_table(qualified);
  end if;
end $$;

-- A commit in two phases keeps a lock on this table from before its first PREPARE TRANSACTION until
-- after its last COMMIT PREPARED (LogTransactionRecord() in Citus's transaction_recovery.c).
create or replace function pg_catalog.pgxc_hold_commits() returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp as $$
begin
  if session_user <> 'pgorbit_monitor' and not (select rolsuper from pg_roles where rolname = session_user) then
    raise insufficient_privilege using message = 'only coordinators can hold commits back';
  end if;
  lock pg_dist_transaction in share mode;
end $$;

-- If a node committed asynchronously, it could lose its part, or values of sequences, while the others keep theirs.
create or replace function pg_catalog.pgxc_use_two_phases() returns void language plpgsql as $$
begin
  if pg_catalog.current_setting('transaction_read_only')::pg_catalog.bool then
    return;
  end if;
  if pg_catalog.current_setting('synchronous_commit') operator(pg_catalog.=) any ('{off,local,remote_write}') then
    set local citus.propagate_set_commands = local;
    set local synchronous_commit = on;
    set local citus.propagate_set_commands to default;
  end if;
  delete from information_schema.pgxc_two_phases;
end $$;
${READING_FUNCTIONS}`;

/**
 * An empty table whose shard is on the gtm. Any write to such a shard makes Citus commit in two
 * phases, even if no row changes (ExecuteLocalTaskListExtended() in its local_executor.c). It is in
 * information_schema, which pg_dump omits, as Citus cannot copy pg_catalog's tables to other nodes.
 */
export const SET_UP_TWO_PHASES = `
create unlogged table information_schema.pgxc_two_phases ();
grant delete on information_schema.pgxc_two_phases to public;
select pg_catalog.citus_add_local_table_to_metadata('information_schema.pgxc_two_phases')`;
