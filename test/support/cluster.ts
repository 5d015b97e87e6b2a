/**
 * A cluster for a test, which controls it through the CLI as a user would. PGORBIT_HOME and an
 * empty HOME are in a temporary folder. `destroy` removes everything that belongs to the cluster,
 * whatever state it is in.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../src/model/api.ts';
import { readIdentity } from '../../src/common/identity/files.ts';
import { runningAgent } from '../../src/common/process/pid-file.ts';
import { reservePort } from '../../src/common/checks/ports.ts';
import { RpcClient } from '../../src/common/rpc/client.ts';
import { watchedIn } from '../../src/engine/watchdog.ts';
import {
  childrenOf,
  commandOf,
  identify,
  isAlive,
  sendSignal,
  type ProcessId,
} from '../../src/system/proc.ts';
import { adminDir, agentDir, raftDir } from '../../src/system/home.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { EVENTS_AT_ONCE, type OrbitEvent } from '../../src/system/event.ts';
import { mergeEvents } from '../../src/control/observe/events.ts';
import { BIN, ensureBuilt } from './built.ts';
import { ChosenPorts } from './chosen-ports.ts';
import { cleanUpWith } from './cleanup.ts';
import { clearLeftovers, findLeftovers, type Leftovers } from './leftovers.ts';
import {
  runProgram,
  startProgram,
  type Ended,
  type ProgramOptions,
  type Running,
} from './program.ts';
import { makeFolder, sweepStale } from './stale.ts';
import { listAgents, listClusters, readApplied } from '../../src/common/client/admin.ts';
import { usedPorts } from '../../src/decide/cluster/ports.ts';
import type { CallName, Calls } from '../../src/common/api/calls.ts';
import { loseAgent } from './host.ts';
import { waitForWitnesses } from './witnesses.ts';
import { shelteredPrograms } from '../../src/common/process/own-programs.ts';
import { isRoot } from '../../src/system/paths/trust.ts';
import { removeTree } from '../../src/system/files.ts';

export interface CliResult extends Ended {
  /** The parsed standard output, or undefined if it is not JSON. */
  json: unknown;
}

/**
 * The time limit for a command. It is shorter than that of a test, so that the error shows
 * what the command was waiting for.
 */
const COMMAND_MS = 480_000;
/**
 * How long `up` waits for a healthy cluster, in seconds. This is shorter than the limit of a test's
 * hook, so that the error shows what `up` was waiting for.
 */
const HEALTHY_S = 300;

/** Whether a group is healthy, or lacks only a backup that the test would have to take by hand. */
export const isSound = ({ state, reasons = [], backups }: GroupStatus): boolean =>
  state === 'healthy' ||
  (state === 'degraded' &&
    backups?.next === null &&
    (backups.last === null || backups.watchedOnly === true) &&
    reasons.every(({ code, severity }) => code === 'backup-problem' || severity === 'notice'));

export class TestCluster {
  /** The folder that contains everything else: the home, the empty HOME, and `volume`. */
  readonly folder: string;
  readonly home: string;
  /** A folder that can be used as a volume. */
  readonly volume: string;
  /** The first of 40 ports that no other test uses. */
  readonly firstPort: number;
  /** The command line that is run. */
  bin = BIN;
  /** The Node that runs it. */
  node = process.execPath;
  /** The arguments of each command that has ended with the exit code 0. */
  readonly succeeded: (readonly string[])[] = [];
  readonly environment: NodeJS.ProcessEnv;
  readonly #volumes: readonly string[];
  readonly #undo: () => Promise<void>;
  readonly #runAs: readonly string[];
  readonly #clients = new Map<string, RpcClient>();
  /** The process IDs of the members that the test has killed since the cluster was last healthy. */
  readonly #killed = new Set<number | null>();
  readonly #chosenPorts = new ChosenPorts();
  #name = 'test';

  /**
   * @param options.runAs a command that runs the CLI, such as setpriv with its arguments.
   * @param options.volumes volumes in other folders that the cluster will use. Their postmasters
   * are killed at the end too.
   */
  static async open(
    options: {
      volumes?: readonly string[];
      env?: NodeJS.ProcessEnv;
      runAs?: readonly string[];
    } = {},
  ): Promise<TestCluster> {
    await ensureBuilt();
    await sweepStale();
    const folder = await makeFolder();
    for (const name of ['home', 'empty', 'work']) await mkdir(join(folder, name), { mode: 0o755 });
    return new TestCluster(
      folder,
      await reservePorts(),
      options.volumes ?? [],
      options.env ?? {},
      options.runAs ?? [],
    );
  }

  private constructor(
    folder: string,
    firstPort: number,
    volumes: readonly string[],
    env: NodeJS.ProcessEnv,
    runAs: readonly string[],
  ) {
    this.#runAs = runAs;
    this.folder = folder;
    this.firstPort = firstPort;
    this.home = join(folder, 'home');
    this.volume = join(folder, 'volume');
    this.#volumes = volumes;
    this.environment = {
      PATH: process.env['PATH'],
      LANG: 'C.UTF-8',
      TERM: 'dumb',
      CI: '1',
      HOME: join(folder, 'empty'),
      PGORBIT_HOME: this.home,
      PGORBIT_DEBUG: '1',
      ...env,
    };
    this.#undo = cleanUpWith(async () => {
      this.#chosenPorts.close();
      for (const client of this.#clients.values()) client.close();
      await clearLeftovers(folder, volumes);
      for (const { cluster, host } of await listAgents(this.home).catch(() => []))
        if (isRoot()) await removeTree(shelteredPrograms(agentDir(this.home, cluster, host)));
      // An archiver writes to its repository until it notices that its own folder is gone.
      await rm(folder, { recursive: true, force: true, maxRetries: 10, retryDelay: 200 });
    });
  }

  /** The name of the cluster in the manifest. */
  get name(): string {
    return this.#name;
  }

  /** Runs `pgorbit …`. Never throws. */
  async cli(...args: string[]): Promise<CliResult> {
    if (args[0] === 'down') await this.#reserveChosenPorts();
    const result = withJson(await this.start(args).ended);
    await this.#reserveChosenPorts();
    return result;
  }

  async #reserveChosenPorts(): Promise<void> {
    // Some tests damage the home on purpose.
    for (const name of await listClusters(this.home).catch(() => [])) {
      const spec = (await readApplied(this.home, name).catch(() => null))?.spec;
      const ports = spec ? usedPorts(spec, '127.0.0.1') : [];
      await this.#chosenPorts.keep(ports.filter((port) => port < this.firstPort));
    }
  }

  /**
   * Runs `pgorbit … --json` and returns the parsed output. Throws the command's output if it fails.
   */
  async must<T = unknown>(...args: string[]): Promise<T> {
    const result = await this.cli(...args, '--json');
    if (result.code !== 0 || result.json === undefined) {
      const story =
        result.signal === 'SIGKILL' ? `\nIt did not end in time.\n${await this.story()}` : '';
      throw new Error(
        `pgorbit ${args.join(' ')} ended with ${result.code}:\n${result.stderr.trim()}\n${result.json === undefined ? result.stdout : ''}${story}`,
      );
    }
    return result.json as T;
  }

  /** Starts `pgorbit …` in the background, for tests that interrupt it. */
  start(args: readonly string[], options: ProgramOptions = {}): Running {
    const [file, ...before] = [...this.#runAs, this.node];
    const running = startProgram(file as string, [...before, this.bin, ...args], {
      env: this.environment,
      cwd: join(this.folder, 'work'),
      timeoutMs: COMMAND_MS,
      ...options,
    });
    void running.ended.then(({ code }) => code === 0 && this.succeeded.push(args));
    return running;
  }

  /**
   * Writes the manifest and runs `up` with it. Without a manifest, this creates the demo cluster.
   * What the manifest gives up is confirmed. Throws the output of the CLI and the logs on failure.
   */
  async up(manifest?: string): Promise<StatusDocument> {
    const file = join(this.folder, 'work', 'manifest.yaml');
    this.#name =
      manifest === undefined ? 'demo' : (/^cluster: *(\S+)/m.exec(manifest)?.[1] ?? this.#name);
    if (manifest !== undefined) await writeFile(file, manifest);
    try {
      return (
        await this.must<{ status: StatusDocument }>(
          'up',
          ...(manifest === undefined ? [] : [file]),
          // Earlier releases lack this option.
          ...(this.bin === BIN ? ['--yes'] : []),
          '--timeout',
          `${HEALTHY_S}s`,
        )
      ).status;
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${await this.logs(40)}`, { cause: error });
    }
  }

  status(): Promise<StatusDocument> {
    return this.must<StatusDocument>('status');
  }

  /** The status of the only group. */
  async group(): Promise<GroupStatus> {
    const group = (await this.call('GET /v1/status', {})).groups[0];
    if (group === undefined) throw new Error('the cluster has no group');
    return group;
  }

  async member(name: string): Promise<MemberStatus> {
    const member = (await this.group()).members.find((one) => one.name === name);
    if (member === undefined) throw new Error(`there is no member ${name}`);
    return member;
  }

  /** The member that accepts writes according to the status. Throws if there is none. */
  async primary(): Promise<MemberStatus> {
    const group = await this.group();
    if (group.primary === null)
      throw new Error(`group ${group.name} has no primary: ${group.reason}`);
    return this.member(group.primary);
  }

  /** The URI that `pgorbit uri …` prints. */
  async uri(...args: string[]): Promise<string> {
    return (await this.must<{ uri: string }>('uri', ...args)).uri;
  }

  /** The process IDs of the postmasters by member. Members that do not run are omitted. */
  async pids(): Promise<Record<string, number>> {
    return Object.fromEntries(
      (await this.group()).members.flatMap(({ name, pid }) => (pid === null ? [] : [[name, pid]])),
    );
  }

  /**
   * Sends a signal to a member's postmaster. After SIGKILL, waits until the process has exited.
   * The primary of a healthy quorum group is killed once the others can elect without it.
   * @returns the process ID
   */
  async kill(member: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<number> {
    const group = await this.group();
    const { id, host } = await this.#running(member);
    if (signal === 'SIGKILL' && member === group.primary)
      await waitForWitnesses(group, raftDir(agentDir(this.home, this.#name, host)));
    sendSignal(id.pid, signal);
    if (signal === 'SIGKILL') {
      this.#killed.add(id.pid);
      await gone(id);
    }
    return id.pid;
  }

  /** Kills the agent of the member's host and then the member, so that nobody restarts it. */
  async killWithAgent(member: string): Promise<void> {
    const { id, host } = await this.#running(member);
    await this.killAgent(host);
    sendSignal(id.pid, 'SIGKILL');
    this.#killed.add(id.pid);
    await gone(id);
  }

  async #running(member: string): Promise<{ id: ProcessId; host: string }> {
    const { pid, host } = await this.member(member);
    const id = pid === null ? null : identify(pid);
    if (id === null) throw new Error(`${member} does not run`);
    return { id, host };
  }

  /** Kills the agent of a host, which does not come back. A primary runs on until its lease ends. */
  async killAgent(host: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const dir = agentDir(this.home, this.#name, host);
    const agent = await runningAgent(dir);
    if (agent === null) throw new Error(`the agent of ${host} does not run`);
    if (signal !== 'SIGKILL') return void sendSignal(agent.pid, signal);
    await loseAgent(dir);
    await gone(agent);
  }

  /** Kills the agent and its watchdogs, so that no failover follows, however long it stays away. */
  async killAgentAndWatchdogs(host: string): Promise<void> {
    const agent = await runningAgent(agentDir(this.home, this.#name, host));
    const watchdogs = childrenOf(agent?.pid ?? -1).filter((pid) => watchedIn(commandOf(pid)));
    await this.killAgent(host);
    for (const pid of watchdogs) sendSignal(pid, 'SIGKILL');
  }

  /**
   * Waits until every group is sound (isSound()) and, if `members` is given, has this number of members.
   * Throws after `timeoutMs`.
   */
  async waitHealthy(
    options: { members?: number; timeoutMs?: number } = {},
  ): Promise<StatusDocument> {
    const end = performance.now() + (options.timeoutMs ?? 120_000);
    for (;;) {
      const status = await this.call('GET /v1/status', {}).catch((error: Error) => error);
      if (!(status instanceof Error)) {
        const sound = status.groups.every(
          (group) =>
            isSound(group) &&
            // The agents may not have noticed a kill yet.
            !group.members.some(({ pid }) => this.#killed.has(pid)) &&
            (options.members === undefined || group.members.length === options.members),
        );
        if (sound && status.groups.length > 0) {
          this.#killed.clear();
          return status;
        }
      }
      if (performance.now() > end) {
        const why =
          status instanceof Error
            ? status.message
            : status.groups
                .map(
                  (group) =>
                    `${group.name} is ${group.state}: ${group.reason}; ${group.members.map((one) => `${one.name} ${one.role} ${one.state} ${one.step ?? ''} ${one.error?.message ?? ''}`).join('; ')}`,
                )
                .join('; ');
        throw new Error(`not healthy in time: ${why}\n${await this.story()}`);
      }
      await sleep(200);
    }
  }

  /** The events of all agents, in chronological order. */
  async events(): Promise<OrbitEvent[]> {
    // Tests poll, and the command costs far more. It deals with absent agents and long lists.
    const lists = await this.#eventsByHost().catch(() => null);
    return lists?.every(({ length }) => length < EVENTS_AT_ONCE)
      ? mergeEvents(lists)
      : this.must<OrbitEvent[]>('events');
  }

  async #eventsByHost(): Promise<OrbitEvent[][]> {
    const signal = AbortSignal.timeout(1_000);
    const { agents } = await this.call('GET /v1/status', {}, undefined, signal);
    const answers = await Promise.all(
      agents.map(({ host }) =>
        this.call('GET /v1/events', { after: '0', waitMs: '0' }, host, signal),
      ),
    );
    return answers.map(({ events }) => events);
  }

  /** The state of the members and the last events, for an error message. */
  async story(): Promise<string> {
    const group = await this.group().catch(String);
    const { stdout, stderr } = await this.cli('events');
    return `${JSON.stringify(group)}\n${stdout.split('\n').slice(-40).join('\n')}${stderr}`;
  }

  /**
   * Calls the agents' API with the certificate of the CLI. The call goes to any agent, or to that
   * of `host`.
   */
  async call<N extends CallName>(
    name: N,
    request: Calls[N]['request'],
    host?: string,
    signal?: AbortSignal,
  ): Promise<Calls[N]['answer']> {
    const admin = adminDir(this.home, this.#name);
    const identity = await readIdentity(admin);
    const { agents } = JSON.parse(await readFile(join(admin, 'cluster.json'), 'utf8')) as {
      agents: { host: string; address: string; port: number }[];
    };
    let last: unknown = new Error('the cluster has no agent');
    for (const agent of agents.filter((one) => host === undefined || one.host === host)) {
      // Tests poll, and a TLS handshake costs far more than a call, so GET requests reuse their
      // connection. Other requests do not, because they are not retried if the agent has closed it.
      const keep = name.startsWith('GET ');
      const key = JSON.stringify([agent, identity]);
      const client = (keep ? this.#clients.get(key) : undefined) ?? new RpcClient(agent, identity);
      if (keep) this.#clients.set(key, client);
      try {
        // A question passes over an agent that a test has frozen.
        const timeoutMs = keep ? 30_000 : COMMAND_MS;
        return await client.call(name, request, { timeoutMs, ...(signal && { signal }) });
      } catch (error) {
        last = error;
      } finally {
        if (!keep) client.close();
      }
    }
    throw last;
  }

  /** Everything that the cluster currently has outside of its folder. */
  leftovers(): Promise<Leftovers> {
    return findLeftovers(this.folder, this.#volumes);
  }

  /** The end of the log of each agent and member, for an error message. */
  async logs(lines = 20): Promise<string> {
    const { stdout } = await runProgram(
      'sh',
      [
        '-c',
        'find . -name agent.log -o -name postgresql.log | while read -r f; do echo "== $f"; tail -n "$0" "$f"; done',
        String(lines),
      ],
      { cwd: this.home },
    );
    return stdout;
  }

  /** Stops and deletes everything. May be called repeatedly. */
  destroy(): Promise<void> {
    return this.#undo();
  }
}

/**
 * Reserves 40 ports until this process exits, and returns the first. They are below the kernel's
 * ephemeral ports and above those that pgorbit chooses.
 */
async function reservePorts(): Promise<number> {
  for (;;) {
    const first = 10_000 + 40 * Math.floor(Math.random() * 500);
    if (!given.has(first) && (await reservePort('tests', first))) {
      given.add(first);
      return first;
    }
  }
}

const given = new Set<number>();

async function gone(id: ProcessId): Promise<void> {
  while (isAlive(id)) await sleep(1);
}

function withJson(ended: Ended): CliResult {
  let json: unknown;
  try {
    json = JSON.parse(ended.stdout);
  } catch {
    json = undefined;
  }
  return { ...ended, json };
}
