/** Runs a benchmark in a process of its own, with the pgorbit of this checkout or of a commit. */
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ROOT } from '../../test/support/built.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { mustRun, startProgram } from '../../test/support/program.ts';
import { buildRelease } from '../../test/support/releases.ts';
import type { BenchDocument } from './bench.ts';

/** Begins the line in which a benchmark says why it has failed. */
export const FAILED = 'The benchmark has failed: ';

export async function runApart(args: readonly string[], release?: string): Promise<BenchDocument> {
  const { child, ended } = startProgram(
    // Ctrl-C must reach it only once, from here: a second signal would end its cleanup.
    'setsid',
    [process.execPath, 'bench/main.ts', ...args, '--json'],
    { cwd: release === undefined ? ROOT : await prepare(release) },
  );
  child.stderr!.pipe(process.stderr);
  const stop = cleanUpWith(async () => {
    child.kill('SIGTERM');
    await ended;
  });
  const { code, stdout, stderr } = await ended.finally(stop);
  if (code === 0) return JSON.parse(stdout) as BenchDocument;
  throw new Error(stderr.split(FAILED)[1]?.split('\n')[0] ?? `it has ended with the code ${code}`);
}

/**
 * Builds a commit, and gives it the present benchmarks, so that both are measured alike. They use
 * that commit's `src` and `test/support`, which therefore must have what they import.
 */
async function prepare(release: string): Promise<string> {
  const parse = async (...args: string[]): Promise<string> =>
    (await mustRun('git', ['rev-parse', ...args], { cwd: ROOT })).stdout.trim();
  const cwd = await buildRelease(await parse('--short=8', `${release}^{commit}`));
  await rm(join(cwd, 'bench'), { recursive: true, force: true });
  await cp(join(ROOT, 'bench'), join(cwd, 'bench'), { recursive: true });
  return cwd;
}
