/** Accepts a request for a change, from whichever call it comes. */
import { hash } from 'node:crypto';
import { changeDocument } from '../../consensus/change.ts';
import { CHANGE_KEY } from '../../consensus/store.ts';
import { departureOf } from '../../decide/cluster/lost-hosts.ts';
import { lossesOf, refuseLosses } from '../../decide/cluster/losses.ts';
import { removesDatanodes } from '../../decide/cluster/shards.ts';
import { startJob } from '../../jobs/start.ts';
import type { ClusterDocument, ClusterEdit, StatusDocument } from '../../model/api.ts';
import type {
  Accepted,
  ChangeDocument,
  ChangeWork,
  Edited,
  PendingChange,
} from '../../model/change.ts';
import { refuseIfLost } from '../../model/lock-out.ts';
import { PgorbitError } from '../../system/errors.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import { currentStatus } from '../status/current-status.ts';
import { settlePorts } from './ask-hosts.ts';
import { declaresAny, withFiles } from '../../model/declared.ts';
import { storePasswords } from '../declared/passwords.ts';
import { refuseObstacles } from '../declared/survey.ts';
import { NO_CHANGE, requestsIn, withPending } from './document.ts';
import {
  knowsConsent,
  newChangeId,
  requireChanges,
  wantedBy,
  type Wanted,
} from '../../common/change.ts';
import { conflict, digestOf, found, isSameManifest, setStopped } from './in-force.ts';
import { checkChange } from './plan.ts';
import { requestFor, resetFor, tasksFor } from './tasks.ts';
import type { ChangePlan, ChangeRequest, Founding } from '../../common/api/calls/change.ts';
import type { ChangeRunner } from './runner.ts';
import type { ChangeNeeds } from './phases.ts';
import { begunBy, type CallContext } from '../rpc/server.ts';
import { admit } from '../../decide/operation/admit.ts';
import { LOCK_ID } from '../../decide/operation/running.ts';
import { runningOf } from '../operations/running.ts';

type Leader = ChangeNeeds & { changes: ChangeRunner };

/** In characters. A shorter one is parsed sooner than a job starts. */
const LONG_MANIFEST = 4_096;

/** How the calls differ. */
interface Manner {
  command: string;
  context: CallContext;
  /** The new value of `stopped`; null keeps it. */
  stopped: boolean | null;
  /** The caller holds the lock, and itself drains datanodes and ends the agents of removed hosts. */
  byCaller: boolean;
}

/** `POST /v1/change`. Answers when the manifest is in force, or when rows begin to move. */
export const requestChange = (
  agent: Leader,
  request: ChangeRequest,
  context: CallContext,
): Promise<ChangePlan> =>
  begin(agent, request, {
    command: request.command ?? 'POST /v1/change',
    context,
    stopped: false,
    byCaller: false,
  });

/** `POST /v1/edit`: a change that restarts nothing, and leaves a stopped cluster stopped. */
export async function requestEdit(
  agent: Leader,
  edit: ClusterEdit,
  context: CallContext,
): Promise<Edited & { revision: number; id: string }> {
  const manner = { command: 'POST /v1/edit', context, stopped: null, byCaller: false };
  const wanted = { edit, restart: false, id: newChangeId() };
  const { id, added, removed, restarts, revision } = await begin(agent, wanted, manner).catch(
    (cause: unknown) => {
      // A caller would repeat the request after such an error, and add a second member.
      if (
        !isSilence(cause) ||
        !requestsIn(agent.changes.document).some((one) => one.id === wanted.id)
      )
        throw cause;
      throw new PgorbitError('operation-failed', 'the edit was accepted, but is not in force yet', {
        hint: 'the next leading agent completes it: see `pgorbit status`',
        cause,
      });
    },
  );
  return { added, removed, restarts, revision, id: id! };
}

/**
 * `POST /v1/apply`, by which `down` stops the cluster, and by which a caller that directs a
 * change itself stores its manifest. Stopping and starting never wait for a change.
 */
export async function requestApply(
  agent: Leader,
  { revision, document, ...founding }: Founding & { revision: number; document: ClusterDocument },
  context: CallContext,
): Promise<{ revision: number }> {
  const { view, config } = agent;
  const { id, manifest, spec, stopped } = document;
  if (id !== config.clusterId)
    throw new PgorbitError(
      'other-cluster',
      `this is cluster ${config.cluster} with the id ${config.clusterId}; the manifest was made for ${id}`,
    );
  if (revision === view.cluster?.revision && isSameManifest(view.cluster.document, document))
    await setStopped(agent, stopped);
  else {
    const request = { manifest, spec, revision, founding, restart: false };
    await begin(agent, request, { command: 'POST /v1/apply', context, stopped, byCaller: true });
  }
  return { revision: view.cluster!.revision };
}

function begin(agent: Leader, request: ChangeRequest, manner: Manner): Promise<ChangePlan> {
  const { changes: runner, view } = agent;
  return runner.inTurn(async () => {
    const obstacle = view.obstacle();
    if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
    refuseIfLost(view.lockOut);
    await runner.applyPending();
    // A caller that has lost the answer repeats its request with the same id.
    const known = requestsIn(runner.document).find(({ id }) => id === request.id);
    if (known !== undefined && known.digest !== digestOfRequest(request))
      throw new PgorbitError('usage', `the id ${known.id} belongs to another change`, {
        hint: 'give each change an id of its own, or none',
      });
    if (known !== undefined) return answerFor(agent, known);
    // A host that is only late with its report must not pass for a lost one.
    if (request.edit?.kind === 'remove-host' || request.edit?.kind === 'replace-host')
      await agent.decider.awaitNews();
    const status = await currentStatus(agent);
    const { revision = 0, document = null } = view.cluster ?? {};
    let seen = request.revision ?? revision;
    while (runner.restated.has(seen)) seen = runner.restated.get(seen)!;
    if (seen !== revision) throw conflict();
    const wanted = await readWanted(agent, request, document, status);
    if (view.isPaused) return duringPause(agent, request, manner, wanted);

    const draining = runner.document.pending;
    const isSilent =
      (request.edit ?? request.database ?? request.backup ?? request.manifest) === undefined;
    const joins = draining !== null && (isSilent || wanted.manifest === draining.manifest);
    // A drain that makes progress gives way only to a whole manifest, which says what is wanted.
    const cancels =
      (request.manifest !== undefined && !manner.byCaller) ||
      runner.progress(draining?.request.id)?.stuck === true;
    const groupsOf = ({ spec }: Pick<Wanted, 'spec'>): string => Object.keys(spec.groups).join();
    const regroups = groupsOf(wanted) !== groupsOf(document ?? wanted);
    if (!joins && (wanted.changes.length > 0 || (draining !== null && !cancels)))
      admit(regroups ? 'regroup' : 'change', runningOf(view), {
        own: [cancels ? draining?.request.id : undefined, manner.byCaller ? LOCK_ID : undefined],
      });
    const said =
      document === null || joins
        ? { notes: [], warnings: [] }
        : await checkChange(agent, document.spec, wanted, status, request.willReindex === true);
    if (document !== null && !joins)
      await refuseObstacles(agent, status, wanted, request.passwords ?? [], runner.stopping);
    if (draining !== null && !joins)
      said.warnings.push(
        `this cancels \`${draining.request.command}\`, which is still moving rows`,
      );
    const losses = joins ? [] : lossesOf(document?.spec ?? null, wanted.spec, request.edit);
    if (request.dryRun === true)
      return { ...wanted, ...said, ...(losses.length > 0 && { losses }), id: null, revision };
    // While `yes` can't pass through all agents, only the command line asks for it.
    if (request.yes !== true && knowsConsent(status)) refuseLosses(losses);

    const accepted = joins
      ? draining.request
      : await accept(agent, request, manner, { wanted, status, warnings: said.warnings });
    // Rows can move only while the cluster runs.
    if (runner.document.pending?.phase === 'drain' && manner.stopped === false)
      await setStopped(agent, false);
    await runner.applyPending();
    const { error = null } = runner.progress(accepted.id) ?? {};
    if (error !== null) throw PgorbitError.fromReport(error);
    return { ...answerFor(agent, accepted), ...said };
  });
}

/** A manifest with hundreds of roles takes too long to parse between two heartbeats. */
async function readWanted(
  { home, config, changes }: Leader,
  ...of: Parameters<typeof wantedBy>
): Promise<Wanted> {
  const [{ manifest = '' }, document] = of;
  if (Math.max(manifest.length, document?.manifest.length ?? 0) < LONG_MANIFEST)
    return wantedBy(...of);
  return startJob('wanted', { home, cluster: config.cluster, of }, changes.stopping).result;
}

/** A paused cluster is not changed. `up` may only undo `down`, so that `start` works again. */
async function duringPause(
  agent: Leader,
  { edit, dryRun }: ChangeRequest,
  { stopped }: Manner,
  wanted: Wanted,
): Promise<ChangePlan> {
  if (wanted.changes.length > 0 || edit !== undefined)
    throw new PgorbitError('paused', 'the cluster is paused, so its manifest cannot be changed', {
      hint: 'run `pgorbit resume` first',
    });
  if (dryRun !== true && stopped !== null) await setStopped(agent, stopped);
  return { ...wanted, notes: [], warnings: [], id: null, revision: agent.view.cluster!.revision };
}

/** Chooses the ports, and stores the change. From then on it does not depend on its caller. */
async function accept(
  agent: Leader,
  request: ChangeRequest,
  { command, context, stopped, byCaller }: Manner,
  { wanted, status, warnings }: { wanted: Wanted; status: StatusDocument; warnings: string[] },
): Promise<Accepted> {
  const before = agent.view.cluster?.document;
  const { manifest, spec, ...effects } = wanted;
  const departure = departureIn(agent, request, status);
  const unchecked = Object.keys(before === undefined ? {} : spec.hosts).filter(
    (name) => name === departure?.host || !status.agents.some(({ host }) => host === name),
  );
  const accepted = {
    id: request.id ?? newChangeId(),
    command,
    begun: begunBy(context),
    digest: digestOfRequest(request),
    ...effects,
    ...(!byCaller && declaredBy(request, wanted, before)),
    ...(unchecked.length > 0 && request.willReindex !== true && { unchecked }),
  };
  const reset = resetFor(request.edit, spec);
  if (reset !== null || departure !== null) requireChanges(status);
  await settlePorts(agent, spec, status);
  await found(agent, request.founding ?? {});
  const { passwords = [] } = request;
  if (passwords.length > 0) await storePasswords(agent, (stored) => withFiles(stored, passwords));
  const all = tasksFor(accepted.id, wanted.changes, spec);
  const skipped = all.filter(({ kind }) => kind === 'restart' && request.restart === false);
  for (const task of skipped)
    if (
      status.groups.some((group) => group.name === task.group && requestFor(task, group) !== null)
    )
      warnings.push(
        `group ${task.group} needs a restart for what was changed: \`pgorbit restart\` does it, one member at a time`,
      );
  const drains = !byCaller && before !== undefined && removesDatanodes(before.spec, spec);
  await changeDocument<ChangeDocument>(agent.store, CHANGE_KEY, (document) =>
    withPending(document ?? NO_CHANGE, {
      phase: drains ? 'drain' : 'apply',
      request: accepted,
      manifest,
      spec,
      replaces: digestOf(before),
      stopped: drains ? null : stopped,
      ...(reset !== null && { reset }),
      ...(departure !== null && { departure }),
      tasks: byCaller ? [] : all.filter((task) => !skipped.includes(task)),
      retiring: byCaller || before === undefined ? [] : retiringAgents(agent, wanted),
    }),
  );
  return accepted;
}

/** Only a whole manifest repairs roles and databases. An edit makes no more than it adds. */
function declaredBy(
  { edit, database, backup, declare = true }: ChangeRequest,
  { spec }: Wanted,
  before: ClusterDocument | undefined,
): Pick<Accepted, 'declares'> {
  if ((edit ?? backup) !== undefined) return {};
  if (database !== undefined) return { declares: 'changed' };
  return declare && [spec, before?.spec ?? spec].some(declaresAny) ? { declares: 'all' } : {};
}

const digestOfRequest = ({ edit, database, backup, manifest }: ChangeRequest): string =>
  hash('sha256', JSON.stringify([edit ?? database ?? backup, manifest]));

function departureIn(
  { view }: Leader,
  { edit }: ChangeRequest,
  status: StatusDocument,
): NonNullable<PendingChange['departure']> | null {
  const departure = departureOf(edit, status);
  if (departure === null) return null;
  const { host, address, port } = status.agents.find((agent) => agent.host === departure.host)!;
  if (departure.replaced && view.agents?.[host]?.certificates === undefined)
    throw new PgorbitError(
      'unsafe',
      `the certificate of host ${host} is not known, so its old machine could not be told from a new one`,
      { hint: `run \`pgorbit host remove ${host} --force\`, and add a host with another name` },
    );
  return { ...departure, address, port };
}

function retiringAgents(agent: Leader, { spec }: Wanted): ChangeWork['retiring'] {
  const { document } = agent.view.cluster!;
  return agent
    .agents()
    .filter(
      ({ host }) => Object.hasOwn(document.spec.hosts, host) && !Object.hasOwn(spec.hosts, host),
    )
    .map(({ host, address, port }) => ({
      host,
      address,
      port,
      control: agent.view.agents?.[host]?.control === true || agent.voters().includes(host),
    }));
}

function answerFor({ view, changes }: Leader, request: Accepted): ChangePlan {
  const {
    command: _,
    digest: __,
    unchecked: ___,
    begun: _begun,
    declares: _declares,
    ...accepted
  } = request;
  const { pending } = changes.document;
  const { manifest, spec } = pending?.request.id === accepted.id ? pending : view.cluster!.document;
  const revision = view.cluster?.revision ?? 0;
  return { ...accepted, notes: [], warnings: [], revision, manifest, spec };
}
