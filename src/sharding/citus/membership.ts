/**
 * Makes the groups of a sharded cluster the nodes of Citus: the gtm becomes its coordinator, and the
 * datanodes become its workers. Citus keeps a separate list of nodes in each database.
 */
import { SHORT_LOCK_WAITS } from '../../engine/lock-waits.ts';
import type { Sql } from '../../engine/sql.ts';
import { UNHINDERED } from '../../wire/own-settings.ts';
import { CHANNEL } from '../catalog/definitions.sql.ts';
import { holdDefinitions, refuseUsed, tablesOf } from '../catalog/membership.ts';
import { areListed, confirmLocks, within, type Connect, type Primary } from '../catalog/servers.ts';
import { SET_UP_CITUS_CATALOG, SET_UP_TWO_PHASES } from './catalog.sql.ts';
import { hasCitus, markSharedObjects } from './shared-objects.ts';

/**
 * The superuser that owns the extension, in whose name Citus does its own work on other nodes. It
 * has no password, and can log in only with the nodes' certificate (engine/node-certificate.ts).
 */
const OWNER = 'pgorbit_citus';
/** Adding a node copies all definitions to it. */
const SLOW = { timeoutMs: 3_600_000 };

/** These override ALTER DATABASE SET, by which a database owner could hijack Citus's sessions. */
const OWNER_SETTINGS = [...UNHINDERED, 'synchronous_commit=on'];

const INSTALL = `
do $$ begin
  if to_regrole('${OWNER}') is null then
    create role ${OWNER} superuser login;
    ${OWNER_SETTINGS.map((setting) => `alter role ${OWNER} set ${setting};`).join('\n')}
  end if;
end $$;
set local role ${OWNER};
create extension if not exists citus`;

/** Runs `work` as OWNER, so that Citus can reach the other nodes, and closes the session. */
export const asOwner = <T>(session: Sql, work: (sql: Sql) => Promise<T>): Promise<T> =>
  within(session, async (sql) => {
    // Citus has an event trigger of its own.
    await sql.query(`set role ${OWNER}; set citus.enable_ddl_propagation = on;
      select set_config(name, 'on', false) from pg_settings where name = 'event_triggers'`);
    return work(sql);
  });

/**
 * Returns the databases that are to have Citus. `postgres` comes first, because adding a node there
 * creates the other databases on it. Templates are left out: Citus keeps a session in each of its
 * databases, which would keep CREATE DATABASE from copying them.
 */
export const citusDatabases = (gtm: Connect): Promise<{ oid: number; name: string }[]> =>
  within(gtm('postgres'), (sql) =>
    sql.query(`select oid, datname::text as name from pg_catalog.pg_database
      where datallowconn and not datistemplate and datconnlimit <> -2 order by datname <> 'postgres', oid`),
  );

/** Returns the names of the groups that are nodes of Citus in the session's database. */
export async function registeredIn(sql: Sql): Promise<string[]> {
  if (!(await hasCitus(sql))) return [];
  const rows = await sql.query<{ noderack: string }>(
    'select noderack from pg_catalog.pg_dist_node',
  );
  return rows.map(({ noderack }) => noderack);
}

/**
 * Installs Citus in a database, and adds the nodes that it does not know yet.
 * @param listed the names of all datanodes, including those that have no primary at present
 * @returns whether Citus now knows all of them
 */
export async function register(
  database: string,
  gtm: Primary,
  datanodes: readonly Primary[],
  listed: readonly string[],
): Promise<boolean> {
  const known = await within(gtm.connect(database), async (sql) => {
    await sql.query(`${INSTALL}; ${SHORT_LOCK_WAITS}; ${SET_UP_CITUS_CATALOG}`, [], SLOW);
    return new Set(await registeredIn(sql));
  });
  // Clients can change definitions as soon as Citus knows the nodes. A new datanode gets what is marked.
  const present = datanodes.filter(({ name }) => known.size === 0 || known.has(name));
  await markSharedObjects(
    database,
    gtm.connect,
    present.map(({ connect }) => connect),
  );
  for (const node of [gtm, ...datanodes].filter(({ name }) => !known.has(name)))
    await within(gtm.connect('postgres'), async (list) => {
      // Skip if the list has changed, or a datanode that is being removed could be added again.
      if (!areListed(listed, await holdDefinitions(list))) return;
      await within(node.connect(database), (sql) => sql.query(INSTALL, [], SLOW));
      await asOwner(gtm.connect(database), async (sql) => {
        await sql.query('begin');
        await addNode(sql, node, node === gtm);
        await confirmLocks(list);
        await confirmLocks(sql);
        await sql.query('commit', [], SLOW);
      });
      known.add(node.name);
    });
  return listed.every((name) => known.has(name));
}

async function addNode(sql: Sql, { name, address, port }: Primary, isGtm: boolean): Promise<void> {
  const call = (routine: string): Promise<unknown> =>
    sql.query(`select pg_catalog.${routine}($1, $2)`, [address, port], SLOW);
  await call(isGtm ? 'citus_set_coordinator_host' : 'citus_add_inactive_node');
  await sql.query(
    'update pg_catalog.pg_dist_node set noderack = $3, shouldhaveshards = groupid <> 0 where (nodename, nodeport) = ($1, $2)',
    [address, port, name],
  );
  await (isGtm ? sql.query(SET_UP_TWO_PHASES, [], SLOW) : call('citus_activate_node'));
}

/** Removes datanodes from a database's list. Citus refuses one that has the only copy of a shard. */
export async function unregister(
  gtm: Connect,
  database: string,
  names: readonly string[],
): Promise<void> {
  const tables = await tablesOf(gtm, database, hasCitus);
  refuseUsed(
    tables.filter(({ isReplicated }) => !isReplicated),
    names,
  );
  await asOwner(gtm(database), async (sql) => {
    for (const name of (await registeredIn(sql)).filter((one) => names.includes(one)))
      await sql.query(
        'select pg_catalog.citus_remove_node(nodename, nodeport) from pg_catalog.pg_dist_node where noderack = $1',
        [name],
        { timeoutMs: 30_000 },
      );
    await sql.query(`notify ${CHANNEL}`);
  });
}
