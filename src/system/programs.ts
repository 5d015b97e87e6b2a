/** Finds pgorbit's programs, which scripts/build.mjs builds, and runs other programs. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** Runs a program and returns its output. If it fails, the error has the field `stderr`. */
export const run = promisify(execFile);

export type Program =
  | 'agent'
  | 'tasks'
  | 'logger'
  | 'archiver'
  | 'backup'
  | 'router'
  | 'router-worker'
  | 'sharding';

/**
 * The built file of a program. Tests that run from the sources start the built programs, too: the
 * relative path is the same from src and from dist.
 */
export const programFile = (name: Program): string =>
  fileURLToPath(new URL(`../../dist/${name}/main.js`, import.meta.url));
