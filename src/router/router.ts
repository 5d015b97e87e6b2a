/**
 * A router: the addresses at which it accepts the clients of a group, and the servers to which it
 * leads them.
 */
import { Lifecycle } from '../system/lifecycle.ts';
import type { Account } from '../model/spec.ts';
import { TopologyFollower } from '../topology/follow.ts';
import { requestOperation } from '../topology/member-operation.ts';
import type { GroupTopology, MemberTopology } from '../topology/topology.ts';
import { ClientConnection } from '../wire/client.ts';
import type { RemoteTls } from '../wire/remote-tls.ts';
import { AccessRules } from './access.ts';
import type { Administered } from './admin.ts';
import { operationOf } from './cluster-statement.ts';
import { Listener, type ListenerOptions } from './listener.ts';
import { Servers, type ServerAddress, type ServersOptions, type Topology } from './servers.ts';
import type { Consistency } from './session.ts';
import { Users } from './users.ts';

export interface RouterConfig {
  group: string;
  /** The account that may read the verifiers of passwords. */
  account: Account;
  /** The groups that have the rows, if the router is a coordinator (src/sharding). */
  datanodes?: string[];
  /** Whether the cluster has other coordinators, too. */
  isShared?: boolean;
  endpoints: { endpoint: ListenerOptions['endpoint']; host: string; port: number }[];
  /** Server connections to one member at most. */
  connections: number;
  /** Clients at most, for each endpoint. */
  clients: number;
  /** How long a request waits for a server, ms. */
  waitMs: number;
  /** A replica that is further behind gets no reads, ms. */
  maxLagMs: number;
  consistency: Consistency;
  /** PEM. Null if clients can't use TLS. */
  tls: { key: string; cert: string } | null;
  /** Refuses clients without TLS. */
  requireTls: boolean;
  /** The manifest's rules for pg_hba.conf. */
  hba: string[];
  remoteTls: RemoteTls | null;
  /** The version of pgorbit: a router of another version is replaced. */
  version: string;
}

const PROBE_MS = 5_000;

export class Router {
  readonly #config: RouterConfig;
  readonly #servers: Servers;
  readonly #listeners: Listener[];
  readonly #life: Lifecycle;

  private constructor(
    config: RouterConfig,
    feed: string,
    reload: () => Promise<void>,
    log: (text: string) => void,
  ) {
    this.#config = config;
    const { connections, waitMs, maxLagMs, remoteTls } = config;
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    this.#servers = new Servers({
      connections,
      waitMs,
      maxLagMs,
      probe: openProbe(config),
    });
    const users = new Users((user) => this.#servers.user(user));
    const administered: Administered = {
      tables: {
        CLIENTS: () => this.#listeners.flatMap((listener) => listener.clients()),
        SERVERS: () => this.#servers.table(),
        CONFIG: () =>
          Object.entries({ connections, clients: config.clients, waitMs, maxLagMs }).map(
            ([name, value]) => ({ name, value }),
          ),
      },
      pause: (signal) => this.#servers.pause(signal),
      resume: () => this.#servers.resume(),
      reload,
    };
    this.#listeners = config.endpoints.map(
      ({ endpoint }) =>
        new Listener({
          servers: this.#servers,
          endpoint,
          consistency: config.consistency,
          users,
          access: new AccessRules(config.hba, (user, role) => this.#servers.isMember(user, role)),
          tls: config.tls ?? undefined,
          requireTls: config.requireTls,
          remoteTls: remoteTls ?? undefined,
          sessions: config.clients,
          administered,
          carryOut: (statement, user, { clientKey, serverKey }) =>
            requestOperation(
              feed,
              {
                group: config.group,
                user,
                clientKey: clientKey.toString('base64'),
                serverKey: serverKey.toString('base64'),
                operation: operationOf(statement),
              },
              this.#life.signal,
            ),
        }),
    );
  }

  /**
   * @param feed the agent's topology feed, as this process reaches it
   * @param reload reads the configuration again
   * @param stepAside see Listener.listen()
   * @throws the errors of listen()
   */
  static async start(
    config: RouterConfig,
    feed: string,
    reload: () => Promise<void>,
    log: (text: string) => void,
    stepAside?: () => void,
  ): Promise<Router> {
    const router = new Router(config, feed, reload, log);
    try {
      for (const [i, { host, port }] of config.endpoints.entries())
        await router.#listeners[i]!.listen(port, host, stepAside);
    } catch (error) {
      await router.stop();
      throw error;
    }
    new TopologyFollower({
      path: feed,
      onChange: ({ topology }) => {
        const group = topology?.groups.find(({ name }) => name === config.group);
        if (group !== undefined) router.#servers.use(serversOf(group));
      },
    }).start(router.#life);
    return router;
  }

  /** Takes over what can change while clients are connected: the certificate. */
  use({ tls }: RouterConfig): void {
    for (const listener of this.#listeners) listener.useTls(tls ?? undefined);
    this.#config.tls = tls;
  }

  /** @param drainMs how long sessions may go on that are inside a transaction */
  async stop(drainMs = 0): Promise<void> {
    await Promise.all(this.#listeners.map((listener) => listener.close(drainMs)));
    await this.#life.stop();
    await this.#servers.close();
  }
}

/** Opens connections for the router's own queries. */
export const openProbe =
  ({ account, remoteTls }: RouterConfig, database = 'postgres'): ServersOptions['probe'] =>
  ({ host, port }, signal) =>
    ClientConnection.connect(
      {
        host,
        port,
        ...account,
        applicationName: 'pgorbit router',
        // The owner of a database can change its defaults. With an encoding such as GBK, a backslash
        // can be part of a character, so that the name of a user could end its quotation.
        parameters: { database, search_path: 'pg_catalog,pg_temp', client_encoding: 'UTF8' },
        remoteTls: remoteTls ?? undefined,
        timeoutMs: PROBE_MS,
      },
      signal,
    );

/** While writes are paused there is no primary, so that requests wait. */
export function serversOf({ writes, members }: GroupTopology): Topology {
  const addressOf = ({ name, address, port, socketDir }: MemberTopology): ServerAddress => ({
    member: name,
    host: socketDir ?? address,
    port,
  });
  const primary = members.find(({ role }) => role === 'primary');
  return {
    primary: writes === 'open' && primary !== undefined ? addressOf(primary) : null,
    replicas: members
      .filter(({ role, state }) => role === 'replica' && READS.has(state))
      .map(addressOf),
  };
}

/**
 * The states of replicas that may answer queries. An agent that has just started does not know them
 * yet, and the router finds out itself who answers.
 */
const READS: ReadonlySet<string> = new Set(['streaming', 'catching-up', 'unknown']);
