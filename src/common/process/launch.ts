/** Starts an agent in the background, and stops it. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { mkdir, readFile } from '../../system/paths/fs.ts';
import { s3VariablesOfAgent } from '../../backup/s3/environment.ts';
import { identify, isAlive, sendSignal } from '../../system/proc.ts';
import { AGENT_PROGRAM } from '../../system/programs.ts';
import { PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import { readLog } from '../../system/tail.ts';
import type { Identity } from '../identity/ca.ts';
import { invalidity, MEND_CERTIFICATES } from '../identity/validity.ts';
import { readIdentity } from '../identity/files.ts';
import { dismissalOf } from './dismissal.ts';
import { endKeepers } from './keeper.ts';
import { type AgentProcess, runningAgent } from './pid-file.ts';
import { type AgentName, findUnit, type LoadedUnit, mayControl, startUnit } from './systemd.ts';
import { RpcClient, type RpcTarget } from '../rpc/client.ts';
import { withFile } from '../../system/durable.ts';
import { isOlder, RELEASE } from '../../contract/release.ts';
import { until } from '../../system/wait.ts';

export { runningAgent } from './pid-file.ts';

export interface LaunchOptions extends AgentName {
  /** How long to wait until the agent answers, in milliseconds; default 20 s. */
  timeoutMs?: number;
  /** Node's arguments that run another program in place of the agent, for tests. */
  entry?: string[];
}

const POLL_MS = 50;
/** At a load average of 25 on two cores, an agent loads for 10 s, and a handshake takes seconds. */
const LAUNCH_MS = 60_000;
const PING_MS = 10_000;
const KILL_MS = 10_000;
const TAKE_OVER_MS = 60_000;
const LOG_TAIL_LINES = 15;

/**
 * Flags that keep the heap small, because an agent is mostly idle. With them the RPC server alone
 * has 57 MB resident after thousands of calls (44 MB of that is node's own program, shared by all
 * agents); without them it has 65 MB and grows. The limit of the heap is a safety net, far above
 * normal use. UV_THREADPOOL_SIZE stays at 4: fewer threads save nothing, and calls that hang on a
 * dead volume would leave no thread for the agent's own state.
 */
const NODE_FLAGS: readonly string[] = [
  '--max-semi-space-size=1',
  '--optimize-for-size',
  '--max-old-space-size=128',
  // These avoid delays in a failover: recompiling discarded bytecode, and waiting for the garbage
  // collector's threads on a busy machine.
  '--no-flush-bytecode',
  '--single-threaded-gc',
  // Each thread that optimizes code keeps a few megabytes from malloc().
  '--v8-pool-size=1',
  // See monitoring/heap.ts.
  '--expose-gc',
];

/**
 * The environment variables that an agent inherits. Others, such as NODE_OPTIONS and PGHOST, are
 * left out, so that the agent does not depend on the shell from which it was started.
 */
const KEPT_ENV =
  /^(PATH|HOME|USER|LOGNAME|SHELL|LANG|LANGUAGE|LC_.*|TZ|TMPDIR|LD_LIBRARY_PATH|PGORBIT_(?!JOIN_TOKEN).*)$/;

/**
 * Starts the agent of `host` in its systemd unit, or else in a session of its own, and waits until
 * it answers. An agent that runs already is kept. The agent's identity must be in its folder.
 * @returns the agent's process id
 * @throws `agent-failed` with the end of the agent's log, `no-such-cluster` if the agent has no
 * identity
 */
export async function launchAgent(options: LaunchOptions): Promise<number> {
  const dir = agentDir(options.home, options.cluster, options.host);
  const identity = await readIdentity(dir);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const deadline = performance.now() + (options.timeoutMs ?? LAUNCH_MS);
  let child: ChildProcess | null = null;
  while (performance.now() < deadline) {
    const dismissed = await dismissalOf(options);
    if (dismissed !== null) throw dismissed;
    const agent = await runningAgent(dir);
    if (agent !== null && (await answersPing(agent, identity, options.host))) {
      // Another launch was faster. Kill our own child, which could otherwise become the agent when
      // the running agent exits.
      if (child !== null && child.pid !== agent.pid && !hasEnded(child)) {
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      child?.unref();
      return agent.pid;
    }
    if (agent !== null) refuseUnusable(identity);
    // If an agent runs but does not answer yet, wait. It may be our child, the child of another
    // launch, or an agent that is about to exit.
    if (agent === null && child === null) {
      const unit = await findUnit(options);
      // The unit of another installation would start another release.
      if (unit?.command.includes(` ${AGENT_PROGRAM} `) && mayControl(unit))
        return launchInUnit(options, unit);
      refuseUnusable(identity);
      child = await start(agentCommand(options), agentEnv(process.env), dir);
    } else if (agent === null && child !== null && hasEnded(child))
      throw await failed(options.host, dir, endOf(child));
    await sleep(POLL_MS);
  }
  if (child !== null && !hasEnded(child)) child.kill('SIGKILL');
  throw await failed(options.host, dir, 'did not answer in time');
}

/** An agent with such a certificate would never answer. */
function refuseUnusable(identity: Identity): void {
  const why = invalidity(identity, Date.now());
  if (why !== null) throw new PgorbitError('agent-failed', why, { hint: MEND_CERTIFICATES });
}

/**
 * Starts the unit, whose agent replaces one that runs outside, and waits until that listens.
 * @returns the agent's process id
 * @throws `agent-failed`, and the errors of systemctl
 */
export async function launchInUnit(
  options: LaunchOptions,
  unit: Pick<LoadedUnit, 'manager' | 'name'>,
): Promise<number> {
  const dir = agentDir(options.home, options.cluster, options.host);
  // The first attempt may meet a main process that is just exiting.
  for (let attempt = 0; attempt < 2; attempt++) {
    const main = identify(await startUnit(unit));
    const isSettled = async (): Promise<boolean> => {
      const agent = await runningAgent(dir);
      return main === null || !isAlive(main) || (agent?.pid === main.pid && agent.listens !== null);
    };
    if (!(await until(isSettled, options.timeoutMs ?? LAUNCH_MS, POLL_MS))) break;
    if (main !== null && isAlive(main)) return main.pid;
    await sleep(POLL_MS);
  }
  throw (
    (await dismissalOf(options)) ??
    (await failed(options.host, dir, `did not start in ${unit.name}`))
  );
}

/**
 * Starts an agent that takes the place of `former` (take-over.ts), and waits until it listens. It
 * gets the environment of `former`, so that it finds the same PostgreSQL and the same credentials.
 * @throws `agent-failed` with the end of the agent's log
 */
export async function replaceAgent(options: LaunchOptions, former: AgentProcess): Promise<void> {
  const dir = agentDir(options.home, options.cluster, options.host);
  const variables = (await readFile(`/proc/${former.pid}/environ`, 'utf8')).matchAll(
    /([^\0=]+)=([^\0]*)/g,
  );
  const env = Object.fromEntries([...variables].map(([, name, value]) => [name!, value]));
  const child = await start([...agentCommand(options), '--take-over'], env, dir);
  child.unref();
  const deadline = performance.now() + (options.timeoutMs ?? TAKE_OVER_MS);
  for (; performance.now() < deadline; await sleep(POLL_MS)) {
    const agent = await runningAgent(dir);
    // This may also be an agent that systemd has started in the meantime.
    const isNew = agent !== null && agent.pid !== former.pid;
    if (isNew && agent.listens !== null) return;
    if (!isNew && hasEnded(child)) throw await failed(options.host, dir, endOf(child));
  }
  throw await failed(options.host, dir, 'did not take over in time');
}

/**
 * Stops the agent of `dir` with SIGTERM, and with SIGKILL after `timeoutMs` (default 10 s). Its
 * members keep running in both cases. An agent that has died is not started again afterwards.
 * @returns false if no agent was running
 * @throws `agent-failed` if the process does not exit even after SIGKILL
 */
export async function stopAgent(
  dir: string,
  options: { timeoutMs?: number } = {},
): Promise<boolean> {
  await endKeepers(dir);
  const agent = await runningAgent(dir);
  if (agent === null) return false;
  sendSignal(agent.pid, 'SIGTERM');
  if (await ends(agent, options.timeoutMs ?? 10_000)) return true;
  // An agent that was still starting may have got a keeper since.
  await endKeepers(dir);
  sendSignal(agent.pid, 'SIGKILL');
  if (await ends(agent, KILL_MS)) return true;
  throw new PgorbitError(
    'agent-failed',
    `The agent in ${dir} (process ${agent.pid}) does not end, not even by SIGKILL.`,
    {
      hint: `It waits inside the kernel, usually for a disk: look at /proc/${agent.pid}/stack.`,
    },
  );
}

const ends = (agent: AgentProcess, withinMs: number): Promise<boolean> =>
  until(() => !isAlive(agent), withinMs, POLL_MS);

async function start(
  [program = '', ...args]: string[],
  env: NodeJS.ProcessEnv,
  dir: string,
): Promise<ChildProcess> {
  return withFile(join(dir, 'agent.log'), 'a', async (log) => {
    const child = spawn(program, args, {
      detached: true,
      stdio: ['ignore', log.fd, log.fd],
      cwd: '/',
      env,
    });
    // After a failed spawn the child has no pid, which hasEnded() recognizes.
    child.on('error', () => undefined);
    return child;
  });
}

/** The command line that starts an agent. */
export function agentCommand(options: LaunchOptions): string[] {
  return [
    process.execPath,
    ...NODE_FLAGS,
    ...(options.entry ?? [AGENT_PROGRAM]),
    '--home',
    options.home,
    '--cluster',
    options.cluster,
    '--host',
    options.host,
  ];
}

/** The part of `env` that an agent inherits. */
export function agentEnv(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = Object.entries(env).filter(([name]) => KEPT_ENV.test(name));
  return { ...Object.fromEntries(kept), ...s3VariablesOfAgent(env) };
}

/** Runs `work` with a client for the agent. Null if the agent refuses a call or does not answer. */
export async function tryAgent<T>(
  target: RpcTarget,
  identity: Identity,
  work: (client: RpcClient) => Promise<T>,
): Promise<T | null> {
  const client = new RpcClient(target, identity);
  try {
    return await work(client);
  } catch (error) {
    if (error instanceof PgorbitError) return null;
    throw error;
  } finally {
    client.close();
  }
}

async function answersPing(
  agent: AgentProcess,
  identity: Identity,
  host: string,
): Promise<boolean> {
  if (agent.listens === null) return false;
  const answer = await tryAgent({ ...agent.listens, host }, identity, (client) =>
    client.call('GET /v1/ping', {}, { timeoutMs: PING_MS }),
  );
  return answer?.pid === agent.pid;
}

const hasEnded = (child: ChildProcess): boolean =>
  child.pid === undefined || child.exitCode !== null || child.signalCode !== null;

function endOf(child: ChildProcess): string {
  if (child.pid === undefined) return 'could not be started';
  return child.signalCode === null
    ? `ended with status ${child.exitCode}`
    : `was ended by ${child.signalCode}`;
}

async function failed(host: string, dir: string, how: string): Promise<PgorbitError> {
  const file = join(dir, 'agent.log');
  const { text } = await readLog(file, -1, LOG_TAIL_LINES);
  const tail = text === '' ? 'Its log is empty.' : `The end of its log:\n${text.trimEnd()}`;
  return new PgorbitError('agent-failed', `The agent of host ${host} ${how}. ${tail}`, {
    hint: `Read ${file}.`,
  });
}

/** The exit status after a requested stop. The systemd unit has it in RestartPreventExitStatus. */
export const ASKED_TO_END = 10;

/** Makes an agent shut its members down before it exits. systemd sends it to stop the unit. */
export const HALT_SIGNAL = 'SIGUSR2';

/** @throws `unsafe` if the agent belongs to a later release than this program */
export function refuseDowngrade(host: string, { release }: AgentProcess): void {
  if (isOlder(RELEASE, release))
    throw new PgorbitError(
      'unsafe',
      `the agent of ${host} runs pgorbit ${release}, which is newer than this pgorbit ${RELEASE}`,
      { hint: `use pgorbit ${release}, or see "Going back" in docs/upgrade.md` },
    );
}
