/**
 * Brings the agents of this machine to the installed build of pgorbit, one at a time. Each new agent
 * replaces the loggers, archivers and routers of its host by itself. Nothing is recorded about the
 * progress: after an interruption, the next run finds the agents that are still outdated.
 */
import { realpath } from '../../system/paths/fs.ts';
import { launchAgent, replaceAgent, refuseDowngrade } from '../../common/process/launch.ts';
import { type AgentProcess, LEADER, runningAgent } from '../../common/process/pid-file.ts';
import { RELEASE } from '../../contract/release.ts';
import type { StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import { isSupportedNode, REQUIRED_NODE } from '../../system/node-version.ts';
import { belongsTo, commandOf } from '../../system/proc.ts';
import { AGENT_PROGRAM, installedBuild, run } from '../../system/programs.ts';
import { withLock } from '../change/lock.ts';
import { isLeaderless, withNamedCluster } from '../../common/client/cluster.ts';
import { type Control, Interrupted } from '../../common/control.ts';
import { listAgents, readCluster } from '../../common/client/admin.ts';
import { findUnit, unitName } from '../../common/process/systemd.ts';

/** How long a new agent may take to replace its processes before the next host is begun. */
const SETTLE_MS = 60_000;
const POLL_MS = 50;

export interface Host {
  cluster: string;
  host: string;
}

/** Who has started an agent: a command of pgorbit, a systemd unit, or somebody in the foreground. */
type Starter = 'pgorbit' | 'unit' | 'foreground';

interface Outdated extends Host {
  agent: AgentProcess;
  starter: Starter;
}

/**
 * Replaces the outdated agents of a cluster on this machine. A stopped cluster is left as it is.
 * @param options.only the only host whose agent is replaced
 * @returns the hosts whose agents were replaced, or would be with `dryRun`
 * @throws `unsafe` or `permission` before anything is changed; later `agent-failed`
 */
export async function replaceAgents(
  control: Control,
  cluster: string,
  { dryRun = false, only }: { dryRun?: boolean; only?: string | undefined } = {},
): Promise<string[]> {
  const { home, progress } = control;
  const hosts = (await hostsHere(home, cluster)).filter(({ host }) => host === (only ?? host));
  const outdated: Outdated[] = [];
  for (const one of await findOutdated(home, hosts)) {
    if (one.starter !== 'foreground') outdated.push(one);
    else
      progress.warn(
        `the agent of ${one.host} (process ${one.agent.pid}) runs another build of pgorbit in the foreground: restart \`pgorbit agent\` there`,
      );
  }
  for (const one of outdated) await refuseUnfit(home, one);
  if (dryRun)
    for (const { host, agent } of outdated)
      progress.note(`the agent of ${host} would be replaced: ${agent.release} → ${RELEASE}`);
  else if (outdated.length > 0)
    await withLock(home, cluster, 'up', () => replaceInTurn(control, cluster, hosts, outdated));
  return outdated.map(({ host }) => host);
}

/** The folders of removed hosts remain, so the administrator's list is preferred. */
async function hostsHere(home: string, cluster: string): Promise<Host[]> {
  const file = await readCluster(home, cluster);
  const agents = (await listAgents(home)).filter((one) => one.cluster === cluster);
  const listed = [...(file?.agents ?? agents), ...(file?.remote ?? [])];
  return agents
    .filter(({ host }) => listed.some((one) => one.host === host))
    .map(({ host }) => ({ cluster, host }));
}

const agentOn = (home: string, { cluster, host }: Host): Promise<AgentProcess | null> =>
  runningAgent(agentDir(home, cluster, host));

async function findOutdated(home: string, hosts: readonly Host[]): Promise<Outdated[]> {
  const found: Outdated[] = [];
  for (const one of hosts) {
    const agent = await agentOn(home, one);
    if (agent === null || agent.build === installedBuild()) continue;
    refuseDowngrade(one.host, agent);
    found.push({ ...one, agent, starter: starterOf(agent) });
  }
  return found;
}

const programOf = ({ pid }: AgentProcess): string | undefined =>
  commandOf(pid).find((word) => word.endsWith('/agent/main.js'));

function starterOf(agent: AgentProcess): Starter {
  if (programOf(agent) === undefined) return 'foreground';
  return commandOf(agent.pid).includes('--replace') ? 'unit' : 'pgorbit';
}

async function refuseUnfit(home: string, one: Outdated): Promise<void> {
  const { host, agent, starter } = one;
  if (!belongsTo(agent.pid, null))
    throw new PgorbitError('permission', `the agent of ${host} belongs to another user`, {
      hint: 'run pgorbit as the user who runs the agent',
    });
  if (starter !== 'unit') return;
  // The unit may have been changed since the agent started.
  const command = (await findUnit({ home, ...one }))?.command ?? '';
  const hint = 'run `pgorbit agent install-service --now`, then try again';
  const program = await realpath(programOf(agent)!).catch(() => null);
  if (program !== AGENT_PROGRAM && !command.includes(` ${AGENT_PROGRAM} `))
    throw new PgorbitError(
      'unsafe',
      `the systemd unit of ${host} would start ${programOf(agent)} again, not ${AGENT_PROGRAM}`,
      { hint },
    );
  const node = commandOf(agent.pid)[0] ?? process.execPath;
  if (!command.includes(` ${process.execPath} `) && !isSupportedNode(await versionOf(node)))
    throw new PgorbitError(
      'unsafe',
      `the systemd unit of ${host} would start ${node}, which is not ${REQUIRED_NODE}`,
      { hint },
    );
}

/** Empty if the program does not answer. */
const versionOf = (node: string): Promise<string> =>
  run(node, ['--version'], { timeout: SETTLE_MS }).then(
    ({ stdout }) => stdout,
    () => '',
  );

async function replaceInTurn(
  control: Control,
  cluster: string,
  hosts: readonly Host[],
  outdated: readonly Outdated[],
): Promise<void> {
  const { home, progress, signal } = control;
  progress.background = 'Run `pgorbit up` again to replace the remaining agents.';
  // The majority may depend on the agents that are not running.
  const others = hosts.filter(({ host }) => !outdated.some((one) => one.host === host));
  for (const one of others) await launchAgent({ home, ...one });
  const status = await statusIfLed(control, cluster);
  const isLed = status !== null;
  // An interrupted run may have left an agent that is still replacing its logger.
  if (isLed) for (const one of others) await settle(control, one, true);
  const order = inSafeOrder(outdated, status);
  for (const [i, one] of order.entries()) {
    if (signal.aborted) throw new Interrupted();
    progress.step(`replace the agent of ${one.host} (${i + 1} of ${order.length})`);
    const agent = await agentOn(home, one);
    if (agent === null) await launchAgent({ home, ...one });
    else await replaceAgent({ home, ...one }, agent);
    if (one.starter === 'unit') await awaitUnit(control, one);
    await settle(control, one, isLed);
    progress.done(`${one.agent.release} → ${RELEASE}`);
  }
}

/** Null without a leading agent, and on a machine that has no administrator's certificate. */
function statusIfLed(control: Control, name: string): Promise<StatusDocument | null> {
  return withNamedCluster(control, name, async (cluster) =>
    (await isLeaderless(control.home, cluster.file)) ? null : cluster.status(),
  ).catch((error: unknown) => {
    if (error instanceof PgorbitError) return null;
    throw error;
  });
}

/**
 * The hosts of primaries come first, because a new release may demand more of the server that a
 * member follows. Otherwise the leading agent comes last, so that old agents get the decisions of
 * a new one for as short a time as possible. Pure.
 */
export function inSafeOrder<T extends { host: string }>(
  hosts: readonly T[],
  status: Pick<StatusDocument, 'agents' | 'groups'> | null,
): T[] {
  const hasPrimary = (host: string): boolean =>
    status?.groups.some(({ primary, members }) =>
      members.some((member) => member.name === primary && member.host === host),
    ) === true;
  const leader = status?.agents.find(({ state }) => state === 'leader')?.host;
  const rank = ({ host }: T): number => (hasPrimary(host) ? 0 : 2) + (host === leader ? 1 : 0);
  return hosts.toSorted((a, b) => rank(a) - rank(b));
}

/**
 * systemd restarts the unit a second after the old agent has exited. Its agent then takes over from
 * the one that has bridged this second.
 */
async function awaitUnit(control: Control, one: Host): Promise<void> {
  const left = await awaitAgent(control, one, (agent) =>
    starterOf(agent) === 'unit' && agent.listens !== null ? [] : ['systemd'],
  );
  if (left.length > 0)
    control.progress.warn(
      `the new agent of ${one.host} runs outside of its unit: run \`systemctl start ${unitName(one)}\``,
    );
}

/**
 * Waits until the host's agent has replaced its processes.
 * @param isLed whether the cluster is known to have had a leading agent before
 */
async function settle(control: Control, one: Host, isLed: boolean): Promise<void> {
  const left = await awaitAgent(control, one, ({ waitsFor }) => waitsFor);
  if (left.length === 0) return;
  const message = `the new agent of ${one.host} still waits for ${left.join(' and ')}`;
  if (isLed && (left.includes(LEADER) || left.includes(RESTART)))
    throw new PgorbitError('agent-failed', message, {
      hint: `read ${agentDir(control.home, one.cluster, one.host)}/agent.log; \`pgorbit up\` continues the upgrade`,
    });
  control.progress.warn(`${message}; it continues by itself`);
}

const RESTART = 'its restart, because it has exited';

/** Polls until `waitsFor` returns nothing, or for SETTLE_MS. Returns its last result. */
async function awaitAgent(
  { home, progress, signal }: Control,
  one: Host,
  waitsFor: (agent: AgentProcess) => string[],
): Promise<string[]> {
  for (const end = performance.now() + SETTLE_MS; ; await sleep(POLL_MS, signal)) {
    if (signal.aborted) throw new Interrupted();
    const agent = await agentOn(home, one);
    const left = agent === null ? [RESTART] : waitsFor(agent);
    if (left.length === 0 || performance.now() > end) return left;
    progress.detail(`waiting for ${left.join(' and ')}`);
  }
}
