/**
 * Plans a change on the leading agent, and makes every check that can refuse it. Nothing is changed
 * here.
 */
import { refuseLosingKept } from '../../decide/cluster/restore.ts';
import { refuseBadSettings } from '../../engine/refused-settings.ts';
import { refuseLockouts } from '../../common/checks/lockout.ts';
import { trustFromStart } from '../../common/identity/own-root.ts';
import { lacking } from '../../contract/release.ts';
import { notesOn } from '../../manifest/notes.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { refuseDatanodeChanges } from '../host/distributed.ts';
import { refuseUnstartable, startNeeds } from '../host/start-needs.ts';
import { refuseUndrainable } from '../shards/drain.ts';
import { ofLeading } from '../site/leading.ts';
import { checkHosts, hostsToCheck } from './ask-hosts.ts';
import { checkBuilds } from './builds.ts';
import { serversOf, type ChangeNeeds } from './phases.ts';
import { requireChanges, type Wanted } from '../../common/change.ts';

/**
 * Checks that the agents, the servers and the hosts can carry out the change. Pins the major version
 * in `spec`, so that all hosts keep using it even if a newer one is installed later.
 */
export async function checkChange(
  agent: ChangeNeeds,
  before: ClusterSpec,
  { spec: after, changes }: Wanted,
  status: StatusDocument,
  willReindex: boolean,
): Promise<{ notes: string[]; warnings: string[] }> {
  if (changes.length === 0) return { notes: [], warnings: [] };
  requireChanges(status);
  refuseDatanodeChanges(agent.view, after);
  refuseLosingKept(status, after, (group) => agent.view.groups.get(group)?.record);
  const hosts = hostsToCheck(before, after, changes);
  const { answers, silent } = await checkHosts(agent, hosts, { before, after }, status);
  // If none of these hosts can be asked, the leading agent's PostgreSQL judges the settings.
  const { engine } = agent.members;
  if (answers.length === 0 && hosts.length > 0 && engine !== null) {
    await refuseBadSettings(engine, after);
    await refuseLockouts(engine, hosts, before, after);
  }
  const known = status.agents.filter(({ release }) => release !== null);
  if (lacking(known, 'strict-access').length === 0) trustFromStart(before, after, answers);
  const aboutBuilds = await checkBuilds({ agent, before, after, status, willReindex });
  await refuseUnstartable(before, after, () => ofLeading(agent, startNeeds));
  if (agent.view.cluster?.document.stopped === false)
    await refuseUndrainable(serversOf(agent, status), before, after);
  if (after.engine.bin === null) after.engine.version ??= answers[0]?.major ?? null;
  return {
    notes: [...new Set([...answers.flatMap(({ notes }) => notes), ...notesOn(after)])],
    warnings: [
      ...silent.map((host) => `host ${host} was not checked: its agent does not answer`),
      ...aboutBuilds,
    ],
  };
}
