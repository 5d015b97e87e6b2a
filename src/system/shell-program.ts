/**
 * The shell programs in src. The build embeds them, because an agent goes on running when its
 * installation is replaced. Only code that runs from source, as in tests, reads the files.
 */
import { readFileSync } from './paths/fs.ts';

/** Defined by scripts/build.mjs. */
declare const SHELL_PROGRAMS: Record<string, string> | undefined;

/**
 * The program's text without its comment lines, which would fill the output of ps.
 * @param path relative to src
 */
export function shellProgram(path: string): string {
  const text =
    typeof SHELL_PROGRAMS === 'undefined'
      ? readFileSync(`${import.meta.dirname}/../${path}`, 'utf8')
      : SHELL_PROGRAMS[path]!;
  return text.replaceAll(/^ *#.*\n/gm, '').trim();
}
