import { spawnSync } from 'node:child_process';

/** Runs a program and returns its output. The caller's settings must not get into a package. */
export function outputOf(program: string, args: readonly string[], cwd = '/'): string {
  const { PATH, TMPDIR } = process.env;
  const { error, status, stdout, stderr } = spawnSync(program, args, {
    cwd,
    env: { PATH, TMPDIR, LC_ALL: 'C' },
    encoding: 'utf8',
  });
  if (error !== undefined) throw new Error(`could not run ${program}: ${error.message}`);
  if (status !== 0) throw new Error(`${program} failed: ${stderr.trim()}`);
  return stdout;
}
