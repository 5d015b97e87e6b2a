/** Runs the child process of a major upgrade (engine/upgrade/main.ts). */
import { once } from 'node:events';
import { findBuilds } from '../../engine/upgrade/builds.ts';
import type { Answer, UpgradeHost, UpgradeJob, UpgradeNews } from '../../engine/upgrade/job.ts';
import { endUpgradeProcesses } from '../../engine/upgrade/processes.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import { withFile } from '../../system/durable.ts';
import { cleanEnvironment } from '../../system/environment.ts';
import { PgorbitError } from '../../system/errors.ts';
import { accountVariable } from '../../system/give-up-root.ts';
import type { OsUser } from '../../system/os-user.ts';
import { programFile } from '../../system/programs.ts';
import { forkBehind } from '../../system/priority.ts';

export interface UpgradeRun {
  job: UpgradeJob;
  host: UpgradeHost;
  user: OsUser | null;
  logFile: string;
  signal: AbortSignal;
}

/**
 * Settles only when the process has exited, and no call of `host.folder` runs. After a failure, its
 * servers may still run: the caller ends them with endUpgradeProcesses().
 */
function runUpgrade({ job, host, user, logFile, signal }: UpgradeRun): Promise<UpgradedData> {
  return withFile(logFile, 'w', async ({ fd }) => {
    signal.throwIfAborted();
    const child = forkBehind(programFile('upgrade'), [], {
      cwd: '/',
      env: { ...cleanEnvironment(), ...accountVariable(user) },
      execArgv: [],
      stdio: ['ignore', fd, fd, 'ipc'],
    });
    const outcome: { done?: UpgradedData; failure?: unknown; busy?: Promise<unknown> } = {};
    const fail = (failure: unknown): void => {
      outcome.failure ??= failure;
      child.kill('SIGKILL');
    };
    const answer = (path: string | void): boolean =>
      child.send({ path: path ?? '' } satisfies Answer, () => {});
    const abort = (): void => fail(signal.reason);
    signal.addEventListener('abort', abort, { once: true });
    child.on('message', (news: UpgradeNews) => {
      if ('doing' in news) host.progress(news);
      else if ('folder' in news) outcome.busy = host.folder(news.folder).then(answer, fail);
      else if ('prepared' in news) host.prepared(news.prepared).then(answer, fail);
      else if ('done' in news) outcome.done = news.done;
      else fail(PgorbitError.fromReport(news.error));
    });
    child.send(job, () => {});
    const [code, killedBy] = (await once(child, 'close')) as [number | null, string | null];
    signal.removeEventListener('abort', abort);
    await outcome.busy;
    if (outcome.done !== undefined) return outcome.done;
    const how = killedBy ?? `exit code ${code}`;
    throw (
      outcome.failure ??
      new PgorbitError('operation-failed', `the process of the upgrade has ended (${how})`, {
        hint: `see ${logFile}, and run the command again`,
      })
    );
  });
}

export const UPGRADES = { findBuilds, run: runUpgrade, endProcesses: endUpgradeProcesses };
