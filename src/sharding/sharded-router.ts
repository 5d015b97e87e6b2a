/**
 * The router of a sharded cluster: a coordinator with its connections to the gtm and all datanodes.
 */
import type { Socket } from 'node:net';
import { loginsOf, serversOf, openProbe, type RouterConfig } from '../router/router.ts';
import { Servers } from '../router/servers/servers.ts';
import { NO_STATE } from '../router/session/session-state.ts';
import { Lifecycle } from '../system/lifecycle.ts';
import { TopologyFollower } from '../topology/follow.ts';
import { Coordinator } from './coordinator.ts';
import { GTM } from './nodes.ts';
import type { GroupTopology } from '../topology/topology.ts';
import { Outage } from '../router/login/outage.ts';

export class ShardedRouter {
  readonly #coordinator: Coordinator;
  readonly #servers = new Map<string, Servers>();
  #groups: readonly GroupTopology[] = [];
  readonly #life: Lifecycle;

  /** @param feed the agent's topology feed, as this process reaches it */
  constructor(config: RouterConfig, feed: string, log: (text: string) => void) {
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    this.#useNodes(config);
    const gtm = this.#servers.get(GTM)!;
    const outage = new Outage(gtm);
    outage.start(this.#life);
    this.#coordinator = new Coordinator({
      outage,
      nodes: this.#servers,
      logins: loginsOf(config, gtm),
      sessions: config.clients,
      connect: (node, database) =>
        this.#servers.get(node)!.acquire(
          {
            key: `control ${database}`,
            user: config.account.user,
            connect: (address, signal) => openProbe(config, database)(address, signal),
          },
          { need: 'write', state: NO_STATE, after: null, member: null },
        ),
      isDown: (node) => {
        const group = this.#groups.find(
          ({ name }) => name === (node === GTM ? config.group : node),
        );
        const { state = 'unknown' } = group?.members.find(({ role }) => role === 'primary') ?? {};
        return group?.writes !== 'open' || (state !== 'running' && state !== 'unknown');
      },
      isShared: config.isShared === true,
      citus: config.usesCitus && { waitMs: config.waitMs },
      isEventual: config.consistency === 'eventual',
    });
    new TopologyFollower({
      path: feed,
      onChange: ({ topology, connected }) => {
        outage.hear(connected && topology?.informed === true);
        this.#groups = topology?.groups ?? [];
        this.#usePrimaries(config);
      },
    }).start(this.#life);
  }

  accept(socket: Socket): void {
    void this.#coordinator.accept(socket);
  }

  use(config: RouterConfig): void {
    this.#coordinator.useTls(config.tls ?? undefined);
    // The barrier stays shared until a restart, because a removed coordinator may still be running.
    if (config.isShared === true) this.#coordinator.share();
    this.#useNodes(config);
    this.#usePrimaries(config);
  }

  /** Datanodes are added and removed while clients are connected. */
  #useNodes(config: RouterConfig): void {
    const { connections, waitMs, maxLagMs, datanodes = [] } = config;
    const former = new Map(this.#servers);
    this.#servers.clear();
    for (const node of [GTM, ...datanodes])
      this.#servers.set(
        node,
        former.get(node) ??
          new Servers({ connections, waitMs, maxLagMs, probe: openProbe(config) }),
      );
    for (const [node, servers] of former)
      if (!this.#servers.has(node))
        this.#life.run(`closing the connections to ${node}`, () => servers.close());
  }

  #usePrimaries({ group: gtm }: RouterConfig): void {
    for (const group of this.#groups)
      this.#servers
        .get(group.name === gtm ? GTM : group.name)
        ?.use({ ...serversOf(group), replicas: [] });
  }

  /** Terminates the sessions, giving transactions `drainMs` to finish. */
  async stop(drainMs: number): Promise<void> {
    await this.#coordinator.close(drainMs);
    await this.#life.stop();
    await Promise.all([...this.#servers.values()].map((servers) => servers.close()));
  }
}
