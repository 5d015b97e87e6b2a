/**
 * Opens a cluster for the commands that only read: `status`, `events`, `logs` and `uri`. On a joined
 * machine that may not manage the cluster, they get what its own agent knows.
 */
import { join } from 'node:path';
import { readIdentity } from '../../common/identity/files.ts';
import { Seal } from '../../common/identity/seal.ts';
import { leaderless } from '../../common/rpc/silence.ts';
import { agentOf } from '../../common/process/config.ts';
import type { CallName, Calls } from '../../common/api/calls.ts';
import type { Identity } from '../../common/identity/ca.ts';
import type { CallOptions } from '../../common/rpc/client.ts';
import { SECRETS } from '../../contract/documents.ts';
import { decodeText } from '../../contract/format.ts';
import type { AgentConfig } from '../../contract/home.ts';
import type { AgentAddress } from '../../model/agents.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { hasCode } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import { Cluster, notSetUp, selectCluster, withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { askOwnAgent, withoutRights } from '../../common/client/joined.ts';

/** Like withCluster(), but it also works on a host that is not a control host. */
export async function withClusterToRead<T>(
  control: Control,
  work: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const { name, onlyHost } = await selectCluster(control);
  if (onlyHost === null) return withNamedCluster(control, name, work);
  const identity = await readIdentity(agentDir(control.home, name, onlyHost.host));
  const view = new HostView(control, onlyHost, identity);
  try {
    return await work(view);
  } finally {
    view.close();
  }
}

export class HostView extends Cluster {
  readonly #control: Control;
  readonly #config: AgentConfig;
  readonly #dir: string;

  constructor(control: Control, config: AgentConfig, identity: Identity) {
    const { cluster, clusterId, founders, host } = config;
    const dir = agentDir(control.home, cluster, host);
    const agents = [agentOf(config, host)];
    super(
      { format: 1, cluster, clusterId, founders, agents, remote: [] },
      identity,
      control.signal,
    );
    this.#control = control;
    this.#config = config;
    this.#dir = dir;
  }

  /** The other hosts, which this machine has no right to ask. */
  get others(): string[] {
    return this.remote.map(({ host }) => host);
  }

  override get remote(): AgentAddress[] {
    return this.#config.agents.filter(({ host }) => host !== this.#config.host);
  }

  get authoritiesFile(): string {
    return join(this.#dir, 'ca.crt');
  }

  /** The status that the leading agent has sent last, which is a few seconds old at most. */
  override async status({ signal }: CallOptions = {}): Promise<StatusDocument> {
    const { status } = await this.#here((here) => here.status !== null, signal);
    if (status === undefined) throw await this.#refusal();
    if (status === null) throw leaderless();
    return status;
  }

  override async document(): Promise<ClusterDocument> {
    const { document } = await this.#here();
    if (document === null) throw notSetUp(this.name);
    return document;
  }

  override async secrets(): Promise<SecretsDocument> {
    const { secrets } = await this.#here();
    if (secrets == null) throw notSetUp(this.name);
    return decodeText(SECRETS, (await Seal.open(this.#dir)).read(secrets), 'the passwords');
  }

  override async callHost<K extends CallName>(
    host: string,
    name: K,
    request: Calls[K]['request'],
    options?: CallOptions,
  ): Promise<Calls[K]['answer']> {
    try {
      return await super.callHost(host, name, request, options);
    } catch (error) {
      throw hasCode(error, 'no-such-host', 'permission') ? await this.#refusal() : error;
    }
  }

  async #here(
    isEnough?: Parameters<typeof askOwnAgent>[2],
    signal = this.#control.signal,
  ): Promise<Calls['GET /v1/here']['answer']> {
    const here = await askOwnAgent({ ...this.#control, signal }, this.#config, isEnough);
    if (here === null) throw await this.#refusal();
    return here;
  }

  #refusal(): Promise<Error> {
    return withoutRights(this.#control.home, this.#config);
  }
}
