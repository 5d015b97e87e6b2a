/**
 * `POST /v1/edit`: edits the manifest in force, for scripts and consoles that have no copy of it.
 * Checks on other machines, such as for free space, are left to the agents that carry out the
 * change.
 */
import { compareSpecs } from '../decide/cluster/compare.ts';
import { editCluster, settledSpec } from '../decide/cluster/edit.ts';
import type { Calls } from '../model/api.ts';
import { findEngine } from '../engine/find.ts';
import { refuseBadSettings } from '../engine/refused-settings.ts';
import { PgorbitError } from '../system/errors.ts';
import type { Agent } from './agent.ts';
import { refuseIfLocked } from './change-lock.ts';
import { currentStatus } from './current-status.ts';
import { choosePorts, findPort } from './ports.ts';

type Edit = Calls['POST /v1/edit'];

/**
 * @param caller who asked for the edit
 * @param apply puts the new document in force by compare-and-set
 */
export async function editInForce(
  agent: Agent,
  edit: Edit['request'],
  caller: string,
  apply: (request: Calls['POST /v1/apply']['request']) => Promise<{ revision: number }>,
): Promise<Edit['answer']> {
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
  const applied = await apply({ revision, document: { ...document, manifest: text, spec } });
  return { ...edited, ...applied };
}
