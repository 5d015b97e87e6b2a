/**
 * The proxies of a group: routers, coordinators and PgBouncers. The spec and the status store each
 * kind in fields of its own, which this file decodes into tagged unions. Pure.
 */
import type { GroupStatus, RouterStatus } from '../model/api.ts';
import type {
  GroupSpec,
  PgBouncerSettings,
  RouterEndpoint,
  RouterSettings,
} from '../model/spec.ts';

export const ROUTER_ENDPOINTS: readonly RouterEndpoint[] = ['rw', 'ro', 'split'];
/** The name of a PgBouncer, of its endpoint and of its admin database. */
export const PGBOUNCER = 'pgbouncer';
/** The endpoints that users can name, apart from coordinators. */
export const NAMED_ENDPOINTS = [...ROUTER_ENDPOINTS, PGBOUNCER] as const;
/** The keys of a group that hold the settings of proxies. Coordinators use those of `router`. */
export const PROXY_KEYS = ['router', 'pgbouncer'] as const;

/** What follows from the kind of a proxy and from its name. */
interface Traits {
  /** Agents run the proxy and report on it under this id: GROUP, or GROUP.NAME. */
  id: string;
  /** Messages that refer to the proxy by its name use this. */
  shortName: string;
  /** Messages that say what the proxy is use this within a sentence, and `title` at the beginning. */
  noun: string;
  title: string;
  /** The endpoints that have a port of their own. */
  endpoints: readonly RouterEndpoint[];
}

const TRAITS = {
  router: (group: string): Traits => ({
    id: group,
    shortName: 'the router',
    noun: 'the router',
    title: 'Router',
    endpoints: ROUTER_ENDPOINTS,
  }),
  coordinator: (group: string, name: string): Traits => ({
    id: `${group}.${name}`,
    shortName: name,
    noun: `coordinator ${name}`,
    title: `Coordinator ${name}`,
    endpoints: ['rw'],
  }),
  pgbouncer: (group: string): Traits => ({
    id: `${group}.${PGBOUNCER}`,
    shortName: PGBOUNCER,
    noun: 'PgBouncer',
    title: 'PgBouncer',
    endpoints: ['rw'],
  }),
};

/** The parts of a proxy's id. The name of a group never contains a dot. */
export function parseProxyId(id: string): { group: string; shortName: string } {
  const [group = '', shortName = TRAITS.router(id).shortName] = id.split('.');
  return { group, shortName };
}

interface Planned<Kind, Settings> extends Traits {
  kind: Kind;
  /** Its name in the status. A router has none. */
  name?: string;
  settings: Settings;
  /** Null stands for all hosts, as in RouterSettings. */
  hosts: string[] | null;
  /** A coordinator serves all endpoints on one port. */
  ports: RouterSettings['ports'];
  /** Writes a chosen port into the spec. */
  assign: (endpoint: RouterEndpoint, port: number) => void;
}

export type Router = Planned<'router', RouterSettings>;
/** It lacks settings only in a manifest that the checks refuse. */
export type Coordinator = Planned<'coordinator', RouterSettings | null>;
export type PgBouncer = Planned<'pgbouncer', PgBouncerSettings>;
/** A proxy that a spec asks for. One process of it runs on each of its hosts. */
export type Proxy = Router | Coordinator | PgBouncer;

/** The gtm of a sharded cluster has coordinators instead of a router. */
export function plannedProxies(group: GroupSpec): Proxy[] {
  const { router = null, pgbouncer, sharding } = group;
  const proxies = Object.values(sharding?.coordinators ?? {}).map((coordinator): Proxy => ({
    kind: 'coordinator',
    ...TRAITS.coordinator(group.name, coordinator.name),
    name: coordinator.name,
    settings: router,
    hosts: [coordinator.host],
    ports: { rw: coordinator.port, ro: coordinator.port, split: coordinator.port },
    assign: (_, port) => void (coordinator.port = port),
  }));
  if (router !== null && sharding === undefined)
    proxies.push({
      kind: 'router',
      ...TRAITS.router(group.name),
      settings: router,
      hosts: router.hosts,
      ports: router.ports,
      assign: (endpoint, port) => void (router.ports[endpoint] = port),
    });
  if (pgbouncer !== undefined)
    proxies.push({
      kind: 'pgbouncer',
      ...TRAITS.pgbouncer(group.name),
      name: PGBOUNCER,
      settings: pgbouncer,
      hosts: pgbouncer.hosts,
      ports: { rw: pgbouncer.port, ro: null, split: null },
      assign: (_, port) => void (pgbouncer.port = port),
    });
  return proxies;
}

/** The status of a proxy on one host. Commands find the proxy by its `label`. */
export type ProxyStatus<Stored = RouterStatus> = Stored &
  Traits & { kind: Proxy['kind']; label: string };

/** Decodes a group's status. A coordinator may be called pgbouncer, so the name alone is no tag. */
export function proxiesOf<Stored extends Pick<RouterStatus, 'name' | 'host'>>(group: {
  name: string;
  routers: readonly Stored[];
  pgbouncers?: readonly Stored[];
}): ProxyStatus<Stored>[] {
  const decode = (stored: Stored, kind: Proxy['kind']): ProxyStatus<Stored> => {
    const { name = kind, host } = stored;
    const label = kind === 'coordinator' ? name : `${name}@${host}`;
    return { ...stored, ...TRAITS[kind](group.name, name), kind, label };
  };
  return [
    ...group.routers.map((one) => decode(one, one.name === undefined ? 'router' : 'coordinator')),
    ...(group.pgbouncers ?? []).map((one) => decode(one, 'pgbouncer')),
  ];
}

interface Behind {
  /** Which port of the proxies serves it; undefined if the name can only be a coordinator's. */
  endpoint: RouterEndpoint | undefined;
  /** Undefined if the endpoint is PgBouncer's, and the group runs none. */
  routers: RouterStatus[] | undefined;
  settings: Proxy['settings'] | undefined;
}

/** The proxies behind an endpoint that a user has named. */
export const behindEndpoint = (name: string, group: GroupStatus, spec?: GroupSpec): Behind =>
  name === PGBOUNCER && group.sharding === undefined
    ? { endpoint: 'rw', routers: group.pgbouncers, settings: spec?.pgbouncer }
    : {
        endpoint: ROUTER_ENDPOINTS.find((one) => one === name),
        routers: group.routers,
        settings: spec?.router,
      };
