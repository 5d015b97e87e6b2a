/** Connects commands to the servers and coordinators of a sharded cluster. */
import { SqlSession } from '../../engine/sql.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { Connect } from '../../sharding/servers.ts';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../observe/access.ts';
import type { ClusterState } from '../cluster.ts';
import type { Control } from '../control.ts';
import { coordinatorOf, type Place } from '../observe/uri.ts';

const CONNECT_MS = 15_000;

/** Rows that move from some datanodes to others. */
export interface Move {
  database: string;
  table: string;
  /** With Citus, the id of the shard to move. Co-located shards move with it. */
  shard?: string;
  from: string[];
  to: string[];
}

export interface ShardServers {
  /** Throws `operation-failed` if the group has no running primary. */
  primary(group: string): Connect;
  coordinator(gtm: string): Connect;
}

export async function reachShards(
  control: Control,
  cluster: ClusterState,
  connectTimeoutMs = CONNECT_MS,
): Promise<ShardServers> {
  const { groups } = await cluster.status();
  const { agent } = await fetchLogins(control, cluster);
  const groupOf = (name: string): GroupStatus => groups.find((one) => one.name === name)!;
  const connectTo =
    ({ address, port }: Place): Connect =>
    (database) =>
      new SqlSession({ host: address, port, ...agent, database, connectTimeoutMs });
  return {
    primary(name) {
      const { members, primary } = groupOf(name);
      const member = members.find((one) => one.name === primary && one.pid !== null);
      if (member !== undefined) return connectTo(member);
      throw new PgorbitError(
        'operation-failed',
        `group ${name} is needed, but has no running primary`,
        {
          hint: '`pgorbit status` says why; repeat the command when the group runs',
        },
      );
    },
    coordinator: (gtm) => connectTo(coordinatorOf(groupOf(gtm))!),
  };
}
