/** What a router knows of one server, in the role that the topology gives it. */
import { PgorbitError } from '../../system/errors.ts';
import type { Lsn } from '../../system/lsn.ts';
import type { ClientConnection } from '../../wire/client.ts';
import { LateLogins } from '../../wire/late-logins.ts';
import type { Table } from '../admin-tables.ts';
import { Backend } from './backend.ts';
import { BackendPool } from './backend-pool.ts';
import { Durability } from './durability.ts';
import { Probe } from './probe.ts';
import type { Login, ServerAddress, ServersOptions, Target } from './servers.ts';

export interface Server {
  address: ServerAddress;
  isPrimary: boolean;
  pool: BackendPool;
  /** The connections for urgent wishes. */
  reserve: BackendPool;
  /** Those for superusers, while all of `pool` stay in use. */
  forAdmins: BackendPool;
  probe: Probe;
  durability: Durability;
  /** Backend.senders of its connections. */
  senders: Map<number, Backend>;
  /**
   * Is added to its WAL positions. After a restore or a rollback, LSNs go back, but what the router
   * and its sessions remember must still lie before every new position.
   */
  base: Lsn;
  /** The server's WAL position at the last poll. */
  position: Lsn;
  /** The age of the oldest WAL of the primary that this server has not replayed. */
  lagMs: number;
  answers: boolean;
  /** How many transactions have ended. */
  transactions: number;
}

const FOR_ADMINS = 2;

export function newServer(
  given: ServerAddress,
  isPrimary: boolean,
  connections: number,
  restores: number,
  connect: ServersOptions['probe'],
): Server {
  const address = { lateLogins: new LateLogins(), ...given };
  const forAdmins = new BackendPool(FOR_ADMINS);
  const pool = new BackendPool(connections, forAdmins);
  return {
    address,
    isPrimary,
    pool,
    forAdmins,
    reserve: new BackendPool(Infinity),
    probe: new Probe(
      async (signal, database) => new Backend(await connect(address, signal, database)),
    ),
    durability: new Durability(async (signal) => new Backend(await connect(address, signal))),
    senders: new Map(),
    base: BigInt(restores) << 64n,
    position: 0n,
    lagMs: 0,
    answers: true,
    transactions: 0,
  };
}

/**
 * A server that is merely slow keeps its connections: they are closed only after this long without
 * any answer. The primary is given up only at the request of Outage, which has further evidence.
 */
export const SILENT_MS = { primary: 3_000, replica: 10_000 };

/** The topology may be out of date, so only the server can tell whether it is the primary. */
const inRecovery = ({ member }: ServerAddress): PgorbitError =>
  new PgorbitError('host-unreachable', `${member} is in recovery, so it is not the primary`);

export async function positionOf({ address, isPrimary, base, probe }: Server): Promise<Lsn> {
  const position = await probe.position();
  if (isPrimary && probe.isInRecovery) throw inRecovery(address);
  return base + position;
}

/** A server process never returns to recovery, so one check holds for the whole connection. */
export async function connectTo(
  server: Target,
  login: Login,
  signal: AbortSignal,
): Promise<ClientConnection> {
  const connection = await login.connect(server, signal);
  if (!server.isPrimary || connection.parameters.get('in_hot_standby') !== 'on') return connection;
  connection.destroy();
  throw inRecovery(server);
}

export const poolsOf = ({ pool, reserve, forAdmins }: Server): BackendPool[] => [
  pool,
  reserve,
  forAdmins,
];

/** The sessions learn at once that the server is lost. */
export function disconnect(server: Server): void {
  for (const pool of poolsOf(server)) pool.close();
  server.durability.disconnect();
}

/** `split` tries statements that may write, and relies on the replica to refuse them. */
export const serves = (
  { answers, lagMs, probe }: Server,
  login: Login,
  maxLagMs: number,
): boolean =>
  answers && lagMs <= maxLagMs && !(login.hidesReplicas === true && probe.isInRecovery === false);

/**
 * Whether the replica's position says which of the primary's commits it has. On an earlier timeline,
 * it may be further, with WAL that a failover has given up.
 */
export function isComparable({ probe }: Server, primary: Server | null): boolean {
  const timeline = primary?.probe.timeline ?? null;
  return timeline === null || timeline === probe.timeline;
}

/** Whether the replica has all WAL that the primary had at the poll before the last one. */
export const keepsUp = ({ answers, lagMs }: Server): boolean => answers && lagMs === 0;

/** A replica that is a second behind gets half as many sessions as one that keeps up. */
export const burdenOf = ({ pool, lagMs }: Server): number =>
  (1 + pool.size - pool.free + pool.waiting) * (1 + lagMs / 1_000);

/** For the command SHOW SERVERS. */
export const rowOf = (server: Server): Table[number] => ({
  member: server.address.member,
  role: server.isPrimary ? 'primary' : 'replica',
  host: server.address.host,
  port: server.address.port,
  connections: server.pool.size,
  free: server.pool.free,
  waiting: server.pool.waiting,
  transactions: server.transactions,
  lag_ms: server.answers ? Math.round(server.lagMs) : null,
});
