/** Runs pgbench with its log of all transactions ("Per-Transaction Logging" in its manual). */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startProgram } from '../../test/support/program.ts';
import { tool } from './pgbench.ts';

interface Logged {
  client: number;
  micros: number;
  /** The end of the transaction, in milliseconds since 1970. */
  endedAt: number;
}

/**
 * @param input the script, for the argument `--file=-`
 * @param over ends a run with `--time` early
 * @param onProgress is called for each report of `--progress`, which begin when all have logged in
 */
export async function loggedRun(
  args: string[],
  input?: string,
  over?: AbortSignal,
  onProgress?: () => void,
): Promise<{ transactions: Logged[]; stdout: string; stderr: string }> {
  const cwd = mkdtempSync(join(tmpdir(), 'pgorbit-pgbench-'));
  try {
    const running = startProgram(tool('pgbench'), ['-n', '--log', ...args], { cwd, input });
    // With this signal, pgbench completes its transactions and its log.
    over?.addEventListener('abort', () => void running.stop('SIGALRM'));
    running.child.stderr!.on(
      'data',
      (text: string) => text.includes('progress:') && onProgress?.(),
    );
    const ended = await running.ended;
    const transactions = readdirSync(cwd)
      .flatMap((file) => readFileSync(join(cwd, file), 'utf8').split('\n').slice(0, -1))
      .map((line) => {
        const [client, , micros, , epoch, fraction] = line.split(' ').map(Number);
        return { client: client!, micros: micros!, endedAt: epoch! * 1000 + fraction! / 1000 };
      });
    return { ...ended, transactions };
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
