/** The tests run the built programs in dist, which are rebuilt if a source file is newer. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { mustRun } from './program.ts';

/** The folder of the project. */
export const ROOT = fileURLToPath(new URL('../..', import.meta.url)).replace(/\/$/, '');
export const BIN = join(ROOT, 'bin', 'pgorbit');

let building: Promise<void> | undefined;

/** Builds the programs if necessary, at most once per process. */
export function ensureBuilt(): Promise<void> {
  building ??= isStale()
    ? mustRun(process.execPath, [join(ROOT, 'scripts', 'build.mjs')], { cwd: ROOT }).then(
        () => undefined,
      )
    : Promise.resolve();
  return building;
}

function isStale(): boolean {
  const built = join(ROOT, 'dist', 'cli', 'main.js');
  return !existsSync(built) || newestSource() > statSync(built).mtimeMs;
}

function newestSource(): number {
  const sources = readdirSync(join(ROOT, 'src'), { recursive: true, withFileTypes: true }).filter(
    (entry) => /\.(tsx?|css|html|sh)$/.test(entry.name) && !entry.name.endsWith('.test.ts'),
  );
  return Math.max(...sources.map((entry) => statSync(join(entry.parentPath, entry.name)).mtimeMs));
}
