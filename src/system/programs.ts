/** Finds pgorbit's programs, which scripts/build.mjs builds, and runs other programs. */
import { execFile } from 'node:child_process';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { readFileSync } from './paths/fs.ts';
import { commandOf, folderKey } from './proc.ts';

/** Runs a program and returns its output. If it fails, the error has the field `stderr`. */
export const run = promisify(execFile);

/** The programs that an agent starts. */
export const AGENTS_PROGRAMS = [
  'tasks',
  'signer',
  'monitor',
  'logger',
  'archiver',
  'job',
  'credentials',
  'packer',
  'upgrade',
  'console',
  'router',
  'router-worker',
  'pgbouncer',
  'sharding',
] as const;

export type Program = (typeof AGENTS_PROGRAMS)[number];

/**
 * The built programs of this installation. Tests that run from the sources start them, too: the
 * relative path is the same from src and from dist.
 */
export const INSTALLED = fileURLToPath(new URL('../../dist', import.meta.url));

/** An agent is always started from the installation. */
export const AGENT_PROGRAM = join(INSTALLED, 'agent', 'main.js');

/** A built program starts those beside it: an archiver, for example, runs from the agent's copy. */
const SELF = fileURLToPath(import.meta.url);
let folder = SELF.endsWith('.ts') ? INSTALLED : dirname(dirname(SELF));

/** Makes this process start its programs from a copy (common/process/own-programs.ts). */
export function useProgramsIn(copy: string): void {
  folder = copy;
}

export const programFile = (name: Program): string => join(folder, name, 'main.js');

/** Whether the process runs a program from this folder, by whatever path it was reached. */
export function runsFrom(pid: number, programs: string = folder): boolean {
  return commandOf(pid)
    .map((word) => dirname(dirname(word)))
    .some((dir) => basename(dir) === basename(programs) && folderKey(dir) === folderKey(programs));
}

/** The hash of all programs that are installed now. It tells two builds of one release apart. */
export const installedBuild = (): string => readFileSync(join(INSTALLED, 'BUILD'), 'utf8');
