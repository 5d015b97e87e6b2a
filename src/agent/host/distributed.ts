/**
 * The agents' work in a sharded cluster: finishing distributed transactions, maintaining Citus, and
 * updating the list of datanodes on the gtm, the group that has the definitions of all tables.
 */
import { datanodeChanges, gtmsOf, type Gtm } from '../../decide/cluster/shards.ts';
import { remoteTlsOf } from '../../engine/server-tls.ts';
import { isAway, SqlSession } from '../../engine/sql.ts';
import type { ClusterDocument } from '../../model/api.ts';
import {
  listDatanodes,
  logAllSequences,
  requireUnused,
  type Connect,
  type Primary,
  unregister,
  CitusUpkeep,
  finishTransactions,
  forgetOutcomes,
} from '../../sharding/index.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ClusterView } from '../documents.ts';
import type { ClusterSpec, ShardingSettings } from '../../model/spec.ts';
import { allEnded } from '../../system/all-ended.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Bell, Lifecycle } from '../../system/lifecycle.ts';
import { LateLogins } from '../../wire/late-logins.ts';

export interface Distributed {
  view: ClusterView;
  host: string;
  /** The cluster's certificate authorities, as PEM. */
  ca: string;
}

/** A failure to set up Citus is reported once it has happened this many times in a row. */
const FAILURES = 5;
/** How often it looks for unlogged sequences once it has found none left. */
const SEQUENCES_MS = 300_000;

/**
 * Starts the periodic tasks for the sharded clusters whose gtm has its primary on this host.
 * @param changed rings when the cluster's documents change
 */
export function lookAfterShards(...parts: Parameters<typeof startTasks>): void {
  const [life, changed, , agent] = parts;
  life.run('waiting for a gtm', async (signal) => {
    while (!signal.aborted) {
      const { cluster } = agent().view;
      if (cluster !== null && gtmsOf(cluster.document.spec).length > 0) return startTasks(...parts);
      await changed.wait(Infinity, signal);
    }
  });
}

function startTasks(
  life: Lifecycle,
  changed: Bell,
  tell: (event: EventDraft) => void,
  agent: () => Distributed,
): void {
  const each = (engine: ShardingSettings['engine'], work: (gtm: Gtm) => Promise<unknown>) => () =>
    allEnded(
      gtmsHere(agent())
        .filter(({ sharding }) => sharding.engine === engine)
        .map(work),
    );

  const byDefault = (
    work: (gtm: Connect, datanodes: Connect[]) => Promise<unknown>,
    needsAll = false,
  ) =>
    each('postgres', async ({ name, sharding }) => {
      const created = sharding.datanodes.filter(
        (one) => agent().view.groups.get(one)?.record.systemIdentifier != null,
      );
      // A restored datanode that has not started yet may have prepared transactions.
      if (needsAll && created.length < sharding.datanodes.length) return;
      await work(
        primaryOf(agent(), name),
        created.map((one) => primaryOf(agent(), one)),
      );
    });
  life.every(2_000, 'finishing distributed transactions', byDefault(finishTransactions));
  life.every(60_000, 'forgetting distributed transactions', byDefault(forgetOutcomes, true));

  const sequencesDue = new Map<string, number>();
  const logSequences = async (name: string): Promise<void> => {
    const primary = writablePrimary(agent(), name, life.signal);
    if (primary === null || performance.now() < (sequencesDue.get(name) ?? 0)) return;
    await logAllSequences(primary.connect);
    sequencesDue.set(name, performance.now() + SEQUENCES_MS);
  };
  // With Citus, the datanodes draw values too.
  const drawing = ({ name, usesCitus, sharding }: Gtm): string[] =>
    usesCitus ? [name, ...sharding.datanodes] : [name];
  life.every(5_000, 'making sequences logged', () =>
    allEnded(gtmsHere(agent()).flatMap(drawing).map(logSequences)),
  );

  const upkeeps = new Map<string, CitusUpkeep>();
  const withCitus = (work: keyof CitusUpkeep) =>
    each('citus', async ({ name, sharding: { datanodes: listed } }) => {
      if (!upkeeps.has(name)) upkeeps.set(name, new CitusUpkeep());
      const datanodes = listed.flatMap((one) => writablePrimary(agent(), one, life.signal) ?? []);
      const gtm = writablePrimary(agent(), name, life.signal);
      return gtm && upkeeps.get(name)![work]({ gtm, datanodes, listed });
    });
  let unsettled = 0;
  const follow = async (): Promise<void> => {
    unsettled += 1;
    try {
      if (!(await withCitus('followPrimaries')()).includes(false)) unsettled = 0;
    } finally {
      // Clients may be waiting, so the next rounds follow sooner than usual.
      if (unsettled > 0) {
        await changed.wait(Math.min(50 * unsettled, 2_000), life.signal);
        changed.ring();
      }
    }
  };
  life.every(2_000, 'telling Citus where the primaries are', follow, changed);
  life.every(60_000, "forgetting Citus's transactions", withCitus('tidyUp'));
  let failures = 0;
  life.every(2_000, 'setting up Citus', async () => {
    try {
      await withCitus('addNodes')();
      failures = 0;
    } catch (error) {
      const message = `Citus could not be set up: ${(error as Error).message}`;
      if ((failures += 1) === FAILURES) tell({ level: 'error', kind: 'citus-failed', message });
      throw error;
    }
  });
}

function gtmsHere({ view: { cluster, secrets, groups }, host }: Distributed): Gtm[] {
  if (cluster === null || secrets === null || cluster.document.stopped) return [];
  return gtmsOf(cluster.document.spec).filter(({ name }) => {
    const record = groups.get(name)?.record;
    return record?.members[record.primary ?? '']?.host === host;
  });
}

/** @param stopping closes the sessions when it aborts, because their statements can take long */
function writablePrimary(agent: Distributed, name: string, stopping: AbortSignal): Primary | null {
  const record = agent.view.groups.get(name)?.record;
  const member = record?.members[record.primary ?? ''];
  if (member?.goal.kind !== 'primary' || record!.promotion !== null) return null;
  const connect: Connect = (database) => {
    stopping.throwIfAborted();
    const sql = primaryOf(agent, name)(database);
    const close = (): Promise<void> => {
      stopping.removeEventListener('abort', close);
      return sql.close();
    };
    stopping.addEventListener('abort', close);
    return { query: sql.query.bind(sql), close };
  };
  return { name, term: record!.term, address: member.address, port: member.port, connect };
}

/** Throws `state-conflict` or `unsafe` if the datanodes can't become those of `wanted` now. */
export function refuseDatanodeChanges(
  { cluster, groups, site }: ClusterView,
  wanted: ClusterSpec,
): void {
  if (cluster === null) return;
  const { spec, leaving = {} } = cluster.document;
  const reused = Object.keys(leaving).find(
    (name) => groups.has(name) && Object.hasOwn(wanted.groups, name),
  );
  if (reused !== undefined)
    throw new PgorbitError(
      'state-conflict',
      `the former datanode ${reused} is still being deleted`,
      {
        hint: 'choose another name, or start the agents of its hosts and try again',
      },
    );
  if (site !== null && datanodeChanges(spec, wanted).length > 0)
    throw new PgorbitError(
      'unsafe',
      'the datanodes of a cluster with two sites cannot be changed',
      {
        hint: 'run `pgorbit site detach` first',
      },
    );
}

/**
 * Tells each gtm which datanodes it is about to gain or lose, before `wanted` is put in force.
 * @returns the document to put in force, which names the datanodes that are to be deleted
 * @throws `unsafe` if a table uses a removed datanode; `locked`, `state-conflict`,
 * `operation-failed`
 */
export async function announceDatanodes(
  agent: Distributed,
  wanted: ClusterDocument,
): Promise<ClusterDocument> {
  const { cluster, groups } = agent.view;
  const { leaving: _, ...document } = wanted;
  if (cluster === null) return document;
  const { spec } = cluster.document;
  const leaving = Object.values(cluster.document.leaving ?? {}).filter(({ name }) =>
    groups.has(name),
  );
  refuseDatanodeChanges(agent.view, wanted.spec);
  for (const { gtm, removed } of datanodeChanges(spec, wanted.spec)) {
    await listDatanodes(
      primaryOf(agent, gtm.name),
      gtm.sharding.datanodes,
      removed,
      gtm.usesCitus ? unregister : requireUnused,
    ).catch((cause: unknown) => {
      if (!isAway(cause)) throw cause;
      throw new PgorbitError(
        'operation-failed',
        `datanodes can be changed only while group ${gtm.name} runs`,
        {
          hint: 'start the cluster with its former manifest, and try again',
          cause,
        },
      );
    });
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

/** Undoes announceDatanodes() for a document that has certainly not been put in force. */
export async function recallDatanodes(
  agent: Distributed,
  refused: ClusterDocument,
  inForce: ClusterDocument,
): Promise<void> {
  for (const { gtm } of datanodeChanges(refused.spec, inForce.spec))
    await listDatanodes(primaryOf(agent, gtm.name), gtm.sharding.datanodes, [], requireUnused);
}

/** For each primary, as long as its record stays the same. */
const lateLogins = new WeakMap<object, LateLogins>();

export function primaryOf({ view, ca }: Omit<Distributed, 'host'>, group: string) {
  return (database: string): SqlSession => {
    const record = view.groups.get(group)?.record;
    const member = record?.members[record.primary ?? ''];
    if (member === undefined)
      throw new PgorbitError('operation-failed', `group ${group} has no primary`, {
        hint: 'see `pgorbit status`',
      });
    if (!lateLogins.has(member)) lateLogins.set(member, new LateLogins());
    return new SqlSession({
      lateLogins: lateLogins.get(member),
      host: member.address,
      port: member.port,
      ...view.secrets!.agent,
      database,
      remoteTls: remoteTlsOf(view.cluster?.document.spec.groups[group], ca),
    });
  };
}
