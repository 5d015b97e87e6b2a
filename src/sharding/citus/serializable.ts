/**
 * Keeps a serializable transaction to the tables of one node, as commit/serializable.ts does for the
 * default engine. Citus chooses the nodes, also within functions, so only their locks tell which it has used.
 */
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import { secondNode } from '../commit/serializable.ts';
import { relay } from '../execute/answers.ts';
import { GTM, onAll } from '../nodes.ts';
import type { Context } from '../session/context.ts';
import { query } from '../../wire/frontend.ts';
import type { Gate } from './gate.ts';

/**
 * Lists the locks of a session's processes on tables that store rows. Predicate locks outlast a rollback to
 * a savepoint, and those of earlier transactions have the same pid. Citus hides shards in pg_class, and its
 * functions that recognize them would wait for these very locks.
 */
const locksOf = (globalPid: string): string => `
with locks as (
  select * from pg_locks
  where pid in (select process_id from get_all_active_transactions() where global_pid = ${globalPid})),
tables as (
  select pid, coalesce(indrelid, relation) as id, array_agg(distinct mode) as modes
  from locks left join pg_index on indexrelid = relation
  where virtualtransaction in (select virtualxid from locks) and relation >= ${FIRST_USER_OID} group by 1, 2)
select pid, to_json(modes), exists (
  select from pg_dist_shard join pg_dist_partition using (logicalrelid)
  where shardid = substring(it.name from '_([0-9]{1,18})"?$')::int8 and repmodel = 't'
    and (pg_identify_object('pg_class'::regclass, logicalrelid, 0)).schema = it.schema)
from tables, pg_identify_object('pg_class'::regclass, id, 0) as it
where it.type in ('table', 'materialized view') and id not in (select logicalrelid from pg_dist_partition)
  and it.schema !~ '^(pg_.*|information_schema|pgorbit|columnar_internal)$'`;

/** The locks of one process on one table or shard. */
export interface TableLocks {
  node: string;
  pid: string;
  modes: readonly string[];
  isReplicated: boolean;
}

const READS = /^(?:SIRead|AccessShare|RowShare)Lock$/;

/**
 * Returns the node of each process that has used rows. A node takes two processes for two transactions.
 * What DDL reads does not count.
 * @param truncates whether the transaction has executed TRUNCATE, whose lock is that of DDL
 */
export function nodesThatCount(locks: readonly TableLocks[], truncates: boolean): string[] {
  const counts = ({ node, modes, isReplicated }: TableLocks): boolean => {
    if (modes.includes('RowExclusiveLock')) return true;
    if (truncates && modes.includes('AccessExclusiveLock')) return true;
    if (isReplicated) return false;
    // LOCK TABLE leaves the shards alone, but on the gtm its locks look like those of DDL.
    return (
      (node === GTM && modes.includes('SIReadLock')) || modes.every((mode) => READS.test(mode))
    );
  };
  const used = new Map(locks.filter(counts).map(({ node, pid }) => [`${node} ${pid}`, node]));
  return [...used.values()];
}

/**
 * To be called before the commit.
 * @throws ClientError 0A000
 */
export async function refuseSecondNode(
  { transaction, database, write }: Context,
  gate: Gate,
  truncates: boolean,
): Promise<void> {
  const { backend: gtm } = await transaction.on(GTM);
  // A deferred trigger on the gtm can use any table.
  await relay(gtm, (hear) => gtm.exchange(query('set constraints all immediate'), hear), write);
  const [[globalPid] = []] = await gtm.run('select pg_catalog.citus_backend_gpid()');
  const finding = [...database.tables.datanodes, GTM].map(async (node) =>
    (await gate.ask(node, locksOf(globalPid!))).map(([pid, modes, isReplicated]): TableLocks => ({
      node,
      pid: pid!,
      modes: JSON.parse(modes!) as string[],
      isReplicated: isReplicated === 't',
    })),
  );
  const locks = await transaction.connections.interrupts.during(onAll(finding));
  const [first, second] = nodesThatCount(locks.flat(), truncates);
  if (second !== undefined) throw secondNode(first!, second);
}
