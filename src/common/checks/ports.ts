/** Finds free TCP ports for servers. */
import { createServer, isIPv6 } from 'node:net';
import { plannedProxies } from '../../contract/proxies.ts';
import { hostsOf } from '../../manifest/routers.ts';
import {
  FIRST_MEMBER_PORT,
  FIRST_ROUTER_PORT,
  monitoringPorts,
  openPorts,
  usedPorts,
} from '../../decide/cluster/ports.ts';
import type { ClusterSpec, HostSpec } from '../../model/spec.ts';
import { knock } from '../../system/knock.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { listenAddresses } from '../../system/addresses.ts';
import { hostPort } from '../../system/host-port.ts';

const LAST_PORT = 65_535;
/** Timeout of a connection to this machine. */
const CONNECT_MS = 500;

export interface PortWish {
  /** An address of this machine. */
  address: string;
  from: number;
  /** Ports that are assigned to other servers. */
  except: readonly number[];
  /** Accept no other port than `from`. */
  exactly: boolean;
}

/** Finds a free port on a host. */
type AskForPort = (host: string, wish: PortWish) => Promise<number | null>;

/**
 * Finds the first free port at or above `from`. A port is free if it can be bound in the way
 * PostgreSQL binds (with SO_REUSEADDR, so that TIME_WAIT does not count), and if nothing answers on
 * it. Unless `exactly` is set, the port is then reserved against other pgorbit processes. Other
 * programs may still take it.
 * @returns null if no port is free, or with `exactly` if `from` is taken
 * @throws `host-unreachable` if the address is not one of this machine, `permission` if `exactly`
 * is set and this user may not bind the port
 */
export async function findPort(wish: PortWish): Promise<number | null> {
  const last = wish.exactly ? wish.from : LAST_PORT;
  for (let port = wish.from; port <= last; port++) {
    if (wish.except.includes(port)) continue;
    if (!(await canBind(wish, port)) || (await answers(wish.address, port))) continue;
    if (wish.exactly || (await reservePort(wish.address, port))) return port;
  }
  return null;
}

export const isPortFree = async (address: string, port: number): Promise<boolean> =>
  (await findPort({ address, from: port, except: [], exactly: true })) !== null;

const reserved = new Set<string>();

/** The Unix socket that reserves a port. */
export const reservationOf = (address: string, port: number): string =>
  `\0pgorbit/port/${address}:${port}`;

/**
 * Reserves a port until this process exits, so that no other pgorbit on this machine chooses it
 * before its server has started. The reservation is a Unix socket in the abstract namespace, which
 * the kernel keeps for each network namespace, like ports.
 * @returns false if another process has reserved the port
 */
export async function reservePort(address: string, port: number): Promise<boolean> {
  const path = reservationOf(address, port);
  if (reserved.has(path)) return true;
  const server = createServer((socket) => socket.destroy()).unref();
  const free = await new Promise<boolean>((resolve) => {
    server.once('error', () => resolve(false));
    server.listen({ path, exclusive: true }, () => resolve(true));
  });
  if (free) reserved.add(path);
  return free;
}

/**
 * Assigns a port to every member, router and check of `spec` that has none.
 */
export async function choosePorts(spec: ClusterSpec, ask: AskForPort): Promise<void> {
  // Start at the cluster's lowest port: a free port below it may belong to a stopped cluster.
  const known = Object.values(spec.groups).flatMap(({ members }) =>
    Object.values(members).flatMap(({ port }) => port ?? []),
  );
  const from =
    known.length === 0 ? FIRST_MEMBER_PORT : Math.max(FIRST_MEMBER_PORT, Math.min(...known));
  for (const { address, group, host, member } of openPorts(spec)) {
    const except = usedPorts(spec, address);
    const port = await ask(host, { address, from, except, exactly: false });
    if (port === null)
      throw new PgorbitError('port-in-use', `no port of ${address} is free for member ${member}`);
    spec.groups[group]!.members[member]!.port = port;
  }
  for (const proxy of Object.values(spec.groups).flatMap(plannedProxies))
    for (const endpoint of proxy.endpoints)
      if (proxy.ports[endpoint] === null)
        proxy.assign(endpoint, await routerPort(spec, hostsOf(spec.hosts, proxy), ask));
  for (const { what, host, address, port, assign, ...wish } of monitoringPorts(spec)) {
    if (port !== null) continue;
    const except = usedPorts(spec, address);
    const found = await ask(host, { ...wish, address, except, exactly: false });
    if (found === null)
      throw new PgorbitError('port-in-use', `no port of ${address} is free for ${what}`);
    assign(found);
  }
}

/** The first port that is free on all hosts, because clients may use any router. */
async function routerPort(spec: ClusterSpec, hosts: HostSpec[], ask: AskForPort): Promise<number> {
  const except = hosts.flatMap(({ address }) => usedPorts(spec, address));
  for (let from = FIRST_ROUTER_PORT; from <= LAST_PORT;) {
    const found = await Promise.all(
      hosts.map(({ name, address }) => ask(name, { address, from, except, exactly: false })),
    );
    if (found.includes(null)) break;
    const next = Math.max(from, ...found.filter((port) => port !== null));
    if (found.every((port) => port === next)) return next;
    // Advance even if a host has answered with a lower port than it was asked for.
    from = Math.max(next, from + 1);
  }
  throw new PgorbitError('port-in-use', 'no port is free for a router');
}

async function canBind(wish: PortWish, port: number): Promise<boolean> {
  const [host] = await listenAddresses(wish.address);
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', (error) => {
      const code = errnoOf(error);
      if (code === 'EADDRINUSE' || (code === 'EACCES' && !wish.exactly)) resolve(false);
      else reject(listenError(error, wish.address, port));
    });
    server.listen({ host, port, exclusive: true }, () => {
      server.close(() => resolve(true));
    });
  });
}

/**
 * True if something accepts connections on the port. It may be bound to another address that
 * includes this one, such as 0.0.0.0.
 */
function answers(address: string, port: number): Promise<boolean> {
  const host =
    address === '0.0.0.0'
      ? '127.0.0.1'
      : isIPv6(address) && /^[0:]+$/.test(address)
        ? '::1'
        : address;
  return new Promise((resolve) => {
    knock(host, port, CONNECT_MS, (failure) => resolve(failure === null));
  });
}

/**
 * Explains why a server can't listen on the address. An error with another cause is returned
 * unchanged.
 */
export function listenError(error: Error, address: string, port: number): Error {
  const where = hostPort(address, port);
  switch (errnoOf(error)) {
    case 'EADDRINUSE':
      return new PgorbitError('port-in-use', `Something else already listens on ${where}.`, {
        hint: `Find it with \`ss -ltnp 'sport = :${port}'\`, or give the host another port in the manifest.`,
        cause: error,
      });
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
      return new PgorbitError('host-unreachable', `${address} is not an address of this machine.`, {
        hint: "Correct the host's address in the manifest, or start the agent on the machine that has it.",
        cause: error,
      });
    case 'EACCES':
      return new PgorbitError('permission', `This user may not listen on ${where}.`, {
        hint: 'Choose a port above 1023.',
        cause: error,
      });
    default:
      return error;
  }
}
