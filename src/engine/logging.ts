/**
 * The formats of a server's log. The plain text is always written, because pgorbit reads it. csvlog
 * and jsonlog need PostgreSQL's logging collector. The agent creates and rotates its files, so that
 * PostgreSQL's account can't change the folder.
 */
import { basename, dirname } from 'node:path';
import type { LogFormat, LogSettings } from '../model/spec.ts';
import { ifMissing } from '../system/errors.ts';
import type { OsUser } from '../system/os-user.ts';
import { chown, open, stat } from '../system/paths/fs.ts';
import { allPids, folderKey, runsProgram, sendSignal } from '../system/proc.ts';
import { reach } from '../system/reach.ts';
import { dropOldLogs, renameLog, rotateLog } from '../system/rotate.ts';
import { until } from '../system/wait.ts';
import { serverChildren } from './children.ts';
import { needsCollector } from './settings.ts';

const ENDINGS: Partial<Record<LogFormat, string>> = { csvlog: '.csv', jsonlog: '.json' };
const COLLECTOR_ENDS_MS = 2_000;

/**
 * These are for the command line. So they stay for as long as the collector runs, and no copy of the
 * data has them.
 */
export const collectorSettings = async (
  logFile: string,
  user: OsUser | null,
): Promise<Record<string, string>> => ({
  log_directory: await reach(dirname(logFile), user),
  log_filename: basename(logFile),
  log_rotation_age: '0',
  log_rotation_size: '0',
  log_truncate_on_rotation: 'off',
});

/** PostgreSQL derives this name from `log_filename`. */
const fileOf = (logFile: string, format: LogFormat): string =>
  logFile.replace(/\.log$/, ENDINGS[format] ?? '.log');

/** Creates the collector's files. Those that exist keep their group and mode. */
export async function makeCollectorFiles(
  logFile: string,
  format: LogFormat,
  user: OsUser | null,
): Promise<void> {
  for (const file of [logFile, fileOf(logFile, format)]) {
    const handle = await open(file, 'a', 0o640);
    try {
      const { uid, gid } = await handle.stat();
      if (user !== null && uid !== user.uid) await chown(file, user.uid, gid);
    } finally {
      await handle.close();
    }
  }
}

/** The collector outlives its postmaster, and may not have written the last messages yet. */
export async function collectorEnded(dataDir: string): Promise<void> {
  const key = folderKey(dataDir);
  if (key === null) return;
  const isLeft = (pid: number): boolean =>
    runsProgram(pid, 'postgres') && folderKey(`/proc/${pid}/cwd`) === key;
  const left = allPids().filter(isLeft);
  await until(() => !left.some(isLeft), COLLECTOR_ENDS_MS, 5);
}

/** @param server null for a member without a running PostgreSQL */
export async function rotateMemberLogs(
  logFile: string,
  { format, fileBytes, keepFiles }: LogSettings,
  server: { pid: number; user: OsUser | null } | null,
): Promise<void> {
  for (const any of ['stderr', 'csvlog', 'jsonlog'] as const)
    await dropOldLogs(fileOf(logFile, any), keepFiles);
  await rotateLog(logFile, fileBytes, keepFiles);
  if (!needsCollector(format)) return;
  const file = fileOf(logFile, format);
  await renameLog(file, fileBytes, keepFiles);
  if (server === null) return;
  await makeCollectorFiles(logFile, format, server.user);
  // While a file is empty, the collector may still be writing to one that was renamed or deleted.
  const files = await Promise.all([logFile, file].map((one) => stat(one).catch(ifMissing(null))));
  if (files.some((one) => one?.size === 0))
    for (const { pid, title } of serverChildren(server.pid))
      if (title.endsWith(': logger')) sendSignal(pid, 'SIGUSR1');
}
