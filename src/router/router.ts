/** Assembles the worker process of a router or a coordinator: a listener for each endpoint. */
import type { Socket } from 'node:net';
import type { StoredConfig } from '../contract/router.ts';
import { Lifecycle } from '../system/lifecycle.ts';
import { residentBytes } from '../system/resident-memory.ts';
import { PEER_CHECK_MS } from '../system/tcp.ts';
import { TopologyFollower } from '../topology/follow.ts';
import { READABLE_STATES, type GroupTopology, type MemberTopology } from '../topology/topology.ts';
import { CancelKeys } from '../wire/cancel.ts';
import { ClientConnection } from '../wire/client.ts';
import { AccessRules } from './login/access.ts';
import type { Administered } from './admin.ts';
import { tablesOf, type Table } from './admin-tables.ts';
import type { Endpoint } from './session/backends.ts';
import type { Channel, SupervisorCalls, WorkerStart } from './channel.ts';
import { Listener, type Sessions } from './listener.ts';
import { ClientLimits } from './login/client-limits.ts';
import { Logins } from './login/logins.ts';
import type { Servers, ServerAddress, ServersOptions, Topology } from './servers/servers.ts';
import { Seats } from './login/seats.ts';
import { Tunnels } from './login/tunnel.ts';
import { LOOK_MS, Outage } from './login/outage.ts';
import { ownOptions } from '../wire/own-settings.ts';
import { Ways } from './login/ways.ts';

/** What differs between the workers of routers and of coordinators. */
export interface Service {
  /** The servers of the router's own group. They judge logins, and PAUSE holds them back. */
  readonly servers: Servers;
  /** The servers of all groups that it uses: its own, and then those of `datanodes`. */
  readonly all: readonly Servers[];
  sessionsOf(endpoint: Endpoint): Sessions;
  /** Is called with the groups of each new topology. */
  follow(groups: readonly GroupTopology[]): void;
  /** Takes the settings that can change while clients are connected. */
  configure?(config: StoredConfig): void;
  /** Closes all connections, after the sessions have been ended. */
  close(): Promise<void>;
}

export type ServiceOf = (
  start: WorkerStart,
  supervisor: Channel<SupervisorCalls>,
  life: Lifecycle,
) => Service;

const PROBE_MS = 5_000;
/** Unused connections close within the 5 s that DROP and CREATE DATABASE wait for them. */
export const UNUSED_MS = 3_000;
/** The maximum length of a cancel key: a process ID and the longest secret of CancelKeys. */
const KEY_BYTES = 36;

export class Router {
  readonly servers: Servers;
  readonly cancelKeys = new CancelKeys();
  readonly #service: Service;
  readonly #logins: Logins;
  readonly #ways: Ways;
  readonly #limits: ClientLimits;
  readonly #listeners = new Map<Endpoint, Listener>();
  readonly #life: Lifecycle;
  #answersChecks: boolean;
  #config: StoredConfig;

  constructor(
    start: WorkerStart,
    supervisor: Channel<SupervisorCalls>,
    serviceOf: ServiceOf,
    log: (text: string) => void,
  ) {
    const { config, feed, paused } = start;
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    const service = serviceOf(start, supervisor, this.#life);
    const { servers } = service;
    this.#service = service;
    this.#config = config;
    this.#answersChecks = config.monitoring === true;
    this.servers = servers;
    if (paused) this.#life.run('pausing', async () => void (await servers.pause()));
    const follower = new TopologyFollower({
      path: feed,
      onChange: ({ topology }) => {
        if (topology !== null) service.follow(topology.groups);
      },
    });
    const outage = new Outage({
      groups: () => service.all,
      uninformedMs: () => follower.uninformedMs,
    });
    this.#life.every(LOOK_MS, 'looking for the primary', () => outage.look());
    this.#life.every(LOOK_MS, 'looking for idle clients', () => {
      for (const listener of this.#listeners.values()) listener.endIdleSessions();
    });
    this.#ways = new Ways(
      config.ways,
      (member) => service.all.flatMap((one) => one.addressOf(member) ?? [])[0],
    );
    this.#logins = loginsOf(config, servers, this.#ways);
    const leave = (key: string): void =>
      this.#life.run('counting clients', () => supervisor.call('leave', key));
    this.#limits = new ClientLimits({
      enter: (key, limit) => supervisor.call('enterUnder', { key, limit }),
      leave,
    });
    this.#applyChangeable();
    const administered = administeredBy(supervisor, config);
    for (const { endpoint } of config.endpoints)
      this.#listeners.set(
        endpoint,
        new Listener({
          sessions: service.sessionsOf(endpoint),
          endpoint,
          logins: this.#logins,
          outage,
          answersChecks: () => this.#answersChecks,
          cancelKeys: this.cancelKeys,
          seats: new Seats(
            () => supervisor.call('enter', endpoint),
            () => leave(endpoint),
          ),
          limits: this.#limits,
          workers: {
            cancel: async (key) => {
              if (key.length <= KEY_BYTES) await supervisor.call('cancel', key.toString('base64'));
            },
          },
          administered,
        }),
      );
    this.#life.every(PEER_CHECK_MS, 'looking for lost clients', () => {
      for (const listener of this.#listeners.values()) listener.endLostSessions();
    });
    follower.start(this.#life);
  }

  accept(endpoint: Endpoint, socket: Socket): void {
    this.#listeners.get(endpoint)!.accept(socket);
  }

  useTls(tls: StoredConfig['tls']): void {
    const { ownTls } = this.#config;
    this.#logins.useTls({
      tls: ownTls ?? tls ?? undefined,
      clusterTls: ownTls && (tls ?? undefined),
    });
  }

  #applyChangeable(): void {
    const { tls, limits = [], workers } = this.#config;
    this.useTls(tls);
    this.#limits.config = this.#config;
    this.servers.useLimits(limits, workers);
  }

  configure(given: StoredConfig): void {
    // Logins, probes and the cancel requests of open connections all have this one object.
    const { remoteTls } = this.#config;
    if (remoteTls !== null && given.remoteTls !== null) {
      for (const key of Object.keys(remoteTls)) Reflect.deleteProperty(remoteTls, key);
      Object.assign(remoteTls, given.remoteTls);
    }
    const config = { ...given, remoteTls };
    this.#config = config;
    this.#applyChangeable();
    this.#ways.config = config.ways;
    this.#answersChecks = config.monitoring === true;
    this.#service.configure?.(config);
  }

  /** This worker's rows of a SHOW command. */
  show(table: string): Table {
    const { servers } = this;
    const listeners = [...this.#listeners.values()];
    if (table === 'SERVERS') return this.#service.all.flatMap((one) => one.table());
    if (table === 'TOTALS') return listeners.flatMap((listener) => listener.totals());
    if (table === 'ENDPOINTS') return listeners.map((listener) => listener.count());
    if (table === 'PROCESSES') return this.#processes(listeners);
    if (table === 'LINKS')
      return [
        ...listeners.flatMap((listener) => listener.waitingLogins()),
        ...servers.backends.map(({ database, login, user }) => ({
          database,
          user: login,
          state: user === null ? 'free' : 'used',
        })),
      ];
    const clients = listeners.flatMap((listener) => listener.clients());
    if (table === 'CLIENTS') return clients;
    const others = listeners.reduce((sum, listener) => sum + listener.others, 0);
    return [
      {
        clients: clients.length,
        memory: residentBytes(),
        logging_in: others,
        paused: servers.isPaused,
      },
    ];
  }

  #processes(listeners: readonly Listener[]): Table {
    const groups = [this.#config.group, ...(this.#config.datanodes ?? [])];
    const tenants = new Map(listeners.flatMap((listener) => listener.tenants()));
    return this.#service.all.flatMap(({ backends }, at) =>
      backends.map((backend) => ({
        group: groups[at]!,
        member: backend.member,
        server_pid: backend.connection.pid,
        client_pid: tenants.get(backend) ?? null,
      })),
    );
  }

  /** Terminates the sessions, giving transactions `drainMs` to finish. */
  async stop(drainMs: number): Promise<void> {
    this.servers.keepNoConnections();
    await Promise.all([...this.#listeners.values()].map((listener) => listener.close(drainMs)));
    await this.#life.stop();
    await this.#service.close();
  }
}

/** The commands of the database `pgorbit` act on all workers. */
function administeredBy(supervisor: Channel<SupervisorCalls>, config: StoredConfig): Administered {
  const { workers, connections, clients, waitMs, maxLagMs, version } = config;
  const consistency = config.isSplitGlobal ? 'global' : config.consistency;
  const settings = { workers, connections, clients, consistency, waitMs, maxLagMs };
  return {
    tables: tablesOf({
      read: (source) => supervisor.call('show', source),
      settings: { ...settings, max_client_conn: clients },
      version,
    }),
    pause: () => supervisor.call('pause', null),
    resume: () => supervisor.call('resume', null),
    reload: () => supervisor.call('reload', null),
    signal: (pid, signal) => supervisor.call('cancelOwn', { pid, signal, user: '', reach: 'all' }),
  };
}

function loginsOf(config: StoredConfig, servers: Servers, ways: Ways): Logins {
  const { hba, requireTls, remoteTls, loginKey, endpoints } = config;
  return new Logins({
    servers,
    ways,
    access: new AccessRules(hba, servers),
    requireTls,
    remoteTls: remoteTls ?? undefined,
    tunnels:
      loginKey === undefined || remoteTls === null
        ? undefined
        : new Tunnels(loginKey, remoteTls, endpoints[0]!.port),
  });
}

/** Opens connections for the router's own queries. */
export const openProbe =
  ({ account, remoteTls }: Pick<StoredConfig, 'account' | 'remoteTls'>): ServersOptions['probe'] =>
  ({ host, port, lateLogins }, signal, database = 'postgres') =>
    ClientConnection.connect(
      {
        host,
        port,
        ...account,
        applicationName: 'pgorbit router',
        parameters: { database, options: ownOptions(account) },
        remoteTls: remoteTls ?? undefined,
        timeoutMs: PROBE_MS,
        lateLogins,
      },
      signal,
    );

/** While writes are paused there is no primary, so that requests wait. */
export function serversOf(group: GroupTopology): Topology {
  const { writes, members, restores, isUpgrading, obstacle } = group;
  const addressOf = ({ name, address, port, socketDir }: MemberTopology): ServerAddress => ({
    member: name,
    host: socketDir ?? address,
    address,
    port,
  });
  const primary = members.find(({ role }) => role === 'primary');
  return {
    primary: writes === 'open' && primary !== undefined ? addressOf(primary) : null,
    replicas: members
      .filter(
        ({ role, state, reads }) =>
          role === 'replica' && reads !== false && READABLE_STATES.has(state),
      )
      .map(addressOf),
    inZone: members.filter(({ isInZone }) => isInZone).map(({ name }) => name),
    isClosed: writes === 'closed',
    isStandbySite: group.isStandbySite,
    restores,
    isUpgrading,
    obstacle,
    isLinkCut: primary?.isLinkCut,
  };
}
