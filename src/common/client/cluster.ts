/**
 * The client for a cluster's agents. A call goes to any agent that answers, or to the agent of a
 * given host.
 */
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import { votesOfHosts, type Hosts } from '../../decide/cluster/control-hosts.ts';
import type { AgentAddress } from '../../model/agents.ts';
import type { Identity } from '../identity/ca.ts';
import { readIdentity } from '../identity/files.ts';
import { runningAgent } from '../process/launch.ts';
import { reasonOf } from '../../model/compat.ts';
import { NO_LEADER } from '../rpc/silence.ts';
import { RpcClient, type CallOptions } from '../rpc/client.ts';
import { type ErrorCode, PgorbitError, hasCode } from '../../system/errors.ts';
import { adminDir, agentDir } from '../../system/home.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import {
  listAgents,
  listClusters,
  readApplied,
  readCluster,
  refuseForeignClusters,
} from './admin.ts';
import { withReleases } from '../compat.ts';
import { actorOf, type Control } from '../control.ts';
import type { CallName, Calls } from '../api/calls.ts';
import type { AgentConfig, ClusterFile } from '../../contract/home.ts';
import { bookFolder, followBook } from '../../system/addresses.ts';
import { ownAgents, useOwnRights, withoutRights } from './joined.ts';

/** The time limit for connecting to an agent while there are other agents to try. */
export const CONNECT_MS = 3_000;

const UNREACHED: ReadonlySet<string> = new Set<ErrorCode>(['agent-unreachable']);
const ANSWERLESS: ReadonlySet<string> = new Set<ErrorCode>(['agent-unreachable', 'timed-out']);

export class Cluster {
  readonly file: ClusterFile;
  readonly #clients: Map<string, RpcClient>;
  readonly #identity: Identity;
  readonly #signal: AbortSignal;
  readonly #by: string | undefined;
  /** The hosts in the order in which they are tried. The host that answered last comes first. */
  #order: string[];

  protected constructor(file: ClusterFile, identity: Identity, signal: AbortSignal, by?: string) {
    this.#by = by;
    this.file = file;
    this.#identity = identity;
    this.#signal = signal;
    this.#clients = new Map(
      [...file.agents, ...file.remote].map((agent) => [agent.host, new RpcClient(agent, identity)]),
    );
    this.#order = [...this.#clients.keys()];
  }

  get name(): string {
    return this.file.cluster;
  }

  get id(): string {
    return this.file.clusterId;
  }

  /** The CA certificates of the cluster, in PEM format. */
  get authorities(): string {
    return this.#identity.ca;
  }

  /**
   * Opens the cluster. Throws `no-such-cluster`, or `operation-failed` if an interrupted `up` has
   * not finished creating it.
   */
  static async open(control: Control, name: string): Promise<Cluster> {
    const cluster = await Cluster.openWhole(control, name);
    if (cluster instanceof Cluster) return cluster;
    throw new PgorbitError(
      'operation-failed',
      `cluster ${name} is incomplete: an \`up\` was interrupted`,
      { hint: '`pgorbit up` finishes it; `pgorbit destroy --yes` removes it', cause: cluster },
    );
  }

  /**
   * Like open(), but returns the error instead of throwing it if the administrator's certificate is
   * missing. That happens after an interrupted `up` or `destroy`.
   */
  static async openWhole(control: Control, name: string): Promise<Cluster | PgorbitError> {
    const file = await readCluster(control.home, name);
    if (file === null)
      throw new PgorbitError('no-such-cluster', `there is no cluster ${name} in ${control.home}`, {
        hint: '`pgorbit up` makes one',
      });
    const identity = await readIdentity(adminDir(control.home, name)).catch((cause: unknown) => {
      if (!hasCode(cause, 'no-such-cluster')) throw cause;
      return cause;
    });
    if (identity instanceof PgorbitError) return identity;
    const [here] = file.agents;
    if (here !== undefined) followBook(bookFolder(agentDir(control.home, name, here.host)));
    return new Cluster(file, identity, control.signal, actorOf(control));
  }

  /**
   * Adds agents that have joined, and updates the addresses of agents that have moved, since the
   * cluster was opened.
   */
  learn(agents: readonly AgentAddress[]): void {
    for (const { host, address, port } of agents) {
      const known = this.#clients.get(host);
      if (known?.target.address === address && known.target.port === port) continue;
      known?.close();
      this.#clients.set(host, new RpcClient({ host, address, port }, this.#identity));
      if (known === undefined) this.#order = [...this.#order, host];
    }
  }

  /** Throws the errors of call(). */
  async status(options: CallOptions = {}): Promise<StatusDocument> {
    const status = await this.call('GET /v1/status', {}, { signal: this.#signal, ...options });
    return withReleases(status, (agent) => {
      this.learn([agent]);
      const limits = { signal: this.#signal, timeoutMs: CONNECT_MS };
      return this.callHost(agent.host, 'GET /v1/ping', {}, limits);
    });
  }

  /**
   * Returns the cluster document with the manifest in force. Throws `operation-failed` if there is
   * none yet, and the errors of call().
   */
  async document(): Promise<ClusterDocument> {
    const { document } = await this.call('GET /v1/cluster', {}, { signal: this.#signal });
    if (document === null) throw notSetUp(this.name);
    return document;
  }

  /** Returns the PostgreSQL accounts. Throws the errors of document(). */
  async secrets(): Promise<SecretsDocument> {
    const { secrets } = await this.call('GET /v1/secrets', {});
    if (secrets === null) throw notSetUp(this.name);
    return secrets;
  }

  /**
   * Calls the agents in turn until one answers. If connecting to an agent fails, that agent has not
   * received the call, so the next one is tried. If a call was sent but times out, it may have
   * taken effect, so only a `GET` is retried. Throws the agent's error, or `agent-unreachable`.
   */
  async call<K extends CallName>(
    name: K,
    request: Calls[K]['request'],
    options: CallOptions = {},
  ): Promise<Calls[K]['answer']> {
    const failed: PgorbitError[] = [];
    const asked = name.startsWith('GET ') ? ANSWERLESS : UNREACHED;
    for (const [i, host] of this.#order.entries()) {
      const last = i === this.#order.length - 1;
      try {
        const answer = await this.callHost(
          host,
          name,
          request,
          last ? options : { ...options, connectMs: CONNECT_MS },
        );
        // Assign a new array: the loop is still iterating over the old one.
        this.#order = [host, ...this.#order.filter((other) => other !== host)];
        return answer;
      } catch (error) {
        if (!(error instanceof PgorbitError) || !asked.has(error.code)) throw error;
        failed.push(error);
      }
    }
    const hint =
      '`pgorbit up` starts the agents of this machine; `pgorbit status` shows what runs without them';
    if (failed.some((error) => reasonOf(error) === 'no-leader'))
      throw new PgorbitError('agent-unreachable', `cluster ${this.name}: ${NO_LEADER}`, {
        reason: 'no-leader',
        hint,
        cause: failed[0],
      });
    throw new PgorbitError(
      'agent-unreachable',
      `no agent of cluster ${this.name} answers (${this.#order.join(', ')}): ${failed[0]?.message ?? ''}`,
      { hint, cause: failed[0] },
    );
  }

  /** Calls the agent of one host. Throws `no-such-host`. */
  async callHost<K extends CallName>(
    host: string,
    name: K,
    request: Calls[K]['request'],
    options: CallOptions = {},
  ): Promise<Calls[K]['answer']> {
    const client = this.#clients.get(host);
    if (client === undefined)
      throw new PgorbitError('no-such-host', `cluster ${this.name} has no host ${host}`, {
        hint: `its hosts are: ${this.hosts.join(', ')}`,
      });
    return client.call(name, request, { by: this.#by, ...options });
  }

  /** The agents on other machines. */
  get remote(): readonly AgentAddress[] {
    return this.file.remote;
  }

  /** Asks an agent who it is, which every host may do. Null if it does not answer. */
  async ping(
    agent: AgentAddress,
    options: CallOptions,
  ): Promise<Calls['GET /v1/ping']['answer'] | null> {
    const known = this.#clients.get(agent.host);
    const client = known ?? new RpcClient(agent, this.#identity);
    const answer = await client.call('GET /v1/ping', {}, options).catch(() => null);
    if (known === undefined) client.close();
    return answer;
  }

  /** The hosts of all known agents, on this machine and on others. */
  get hosts(): string[] {
    return [...this.#clients.keys()];
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

/** The part of a Cluster that an operation needs if it only reads the agents' state. */
export type ClusterState = Pick<
  Cluster,
  'name' | 'id' | 'authorities' | 'status' | 'document' | 'secrets'
> & {
  /** Where libpq finds `authorities`; by default in the administrator's folder. */
  authoritiesFile?: string;
};

export const notSetUp = (cluster: string): PgorbitError =>
  new PgorbitError('operation-failed', `cluster ${cluster} is not set up yet`, {
    hint: 'run `pgorbit up` to finish it',
  });

/**
 * Returns whether too few agents are running to elect a leader, so that waiting for an election is
 * useless. Agents on other machines are assumed to be running.
 */
export async function isLeaderless(home: string, file: ClusterFile): Promise<boolean> {
  const { running, awake, total } = await countVotes(home, file);
  // If an agent of this machine runs, half of the agents may be enough: in a cluster of two, that
  // agent may be the only voter so far.
  return running === 0 ? awake * 2 <= total : awake * 2 < total;
}

/** The hosts of the manifest that this machine has seen last. */
export const appliedHosts = async (home: string, cluster: string): Promise<Hosts> =>
  (await readApplied(home, cluster).catch(() => null))?.spec?.hosts ?? {};

/**
 * The cluster file does not say which hosts vote, but their number can be derived. `running` has the
 * votes of the agents that run here, and `awake` also those of other machines.
 */
export async function countVotes(
  home: string,
  file: ClusterFile,
): Promise<Record<'running' | 'awake' | 'total', number>> {
  const hosts = await appliedHosts(home, file.cluster);
  const running = await runningHosts(home, file);
  const remote = file.remote.map(({ host }) => host);
  return {
    running: votesOfHosts(hosts, running),
    awake: votesOfHosts(hosts, [...running, ...remote]),
    total: votesOfHosts(hosts, [...file.agents.map(({ host }) => host), ...remote]),
  };
}

/** Returns the hosts of this machine whose agent is running. */
export async function runningHosts(home: string, file: ClusterFile): Promise<string[]> {
  const running: string[] = [];
  for (const { host } of file.agents)
    if ((await runningAgent(agentDir(home, file.cluster, host))) !== null) running.push(host);
  return running;
}

/**
 * Returns the selected cluster: one that this machine manages, or else one that it has joined.
 * `onlyHost` is its agent here if this machine may not manage it. Throws `no-such-cluster`, `usage`.
 */
export async function selectCluster(
  control: Control,
): Promise<{ name: string; onlyHost: AgentConfig | null }> {
  const { home, wantedCluster } = control;
  const managed = await listClusters(home);
  const joined = managed.some((name) => name === (wantedCluster ?? name))
    ? []
    : (await listAgents(home)).map(({ cluster }) => cluster);
  const all = [...new Set([...managed, ...joined])].sort();
  if (!all.some((one) => one === (wantedCluster ?? one)))
    await refuseForeignClusters(home, wantedCluster);
  const name = chooseCluster(all, wantedCluster, home);
  await useOwnRights(control, name);
  if ((await readCluster(home, name)) !== null) return { name, onlyHost: null };
  return { name, onlyHost: (await ownAgents(home, name))[0] ?? null };
}

/** Returns the name of the selected cluster. Throws like selectCluster(), and `permission`. */
export async function clusterName(control: Control): Promise<string> {
  const { name, onlyHost } = await selectCluster(control);
  if (onlyHost !== null) throw await withoutRights(control.home, onlyHost);
  return name;
}

/** Calls `work` with the cluster `name`. Throws the errors of Cluster.open(). */
export async function withNamedCluster<T>(
  control: Control,
  name: string,
  work: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const cluster = await Cluster.open(control, name);
  try {
    return await work(cluster);
  } finally {
    cluster.close();
  }
}

/** Like withNamedCluster(), for the selected cluster. */
export const withCluster = async <T>(
  control: Control,
  work: (cluster: Cluster) => Promise<T>,
): Promise<T> => withNamedCluster(control, await clusterName(control), work);

/**
 * Returns the cluster given by `--cluster` or PGORBIT_CLUSTER (`wanted`), or the only existing
 * cluster. Throws `no-such-cluster` or `usage`.
 */
export function chooseCluster(
  existing: readonly string[],
  wanted: string | undefined,
  home: string,
): string {
  const list =
    existing.length > 0
      ? `the clusters here are: ${existing.join(', ')}`
      : `there is no cluster in ${home}; \`pgorbit up\` makes one`;
  if (wanted !== undefined) {
    if (existing.includes(wanted)) return wanted;
    throw new PgorbitError(
      'no-such-cluster',
      `there is no cluster ${JSON.stringify(wanted)} in ${home}`,
      { hint: list },
    );
  }
  const [only, ...more] = existing;
  if (only === undefined)
    throw new PgorbitError('no-such-cluster', `there is no cluster in ${home}`, {
      hint: '`pgorbit up` makes one; PGORBIT_HOME says where to look',
    });
  if (more.length > 0)
    throw new PgorbitError(
      'usage',
      `${home} holds ${existing.length} clusters, and none was named`,
      { hint: `add --cluster or set PGORBIT_CLUSTER, one of: ${existing.join(', ')}` },
    );
  return only;
}
