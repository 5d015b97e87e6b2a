/**
 * The entry point of the program `pgorbit`. Handles signals, standard streams and the exit code.
 */
import { Interrupted } from '../common/control.ts';
import { COMMANDS } from './commands/index.ts';
import { INTERRUPTED, runCommandLine } from './program.ts';
import { guarded } from './terminal.ts';
import { guardSearchPaths } from '../system/paths/search-path.ts';
import { exit } from '../system/exit.ts';
import { useOwnUmask } from '../system/umask.ts';

export async function loadCommands(): Promise<void> {
  for (const { load } of COMMANDS) await load();
}

export async function main(): Promise<void> {
  guardSearchPaths(process.env);
  useOwnUmask();

  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.on(signal, () => {
      // A second signal terminates the process at once.
      if (interrupt.signal.aborted) exit(INTERRUPTED, 'SIGINT');
      else interrupt.abort(new Interrupted());
    });
  }
  // The reading end of the pipe was closed, as in `pgorbit events | head`.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error;
    exit(0);
  });

  const code = await runCommandLine(process.argv.slice(2), {
    env: process.env,
    cwd: process.cwd(),
    stdin: process.stdin,
    // Programs get values as they are, such as the rows of `pgorbit sql`.
    stdout: guarded(process.stdout, process.stdout.isTTY === true),
    stderr: guarded(process.stderr, true),
    signal: interrupt.signal,
  });
  // Exit as soon as the output is written, without waiting for connections that are still closing.
  process.stdout.write('', () => exit(code, code === INTERRUPTED ? 'SIGINT' : 'SIGKILL'));
}
