/**
 * The command line's part in a change, for `up` and for every command that edits the manifest. The
 * leading agent plans, checks and carries out the change (agent/change). A command
 *
 * 1. asks for the plan and shows it,
 * 2. starts the agents of this machine that do not run (`prepare.ts`),
 * 3. hands the change over and updates this machine's files (`apply.ts`),
 * 4. shows the progress (`follow.ts`). The change does not depend on this.
 */
import { knowsChanges, requireChanges } from '../../common/change.ts';
import { asNewCluster, scheduleWarnings, zoneWarnings } from '../../decide/cluster/compare.ts';
import { lossesOf, refuseLosses } from '../../decide/cluster/losses.ts';
import { datanodeNotes, removesDatanodes } from '../../decide/cluster/shards.ts';
import type { ClusterEdit, StatusDocument } from '../../model/api.ts';
import type { ChangeProgress } from '../../model/change.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { Cluster, clusterName, withNamedCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline, Interrupted } from '../../common/control.ts';
import { awaitHosts, noteRemote } from '../hosts/remote-hosts.ts';
import { forgetKeyHolders } from '../hosts/rotate.ts';
import { readApplied, sha256 } from '../../common/client/admin.ts';
import { forgetAgents } from '../machine/agents.ts';
import { ownAddresses } from '../machine/machine.ts';
import { declaresAny } from '../../model/declared.ts';
import { readPasswordFiles } from './password-files.ts';
import type { NewBackup, NewDatabase } from '../../model/requests.ts';
import { requireRelease } from '../../contract/release.ts';
import { isUnheard, pendingRestarts } from '../../decide/cluster/health.ts';
import { previewOf } from './preview.ts';
import { shownChange } from '../../manifest/change.ts';
import { previewDeclared } from './statements.ts';
import { waitHealthy } from '../observe/wait.ts';
import { type Plan, planChange } from '../plan/change.ts';
import { consequencesOf } from '../plan/hosts.ts';
import { withOthersMajor } from '../sites/found-site.ts';
import {
  type ApplyOptions,
  ASK_MS,
  type ChangeOptions,
  handOver,
  type Outcome,
  record,
} from './apply.ts';
import { awaitPrimaries } from './await-primaries.ts';
import { Follower } from '../observe/follow.ts';
import { withLock } from './lock.ts';
import { isInForce, inForce, type Manifest } from './manifest.ts';
import { checkHere, prepareHere } from './prepare.ts';
import { type Present, readInForce, readPresent, refuseForeign, specInForce } from './present.ts';
import { connectionWarnings } from '../../manifest/connections.ts';
import { accessWarnings } from '../../manifest/access.ts';
import type { ChangePlan, ChangeRequest } from '../../common/api/calls/change.ts';
import { isGroupKey } from '../../model/spec.ts';

/** Enough for every operation except the copying of a large database. */
const DEFAULT_TIMEOUT_MS = 300_000;

/** A change that has passed all checks. */
interface Checked {
  plan: Plan;
  request: ChangeRequest;
}

/** Changes the cluster to match `manifest`, and returns when every member is healthy. */
export async function applyManifest(
  control: Control,
  given: Manifest,
  options: ApplyOptions,
): Promise<Outcome> {
  const { cluster } = given.spec;
  const check = async (): Promise<Checked> => {
    const present = await readPresent(control, cluster);
    const { document, status } = present;
    const isKept = document !== null && !knowsChanges(status!) && isInForce(given.text, document);
    const manifest = inForce(isKept ? { ...given, copy: true } : given, document);
    const spec =
      specInForce(present) === null ? await withOthersMajor(control, manifest.spec) : manifest.spec;
    const plan = await planHere(control, present, { ...manifest, spec }, options);
    const request = {
      ...requestOf(options),
      ...(await declaring(control, plan, options)),
      ...(given.copy !== true && { manifest: manifest.text, spec: plan.manifest.spec }),
      ...(given.copy !== true && document !== null && { revision: present.revision! }),
    };
    const mayCancel = status?.change?.phase === 'drain';
    const asked =
      document === null || (plan.changes.length === 0 && !mayCancel)
        ? null
        : await askForPlan(control, status!, request);
    await show(control, plan, asked, options);
    for (const { op, kind, name } of plan.changes)
      if (op === '-' && kind === 'host')
        for (const text of consequencesOf({ kind: 'remove-host', name }, present))
          control.progress.warn(text);
    for (const { host } of document?.stopped === true ? (present.file?.remote ?? []) : [])
      if (isUnheard(status!, host))
        control.progress.warn(
          `the agent of ${host} is not running: run \`pgorbit up\` on that machine, too`,
        );
    const isOutdated =
      document !== null &&
      present.applied?.sha256 === sha256(manifest.text) &&
      !isInForce(manifest.text, document);
    if (isOutdated && !mayCancel && plan.changes.length > 0)
      control.progress.warn(
        `the cluster was changed after ${manifest.shown} had been applied; this undoes those changes, whereas \`pgorbit up\` without a file name keeps them`,
      );
    const isEditOfOutdated =
      document !== null &&
      manifest.copy !== true &&
      present.applied?.source === manifest.source &&
      ![manifest.text, document.manifest].map(sha256).includes(present.applied.sha256);
    if (isEditOfOutdated && !mayCancel && plan.changes.length > 0)
      control.progress.warn(
        `the cluster was changed after ${manifest.shown} had been applied; this undoes those changes, unless you have also made them in the file`,
      );
    return confirmed(control, { plan, request }, options);
  };
  control.progress.step('check');
  if (options.seed?.clusterId === undefined) await refuseForeign(control.home, cluster);
  if (options.dryRun !== true) return change(control, cluster, check, options);
  const { plan, request } = await check();
  return {
    ...(await dryRun(control, plan)),
    declared: await previewDeclared(control, plan, request.passwords),
  };
}

/** Warns of what the change gives up, and adds the user's yes to the request. Throws `unsafe`. */
async function confirmed(
  { progress }: Control,
  { plan, request }: Checked,
  options: ChangeOptions,
): Promise<Checked> {
  const losses = lossesOf(plan.before, plan.manifest.spec, request.edit);
  for (const loss of losses) progress.warn(loss);
  if (options.dryRun === true) return { plan, request };
  const yes = (await options.confirm?.(losses)) ?? false;
  if (!yes) refuseLosses(losses);
  return { plan, request: { ...request, yes } };
}

const dryRun = async (control: Control, plan: Plan): Promise<Outcome> => ({
  added: [],
  removed: [],
  restarts: [],
  changes: plan.changes.map(shownChange),
  status: null,
  preview: await previewOf(control, plan),
});

/** Data that are restored or adopted stay as they are until an `up`. */
async function declaring(
  { progress }: Control,
  { before, manifest: { spec } }: Plan,
  { seed }: ApplyOptions,
): Promise<Pick<ChangeRequest, 'passwords' | 'declare'>> {
  if (!declaresAny(spec)) return {};
  // A password file that was lost with the old machine must not prevent a restore.
  const passwords = await readPasswordFiles(progress, seed === undefined ? before : spec, spec);
  return { passwords, declare: seed === undefined };
}

/**
 * Has the agents edit the manifest in force, and returns when every member is healthy. Throws
 * `operation-failed` while no manifest is in force, and `agent-unreachable`.
 * @param cluster the cluster to edit; default: the one selected in `control`
 */
export async function editManifest(
  control: Control,
  options: ChangeOptions,
  edit: ClusterEdit | { database: NewDatabase } | { backup: NewBackup },
  cluster?: string,
): Promise<Outcome> {
  const name = cluster ?? (await clusterName(control));
  const check = async (): Promise<Checked> => {
    const { plan, request, asked } = await planEdit(control, name, options, edit);
    await show(control, plan, asked, options);
    return confirmed(control, { plan, request }, options);
  };
  control.progress.step('check');
  await refuseForeign(control.home, name);
  if (options.dryRun === true) return dryRun(control, (await check()).plan);
  return change(control, name, check, options);
}

/** Has the agents plan and check an edit. Changes nothing, and throws like editManifest(). */
export async function planEdit(
  control: Control,
  name: string,
  options: ChangeOptions,
  edit: ClusterEdit | { database: NewDatabase } | { backup: NewBackup },
): Promise<Checked & { asked: ChangePlan }> {
  const present = await readInForce(control, name);
  const { source = null, baseDir = control.cwd } = present.applied ?? {};
  const wish = 'kind' in edit ? { edit } : edit;
  const request = { ...requestOf(options), ...wish, baseDir, revision: present.revision };
  if ('database' in wish) requireRelease(present.status.agents, 'declared-roles', '`add database`');
  if ('zone' in edit && edit.zone !== undefined)
    requireRelease(present.status.agents, 'zones', '`--zone`');
  // Without the feature, these keys would be taken for settings of PostgreSQL.
  const key = 'settings' in edit ? Object.keys(edit.settings).find(isGroupKey) : undefined;
  if (key !== undefined)
    requireRelease(
      present.status.agents.filter(({ release }) => release !== null),
      key === 'workers' ? 'held-workers' : 'memory-and-logs',
      `\`${key}\``,
    );
  const asked = await askForPlan(control, present.status, request);
  const { manifest: text, spec } = asked;
  const manifest = { text, spec, shown: 'the manifest', edited: true as const, source, baseDir };
  return { plan: await planHere(control, present, manifest, options), request, asked };
}

const requestOf = ({ command, restart = true, willReindex }: ChangeOptions): ChangeRequest => ({
  command: `pgorbit ${command}`,
  restart,
  ...(willReindex === true && { willReindex }),
});

async function planHere(
  { env }: Control,
  present: Present,
  manifest: Manifest,
  { invited = [] }: ChangeOptions,
): Promise<Plan> {
  const addresses = Object.values(manifest.spec.hosts).map((host) => host.address);
  return planChange({ present, manifest, invited, isOwn: await ownAddresses(addresses, env) });
}

async function askForPlan(
  control: Control,
  status: StatusDocument,
  request: ChangeRequest,
): Promise<ChangePlan> {
  requireChanges(status);
  const options = { signal: control.signal, timeoutMs: ASK_MS };
  return withNamedCluster(control, status.cluster, (cluster) =>
    cluster.call('POST /v1/change', { ...request, dryRun: true }, options),
  );
}

/** Makes the checks that no agent can make, and shows what will be changed. */
async function show(
  control: Control,
  plan: Plan,
  asked: ChangePlan | null,
  options: ApplyOptions,
): Promise<void> {
  const { progress } = control;
  const notes = [...(await checkHere(control, plan, options)), ...(asked?.notes ?? [])];
  if (plan.before !== null) notes.push(...datanodeNotes(plan.before, plan.manifest.spec));
  for (const note of new Set(notes)) progress.note(note);
  const spec = plan.before === null ? asNewCluster(plan.manifest.spec) : plan.manifest.spec;
  for (const warning of [
    ...zoneWarnings(spec),
    ...scheduleWarnings(spec),
    ...accessWarnings(spec),
    ...connectionWarnings(spec),
  ])
    progress.warn(warning);
  if (options.dryRun === true) for (const warning of asked?.warnings ?? []) progress.warn(warning);
  if (asked !== null && asked.restarts.length > 0)
    progress.warn(
      `${asked.restarts.join(', ')} ${
        options.restart === false
          ? 'takes effect at the next restart'
          : 'needs a restart, one member at a time: replicas first, unless a limit such as max_connections is lowered; clients of each are cut off for a moment'
      }`,
    );
  const owed = plan.present.status?.groups.flatMap(pendingRestarts).flatMap((one) => one.settings);
  if (options.restart !== false && owed?.length)
    progress.warn(
      `members are restarted for ${[...new Set(owed)].join(', ')}, as an earlier change needs; --no-restart leaves that for later`,
    );
  progress.done();
  if (plan.changes.length > 0) progress.report({ kind: 'changes', changes: plan.changes });
}

async function change(
  control: Control,
  name: string,
  check: () => Promise<Checked>,
  options: ApplyOptions,
): Promise<Outcome> {
  const { home, progress, signal } = control;
  const locked = <T>(work: () => Promise<T>): Promise<T> =>
    withLock(home, name, options.command, work);
  const again = options.command === 'adopt' ? 'pgorbit adopt URI' : 'pgorbit up';
  let cluster: Cluster | undefined;
  try {
    const begun = await locked(async () => {
      const { plan, request } = await check();
      if (signal.aborted) throw new Interrupted();
      progress.background = `Nothing is undone; run \`${again}\` again to continue.`;
      await prepareHere(control, plan, options);
      cluster = await Cluster.open(control, name);
      // Only now may the agents have a majority, and tell that the cluster is stopped.
      await awaitPrimaries(control, cluster);
      const deadline = new Deadline(control, options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
      progress.step('apply');
      const accepted = await handOver(control, cluster, plan.manifest, request, options);
      progress.background = `The agents complete the change: \`pgorbit status\` shows how far they are, and \`${again}\` waits for them again.`;
      const drains = plan.before !== null && removesDatanodes(plan.before, accepted.spec);
      await record(
        control,
        plan.manifest,
        accepted.manifest,
        drains ? plan.before! : accepted.spec,
      );
      for (const warning of accepted.warnings) progress.warn(warning);
      if (options.invited !== undefined || options.waits === false) return { accepted, rest: null };
      const follower =
        accepted.id === null ? null : followerOf(control, cluster, accepted.id, deadline);
      // The lock is given up for a change that may take long, so that it can be corrected.
      if (plan.remote.every((host) => cluster!.hosts.includes(host)) && !options.takeOver)
        await follower?.until(({ stuck, phase }) => stuck || phase === 'drain');
      return { accepted, rest: { plan, deadline, follower } };
    });
    const { added, removed, restarts, changes, manifest: text } = begun.accepted;
    const effects = { added, removed, restarts, changes };
    const open = cluster!;
    if (begun.rest === null) return { ...effects, status: await open.status() };
    const { plan, deadline, follower } = begun.rest;
    if (options.awaitHosts === true) await awaitHosts(control, open, plan.remote, deadline);
    await options.takeOver?.repositories(open, deadline);
    const ended = (await follower?.until()) ?? null;
    if (ended === null) progress.step('wait until every member is healthy');
    await locked(() => tidyUp(control, open, { ...plan.manifest, text }, ended)).catch(
      (error: unknown) => {
        // The command that holds the lock does the same when it ends.
        if (!hasCode(error, 'locked')) throw error;
      },
    );
    for (const warning of ended?.warnings ?? []) progress.warn(warning);
    if (ended?.error) throw PgorbitError.fromReport(ended.error);
    const status = await waitHealthy(control, open, (await open.document()).spec, deadline);
    progress.done();
    for (const { host, state } of status.agents)
      if (state === 'unreachable') progress.warn(`the agent of ${host} does not answer`);
    // The key of the authority is on this machine anyway.
    const elsewhere = (ended?.keyHolders ?? []).filter((host) =>
      plan.present.file?.remote.some((agent) => agent.host === host),
    );
    if (elsewhere.length > 0 && options.keepAuthority !== true)
      await forgetKeyHolders(control, name, elsewhere);
    return { ...effects, status };
  } finally {
    cluster?.close();
  }
}

const followerOf = (
  control: Control,
  cluster: Cluster,
  id: string,
  deadline: Deadline,
): Follower<ChangeProgress> =>
  new Follower<ChangeProgress>(control, cluster, {
    id,
    deadline,
    what: `for cluster ${cluster.name} to be healthy`,
    look: async () =>
      (await cluster.call('GET /v1/change', { id }, { signal: control.signal })).change!,
    isLong: ({ phase }) => phase === 'drain',
    needsHealth: true,
  });

/** Brings this machine's files up to date when the change has ended. */
async function tidyUp(
  control: Control,
  cluster: Cluster,
  manifest: Manifest,
  ended: ChangeProgress | null,
): Promise<void> {
  const { spec, manifest: text } = await cluster.document();
  const hasFailed = ended !== null && ended.error !== null;
  // A change that has failed while it moved rows has left the former manifest in force.
  if ((await readApplied(control.home, cluster.name))?.sha256 === sha256(manifest.text))
    await record(control, manifest, hasFailed ? text : manifest.text, spec);
  if (hasFailed) return;
  // The next change may still need the agent of a host that it removes.
  if (ended !== null && (await cluster.status()).change === undefined)
    await forgetAgents(control, cluster.name, spec);
  await noteRemote(control, cluster, spec);
}
