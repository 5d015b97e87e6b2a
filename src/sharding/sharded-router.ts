/** Gives a coordinator the servers of the gtm and of all datanodes, as the agents report them. */
import type { StoredConfig } from '../contract/router.ts';
import type { WorkerStart } from '../router/channel.ts';
import { openProbe, serversOf, UNUSED_MS, type Service } from '../router/router.ts';
import { Servers } from '../router/servers/servers.ts';
import type { Lifecycle } from '../system/lifecycle.ts';
import { memberRequest, requestOperation } from '../topology/member-operation.ts';
import type { GroupTopology } from '../topology/topology.ts';
import { Coordinator } from './coordinator.ts';
import { GTM } from './nodes.ts';

export class ShardedRouter implements Service {
  readonly #coordinator: Coordinator;
  readonly #nodes = new Map<string, Servers>();
  /** The name of the gtm's group. */
  readonly #gtm: string;
  #groups: readonly GroupTopology[] = [];
  #hasMarks: boolean;
  readonly #life: Lifecycle;

  constructor({ config, connections, feed }: WorkerStart, life: Lifecycle) {
    this.#life = life;
    this.#gtm = config.group;
    this.#hasMarks = config.hasMarks === true;
    this.#useNodes(config);
    this.#coordinator = new Coordinator({
      nodes: this.#nodes,
      connections,
      connect: openProbe(config),
      isDown: (node) => {
        const group = this.#groupOf(node);
        const { state = 'unknown' } = group?.members.find(({ role }) => role === 'primary') ?? {};
        return group?.writes !== 'open' || (state !== 'running' && state !== 'unknown');
      },
      switchOver: async (login, group, to) => {
        // A failover may have promoted the member already.
        if (this.#groups.find(({ name }) => name === group)?.primary === to) return;
        const request = memberRequest(group, login, { kind: 'switchover', to });
        await requestOperation(feed, request, life.signal);
      },
      hasMarks: () => this.#hasMarks,
      isShared: config.isShared === true || config.workers > 1,
      citus: config.usesCitus && { waitMs: config.waitMs },
      isEventual: config.consistency === 'eventual',
    });
  }

  get servers(): Servers {
    return this.#nodes.get(GTM)!;
  }

  get all(): Servers[] {
    return [...this.#nodes.values()];
  }

  sessionsOf(): Coordinator {
    return this.#coordinator;
  }

  follow(groups: readonly GroupTopology[]): void {
    this.#groups = groups;
    for (const [node, servers] of this.#nodes) {
      const group = this.#groupOf(node);
      if (group !== undefined) servers.use({ ...serversOf(group), replicas: [] });
    }
  }

  configure(config: StoredConfig): void {
    // The barrier stays shared until a restart, because a removed coordinator may still be running.
    if (config.isShared === true) this.#coordinator.share();
    this.#hasMarks = config.hasMarks === true;
    this.#useNodes(config);
    this.follow(this.#groups);
  }

  async close(): Promise<void> {
    await this.#coordinator.close();
    await Promise.all(this.all.map((servers) => servers.close()));
  }

  #groupOf(node: string): GroupTopology | undefined {
    return this.#groups.find(({ name }) => name === (node === GTM ? this.#gtm : node));
  }

  /** Datanodes are added and removed while clients are connected. */
  #useNodes(config: StoredConfig): void {
    const { waitMs, maxLagMs, datanodes = [] } = config;
    // The coordinator limits the connections to the gtm, and so those to the datanodes, too.
    const options = { connections: Infinity, waitMs, maxLagMs, unusedMs: UNUSED_MS };
    const former = new Map(this.#nodes);
    this.#nodes.clear();
    for (const node of [GTM, ...datanodes])
      this.#nodes.set(
        node,
        former.get(node) ?? new Servers({ ...options, probe: openProbe(config) }),
      );
    for (const [node, servers] of former)
      if (!this.#nodes.has(node))
        this.#life.run(`closing the connections to ${node}`, () => servers.close());
  }
}
