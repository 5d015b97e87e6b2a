/** Shuts a member's server down. */
import type { Member } from '../member.ts';
import { awaitClients } from './drain.ts';

/** How long a shutdown waits for logical consumers. Their slots preserve their positions. */
const CONSUMERS_MS = 3_000;
/**
 * If a fast shutdown takes longer than this, an immediate shutdown follows. The next start then
 * needs crash recovery.
 */
const FAST_STOP_MS = 60_000;
/** A postmaster that hangs does not pass an immediate shutdown on, so its processes are killed. */
const KILL_AFTER_MS = 1_000;

/**
 * @returns true if the server has stopped; false if a smart shutdown still waits for clients, or if
 * `signal` was aborted
 */
export async function stopServer(
  member: Member,
  mode: 'smart' | 'fast' | 'immediate',
  signal?: AbortSignal,
): Promise<boolean> {
  const { server, environment } = member;
  const { settings } = member.observer;
  const { postmaster } = server;
  if (postmaster === null) return true;
  if (member.suspension.isOn) {
    member.suspension.end('it is suspended, and must not run again to shut down');
    return environment.machine.stopPostgres(postmaster, 'immediate', FAST_STOP_MS, signal);
  }
  // A former primary whose postmaster is suspended would go on writing.
  const isFormer = member.orders.goal.kind === 'follow' && member.observation?.inRecovery !== true;
  if (
    mode === 'fast' &&
    isFormer &&
    environment.machine.activityOf(postmaster.id.pid)?.state === 'stopped'
  )
    return stopServer(member, 'immediate', signal);
  // Somebody may just have changed settings, and the next start may need the former ones.
  if (mode === 'fast' && settings.value !== null) {
    await settings.read(member.sql(), environment.secrets.superuser);
    await settings.storeFormer();
  }
  server.noteShutdown();
  const { machine } = environment;
  const within = async (ms: number, how = mode): Promise<boolean> => {
    if (how === 'immediate') {
      const isStopped = machine.activityOf(postmaster.id.pid)?.state === 'stopped';
      if (!isStopped && (await machine.stopPostgres(postmaster, how, KILL_AFTER_MS))) return true;
      machine.killPostgres(postmaster);
    }
    return machine.stopPostgres(postmaster, how, ms, signal);
  };
  if (mode === 'fast') await awaitClients(member, () => within(0, 'smart'), signal);
  await member.connections.close();
  if (mode === 'immediate') return within(FAST_STOP_MS);
  if (mode === 'smart') return within(500);
  return stopFast(member, within, signal);
}

/**
 * A fast shutdown with time limits, so that it completes even if the server is blocked.
 * @param within signals the server, and returns whether it has stopped after `ms`
 */
async function stopFast(
  member: Member,
  within: (ms: number, mode?: 'immediate') => Promise<boolean>,
  signal?: AbortSignal,
): Promise<boolean> {
  // PostgreSQL waits until logical consumers have confirmed everything, which some never do.
  const consumers = member.observation?.consumers ?? [];
  if (consumers.length > 0 && !(await within(CONSUMERS_MS))) await member.data.terminate(consumers);
  if (await within(FAST_STOP_MS)) return true;
  if (signal?.aborted) return false;
  member.tell({
    level: 'warning',
    kind: 'stop-immediate',
    message: `${member.place.member} did not stop within ${FAST_STOP_MS / 1000} s: it is stopped without a checkpoint`,
  });
  return within(FAST_STOP_MS, 'immediate');
}
