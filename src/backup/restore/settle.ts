/** Changes the parts of a restored database system that must differ from the original. */
import { ARCHIVE_SLOT } from '../../model/backups.ts';
import { inSession, type Sql, type SqlSession } from '../../engine/sql.ts';
import { setUpAccounts } from '../../engine/accounts.ts';
import { quoteIdent } from '../../engine/quote.ts';
import { dropUndoRoles } from '../../engine/undo/rights/clean-up.ts';
import type { PreparedData } from '../../model/restore.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { andEndRetention, inEachDatabase } from '../copy/cut-off.ts';

export type Settled = Pick<PreparedData, 'subscriptions' | 'unopened'>;

/**
 * Sets the passwords of pgorbit's accounts to those of the new cluster, and drops the roles of an undo
 * that was running. Disables subscriptions, because the publisher would mistake the copy for the
 * original subscriber.
 */
export async function settleCopy(
  connect: (database: string) => SqlSession,
  secrets: SecretsDocument,
): Promise<Settled> {
  return inSession(connect('postgres'), async (sql) => {
    await setUpAccounts(sql, secrets);
    await sql.query(`alter role ${quoteIdent(secrets.agent.user)} with superuser login`);
    // This is no reason for a restore to fail: the primary's agent tries again.
    await dropUndoRoles(sql, connect).catch(() => undefined);
    await forgetCitusAddresses(sql, connect);
    // ALTER SUBSCRIPTION would need a session in its database, which may refuse that.
    const rows = await sql.query<{ database: string; name: string }>(
      `with disabled as (update pg_subscription set subenabled = false${await andEndRetention(sql)} where subenabled returning subdbid, subname)
       select datname as database, subname as name from disabled join pg_database on oid = subdbid order by 1, 2`,
    );
    const own = rows.map(({ database, name }) => `${database}.${name}`);
    const others = await disablePglogical(sql, connect);
    return { ...others, subscriptions: [...own, ...others.subscriptions] };
  });
}

/** The owner of the schema could have put a view with its own code under this name. */
const HAS_PGLOGICAL = `select from pg_depend join pg_extension e on (refclassid, refobjid) = (e.tableoid, e.oid)
  where extname = 'pglogical' and deptype = 'e' and classid = 'pg_class'::regclass and objid = to_regclass('pglogical.subscription')`;

/** A provider sends nothing from before its slot's position, so the subscription would skip changes. */
async function disablePglogical(sql: Sql, connect: (database: string) => Sql): Promise<Settled> {
  const subscriptions: string[] = [];
  const unopened: string[] = [];
  await inEachDatabase({ connect }, async (session, database) => {
    // A database that can't be opened must not end the restore.
    const found = await session.query(HAS_PGLOGICAL).catch(() => void unopened.push(database));
    if (!found?.length) return;
    const rows = await session.query<{ name: string }>(
      'update pglogical.subscription set sub_enabled = false where sub_enabled returning sub_name as name',
    );
    subscriptions.push(...rows.map(({ name }) => `${database}.${name} (pglogical)`));
  });
  // A subscription that has received anything has a replication origin.
  const origins = await sql.query("select from pg_replication_origin where roname ^@ 'pgl_'");
  if (origins.length === 0 || unopened.length === 0) return { subscriptions };
  // pglogical starts no worker in a database that allows no connections.
  await sql.query('update pg_database set datallowconn = false where datname = any($1)', [
    unopened,
  ]);
  return { subscriptions, unopened };
}

export const describeUnopened = (unopened: readonly string[]): string =>
  `these databases can't be opened, and now allow no connections, because their subscriptions of pglogical would skip changes: ${unopened.join(', ')}; after their repair, run \`pgorbit set workers=held\` and ALTER DATABASE … ALLOW_CONNECTIONS true, and disable the subscriptions`;

/**
 * An address of the source may now be that of another node, on which Citus would drop a shard or roll
 * back transactions. The agent sets the new addresses (sharding/citus/upkeep.ts).
 */
export async function forgetCitusAddresses(
  sql: Sql,
  connect: (database: string) => Sql,
): Promise<void> {
  const databases = await sql.query<{ name: string }>(
    "select datname as name from pg_database where datallowconn and datconnlimit <> -2 and to_regrole('pgorbit_citus') is not null",
  );
  for (const { name } of databases)
    await inSession(connect(name), async (session) => {
      if ((await session.query("select from pg_extension where extname = 'citus'")).length > 0)
        await session.query('update pg_catalog.pg_dist_node set nodeport = -nodeid');
    });
}

/**
 * Drops the slots of the former data, whose consumers have received what is now abandoned. The
 * slot of each archiver keeps the beginning of the new timeline until it is archived.
 */
export async function resetSlots(
  sql: SqlSession,
  archiveSlots: readonly string[] = [],
): Promise<void> {
  try {
    await sql.query('select pg_drop_replication_slot(slot_name) from pg_replication_slots');
    for (const slot of new Set([ARCHIVE_SLOT, ...archiveSlots]))
      await sql.query('select pg_create_physical_replication_slot($1, true)', [slot]);
  } finally {
    await sql.close();
  }
}
