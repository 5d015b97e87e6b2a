/** Assembles a router's worker process: a listener for each endpoint, and the server pools. */
import type { Socket } from 'node:net';
import { Lifecycle } from '../system/lifecycle.ts';
import type { Account } from '../model/spec.ts';
import { TopologyFollower } from '../topology/follow.ts';
import { requestOperation } from '../topology/member-operation.ts';
import type { GroupTopology, MemberTopology } from '../topology/topology.ts';
import { CancelKeys } from '../wire/cancel.ts';
import { ClientConnection } from '../wire/client.ts';
import type { RemoteTls } from '../wire/remote-tls.ts';
import { AccessRules } from './access.ts';
import { poolsOf, type Administered, type Table } from './admin.ts';
import type { Channel, SupervisorCalls, WorkerStart } from './channel.ts';
import { operationOf } from './cluster-statement.ts';
import { Listener, type Endpoint } from './listener.ts';
import { Servers, type ServerAddress, type ServersOptions, type Topology } from './servers.ts';
import type { Consistency } from './session.ts';
import { Users } from './users.ts';
import { Outage } from './outage.ts';

export interface RouterConfig {
  group: string;
  /** The account that may read the verifiers of passwords. */
  account: Account;
  /** The groups that store the rows, if the router is a coordinator (src/sharding). */
  datanodes?: string[];
  /** Whether the cluster has other coordinators, too. */
  isShared?: boolean;
  usesCitus?: true;
  endpoints: { endpoint: Endpoint; host: string; port: number }[];
  /** The number of processes that serve clients. */
  workers: number;
  /** The maximum number of server connections to one member. */
  connections: number;
  /** The maximum number of clients of each endpoint. */
  clients: number;
  /** How long a request waits for a server. */
  waitMs: number;
  /** A replica that lags by more than this gets no reads. */
  maxLagMs: number;
  consistency: Consistency;
  /** The key and certificate in PEM format; null if clients can't use TLS. */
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
/** Unused connections close within the 5 s that DROP and CREATE DATABASE wait for them. */
const UNUSED_MS = 3_000;
/** The maximum length of a cancel key: a process ID and the longest secret of CancelKeys. */
const KEY_BYTES = 36;

export class Router {
  readonly servers: Servers;
  readonly cancelKeys = new CancelKeys();
  readonly #listeners = new Map<Endpoint, Listener>();
  readonly #life: Lifecycle;

  constructor(
    { config, feed, connections, paused }: WorkerStart,
    supervisor: Channel<SupervisorCalls>,
    log: (text: string) => void,
  ) {
    const { waitMs, maxLagMs, remoteTls } = config;
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    const servers = new Servers({
      connections,
      waitMs,
      maxLagMs,
      unusedMs: UNUSED_MS,
      probe: openProbe(config),
    });
    this.servers = servers;
    if (paused) this.#life.run('pausing', async () => void (await servers.pause()));
    const outage = new Outage(servers);
    outage.start(this.#life);
    const users = new Users((user) => servers.user(user));
    const administered = administeredBy(supervisor, config);
    for (const { endpoint } of config.endpoints)
      this.#listeners.set(
        endpoint,
        new Listener({
          servers,
          endpoint,
          consistency: config.consistency,
          users,
          outage,
          access: new AccessRules(config.hba, (user, role) => servers.isMember(user, role)),
          tls: config.tls ?? undefined,
          requireTls: config.requireTls,
          remoteTls: remoteTls ?? undefined,
          cancelKeys: this.cancelKeys,
          workers: {
            enter: () => supervisor.call('enter', endpoint),
            leave: () =>
              this.#life.run('counting clients', () => supervisor.call('leave', endpoint)),
            cancelOwn: (own) => supervisor.call('cancelOwn', own),
            cancel: async (key) => {
              if (key.length <= KEY_BYTES) await supervisor.call('cancel', key.toString('base64'));
            },
          },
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
    new TopologyFollower({
      path: feed,
      onChange: ({ topology, connected }) => {
        outage.hear(connected && topology?.informed === true);
        const group = topology?.groups.find(({ name }) => name === config.group);
        if (group !== undefined) servers.use(serversOf(group));
      },
    }).start(this.#life);
  }

  accept(endpoint: Endpoint, socket: Socket): void {
    this.#listeners.get(endpoint)!.accept(socket);
  }

  useTls(tls: RouterConfig['tls']): void {
    for (const listener of this.#listeners.values()) listener.useTls(tls ?? undefined);
  }

  /** This worker's rows of a SHOW command. */
  show(table: string): Table {
    if (table === 'SERVERS') return this.servers.table();
    const clients = [...this.#listeners.values()].flatMap((listener) => listener.clients());
    return table === 'CLIENTS'
      ? clients
      : [{ clients: clients.length, memory: process.memoryUsage.rss() }];
  }

  /** Terminates the sessions, giving transactions `drainMs` to finish. */
  async stop(drainMs: number): Promise<void> {
    this.servers.keepNoConnections();
    await Promise.all([...this.#listeners.values()].map((listener) => listener.close(drainMs)));
    await this.#life.stop();
    await this.servers.close();
  }
}

/** The commands of the database `pgorbit` act on all workers. */
function administeredBy(supervisor: Channel<SupervisorCalls>, config: RouterConfig): Administered {
  const { workers, connections, clients, consistency, waitMs, maxLagMs, version } = config;
  const settings = { workers, connections, clients, consistency, waitMs, maxLagMs };
  return {
    tables: {
      CLIENTS: () => supervisor.call('show', 'CLIENTS'),
      POOLS: async () => poolsOf(await supervisor.call('show', 'CLIENTS')),
      SERVERS: () => supervisor.call('show', 'SERVERS'),
      WORKERS: () => supervisor.call('show', 'WORKERS'),
      CONFIG: async () => Object.entries(settings).map(([name, value]) => ({ name, value })),
      VERSION: async () => [{ version: `pgorbit ${version}` }],
    },
    pause: () => supervisor.call('pause', null),
    resume: () => supervisor.call('resume', null),
    reload: () => supervisor.call('reload', null),
  };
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
        // Override the defaults, which the database's owner can change. In an encoding such as GBK,
        // a backslash can be part of a character, so a user name could escape from its quotes.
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
      .filter(({ role, state, reads }) => role === 'replica' && reads !== false && READS.has(state))
      .map(addressOf),
  };
}

/**
 * The states in which a replica may get queries. `unknown` is included because an agent that has
 * just started knows no states yet; the router checks for itself which replicas answer.
 */
const READS: ReadonlySet<string> = new Set(['streaming', 'catching-up', 'unknown']);
