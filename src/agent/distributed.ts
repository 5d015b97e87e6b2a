/** What agents do on the servers of a sharded cluster. */
import { datanodeChanges, gtmsOf } from '../decide/cluster/shards.ts';
import { remoteTlsOf, serverTls } from '../engine/server-tls.ts';
import { isAway, SqlSession } from '../engine/sql.ts';
import type { ClusterDocument } from '../model/api.ts';
import { listDatanodes } from '../sharding/membership.ts';
import type { Connect } from '../sharding/servers.ts';
import { PgorbitError } from '../system/errors.ts';
import type { ClusterView } from './documents.ts';

export interface Distributed {
  view: ClusterView;
  host: string;
  /** The cluster's certificate authorities, PEM. */
  ca: string;
}

/** Calls `work` for each sharded cluster whose gtm has its primary on this host. */
export async function lookAfterShards(
  agent: Distributed,
  work: (gtm: Connect, datanodes: readonly Connect[]) => Promise<unknown>,
): Promise<void> {
  const { cluster, secrets, groups } = agent.view;
  if (cluster === null || secrets === null || cluster.document.stopped) return;
  for (const { name, sharding } of gtmsOf(cluster.document.spec)) {
    const record = groups.get(name)?.record;
    if (record?.members[record.primary ?? '']?.host !== agent.host) continue;
    const created = sharding.datanodes.filter(
      (one) => groups.get(one)?.record.systemIdentifier != null,
    );
    await work(
      primaryOf(agent, name),
      created.map((one) => primaryOf(agent, one)),
    );
  }
}

/**
 * Tells each gtm which datanodes it is about to gain or lose, before `wanted` is put in force.
 * @returns the document to put in force, which names the datanodes that are to be deleted
 * @throws `unsafe` if a table uses such a datanode, `locked`, `state-conflict`, `operation-failed`
 */
export async function announceDatanodes(
  agent: Distributed,
  wanted: ClusterDocument,
): Promise<ClusterDocument> {
  const { cluster, groups, site } = agent.view;
  const { leaving: _, ...document } = wanted;
  if (cluster === null) return document;
  const { spec } = cluster.document;
  const leaving = Object.values(cluster.document.leaving ?? {}).filter(({ name }) =>
    groups.has(name),
  );
  const reused = leaving.find(({ name }) => Object.hasOwn(wanted.spec.groups, name));
  if (reused !== undefined)
    throw new PgorbitError(
      'state-conflict',
      `the former datanode ${reused.name} is still being deleted`,
      {
        hint: 'choose another name, or start the agents of its hosts and try again',
      },
    );
  for (const { gtm, removed } of datanodeChanges(spec, wanted.spec)) {
    if (site !== null)
      throw new PgorbitError(
        'unsafe',
        'the datanodes of a cluster with two sites cannot be changed',
        {
          hint: 'run `pgorbit site detach` first',
        },
      );
    await listDatanodes(primaryOf(agent, gtm.name), gtm.sharding.datanodes, removed).catch(
      (cause: unknown) => {
        if (!isAway(cause)) throw cause;
        throw new PgorbitError(
          'operation-failed',
          `datanodes can be changed only while group ${gtm.name} runs`,
          {
            hint: 'start the cluster with its former manifest, and try again',
            cause,
          },
        );
      },
    );
    leaving.push(
      ...removed
        .filter((name) => !Object.hasOwn(wanted.spec.groups, name))
        .map((name) => spec.groups[name]!),
    );
  }
  return leaving.length === 0
    ? document
    : { ...document, leaving: Object.fromEntries(leaving.map((group) => [group.name, group])) };
}

/** Takes back announceDatanodes() for a document that has certainly not been put in force. */
export async function recallDatanodes(
  agent: Distributed,
  refused: ClusterDocument,
  inForce: ClusterDocument,
): Promise<void> {
  for (const { gtm } of datanodeChanges(refused.spec, inForce.spec))
    await listDatanodes(primaryOf(agent, gtm.name), gtm.sharding.datanodes, []);
}

function primaryOf({ view, ca }: Distributed, group: string): Connect {
  return (database) => {
    const record = view.groups.get(group)?.record;
    const member = record?.members[record.primary ?? ''];
    if (member === undefined)
      throw new PgorbitError('operation-failed', `group ${group} has no primary`, {
        hint: 'see `pgorbit status`',
      });
    return new SqlSession({
      host: member.address,
      port: member.port,
      ...view.secrets!.agent,
      database,
      remoteTls: remoteTlsOf(
        serverTls(view.cluster?.document.spec.groups[group]?.settings ?? {}),
        ca,
      ),
    });
  };
}
