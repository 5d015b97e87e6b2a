/**
 * Removes a host, or replaces its machine. The agents take a lost machine out of the cluster by
 * themselves; the command waits for that alone, because the cluster may have other faults, and then
 * replaces the authority. Running it again completes an interrupted command.
 */
import { knowsConsent, newChangeId, requireChanges } from '../../common/change.ts';
import { reasonOf } from '../../model/compat.ts';
import { membersOn } from '../../decide/cluster/hosts.ts';
import { lossesOf } from '../../decide/cluster/losses.ts';
import { answers, noMajorityOfAgents, pendingAfterLoss } from '../../decide/cluster/lost-hosts.ts';
import type { ClusterEdit, StatusDocument } from '../../model/api.ts';
import type { Change } from '../../model/change.ts';
import { hasCode, ifCode } from '../../system/errors.ts';
import { ASK_MS, record } from '../change/apply.ts';
import { editManifest } from '../change/change.ts';
import { withLock } from '../change/lock.ts';
import { type InForce, readInForce } from '../change/present.ts';
import { type Cluster, clusterName, withNamedCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline, type Invitation } from '../../common/control.ts';
import { readCluster, writeCluster } from '../../common/client/admin.ts';
import { waitFor } from '../observe/wait.ts';
import { consequencesOf } from '../plan/hosts.ts';
import { dismissHere } from './dismiss-here.ts';
import { invite, noteRemote } from './remote-hosts.ts';
import { forgetKeyHolders } from './rotate.ts';

type HostEdit = Extract<ClusterEdit, { kind: 'remove-host' | 'replace-host' }>;
type Wish<Kind> = Omit<Extract<HostEdit, { kind: Kind }>, 'kind'>;

/** Like `ChangeOptions.confirm`, and also tells the user of the other consequences. */
export type Confirm = (
  losses: readonly string[],
  consequences: readonly string[],
) => Promise<boolean>;

const FAILOVER_MS = 30_000;
const TIMEOUT_MS = 120_000;

/** Throws `unsafe` while the host has members, unless it is silent and `force` is set. */
export async function removeHost(
  control: Control,
  wish: Wish<'remove-host'>,
  confirm: Confirm,
): Promise<Change[]> {
  const edit = { kind: 'remove-host' as const, ...wish };
  const name = await clusterName(control);
  const present = await (wish.force === true
    ? readBeforeLosing(control, name, wish.name)
    : readInForce(control, name));
  if (wish.force === true && !answers(present.status, wish.name))
    return giveUp(control, name, edit, confirm);
  const options = {
    command: `host remove ${wish.name}`,
    keepAuthority: wish.keepCredentials === true,
    confirm: (losses: readonly string[]) => confirm(losses, consequencesOf(edit, present)),
  };
  return (await editManifest(control, options, edit, name)).changes;
}

/** Throws `unsafe` if the host answers. */
export async function replaceHost(
  control: Control,
  wish: Wish<'replace-host'>,
  ttlMs: number,
  confirm: Confirm,
): Promise<{ changes: Change[]; invitation: Invitation }> {
  const name = await clusterName(control);
  const changes = await giveUp(control, name, { kind: 'replace-host', ...wish }, confirm);
  // The token names the authority, so it is made last.
  const invitation = await withNamedCluster(control, name, (cluster) =>
    invite(control, cluster, wish.name, ttlMs),
  );
  return { changes, invitation };
}

/** Without a leading agent, the hosts that are left are too few to give one up. */
const readBeforeLosing = (control: Control, cluster: string, host: string): Promise<InForce> =>
  readInForce(control, cluster).catch((error: unknown) => {
    const isMinority = hasCode(error, 'agent-unreachable') && reasonOf(error) === 'no-leader';
    throw isMinority ? noMajorityOfAgents(host) : error;
  });

async function giveUp(
  control: Control,
  name: string,
  edit: HostEdit,
  confirm: Confirm,
): Promise<Change[]> {
  const host = edit.name;
  const command = `host ${edit.kind === 'remove-host' ? `remove ${host} --force` : `replace ${host}`}`;
  control.progress.step('check');
  const { changes, kept } = await withNamedCluster(control, name, async (cluster) => {
    const made = await withLock(control.home, name, command, () =>
      declareLost(control, cluster, { edit, command: `pgorbit ${command}` }, confirm),
    );
    const { credentials } = await awaitDeparture(control, cluster, edit);
    await noteRemote(control, cluster, (await cluster.document()).spec);
    return { changes: made, kept: credentials };
  });
  await dismissHere(control, name, host);
  if (kept?.hosts.includes(host) !== true) return changes;
  if (edit.keepCredentials !== true && kept.authority)
    await forgetKeyHolders(control, name, [host]);
  if (edit.keepCredentials === true || kept.passwords)
    control.progress.warn(
      `the old machine of ${host} still knows valid credentials: run \`pgorbit rotate credentials\` when your applications are ready for new ones`,
    );
  return changes;
}

/** Has the edit checked and confirmed, and hands it to the agents. */
async function declareLost(
  control: Control,
  cluster: Cluster,
  request: { edit: HostEdit; command: string },
  confirm: Confirm,
): Promise<Change[]> {
  const { home, progress, signal } = control;
  const { edit } = request;
  const host = edit.name;
  await awaitFailover(control, cluster, await readBeforeLosing(control, cluster.name, host), host);
  const present = await readInForce(control, cluster.name);
  const { document, status, hosts, revision } = present;
  requireChanges(status);
  const isGone =
    !Object.hasOwn(document.spec.hosts, host) && !status.agents.some((one) => one.host === host);
  let changes: Change[] = [];
  let { manifest: text, spec } = document;
  const { source = null, baseDir = control.cwd } = present.applied ?? {};
  if (!(edit.kind === 'remove-host' && isGone && hosts?.departed?.includes(host) === true)) {
    const asked = { ...request, baseDir, revision };
    const options = { signal, timeoutMs: ASK_MS };
    const plan = await cluster.call('POST /v1/change', { ...asked, dryRun: true }, options);
    changes = plan.changes;
    progress.done();
    if (changes.length > 0) progress.report({ kind: 'changes', changes });
    const losses = lossesOf(document.spec, plan.spec, edit);
    for (const loss of losses) progress.warn(loss);
    const yes = await confirm(losses, consequencesOf(edit, present));
    progress.step('apply');
    progress.background = 'Nothing is undone; run the same command again to continue.';
    ({ manifest: text, spec } = await cluster.call(
      'POST /v1/change',
      { ...asked, ...(yes && knowsConsent(status) && { yes }), id: newChangeId() },
      options,
    ));
  }
  await record(
    control,
    { text, spec, shown: 'the manifest', edited: true, source, baseDir },
    text,
    spec,
  );
  // `up` must not start or create an agent for the host, if that was on this machine.
  const file = await readCluster(home, cluster.name);
  if (file?.agents.some((agent) => agent.host === host))
    await writeCluster(home, { ...file, agents: file.agents.filter((one) => one.host !== host) });
  return changes;
}

/** Gives an automatic failover away from the host its time. The agents refuse if it does not come. */
async function awaitFailover(
  control: Control,
  cluster: Cluster,
  { document: { spec }, status }: InForce,
  host: string,
): Promise<void> {
  const pending = (now: StatusDocument): string[] => pendingAfterLoss(now, spec, host);
  if (pending(status).length === 0) return;
  const deadline = new Deadline({ ...control, timeoutMs: undefined }, FAILOVER_MS);
  await waitFor(control, cluster, deadline, 'for the failover', pending).catch(
    ifCode(undefined, 'timed-out'),
  );
}

/** Waits until the agents have forgotten the machine. */
async function awaitDeparture(
  control: Control,
  cluster: Cluster,
  { kind, name: host }: HostEdit,
): Promise<StatusDocument> {
  const { progress, signal } = control;
  progress.step(`take the votes of ${host} and its members`);
  const deadline = new Deadline(control, TIMEOUT_MS);
  const { spec } = await cluster.document();
  await waitFor(control, cluster, deadline, `for host ${host} to leave`, async (status) => {
    const { agents } = await cluster.call('GET /v1/hosts', {}, { signal });
    const voting = status.groups.filter(({ members }) =>
      members.some((member) => member.host === host && member.voter),
    );
    if (voting.length > 0) return voting.map(({ name, reason }) => `group ${name}: ${reason}`);
    const members = kind === 'remove-host' ? membersOn(spec, status, host) : [];
    if (members.length > 0) return members.map((member) => `${member} is being removed`);
    return agents.some((agent) => agent.host === host) ? [`${host} has not left the agents`] : [];
  });
  progress.done();
  return cluster.status();
}
