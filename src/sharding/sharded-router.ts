/**
 * The router of a sharded cluster: a coordinator with its connections to the gtm and all datanodes.
 */
import { serversOf, openProbe, type RouterConfig } from '../router/router.ts';
import { AccessRules } from '../router/access.ts';
import { Servers } from '../router/servers.ts';
import { NO_STATE } from '../router/session-state.ts';
import { Users } from '../router/users.ts';
import { Lifecycle } from '../system/lifecycle.ts';
import { TopologyFollower } from '../topology/follow.ts';
import { Coordinator } from './coordinator.ts';
import { GTM } from './transaction.ts';

export class ShardedRouter {
  readonly #coordinator: Coordinator;
  readonly #servers: ReadonlyMap<string, Servers>;
  readonly #life: Lifecycle;

  private constructor(config: RouterConfig, log: (text: string) => void) {
    const { connections, waitMs, maxLagMs } = config;
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    this.#servers = new Map(
      [GTM, ...(config.datanodes ?? [])].map((node) => [
        node,
        new Servers({ connections, waitMs, maxLagMs, probe: openProbe(config) }),
      ]),
    );
    const gtm = this.#servers.get(GTM)!;
    const users = new Users((user) => gtm.user(user));
    this.#coordinator = new Coordinator({
      nodes: this.#servers,
      users,
      access: new AccessRules(config.hba, (user, role) => gtm.isMember(user, role)),
      tls: config.tls ?? undefined,
      requireTls: config.requireTls,
      remoteTls: config.remoteTls ?? undefined,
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
      isShared: config.isShared === true,
      isEventual: config.consistency === 'eventual',
    });
  }

  /**
   * @param feed the agent's topology feed, as this process reaches it
   * @throws the errors of listen()
   */
  static async start(
    config: RouterConfig,
    feed: string,
    log: (text: string) => void,
  ): Promise<ShardedRouter> {
    const router = new ShardedRouter(config, log);
    try {
      for (const { host, port } of config.endpoints) await router.#coordinator.listen(port, host);
    } catch (error) {
      await router.stop();
      throw error;
    }
    new TopologyFollower({
      path: feed,
      onChange: ({ topology }) => {
        for (const group of topology?.groups ?? [])
          router.#servers
            .get(group.name === config.group ? GTM : group.name)
            ?.use({ ...serversOf(group), replicas: [] });
      },
    }).start(router.#life);
    return router;
  }

  use({ tls }: RouterConfig): void {
    this.#coordinator.useTls(tls ?? undefined);
  }

  async stop(): Promise<void> {
    await this.#life.stop();
    await this.#coordinator.close();
    await Promise.all([...this.#servers.values()].map((servers) => servers.close()));
  }
}
