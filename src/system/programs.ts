/** Finds pgorbit's programs, which scripts/build.mjs builds. */
import { fileURLToPath } from 'node:url';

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
