/**
 * The phases of a change. Each looks at the cluster as it is now and does what is missing, so a new
 * leading agent simply repeats the phase that is stored.
 */
import { ofResult } from '../../decide/operation/stored.ts';
import { proxiesOf } from '../../contract/proxies.ts';
import {
  isBroken,
  missing,
  pendingLogins,
  runningBackups,
  unreadBackups,
} from '../../decide/cluster/health.ts';
import { gtmsOf } from '../../decide/cluster/shards.ts';
import { remoteTlsOf, withCoordinators } from '../../engine/server-tls.ts';
import { isAway } from '../../engine/sql.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ChangeDocument, ChangePhase, ChangeTask, RunningChange } from '../../model/change.ts';
import type { OperateRequest, OperationResult } from '../../model/record.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { citusDatabases, registeredIn, within } from '../../sharding/index.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { applyDeclared } from '../declared/apply.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import { RpcClient } from '../../common/rpc/client.ts';
import { drainDatanodes } from '../shards/drain.ts';
import { shardServers, type Mover, type ShardServers } from '../../common/shards/servers.ts';
import { currentStatus } from '../status/current-status.ts';
import { checkJoinedHosts, type BuildNeeds } from './builds.ts';
import { inForce, requestsIn, withoutRunning } from './document.ts';
import { putInForce } from './in-force.ts';
import { causeOf, describeTask, requestFor } from './tasks.ts';
import { lateMembers, lateVotes, VOTES_MS } from './votes.ts';
import type { Needs } from '../needs.ts';

export type ChangeNeeds = BuildNeeds &
  Needs<'store' | 'enrolment' | 'tell' | 'log'> & {
    operations: { into: (status: StatusDocument) => StatusDocument };
  };

/** Allows for moving a large table over a slow network. */
const MOVE_MS = 7 * 24 * 3_600_000;
/** A drain outlasts a failover: it is tried this often, with this pause, while a server is away. */
const DRAIN_TRIES = 30;
const DRAIN_PAUSE_MS = 2_000;
/** A backup that is due may never begin, for example because the datanode to be removed is broken. */
const DUE_BACKUP_MS = 15_000;

export interface Attempt {
  signal: AbortSignal;
  progress: Mover['progress'] & { stuck(detail: string): void };
  agent: ChangeNeeds;
  document: ChangeDocument;
  /** The time since this agent's first attempt with this document. */
  waitedMs: number;
}

/** What a phase waits for. `stuck`: it is broken, and will hardly come about by itself. */
export interface Waiting {
  waiting: string[];
  stuck: boolean;
}

interface Phase {
  /** The text for people, unless `run` names a more exact step. */
  step: string;
  /** Returns the next state of the document, or what it waits for. Throws if the change has failed. */
  run: (attempt: Attempt) => Promise<ChangeDocument | Waiting>;
}

export const PHASES: Readonly<Record<ChangePhase, Phase>> = {
  // Moves the rows off the datanodes that are removed. Other changes begin with `apply`.
  drain: { step: 'move the rows to the remaining datanodes', run: drain },
  // Puts the manifest in force. The decider and the hosts' agents then create and remove members.
  apply: { step: 'apply', run: apply },
  // Waits for the members. Their warnings are tolerated, because a restart may resolve them.
  settle: { step: 'wait until every member is healthy', run: settle },
  // Ends the agents of removed hosts.
  retire: { step: 'end the agents of removed hosts', run: retire },
  // Switches over and restarts, one group after the other.
  operate: { step: 'wait until every member is healthy', run: operate },
  // Waits until the status is healthy without exception, and creates the roles and databases.
  verify: { step: 'wait until every member is healthy', run: verify },
};

async function drain({
  agent,
  document,
  signal,
  progress,
  waitedMs,
}: Attempt): Promise<ChangeDocument | Waiting> {
  const pending = document.pending!;
  const status = agent.operations.into(await currentStatus(agent));
  const waiting = runningBackups(status, waitedMs < DUE_BACKUP_MS);
  if (waiting.length > 0) return { waiting, stuck: false };
  for (let tries = 1; ; tries += 1) {
    const servers = serversOf(agent, await currentStatus(agent));
    try {
      const mover = { signal, progress, timeoutMs: MOVE_MS };
      await drainDatanodes(mover, servers, specOf(agent), pending.spec);
      return { ...document, pending: { ...pending, phase: 'apply' } };
    } catch (error) {
      if (tries === DRAIN_TRIES || !mayPass(error)) throw error;
      progress.stuck((error as Error).message);
      await sleep(DRAIN_PAUSE_MS, signal);
      signal.throwIfAborted();
      progress.detail('');
    }
  }
}

/** Whether a server was away, or a group had no primary. */
function mayPass(error: unknown): boolean {
  if (!(error instanceof PgorbitError)) return isAway(error);
  return error.cause === undefined ? error.code === 'operation-failed' : isAway(error.cause);
}

async function apply({ agent, document }: Attempt): Promise<ChangeDocument> {
  const { request, reset, departure } = document.pending!;
  await putInForce(agent, document.pending!);
  if (departure !== undefined) await agent.enrolment.depart(departure);
  // The members carry out a request once, even if a new leading agent repeats it with this ID.
  if (reset !== undefined && agent.view.groups.has(reset.group))
    await agent.decider.operate(
      {
        kind: 'reload',
        group: reset.group,
        members: null,
        reset: reset.names,
        begun: document.pending!.request.begun,
      },
      `reload-${request.id}`,
    );
  return inForce(document, (task) => outcomeOf(agent, task) !== 'not begun');
}

/** Creates the declared roles and databases. Returns null if no request waits for that. */
async function declare(
  { agent, document, progress, signal }: Attempt,
  status: StatusDocument,
): Promise<ChangeDocument | Waiting | null> {
  const running = document.running!;
  const due = running.requests.filter(({ declares }) => declares !== undefined);
  if (due.length === 0) return null;
  progress.detail('the roles and databases');
  const outcome = await applyDeclared(agent, status, due, signal);
  if ('waiting' in outcome) return { ...outcome, stuck: isBroken(status) };
  const requests = running.requests.map(({ declares: _done, ...request }) => request);
  const warnings = [...running.warnings, ...outcome.warnings];
  return { ...document, running: { ...running, requests, warnings } };
}

/** A broken replica does not hold up the roles and databases. A restart does: it may load a library. */
async function waitFor(
  waiting: string[],
  attempt: Attempt,
  status: StatusDocument,
): Promise<ChangeDocument | Waiting> {
  const { tasks, retiring } = attempt.document.running!;
  const stuck = isBroken(status);
  const isLast = retiring.length === 0 && tasks.every((task) => requestOf(task, status) === null);
  const next = stuck && isLast ? await declare(attempt, status) : null;
  return next === null || 'waiting' in next ? { waiting, stuck } : next;
}

async function settle(attempt: Attempt): Promise<ChangeDocument | Waiting> {
  const { agent, document } = attempt;
  const status = await currentStatus(agent);
  const waiting = [...missing(status, specOf(agent), true), ...operationsOf(agent, status)];
  if (waiting.length > 0) return waitFor(waiting, attempt, status);
  const running = document.running!;
  const tasks = running.tasks.filter((task) => requestOf(task, status) !== null);
  return advance(document, { tasks });
}

async function retire({ agent, document, progress }: Attempt): Promise<ChangeDocument | Waiting> {
  const { retiring, warnings, keyHolders } = document.running!;
  const hosts = retiring.map(({ host }) => host);
  progress.step(`end the agents of ${hosts.join(', ')}`);
  const waiting = hosts.flatMap((host) => {
    // An agent that stopped while it still had a vote would count as a failed voter.
    if (agent.voters().includes(host)) return `${host} still has a vote`;
    // Otherwise the passwords would change after the change has been reported as done.
    return Object.hasOwn(agent.view.agents ?? {}, host) ? `${host} is being shut out` : [];
  });
  if (waiting.length > 0) return { waiting, stuck: isBroken(await currentStatus(agent)) };
  const untold: string[] = [];
  for (const { control, ...target } of retiring) {
    const { host } = target;
    const client = new RpcClient(target, agent.credentials.identity);
    // A founder keeps its folder: if `up` started it with an empty one, it would found a cluster.
    const leave = !agent.config.founders.includes(host);
    await client
      .call('POST /v1/shutdown', { stopMembers: true, leave }, { onBehalfOf: ADMIN })
      .catch((error: Error) =>
        untold.push(
          `the agent of ${host} could not be told that it has left: ${error.message} Stop the agent on its machine, and delete its folder in PGORBIT_HOME`,
        ),
      )
      .finally(() => client.close());
    agent.tell({
      level: 'info',
      kind: 'host-retired',
      message: `host ${host} has left${control ? '; it knew the key of the certificate authority, which `pgorbit rotate certificates --ca` replaces' : ''}`,
    });
  }
  return advance(document, {
    retiring: [],
    warnings: [...warnings, ...untold],
    keyHolders: [...keyHolders, ...retiring.filter((one) => one.control).map(({ host }) => host)],
  });
}

async function operate({ agent, document, progress }: Attempt): Promise<ChangeDocument | Waiting> {
  const [task, ...tasks] = document.running!.tasks as [ChangeTask, ...ChangeTask[]];
  progress.step(describeTask(task));
  const status = await currentStatus(agent);
  const outcome = outcomeOf(agent, task);
  if (outcome === 'not begun') {
    const request = requestOf(task, status);
    if (request === null) return advance(document, { tasks });
    try {
      const { by, reason } = causeOf(task, requestsIn(document));
      const begun = { by, since: new Date().toISOString() };
      await agent.decider.operate({ ...request, begun, reason }, task.id);
    } catch (error) {
      // The group is busy with another operation.
      if (!hasCode(error, 'state-conflict')) throw error;
      return { waiting: [error.message], stuck: isBroken(status) };
    }
  } else if (outcome !== 'running') {
    if (outcome.ok) return advance(document, { tasks });
    throw PgorbitError.fromReport(ofResult(task.group, outcome).error!);
  }
  return { waiting: operationsOf(agent, status), stuck: isBroken(status) };
}

/**
 * A router with the former settings is healthy, but it is about to end the sessions that clients
 * open when they learn that the change is done.
 */
function lateRouters({ decider, view }: ChangeNeeds, { groups }: StatusDocument): string[] {
  return groups
    .flatMap(proxiesOf)
    .filter(
      ({ id, host }) => (decider.router(id, host)?.revision ?? Infinity) < view.cluster!.revision,
    )
    .map(({ shortName, host }) => `${shortName} on ${host} is taking over its settings`);
}

async function verify(attempt: Attempt): Promise<ChangeDocument | Waiting> {
  const { agent, document } = attempt;
  const status = await currentStatus(agent);
  const waiting = missing(status, specOf(agent));
  if (waiting.length === 0) waiting.push(...lateRouters(agent, status));
  if (waiting.length === 0)
    waiting.push(...(await unknownToCitus(agent, status).catch((error: Error) => [error.message])));
  if (waiting.length > 0) return waitFor(waiting, attempt, status);
  const declared = await declare(attempt, status);
  if (declared !== null) return declared;
  const late = lateVotes(
    status.agents.filter(({ host }) => Object.hasOwn(specOf(agent).hosts, host)),
    specOf(agent).hosts,
  );
  late.push(...lateMembers(status.groups), ...unreadBackups(status));
  late.push(...pendingLogins(status));
  if (late.length > 0 && attempt.waitedMs < VOTES_MS) return { waiting: late, stuck: false };
  const running = document.running!;
  const hosts = running.requests.flatMap(({ unchecked = [] }) => unchecked);
  const unfit = hosts.length === 0 ? [] : await checkJoinedHosts(agent, hosts, status);
  for (const message of unfit) agent.tell({ level: 'warning', kind: 'build-unfit', message });
  const warnings = [...running.warnings, ...unfit, ...late];
  return withoutRunning({ ...document, running: { ...running, warnings } }, null);
}

/** Goes on with the first phase after `settle` that has work left. */
function advance(document: ChangeDocument, done: Partial<RunningChange>): ChangeDocument {
  const running = { ...document.running!, ...done };
  const { retiring, tasks } = running;
  const phase = retiring.length > 0 ? 'retire' : tasks.length > 0 ? 'operate' : 'verify';
  return { ...document, running: { ...running, phase } };
}

const specOf = ({ view }: ChangeNeeds): ClusterSpec => view.cluster!.document.spec;

function requestOf(task: ChangeTask, { groups }: StatusDocument): OperateRequest | null {
  const group = groups.find(({ name }) => name === task.group);
  return group === undefined ? null : requestFor(task, group);
}

function outcomeOf(
  { view }: ChangeNeeds,
  { group, id }: ChangeTask,
): 'not begun' | 'running' | OperationResult {
  const record = view.groups.get(group)?.record;
  if (record?.operation?.id === id) return 'running';
  return record?.results.find((result) => result.id === id) ?? 'not begun';
}

/** The restarts and switchovers that are under way, also those of a change that was replaced. */
const operationsOf = ({ view }: ChangeNeeds, { groups }: StatusDocument): string[] =>
  groups.flatMap(({ name, operation }) =>
    operation === null || view.groups.get(name)?.record.operation?.kind === 'reclone'
      ? []
      : [operation],
  );

/** The datanodes that the agents have not added to Citus yet, in every database. */
async function unknownToCitus(agent: ChangeNeeds, status: StatusDocument): Promise<string[]> {
  const unknown: string[] = [];
  for (const { name, sharding } of gtmsOf(specOf(agent)).filter(({ usesCitus }) => usesCitus)) {
    const gtm = serversOf(agent, status).primary(name);
    for (const { name: database } of await citusDatabases(gtm)) {
      const known = await within(gtm(database), registeredIn);
      for (const node of sharding.datanodes.filter((one) => !known.includes(one)))
        unknown.push(`Citus does not know datanode ${node} in database ${database} yet`);
    }
  }
  return unknown;
}

export const serversOf = (agent: ChangeNeeds, { groups }: StatusDocument): ShardServers =>
  shardServers(groups, (group) => ({
    ...agent.view.secrets!.agent,
    remoteTls: remoteTlsOf(
      group in specOf(agent).groups
        ? withCoordinators(specOf(agent).groups[group]!)
        : Object.values(specOf(agent).groups),
      agent.credentials.identity.ca,
    ),
  }));
