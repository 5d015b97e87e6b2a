/**
 * Where systemd does not, a keeper starts an agent again that has died. It is a shell that the agent
 * starts, and that waits for the end of a pipe from the agent. The new agent has a keeper of its own.
 */
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import type { Log } from '../../system/log.ts';
import { withPrecedence } from '../../system/priority.ts';
import {
  allPids,
  belongsTo,
  childrenOf,
  commandOf,
  folderKey,
  sendSignal,
} from '../../system/proc.ts';
import { shellProgram } from '../../system/shell-program.ts';
import { shellWord } from '../../system/shell-word.ts';
import { runningAgent } from './pid-file.ts';

const NAME = 'pgorbit-keeper';
/** An agent that has run for this long is started again without a longer pause. */
const STEADY_MS = 10_000;
const REPLACE_MS = 1_000;

/**
 * Gives this process, the agent of `dir`, a keeper, and a new one whenever that is killed.
 * @param asked aborts when the agent is asked to exit, which ends the keeper
 */
export function keepAlive(dir: string, asked: AbortSignal, log: Log): void {
  if (asked.aborted) return;
  const args = process.argv.slice(1).filter((word) => word !== '--take-over');
  const command = withPrecedence([process.execPath, ...process.execArgv, ...args]);
  const keeper = spawn('/bin/sh', ['-c', shellProgram('common/process/keeper.sh'), NAME, dir], {
    detached: true,
    stdio: ['pipe', 'inherit', 'inherit'],
    env: { ...process.env, PGORBIT_AGENT_COMMAND: command.map(shellWord).join(' ') },
  });
  const dismiss = (): boolean => keeper.kill('SIGKILL');
  const replace = (reason: unknown): void => {
    asked.removeEventListener('abort', dismiss);
    if (asked.aborted) return;
    setTimeout(() => {
      // Whoever stops an agent ends its keeper just before.
      if (asked.aborted) return;
      log.warn({ reason: String(reason) }, "the agent's keeper has ended, and is started again");
      keepAlive(dir, asked, log);
    }, REPLACE_MS).unref();
  };
  if (keeper.pid === undefined) return void keeper.once('error', replace);
  asked.addEventListener('abort', dismiss);
  keeper.once('exit', (code, signal) => replace(signal ?? code)).unref();
  const pipe = (keeper.stdin as Socket).on('error', () => undefined).unref();
  setTimeout(() => pipe.write('\n'), STEADY_MS).unref();
}

/** The agent's folder if this is the command line of a keeper, or else null. Pure. */
export const keptFolderIn = (argv: readonly string[]): string | null =>
  argv[1] === '-c' && argv[3] === NAME ? (argv[4] ?? null) : null;

/** Kills the keepers of `dir`, and any agent that they are starting and that has not locked it yet. */
export async function endKeepers(dir: string): Promise<void> {
  for (const pid of allPids()) {
    const kept = keptFolderIn(commandOf(pid));
    if (kept === null || !(process.getuid?.() === 0 || belongsTo(pid, null))) continue;
    const isSame = belongsTo(pid, null) && folderKey(kept) === (folderKey(dir) ?? '');
    if (kept !== dir && !isSame) continue;
    const agent = await runningAgent(dir);
    // The keeper is suspended first, so that it starts nothing more.
    sendSignal(pid, 'SIGSTOP');
    for (const child of childrenOf(pid)) if (child !== agent?.pid) sendSignal(child, 'SIGKILL');
    sendSignal(pid, 'SIGKILL');
  }
}
