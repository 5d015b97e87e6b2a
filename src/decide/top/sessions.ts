/**
 * Joins the processes of servers with the clients of routers. They are read at different moments,
 * and a router's server connection may change hands in between. Pure.
 */
import { createHash } from 'node:crypto';
import {
  OWN_ROLES,
  type RouterLook,
  type ServerProcess,
  type ServerSessions,
  type SessionTarget,
  type TopSession,
} from '../../model/top.ts';
import { hostPort } from '../../system/host-port.ts';
import { waitsOf, type Wait } from './blockers.ts';

export interface SeenServer extends ServerSessions {
  host: string;
  group: string;
  member: string;
  relations: Record<string, string>;
}

export interface SeenRouter extends RouterLook {
  host: string;
  group: string;
  router: string;
  via: string;
}

export interface Seen {
  /** They were read before the servers. */
  routers: SeenRouter[];
  servers: SeenServer[];
  /** The time from the first question to a router until the last answer of a server. */
  tookMs: number;
  /** The routers' connections after that. They are needed only if a process isYoung(). */
  later: RouterLook['processes'];
  /** The groups that may have connections of a router that has not answered. */
  doubtful: ReadonlySet<string>;
}

/** Where the signal for a session goes. */
export interface Aim {
  host: string;
  target: SessionTarget;
}

interface Placed {
  server: SeenServer;
  process: ServerProcess;
  wait: Wait | undefined;
}

/** Whether a client's process may have changed hands within this time. */
export const isYoung = ({ kind, transactionMs, stateMs }: ServerProcess, ms: number): boolean =>
  kind === 'client' && (transactionMs ?? stateMs ?? 0) <= ms;

const keyOf = ({ group, member }: { group: string; member: string }, pid: number): string =>
  `${group}/${member}/${pid}`;

const idOf = (aim: Aim): string =>
  createHash('sha256').update(JSON.stringify(aim)).digest('hex').slice(0, 10);

export function addressOf(one: Pick<ServerProcess, 'address' | 'port'>): string | null {
  const address = one.address?.replace(/^::ffff:(?=\d+\.)/, '');
  return address ? hostPort(address, one.port) : null;
}

/** @returns with `aims`, by ID, those of the sessions that can be signaled */
export function sessionsOf(seen: Seen): { sessions: TopSession[]; aims: Map<string, Aim> } {
  const left = new Map<string, Placed>();
  const inLocks = new Set<string>();
  for (const server of seen.servers) {
    const waits = waitsOf(server);
    for (const process of server.processes)
      left.set(keyOf(server, process.pid), { server, process, wait: waits.get(process.pid) });
  }
  // pgorbit's own waits matter only if a client waits behind them.
  for (const [key, { process, wait }] of left)
    if (wait !== undefined && process.kind !== 'pgorbit') inLocks.add(key);
  for (const key of inLocks) for (const other of blockersOf(left.get(key))) inLocks.add(other);

  const found: { session: TopSession; parts: Placed[] }[] = [];
  const aims = new Map<string, Aim>();
  const later = new Map(seen.later.map((one) => [keyOf(one, one.pid), one.client]));
  const pooled = new Set(later.keys());
  for (const router of seen.routers) {
    const owned = new Map<number | null, Placed[]>();
    for (const link of router.processes) {
      const key = keyOf(link, link.pid);
      const placed = left.get(key);
      pooled.add(key);
      if (placed === undefined || link.client === null) continue;
      if (!isYoung(placed.process, seen.tookMs) || later.get(key) === link.client)
        owned.set(link.client, [...(owned.get(link.client) ?? []), placed]);
    }
    for (const client of router.clients) {
      if (OWN_ROLES.includes(client.user)) continue;
      const { pid, started } = client;
      const aim = { host: router.host, target: { router: router.router, pid, started } };
      const parts = owned.get(pid) ?? [];
      for (const { server, process } of parts) left.delete(keyOf(server, process.pid));
      const session = ofClient(idOf(aim), router, client, parts);
      found.push({ session, parts });
      aims.set(session.id, aim);
    }
  }

  for (const [key, placed] of left) {
    const { host, group, member } = placed.server;
    const { kind, pid, started, transaction, application } = placed.process;
    const isShown = pooled.has(key)
      ? kind === 'client' && transaction !== null && !isYoung(placed.process, seen.tookMs)
      : kind === 'client' || kind === 'prepared';
    if (!isShown && !inLocks.has(key)) continue;
    // Citus keeps its connections between nodes for the next client of the same process.
    const isShared =
      pooled.has(key) || seen.doubtful.has(group) || application.startsWith('citus_');
    const target = { group, member, pid, started, transaction: isShared ? transaction : null };
    const endable = kind === 'client' && (!isShared || transaction !== null);
    const session = ofProcess(idOf({ host, target }), placed, endable);
    if (pooled.has(key)) session.client = null;
    found.push({ session, parts: [placed] });
    if (endable) aims.set(session.id, { host, target });
  }

  const ids = new Map<string, string>();
  for (const { session, parts } of found)
    for (const { server, process } of parts) ids.set(keyOf(server, process.pid), session.id);
  for (const { session, parts } of found) {
    const blockers = parts.flatMap(blockersOf).flatMap((key) => ids.get(key) ?? []);
    session.blockedBy = [...new Set(blockers)];
  }
  return { sessions: found.map(({ session }) => session).sort(byUrgency), aims };
}

const blockersOf = (one: Placed | undefined): string[] =>
  one?.wait?.blockers.map((pid) => keyOf(one.server, pid)) ?? [];

const ageOf = ({ state, transactionMs, stateMs }: TopSession): number =>
  state === 'idle' ? -1 : (transactionMs ?? stateMs ?? 0);

const byUrgency = (a: TopSession, b: TopSession): number =>
  ageOf(b) - ageOf(a) || (a.id < b.id ? -1 : 1);

function ofProcess(id: string, { server, process, wait }: Placed, endable: boolean): TopSession {
  const { group, member, relations } = server;
  const pid = process.pid > 0 ? process.pid : null;
  return {
    id,
    kind: process.kind,
    endable,
    group,
    member,
    pid,
    processes: pid === null ? [] : [{ group, member, pid }],
    user: process.user,
    database: process.database,
    application: process.application,
    client: addressOf(process),
    via: null,
    state: process.state,
    wait: process.wait,
    transactionMs: process.transactionMs,
    stateMs: process.stateMs,
    xidAge: process.xidAge,
    query: process.query,
    lock: wait
      ? {
          type: wait.type,
          mode: wait.mode,
          relation: relations[wait.relation ?? ''] ?? null,
          waitedMs: wait.waitedMs,
        }
      : null,
    blockedBy: [],
  };
}

const rankOf = ({ wait, process: { state } }: Placed): number =>
  wait !== undefined ? 0 : state === 'active' ? 1 : state === 'idle' ? 3 : 2;

function ofClient(
  id: string,
  { group, via }: SeenRouter,
  client: RouterLook['clients'][number],
  parts: readonly Placed[],
): TopSession {
  const [first] = parts.toSorted(
    (a, b) => rankOf(a) - rankOf(b) || (a.process.stateMs ?? 0) - (b.process.stateMs ?? 0),
  );
  // The last query of an idle process may be the router's, or another client's.
  const busy = first && first.process.state !== 'idle' ? ofProcess(id, first, true) : null;
  const most = (field: 'transactionMs' | 'xidAge'): number | null => {
    const values = parts.flatMap(({ process }) => process[field] ?? []);
    return values.length === 0 ? null : Math.max(...values);
  };
  const isQueued = client.state === 'waiting';
  return {
    id,
    kind: 'client',
    endable: true,
    group: first?.server.group ?? group,
    member: first?.server.member ?? null,
    pid: first?.process.pid ?? null,
    processes: parts.map(({ server, process: { pid } }) => ({
      group: server.group,
      member: server.member,
      pid,
    })),
    user: client.user,
    database: client.database,
    // Datanodes are told another name.
    application:
      parts.find(({ server }) => server.group === group)?.process.application ?? client.application,
    client: addressOf(client),
    via,
    state: busy?.state ?? (isQueued ? 'queued' : client.state),
    wait: busy?.wait ?? null,
    transactionMs: most('transactionMs'),
    stateMs: busy?.stateMs ?? (isQueued ? client.waitedMs : null),
    xidAge: most('xidAge'),
    query: busy?.query ?? null,
    lock: busy?.lock ?? null,
    blockedBy: [],
  };
}
