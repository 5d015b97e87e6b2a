/** Puts a cluster document in force, on the leading agent. */
import { SECRETS_KEY, SITE_KEY, SPEC_KEY } from '../../consensus/store.ts';
import { compareSpecs } from '../../decide/cluster/compare.ts';
import { editCluster, settledSpec } from '../../decide/cluster/edit.ts';
import { datanodeChanges } from '../../decide/cluster/shards.ts';
import { findEngine } from '../../engine/find.ts';
import { refuseBadSettings } from '../../engine/refused-settings.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Agent } from '../agent.ts';
import type { Calls } from './calls.ts';
import { announceDatanodes, recallDatanodes } from '../host/distributed.ts';
import { choosePorts, findPort } from '../host/ports.ts';
import { refuseUnstartable, startNeeds } from '../host/start-needs.ts';
import { refuseIfLocked } from '../leading/change-lock.ts';
import { ofLeading } from '../site/leading.ts';
import { currentStatus } from '../status/current-status.ts';

export async function apply(
  agent: Agent,
  request: Calls['POST /v1/apply']['request'],
): Promise<{ revision: number }> {
  const { view, store, config } = agent;
  if (request.document.id !== config.clusterId) {
    throw new PgorbitError(
      'other-cluster',
      `this is cluster ${config.cluster} with the id ${config.clusterId}; the manifest was made for ${request.document.id}`,
    );
  }
  refuseLostPrimary(agent, request.document);
  if (view.cluster !== null)
    await refuseUnstartable(view.cluster.document.spec, request.document.spec, () =>
      ofLeading(agent, startNeeds),
    );
  if (request.secrets !== undefined && view.secrets === null) {
    const written = await store.compareAndSet(SECRETS_KEY, 0, request.secrets);
    // If another `up` has written its secrets first, the cluster keeps those.
    if (!written.ok && written.current === null)
      throw new PgorbitError('state-conflict', 'the secrets could not be written');
  }
  if (request.authority !== undefined) await agent.enrolment.keepAuthority(request.authority);
  // Write this before the manifest: the groups of a standby site are copied from the other site,
  // never initialized.
  if (request.site !== undefined && view.site === null && view.cluster === null)
    await store.compareAndSet(SITE_KEY, 0, request.site);
  const conflict = new PgorbitError(
    'state-conflict',
    'the manifest was changed by someone else at the same time',
    { hint: 'look at the difference (`pgorbit up --dry-run`) and try again' },
  );
  if (request.revision !== (view.cluster?.revision ?? 0)) throw conflict;
  const shards = { view, host: config.host, ca: agent.credentials.identity.ca };
  const document = await announceDatanodes(shards, request.document);
  const result = await store.compareAndSet(SPEC_KEY, request.revision, document);
  if (!result.ok) {
    if (view.cluster !== null) await recallDatanodes(shards, document, view.cluster.document);
    throw conflict;
  }
  agent.decider.soon();
  return { revision: result.revision };
}

function refuseLostPrimary(agent: Agent, document: ClusterDocument): void {
  const { spec = document.spec, leaving = {} } = agent.view.cluster?.document ?? {};
  const removed = new Set(datanodeChanges(spec, document.spec).flatMap((change) => change.removed));
  for (const { record } of agent.view.groups.values()) {
    if (removed.has(record.group) || Object.hasOwn(leaving, record.group)) continue;
    const members = document.spec.groups[record.group]?.members;
    const holder = record.primary ?? record.promotion?.candidate;
    if (holder !== null && holder !== undefined && members?.[holder] === undefined) {
      throw new PgorbitError(
        'remove-primary',
        `${holder} is the primary of group ${record.group}: it can't be removed`,
        { hint: 'pgorbit switchover, then remove it' },
      );
    }
  }
}

/**
 * `POST /v1/edit`: edits the manifest in force, for scripts and consoles that have no copy of it.
 * Checks on other machines, such as for free space, are left to the agents that carry out the
 * change.
 */
export async function editInForce(
  agent: Agent,
  edit: Calls['POST /v1/edit']['request'],
  caller: string,
): Promise<Calls['POST /v1/edit']['answer']> {
  const { cluster, lock } = agent.view;
  refuseIfLocked(lock, null);
  if (cluster === null)
    throw new PgorbitError('operation-failed', 'the cluster is not set up yet', {
      hint: 'run `pgorbit up` to finish it',
    });
  const { document, revision } = cluster;
  const status = await currentStatus(agent);
  const current = { text: document.manifest, spec: document.spec, status };
  const { text, ...edited } = editCluster(edit, current);
  if (text === document.manifest) return { ...edited, revision };
  const spec = settledSpec(document, text);
  compareSpecs(document.spec, spec, status);
  if (edit.kind === 'set') await refuseBadSettings(await findEngine(spec.engine, agent.home), spec);
  await choosePorts(spec, async (host, wish) =>
    host === agent.config.host
      ? findPort(wish)
      : (await agent.clientOf(host).call('POST /v1/port', wish, { onBehalfOf: caller })).port,
  );
  const applied = await apply(agent, { revision, document: { ...document, manifest: text, spec } });
  return { ...edited, ...applied };
}
