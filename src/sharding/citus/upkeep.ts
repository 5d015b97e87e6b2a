/** Registers nodes with Citus and tracks their failovers, in the agent of the gtm's primary. */
import type { Sql } from '../../engine/sql.ts';
import { allEnded } from '../../system/all-ended.ts';
import { preparedOn } from '../commit/recovery.ts';
import { within, type Primary, type Shards } from '../catalog/servers.ts';
import { asOwner, citusDatabases, register, registeredIn } from './membership.ts';
import { hasCitus, markSharedObjects, sharedObjectsIn } from './shared-objects.ts';

/** The prefix of Citus's prepared transactions. The number of the originating node follows. */
export const CITUS_GID = 'citus_';
const OF_GTM = `${CITUS_GID}0_`;
/** A normal commit rarely stays prepared for longer than this many seconds. */
const PATIENCE_S = 0.1;

export class CitusUpkeep {
  /** For each database OID, the nodes registered there; #followed has the addresses last set. */
  readonly #registered = new Map<number, string>();
  #followed = new Map<number, string>();
  /** The roles and databases that were last marked in all databases. */
  #marked = '';

  /** Sets up new databases and new datanodes. One database that fails does not stop the others. */
  async addNodes({ gtm, datanodes, listed }: Shards): Promise<void> {
    const wanted = listed.join();
    const errors: unknown[] = [];
    for (const { oid, name } of await citusDatabases(gtm.connect)) {
      if (this.#registered.get(oid) === wanted) continue;
      try {
        if (await register(name, gtm, datanodes, listed)) this.#registered.set(oid, wanted);
      } catch (error) {
        errors.push(error);
      }
      // A new node may have had a failover meanwhile.
      this.#followed = new Map();
    }
    if (errors.length > 0) throw errors[0];
    const shared = (await within(gtm.connect('postgres'), sharedObjectsIn)).join();
    if (shared === this.#marked || datanodes.length < listed.length) return;
    for (const { name } of await citusDatabases(gtm.connect))
      await markSharedObjects(
        name,
        gtm.connect,
        datanodes.map(({ connect }) => connect),
      );
    this.#marked = shared;
  }

  /**
   * Updates the primaries' addresses on all nodes, and finishes the transactions that are in doubt.
   * @returns true if there was nothing to do. Otherwise call again soon: Citus does not recover a
   * transaction until the transaction's session has noticed the failure.
   */
  async followPrimaries(shards: Shards): Promise<boolean> {
    const nodes = [shards.gtm, ...shards.datanodes];
    const wanted = JSON.stringify(nodes);
    const followed = this.#followed;
    const outdated = (await citusDatabases(shards.gtm.connect)).filter(
      ({ oid }) => followed.get(oid) !== wanted,
    );
    let inDoubt: number;
    try {
      await allEnded(
        outdated.map(async ({ oid, name }) => {
          await allEnded(
            nodes.map(({ connect }) => within(connect(name), (sql) => setAddresses(sql, nodes))),
          );
          followed.set(oid, wanted);
        }),
      );
    } finally {
      inDoubt = await finishTransactions(shards);
    }
    return outdated.length + inDoubt === 0;
  }

  /** Has Citus delete the records of finished transactions. The next rounds check everything again. */
  async tidyUp({ gtm, datanodes }: Shards): Promise<void> {
    this.#followed = new Map();
    this.#marked = '';
    for (const { oid, name } of await citusDatabases(gtm.connect)) {
      const isComplete = await within(
        gtm.connect(name),
        async (sql) => (await registeredIn(sql)).length > datanodes.length,
      );
      if (!isComplete) this.#registered.delete(oid);
      else for (const node of [gtm, ...datanodes]) await forget(node, name, node === gtm);
    }
  }
}

const MOVED = `
from unnest($1::text[], $2::text[], $3::int[]) as wanted(name, address, port)
where noderack = name and (nodename, nodeport) <> (address, port)`;

/**
 * Does what citus_update_node() does, on one node. That function waits for all writers of the node,
 * which may themselves wait for transactions in doubt, and it informs the other nodes only later.
 * Its locks are not needed here, because the former primary can no longer commit.
 */
async function setAddresses(sql: Sql, nodes: readonly Primary[]): Promise<void> {
  if (!(await hasCitus(sql))) return;
  const wanted = (['name', 'address', 'port'] as const).map((key) =>
    nodes.map((node) => node[key]),
  );
  // Check with a read first: unlike UPDATE, it is not blocked by a schema change or a shard move.
  const moved = await sql.query(
    `select from pg_catalog.pg_dist_node where exists (select ${MOVED})`,
    wanted,
  );
  if (moved.length === 0) return;
  await sql.query("begin; set local lock_timeout = '2s'");
  // Use temporary ports first: addresses must be unique, and a restore may have swapped them.
  await sql.query(`update pg_catalog.pg_dist_node set nodeport = -nodeid ${MOVED}`, wanted);
  await sql.query(
    `update pg_catalog.pg_dist_node set nodename = address, nodeport = port ${MOVED}`,
    wanted,
  );
  await sql.query('commit');
}

/** @returns the number of transactions that were in doubt */
async function finishTransactions({ gtm, datanodes }: Shards): Promise<number> {
  const nodes = [gtm, ...datanodes];
  const answers = await Promise.allSettled(
    nodes.map(({ connect }) => preparedOn(connect, CITUS_GID)),
  );
  // A node that is down must not keep the transactions on the others from being finished.
  const inDoubt = answers
    .flatMap((one) => (one.status === 'fulfilled' ? one.value : []))
    .filter(({ seconds }) => seconds > PATIENCE_S);
  const origins = inDoubt.every(({ gid }) => gid.startsWith(OF_GTM)) ? [gtm] : nodes;
  const databases = new Set(inDoubt.map(({ database }) => database));
  await allEnded([...databases].flatMap((name) => origins.map((node) => recover(node, name))));
  return inDoubt.length;
}

/** In a quorum group, only the current primary can commit this. */
const PROVE_PRIMARY = "select pg_catalog.pg_logical_emit_message(true, 'pgorbit', '')";
const LIMIT = { timeoutMs: 30_000 };

/**
 * Has a node finish the transactions that it has begun. It rolls back those whose commit it has not
 * recorded, so a former primary would damage the transactions of its successor. For this reason
 * Citus's own periodic recovery is switched off.
 *
 * Citus also deletes the records of transactions that it does not find. The session's transaction is
 * left open, so that this takes effect only if the caller commits it.
 */
async function runRecovery(sql: Sql): Promise<void> {
  await sql.query(
    `set synchronous_commit = on; set statement_timeout = ${LIMIT.timeoutMs}; ${PROVE_PRIMARY}`,
  );
  await sql.query('begin; select pg_catalog.recover_prepared_transactions()', [], LIMIT);
}

const recover = ({ connect }: Primary, database: string): Promise<void> =>
  asOwner(connect(database), runRecovery);

const COUNT_FORGOTTEN = `
with former as (delete from pg_catalog.pgxc_forgotten returning records)
insert into pg_catalog.pgxc_forgotten
select coalesce(sum(records), 0) + pg_stat_get_xact_tuples_deleted('pg_dist_transaction'::regclass) from former`;

/**
 * Deletes the records of finished transactions. A former primary may lack a transaction that is still
 * prepared on its successor, so all nodes that Citus asks have to be primaries, before and afterwards.
 */
function forget({ connect }: Primary, database: string, isGtm: boolean): Promise<void> {
  return asOwner(connect(database), async (sql) => {
    const areAllPrimaries = async (): Promise<boolean> =>
      (
        await sql.query(
          'select from pg_catalog.run_command_on_all_nodes($1) where not success',
          [PROVE_PRIMARY],
          LIMIT,
        )
      ).length === 0;
    const records = await sql.query('select from pg_catalog.pg_dist_transaction limit 1');
    if (records.length === 0 || !(await areAllPrimaries())) return;
    await runRecovery(sql);
    if (isGtm) await sql.query(COUNT_FORGOTTEN);
    if (await areAllPrimaries()) await sql.query('commit');
  });
}
