/**
 * A command that writes the cluster's files on this machine locks their folder, and describes itself
 * in `up.lock`. The replacement of certificates, which the command line directs itself, also takes
 * the lock in the cluster's state (agent/leading/change-lock.ts).
 */
import { hostname } from 'node:os';
import { dirname, join } from 'node:path';
import { rm, rmdir } from '../../system/paths/fs.ts';
import { LOCK_EXPIRY_MS } from '../../common/change.ts';
import { PgorbitError, hasCode } from '../../system/errors.ts';
import { clusterDir } from '../../system/home.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { lockFolder } from '../../system/process-lock.ts';
import { isLeaderless, withNamedCluster } from '../../common/client/cluster.ts';
import type { Control, Deadline } from '../../common/control.ts';
import { names, writeError } from '../../common/client/files.ts';
import { makePassable } from '../../system/files.ts';
import { useReserve } from '../../system/reserve.ts';

const FILE = 'up.lock';
const RENEW_MS = LOCK_EXPIRY_MS / 3;
const POLL_MS = 200;

/** Calls `work` while holding both locks. Throws `locked`. */
export function withClusterLock<T>(
  control: Control,
  name: string,
  command: string,
  work: () => Promise<T>,
): Promise<T> {
  const { home, progress } = control;
  // `holder` needs no process id: the local lock excludes other commands in this PGORBIT_HOME.
  const holder = `${hostname()}:${home}`;
  const setLock = (wanted: string | null): Promise<void> =>
    withNamedCluster(control, name, async (cluster) => {
      if (await isLeaderless(home, cluster.file)) return;
      const signal = AbortSignal.timeout(RENEW_MS);
      await cluster.call('POST /v1/lock', { holder, command: wanted }, { signal });
    }).catch((error: unknown) => {
      // Ignore other errors: `work` reports an unreachable cluster, and an unreleased lock expires.
      if (wanted !== null && hasCode(error, 'locked')) throw error;
    });
  return withLock(home, name, command, async () => {
    await setLock(command);
    const renewals = new Lifecycle((error) => progress.warn((error as Error).message));
    renewals.run('renewing the lock', async (signal) => {
      for (;;) {
        await sleep(RENEW_MS, signal);
        if (signal.aborted) return;
        await setLock(command);
      }
    });
    try {
      return await work();
    } finally {
      await renewals.stop();
      await setLock(null);
    }
  });
}

/**
 * Calls `work` while holding the lock of this machine. Throws `locked` if another process
 * holds it. If the folder was created only for the lock, it is removed afterwards.
 * @param command the running command, such as `add replica`, shown to other processes that find the
 * cluster locked
 */
export async function withLock<T>(
  home: string,
  cluster: string,
  command: string,
  work: () => Promise<T>,
): Promise<T> {
  const dir = clusterDir(home, cluster);
  // PostgreSQL's OS user needs access to the folder.
  const made = await makePassable(dir).catch((cause: unknown) => {
    throw writeError(dir, cause);
  });
  // The commands that free space need the lock, too.
  for (const host of await names(dir)) useReserve(join(dir, host, 'agent'));
  const lock = await lockFolder<{ command: string; since: string }>(dir, {
    file: FILE,
    details: { command, since: new Date().toISOString() },
    mode: 0o755,
    mayLackFile: command === 'destroy',
    refusal: (owner) =>
      new PgorbitError(
        'locked',
        `\`pgorbit ${owner.command}\` is changing this cluster just now (process ${owner.pid}, since ${owner.since})`,
        { hint: `wait until it has ended and try again; ${dir}/${FILE} names it` },
      ),
  });
  try {
    return await work();
  } finally {
    // The folder is removed before the lock is released: a process that is waiting for the lock
    // creates the folder again.
    if (made !== undefined) await removeEmpty(dir, dirname(made));
    await lock.release();
  }
}

/**
 * Like `withLock()`, but waits for the lock. It is for the last step of a command that has changed
 * the cluster already, where `locked` would wrongly say that the command was refused.
 */
export async function withLockWhenFree(
  { home, progress }: Control,
  cluster: string,
  command: string,
  deadline: Deadline,
  work: () => Promise<void>,
): Promise<void> {
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await withLock(home, cluster, command, work);
    } catch (error) {
      if (!hasCode(error, 'locked')) throw error;
      if (isFirst) progress.step(`wait, because ${error.message}`);
      await deadline.rest(POLL_MS, () => ({
        message: `the cluster is changed, but not the files on this machine: ${error.message}`,
        hint: 'run this command again when the other one has ended',
      }));
    }
  }
}

/**
 * Removes `dir` and its parents below `end`, and stops at the first folder that is not empty. The
 * lock file does not count.
 */
async function removeEmpty(dir: string, end: string): Promise<void> {
  await rm(join(dir, FILE), { force: true });
  for (let at = dir, removed = true; removed && at !== end; at = dirname(at))
    removed = await rmdir(at).then(
      () => true,
      () => false,
    );
}
