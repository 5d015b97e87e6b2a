/**
 * Lets running statements finish before a switchover stops the primary of a group with routers or
 * PgBouncers. The primary waits twice. At first all clients continue, so that a long statement holds nobody up. Then
 * the routers hold new statements back, and the primary waits for those that have begun meanwhile.
 */
import { hasProxy } from '../../../engine/routed-rules.ts';
import { drainMsOf } from '../../../manifest/routers.ts';
import { PROBE_APPLICATION } from '../../pgbouncer/files.ts';
import { hasCode } from '../../../system/errors.ts';
import { sleep } from '../../../system/lifecycle.ts';
import { mayKeepWriting } from '../may-write.ts';
import type { Member } from '../member.ts';

/** How long routers need to learn of a stop, and to close a connection that has become idle. */
const LEAVE_MS = 200;
const POLL_MS = 5;
/** How long the supervisor of a PgBouncer may take to pause it. Its machine may be lost. */
const PAUSE_MS = 2_000;
/** A short query timeout, so that the member soon notices if it loses its lease. */
const ANSWER_MS = 500;

/** Waits for the statements that are running now. */
export async function awaitStatements(member: Member, signal: AbortSignal): Promise<void> {
  await watch(member, drainMsOf(member.orders.spec), 0, signal, ({ running }) => running === 0);
}

/**
 * Waits until the clients of routers have left, which they do as soon as their statements have ended.
 * Outside a switchover, a major upgrade and its rollback, they get only LEAVE_MS. PgBouncer is also
 * paused for a restart.
 * @param refuseClients begins a smart shutdown
 */
export async function awaitClients(
  member: Member,
  refuseClients: () => Promise<unknown>,
  signal?: AbortSignal,
): Promise<void> {
  const { goal, spec, isRollingBack } = member.orders;
  const restarts = goal.kind === 'primary' && spec.pgbouncer !== undefined;
  if (!restarts && (goal.kind !== 'stop' || !hasProxy(spec))) return;
  const drainMs = restarts || member.memory.checkpointed || isRollingBack ? drainMsOf(spec) : 0;
  // After a refused login, PgBouncer would disconnect the clients of that pool.
  if (drainMs > 0 && spec.pgbouncer !== undefined)
    await watch(member, 0, PAUSE_MS, signal, ({ unpaused }) => unpaused === 0);
  await refuseClients();
  let ranAt = member.now();
  await watch(member, drainMs, LEAVE_MS, signal, ({ sessions, running }) => {
    if (running > 0) ranAt = member.now();
    return sessions === 0 || member.now() - ranAt > LEAVE_MS;
  });
}

/** Waits for the transactions on a replica that is about to stop, and gets no more reads. */
export async function awaitReaders(member: Member, signal: AbortSignal): Promise<void> {
  const { router } = member.orders.spec;
  if (router == null || member.observation?.inRecovery !== true) return;
  await sleep(LEAVE_MS, signal);
  await watch(member, router.drainMs, 0, signal, ({ running }) => running === 0, 'replica');
}

interface Clients {
  sessions: number;
  /** The number of statements that are waited for. */
  running: number;
  /** The number of PgBouncers that still begin transactions. */
  unpaused: number;
}

/**
 * Counts statements that have run for less than $1 ms, and with $3 also transactions that have,
 * if the transaction has begun over $2 ms ago.
 */
const CLIENTS = `select pg_catalog.count(*)::int as sessions, pg_catalog.count(*) filter (
    where case when state in ('active', 'fastpath function call') then query_start
        when $3 then xact_start end > pg_catalog.now() - $1 * interval '1 ms'
      and coalesce(xact_start, query_start) < pg_catalog.now() - $2 * interval '1 ms')::int as running,
    pg_catalog.count(*) filter (where application_name = '${PROBE_APPLICATION}')::int as unpaused
  from pg_catalog.pg_stat_activity where backend_type = 'client backend' and application_name <> 'pgorbit'`;

/** @param lateMs transactions that begin later than this from now are not waited for */
async function watch(
  member: Member,
  drainMs: number,
  lateMs: number,
  signal: AbortSignal | undefined,
  isOver: (clients: Clients) => boolean,
  role: 'primary' | 'replica' = 'primary',
): Promise<void> {
  const { term, spec } = member.orders;
  // Unlike a router, PgBouncer disconnects a client whose transaction is lost.
  const { awaitsTransactions = role === 'replica' || spec.pgbouncer !== undefined } = member.orders;
  const began = member.now();
  for (let waited = 0; waited < drainMs + lateMs; waited = member.now() - began) {
    // A failover does not wait for clients.
    if (signal?.aborted === true || member.orders.term !== term) return;
    if (role === 'primary' && !mayKeepWriting(member)) return;
    try {
      const [clients] = await member
        .sql()
        .query<Clients>(CLIENTS, [drainMs, waited - lateMs, awaitsTransactions], {
          timeoutMs: ANSWER_MS,
        });
      if (isOver(clients!)) return;
    } catch (error) {
      // A busy server is the one whose statements need the wait most.
      if (hasCode(error, 'timed-out')) continue;
      member.environment.log.warn({ err: error }, 'the running statements are not known');
      return;
    }
    await sleep(POLL_MS + waited / 100, signal);
  }
}
