/**
 * Starts, watches and stops companions: pgorbit's own long-running processes, such as loggers,
 * archivers and routers. They are separate processes, so that their load never delays the agent's
 * heartbeats. They continue to run when the agent exits, and the next agent adopts them.
 */
import { open, readdirSync } from './paths/fs.ts';
import { PgorbitError } from './errors.ts';
import { sleep } from './lifecycle.ts';
import { alreadyRuns, lockFolder, ownerOf, type ProcessLock } from './process-lock.ts';
import type { Cgroup } from './cgroup.ts';
import { fatalIn } from './companion-log.ts';
import { accountVariable } from './give-up-root.ts';
import { type WatchedProcess, launch, watch } from './watched-process.ts';
import { readTail } from './files.ts';
import type { OsUser } from './os-user.ts';
import { identify, isAlive, sendSignal, type ProcessId } from './proc.ts';
import { programFile, runsFrom, type Program } from './programs.ts';
import { bookVariable } from './addresses.ts';
import { resetOomScore } from './priority.ts';
import { until } from './wait.ts';
import { reserveVariable } from './reserve.ts';

export interface Companion extends WatchedProcess {
  /** True if an earlier agent has started it from another build of pgorbit. */
  outdated?: boolean;
}

export interface CompanionOptions {
  /** The name for messages, such as `the logger`. */
  what: string;
  program: Program;
  /**
   * The path of the program's configuration file, in the form in which the process's own account
   * can access it.
   */
  configFile: string;
  /** The agent opens this file, so the companion's account needs no write access to its folder. */
  logFile: string;
  /** The account to which the program switches (give-up-root.ts), or null for that of the agent. */
  user: OsUser | null;
  cgroup: Cgroup | null;
  /** Environment variables in addition to those of all programs (environment.ts). */
  environment?: Record<string, string>;
  /**
   * Whether the process with this ID reports that it is ready. Its log begins at `logFrom`: in a
   * container, earlier processes have often had the same ID.
   */
  ready: (pid: number, logFrom: number) => Promise<boolean>;
}

/** The file in a companion's folder that contains its process ID. */
const PID_FILE = 'pid';

const START_WITHIN_MS = 60_000;
const TERM_MS = 10_000;
const KILL_MS = 10_000;

/**
 * The limit of the JavaScript heap in MB, which is far above the normal use. A logger needs 95 MB
 * of memory under full load, and 52 MB when idle. WAL is in buffers outside the heap. Lower limits
 * made the logger slower, but not smaller.
 */
const HEAP_MB = 128;

/**
 * Starts the program in a session of its own, and resolves when it is ready. Throws the error that
 * the program has logged, `operation-failed` if there is none, or `timed-out`.
 */
export async function startCompanion(options: CompanionOptions): Promise<Companion> {
  const { logFile, what } = options;
  const log = await open(logFile, 'a+', 0o640);
  try {
    const before = (await log.stat()).size;
    const started = await launch({
      command: [
        process.execPath,
        `--max-old-space-size=${HEAP_MB}`,
        programFile(options.program),
        options.configFile,
      ],
      user: null,
      cgroup: options.cgroup,
      log: log.fd,
      environment: {
        ...options.environment,
        ...bookVariable(),
        ...reserveVariable(),
        ...accountVariable(options.user),
      },
    }).catch((error: unknown) => {
      throw new PgorbitError(
        'operation-failed',
        `could not start ${what}: ${(error as Error).message}`,
        { cause: error },
      );
    });
    resetOomScore(started.id.pid);
    await untilReady(started, options, before);
    return started;
  } finally {
    await log.close();
  }
}

async function untilReady(
  started: Companion,
  { what, ready, logFile }: CompanionOptions,
  logFrom: number,
): Promise<void> {
  const end = performance.now() + START_WITHIN_MS;
  while (!(await ready(started.id.pid, logFrom))) {
    if (!lives(started.id)) {
      const report = fatalIn(await readTail(logFile, logFrom));
      if (report !== null) throw PgorbitError.fromReport(report);
      throw new PgorbitError('operation-failed', `${what} exited during its start`, {
        hint: `see ${logFile}`,
      });
    }
    if (performance.now() > end) {
      await stopCompanion(started, what);
      throw new PgorbitError(
        'timed-out',
        `${what} was not ready within ${START_WITHIN_MS / 1000} s`,
        { hint: `see ${logFile}` },
      );
    }
    await sleep(10);
  }
}

/**
 * Makes this process the only companion of the folder `dir`. `role` is its name in messages, such
 * as `logger`. Two loggers in one folder would destroy acknowledged WAL.
 * @throws `locked` if there is another one.
 */
export const claimFolder = (dir: string, role: string): Promise<ProcessLock<object>> =>
  lockFolder(dir, { file: PID_FILE, details: {}, refusal: alreadyRuns(role, dir) });

/** The companion that owns a folder according to the file `pid` in it, or null. */
export const companionOf = (dir: string): ProcessId | null => ownerOf(dir, PID_FILE);

/** Watches a companion that another process has started. Its exit is noticed within 50 ms. */
export function adoptCompanion(id: ProcessId): Companion {
  return { ...watch(id, lives), outdated: !runsFrom(id.pid) };
}

/**
 * Sends SIGTERM, and SIGKILL after ten seconds. This is safe, because everything that a companion
 * has acknowledged is durable.
 * @throws `operation-failed` if the process does not exit.
 */
export async function stopCompanion({ id }: Pick<Companion, 'id'>, what: string): Promise<void> {
  if (isAlive(id)) sendSignal(id.pid, 'SIGTERM');
  if (await ends(id, TERM_MS)) return;
  if (isAlive(id)) sendSignal(id.pid, 'SIGKILL');
  if (await ends(id, KILL_MS)) return;
  throw new PgorbitError(
    'operation-failed',
    `${what} (process ${id.pid}) did not exit after SIGKILL`,
    {
      hint: `it is blocked in the kernel, usually by a disk: see /proc/${id.pid}/stack`,
    },
  );
}

/**
 * Whether the process still uses its port or cgroup. A process that is being killed becomes a
 * zombie before its last thread has released them.
 */
function lives(id: ProcessId): boolean {
  if (isAlive(id)) return true;
  // The process ID now belongs to another process.
  if (identify(id.pid) !== null) return false;
  try {
    return readdirSync(`/proc/${id.pid}/task`).length > 1;
  } catch {
    return false;
  }
}

const ends = (id: ProcessId, withinMs: number): Promise<boolean> =>
  until(() => !lives(id), withinMs, 10);
