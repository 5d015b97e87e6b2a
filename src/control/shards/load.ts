/** Measures how many rows each datanode has, and how busy it is. */
import type { StatusDocument } from '../../model/api.ts';
import { databasesOf, within, type Connect } from '../../sharding/index.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { reachShards } from '../../common/client/shards.ts';

interface Load {
  /** PostgreSQL's estimate, for the tables of all databases. */
  rows: number;
  /** The size of all databases. */
  bytes: number;
  /** The number of client sessions. `active` counts those that are in a transaction. */
  sessions: number;
  active: number;
  /** The rate of transactions that write, measured by the transaction IDs assigned. */
  writesPerSecond: number;
}

/** `error` says why a datanode has no figures. */
export type DatanodeLoad = { name: string; error?: string } & Partial<Load>;

const SAMPLE_MS = 250;
const CONNECT_MS = 3_000;
const ACTIVITY = `
select count(*)::int as sessions, count(xact_start)::int as active,
  pg_snapshot_xmax(pg_current_snapshot())::text::float8 as xid, extract(epoch from now())::float8 as at
from pg_catalog.pg_stat_activity where backend_type = 'client backend' and usename !~ '^pgorbit_'`;
/** After a failover, n_live_tup counts only the changes since then, until the table is analyzed. */
const CONTENTS = `
select pg_database_size(current_database())::float8 as bytes, coalesce(sum(
  case when analyze_count + autoanalyze_count > 0 then n_live_tup else greatest(n_live_tup, reltuples::int8) end), 0)::float8 as rows
from pg_catalog.pg_stat_user_tables join pg_catalog.pg_class on oid = relid where relkind = 'r'`;

export async function measureDatanodes(
  control: Control,
  cluster: Cluster,
  { groups }: StatusDocument,
): Promise<DatanodeLoad[]> {
  const names = groups.flatMap(({ sharding }) => sharding?.datanodes ?? []);
  if (names.length === 0) return [];
  const servers = reachShards(control, cluster, CONNECT_MS);
  return Promise.all(
    names.map(async (name) => {
      try {
        return { name, ...(await measure((await servers).primary(name))) };
      } catch (error) {
        return { name, error: (error as Error).message };
      }
    }),
  );
}

function measure(datanode: Connect): Promise<Load> {
  return within(datanode('postgres'), async (sql) => {
    const look = async () =>
      (await sql.query<Record<'sessions' | 'active' | 'xid' | 'at', number>>(ACTIVITY))[0]!;
    const first = await look();
    const total = { rows: 0, bytes: 0 };
    for (const database of await databasesOf(datanode)) {
      const [found] = await within(datanode(database), async (one) => {
        // By default, Citus hides its shard tables, which contain the rows, from catalog queries.
        await one.query("set citus.show_shards_for_app_name_prefixes = '*'");
        return one.query<typeof total>(CONTENTS);
      });
      total.rows += found!.rows;
      total.bytes += found!.bytes;
    }
    await sleep(SAMPLE_MS);
    const { sessions, active, xid, at } = await look();
    return {
      ...total,
      sessions,
      active,
      writesPerSecond: Math.round((xid - first.xid) / (at - first.at)),
    };
  });
}
