/** Shuts a member's server down. */
import type { ServerChild } from '../../../engine/children.ts';
import type { Postmaster } from '../../../engine/postmaster.ts';
import { until } from '../../../system/wait.ts';
import { mayKeepWriting } from '../may-write.ts';
import type { Member } from '../member.ts';
import { isSuspended, ShutdownWatch, STANDSTILL_MS, STUCK_MS } from '../shutdown-watch.ts';
import { awaitClients } from './drain.ts';

/** How long a shutdown waits for logical consumers. Their slots preserve their positions. */
const CONSUMERS_MS = 3_000;
/** How often a shutdown that takes long is judged. */
const LOOK_MS = 250;
/** How long a replica of a stopped cluster waits for the shutdown of its primary. */
const PRIMARY_STOP_MS = 30_000;
const STREAM_POLL_MS = 50;
const ANSWER_MS = 3_000;
/** How many processes an event names. */
const NAMED = 5;
/** A postmaster that hangs does not pass an immediate shutdown on, so its processes are killed. */
const KILL_AFTER_MS = 1_000;
/** A checkpoint creates a few small files, and PostgreSQL panics if they find no space. */
const CHECKPOINT_BYTES = 2 * 2 ** 20;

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
    return environment.machine.stopPostgres(postmaster, 'immediate', STANDSTILL_MS, signal);
  }
  // A former primary whose postmaster is suspended would go on writing.
  const isFormer = member.orders.goal.kind === 'follow' && member.observation?.inRecovery !== true;
  if (
    mode === 'fast' &&
    isFormer &&
    environment.machine.activityOf(postmaster.id.pid)?.state === 'stopped'
  )
    return stopServer(member, 'immediate', signal);
  if (mode === 'fast' && member.orders.awaitsPrimary && member.observation?.inRecovery === true) {
    await awaitEndOfStream(member, signal);
    if (signal?.aborted === true) return false;
  }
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
    const stopped = machine.stopPostgres(postmaster, how, ms, signal);
    // A postmaster that hangs ends no session.
    if (how === 'fast' && machine.activityOf(postmaster.id.pid)?.state !== 'stopped')
      member.guard.close();
    return stopped;
  };
  if (mode === 'fast') await awaitClients(member, () => within(0, 'smart'), signal);
  await member.connections.close();
  if (mode === 'immediate') return within(STANDSTILL_MS);
  if (mode === 'smart') return within(500);
  return machine.withRoom(member.place.dir, CHECKPOINT_BYTES, () =>
    stopFast(member, postmaster, within, signal),
  );
}

/** A replica that stopped before its primary would lack the last WAL if it had to take over later. */
async function awaitEndOfStream(member: Member, signal?: AbortSignal): Promise<void> {
  const streaming = "select from pg_catalog.pg_stat_wal_receiver where status = 'streaming'";
  const hasEnded = async (): Promise<boolean> => {
    const rows = await member
      .sql()
      .query(streaming, [], { timeoutMs: ANSWER_MS })
      .catch(() => []);
    return rows.length === 0;
  };
  await until(hasEnded, PRIMARY_STOP_MS, STREAM_POLL_MS, signal);
}

/**
 * A fast shutdown that completes even if some of the server's processes are blocked.
 * @param within signals the server, and returns whether it has stopped after `ms`
 */
async function stopFast(
  member: Member,
  postmaster: Postmaster,
  within: (ms: number, mode?: 'immediate') => Promise<boolean>,
  signal?: AbortSignal,
): Promise<boolean> {
  const { machine, log } = member.environment;
  const { consumers = [], senders = {} } = member.observation ?? {};
  // PostgreSQL waits until logical consumers have confirmed everything, which some never do.
  if (consumers.length > 0 && !(await within(CONSUMERS_MS))) await member.data.terminate(consumers);
  const watch = new ShutdownWatch();
  const control = controlStateOf(member);
  const isAwaited = (pid: number): boolean => needsAllWal(member, senders[pid], signal);
  let hasResumed = false;
  while (!(await within(LOOK_MS))) {
    if (signal?.aborted) return false;
    const { pid } = postmaster.id;
    const children = machine.serverChildren(pid);
    const verdict = watch.judge({
      now: member.now(),
      children,
      isPostmasterSuspended: machine.activityOf(pid)?.state === 'stopped',
      control: children.length > 0 ? control() : null,
      isAwaited,
    });
    if (verdict.do === 'wait') continue;
    if (verdict.do === 'terminate') {
      log.info({ pids: verdict.pids }, 'terminating processes that hold the shutdown up');
      await member.data.terminate(verdict.pids);
    } else if (verdict.do === 'give-up') {
      member.tell({
        level: 'warning',
        kind: 'stop-immediate',
        message: `${member.place.member} is stopped at once, because ${verdict.why}`,
      });
      return within(STANDSTILL_MS, 'immediate');
    } else {
      // A suspended process exits as soon as it runs again, which keeps the shutdown clean.
      const resumes: boolean =
        !hasResumed && mayKeepWriting(member) && verdict.stuck.every(isSuspended);
      // PostgreSQL treats the death of one process as a crash, so all are killed together.
      if (resumes) for (const one of verdict.stuck) machine.resumeProcess(one.pid);
      else machine.killPostgres(postmaster);
      tellStuck(member, verdict.stuck, resumes);
      if (!resumes) return within(STANDSTILL_MS, 'immediate');
      hasResumed = true;
      watch.restart();
    }
  }
  return true;
}

/**
 * A switchover needs only its successor, and a primary that restarts sends the rest afterwards.
 * @param follower the application_name of a WAL sender, such as `n2@3`
 * @param signal absent if the server stops together with its agent
 */
function needsAllWal({ orders }: Member, follower = '', signal?: AbortSignal): boolean {
  if (signal === undefined) return true;
  if (orders.successor === undefined) return orders.goal.kind !== 'primary';
  return follower === '' || follower.startsWith(`${orders.successor}@`);
}

/** Returns the state that was read last, and reads it again. A hung disk must not stop the caller. */
function controlStateOf(member: Member): () => string | null {
  let state: string | null = null;
  let isReading = false;
  const read = async (): Promise<void> => {
    isReading = true;
    const look = await member.data.look(member.configurator.expected).catch(() => null);
    state = look !== null && 'state' in look.control ? look.control.state : null;
    isReading = false;
  };
  return () => {
    if (isReading) return null;
    void read();
    return state;
  };
}

function tellStuck(member: Member, stuck: readonly ServerChild[], isResumed: boolean): void {
  const named = stuck.slice(0, NAMED).map(({ pid, title }) => `process ${pid} (${title})`);
  const more = stuck.length > NAMED ? ` and ${stuck.length - NAMED} more` : '';
  const how = isResumed
    ? 'it was suspended, and is resumed so that it exits'
    : 'all processes of the server are killed';
  member.tell({
    level: 'warning',
    kind: 'backend-ended',
    message: `the shutdown of ${member.place.member} has waited ${STUCK_MS / 1000} s for ${named.join(', ')}${more}: ${how}`,
  });
}
