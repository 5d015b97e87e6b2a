/**
 * The watchdog of a primary: a shell that outlives the agent, and suspends the server when its lease
 * ends (docs/decisions/012-lease.md). It reads only its pipe and /proc.
 */
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { activityOf } from '../system/activity.ts';
import { sinceBootMs } from '../system/clock.ts';
import { existsSync } from '../system/paths/fs.ts';
import { putAhead } from '../system/priority.ts';
import {
  allPids,
  belongsTo,
  commandOf,
  identify,
  isAlive,
  runsProgram,
  sendSignal,
  type ProcessId,
} from '../system/proc.ts';
import { shellProgram } from '../system/shell-program.ts';

const NAME = 'pgorbit-watchdog';
/** An agent that works acts first. No promotion follows a lease's end within 150 ms. */
const SLACK_MS = 30;

export interface Watchdog {
  /** Whether it would act. It has neither exited nor been stopped. */
  works(): boolean;
  /** Ends the watchdog, and leaves the server as it is. */
  dismiss(): void;
}

export interface OwnWatchdog extends Watchdog {
  /** Passes on the present end of the lease. This has no effect once the server is suspended. */
  renew(): void;
}

export interface WatchdogOptions {
  /** How long the lease lasts from now on. */
  leftMs: () => number;
  /** How long the server stays suspended before it is killed. */
  killAfterMs: number;
  /** Called when the watchdog suspends the server, even if it has been dismissed since. */
  onSuspend?: () => void;
  /** Called if the watchdog can't start or is killed. */
  onLoss?: (why: string) => void;
}

/** Never throws. A failure to start, as for lack of memory, is passed to `onLoss`. */
export function startWatchdog(server: ProcessId, options: WatchdogOptions): OwnWatchdog {
  try {
    return launch(server, options);
  } catch (error) {
    setImmediate(() => options.onLoss?.((error as Error).message));
    return { works: () => false, dismiss: () => undefined, renew: () => undefined };
  }
}

function launch(server: ProcessId, options: WatchdogOptions): OwnWatchdog {
  // The clock is read first, so that a delay between the two readings shortens the lease.
  const deadline = (): number =>
    Math.max(0, uptime() + Math.floor((options.leftMs() + SLACK_MS) / 10));
  let sent = deadline();
  // Bash would read ~/.bashrc, because its input is a socket.
  const [shell, ...flags] = existsSync('/bin/bash') ? ['/bin/bash', '--norc'] : ['/bin/sh'];
  const facts = [server.pid, server.startTime, sent, Math.ceil(options.killAfterMs / 10)];
  const child = spawn(shell!, [...flags, '-c', 'eval "$SCRIPT"', NAME, ...facts.map(String)], {
    cwd: '/',
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    env: { SCRIPT: shellProgram('engine/watchdog.sh'), PATH: process.env['PATH'] },
  });
  putAhead(child);
  child.on('error', (error) => options.onLoss?.(error.message)).unref();
  child.once('exit', (code, signal) => {
    if (code !== 0 && !child.killed) options.onLoss?.(signal ?? `exit status ${code}`);
  });
  // The pipes are missing if the agent has run out of file descriptors.
  for (const pipe of [child.stdin, child.stdout] as (Socket | undefined)[])
    pipe?.on('error', () => undefined).unref();
  child.stdout?.on('data', () => options.onSuspend?.());
  return {
    works: () => child.exitCode === null && child.signalCode === null && isAwake(child.pid),
    dismiss() {
      if (child.pid !== undefined) child.kill('SIGKILL');
    },
    renew() {
      const next = deadline();
      // The two clocks are rounded differently.
      if (Math.abs(next - sent) <= 1) return;
      sent = next;
      child.stdin?.write(`<${next}>\n`);
    },
  };
}

/** The postmaster's process ID and start time if this is a watchdog's command line. Pure. */
export function watchedIn(argv: readonly string[]): Omit<ProcessId, 'bootId'> | null {
  const [name, pid, startTime = ''] = argv.slice(-5);
  return name === NAME ? { pid: Number(pid), startTime } : null;
}

/**
 * The watchdogs that any agent has started for the server. Anybody can imitate their command line,
 * so only a shell of this account counts as one that works.
 */
export function findWatchdogs(server: ProcessId): Watchdog[] {
  return allPids().flatMap((pid) => {
    const watched = watchedIn(commandOf(pid));
    if (watched?.pid !== server.pid || watched.startTime !== server.startTime) return [];
    const id = identify(pid);
    const isOwn = belongsTo(pid, null);
    const isShell = runsProgram(pid, 'bash') || runsProgram(pid, 'busybox');
    if (id === null || !isShell || !(isOwn || process.getuid?.() === 0)) return [];
    return {
      works: () => isOwn && isAlive(id) && isAwake(pid),
      dismiss() {
        if (isAlive(id)) sendSignal(pid, 'SIGKILL');
      },
    };
  });
}

const isAwake = (pid: number | undefined): boolean =>
  pid !== undefined && (activityOf(pid)?.state ?? 'stopped') !== 'stopped';

/** CLOCK_BOOTTIME in hundredths of a second. It is the only monotonic clock that a shell can read. */
const uptime = (): number => Math.floor(sinceBootMs() / 10);
