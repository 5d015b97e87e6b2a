/**
 * Detects deadlocks between transactions that wait for each other on different datanodes.
 * PostgreSQL detects only those within one server.
 */
import { randomInt } from 'node:crypto';
import type { Backend } from '../../router/servers/backend.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { MARK_IN_NAME } from '../catalog/compat.ts';
import { MAP_SETTING } from '../catalog/datanode.sql.ts';

/** The first key of the advisory lock that marks a session's connections. */
const MARK = 0x70676f73;

/** Shows all coordinators whose connection to a datanode this is. */
export const marking = (mark: number): string =>
  `select pg_catalog.pg_advisory_unlock_all(), pg_catalog.pg_try_advisory_lock_shared(${MARK}, ${mark})`;

/** Likewise on the gtm, where the session's own advisory locks have to stay. */
export const markingGtm = (mark: number, isMarked: boolean): string =>
  `select pg_catalog.pg_${isMarked ? 'try_advisory_lock' : 'advisory_unlock'}_shared(${MARK}, ${mark})`;

/** Returns a mark that is the ID of no process: Linux has none above PID_MAX_LIMIT. */
export const spareMark = (): number => randomInt(2 ** 22 + 1, 2 ** 31);

/** The processes, each with its mark. */
const MARKED = `with marked as (
  select pid, usename, query, wait_event_type, coalesce(objid::pg_catalog.text, ${MARK_IN_NAME}) as mark
  from pg_catalog.pg_stat_activity left join (
    select pid as holder, objid from pg_catalog.pg_locks where classid operator(pg_catalog.=) ${MARK}
      and locktype operator(pg_catalog.=) 'advisory' and objsubid operator(pg_catalog.=) 2
  ) as marks on holder operator(pg_catalog.=) pid)`;

const LOOK_MS = 500;
/** How long a statement must have been running before the coordinator checks for a deadlock. */
const DEADLOCK_TIMEOUT_MS = 1_000;

/** Returns the sessions that wait for a lock, each with one that holds it, and whether they run DDL. */
const WAITING = `${MARKED}
select waiter.pid, waiter.mark, waiter.usename, holder.pid, holder.mark, holder.usename,
  pg_catalog.starts_with(waiter.query, 'set local ${MAP_SETTING} ') or exists (
    select from pg_catalog.pg_locks where pid operator(pg_catalog.=) waiter.pid and not granted
      and locktype operator(pg_catalog.=) 'relation' and mode operator(pg_catalog.!~) '^(AccessShare|Row)')
from marked as waiter,
  pg_catalog.unnest(pg_catalog.pg_blocking_pids(waiter.pid)) as blocking(pid)
  join marked as holder on holder.pid operator(pg_catalog.=) blocking.pid
where waiter.wait_event_type operator(pg_catalog.=) 'Lock'`;

/** A session of this coordinator. */
export interface Waiting {
  /** Its mark and its login role, which other roles cannot forge. */
  readonly id: string;
  /** performance.now() when its current request began; null if the session is idle. */
  readonly waitsSince: number | null;
  /** Cancels the statement. Unless it can begin again, the client gets PostgreSQL's error for deadlocks. */
  breakDeadlock(): Promise<void>;
}

/**
 * Returns the session to cancel in each cycle of waiting sessions. All coordinators choose the
 * same.
 * @param waits pairs of a session that waits for a lock and the session that holds it
 * @param spared sessions that are chosen only if the cycle has no other
 */
export function victimsOf(
  waits: readonly (readonly [waiter: string, holder: string])[],
  spared: ReadonlySet<string> = new Set(),
): string[] {
  const holders = new Map<string, string[]>();
  for (const [waiter, holder] of waits)
    holders.set(waiter, [...(holders.get(waiter) ?? []), holder]);
  const victims = new Set<string>();
  const visited = new Set<string>();
  const visit = (session: string, path: readonly string[]): void => {
    const at = path.indexOf(session);
    if (at >= 0) {
      const cycle = path.slice(at).sort();
      if (!cycle.some((one) => victims.has(one)))
        victims.add(
          cycle.findLast((one) => !spared.has(one) && !one.startsWith(' ')) ?? cycle.at(-1)!,
        );
      return;
    }
    if (visited.has(session)) return;
    visited.add(session);
    for (const holder of holders.get(session) ?? []) visit(holder, [...path, session]);
  };
  for (const session of holders.keys()) visit(session, []);
  return [...victims];
}

type Row = (string | null)[];
/** Runs a query on each node that answers, with an account that sees all sessions. */
type OnNodes = <T>(ask: (backend: Backend, isGtm: boolean) => Promise<T>) => Promise<T[]>;

/** Returns the ID of the session to which a server process belongs. */
function sessionOf([pid, mark, user]: Row, backend: Backend, isGtm: boolean): string {
  if (isGtm) return `${mark ?? pid} ${user}`;
  // The leading space marks a process that is no coordinator's session, and so cannot be a victim.
  return mark == null ? ` ${backend.connection.where} ${pid}` : `${mark} ${user}`;
}

/** Whether a session waits for a lock. Unlike in WAITING, the holder may be prepared. */
export async function waitsForLock(id: string, onNodes: OnNodes): Promise<boolean> {
  const answers = await onNodes(async (backend, isGtm) => {
    const rows = await backend.run(
      `${MARKED} select pid, mark, usename from marked
      where wait_event_type operator(pg_catalog.=) 'Lock'`,
    );
    return rows.some((row) => sessionOf(row, backend, isGtm) === id);
  });
  return answers.includes(true);
}

/**
 * @param movers receives the sessions that wait in order to move rows (redistribute.ts), or for other DDL
 * @param local receives a session of each deadlock within the server
 */
async function waitsOn(
  backend: Backend,
  isGtm: boolean,
  movers: Set<string>,
  local: Set<string>,
): Promise<[string, string][]> {
  const idOf = (row: Row): string => sessionOf(row, backend, isGtm);
  const rows = await backend.run(WAITING);
  // By process, as the server sees it: after a failover of the gtm, two sessions can have one mark.
  const victims = victimsOf(rows.map((row) => [row[0]!, row[3]!]));
  for (const row of rows) {
    if (row.at(-1) === 't') movers.add(idOf(row));
    if (victims.includes(row[0]!)) local.add(idOf(row));
  }
  return rows.map((row) => [idOf(row), idOf(row.slice(3))]);
}

/** Looks for deadlocks while a session of this coordinator waits for longer than the timeout. */
export function watchDeadlocks(sessions: () => Iterable<Waiting>, onNodes: OnNodes): Lifecycle {
  const life = new Lifecycle(() => undefined);
  life.every(LOOK_MS, 'looking for deadlocks', async () => {
    const limit = performance.now() - DEADLOCK_TIMEOUT_MS;
    const isLate = ({ waitsSince }: Waiting): boolean => waitsSince !== null && waitsSince < limit;
    if (![...sessions()].some(isLate)) return;
    // Spare sessions that run DDL: under load, they would otherwise never lock all datanodes.
    const movers = new Set<string>();
    // PostgreSQL itself ends a deadlock within one server, and may choose another victim.
    const local = new Set<string>();
    const waits = await onNodes((backend, isGtm) => waitsOn(backend, isGtm, movers, local));
    const victims = victimsOf(
      waits.flat().filter(([waiter]) => !local.has(waiter)),
      movers,
    );
    for (const session of sessions())
      if (victims.includes(session.id)) await session.breakDeadlock();
  });
  return life;
}
