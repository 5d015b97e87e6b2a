/** Removes the folders of tests that were killed before they could do so themselves. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, lstat, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { identify, isAlive, type ProcessId } from '../../src/system/proc.ts';
import { ROOT } from './built.ts';
import { clearLeftovers, endAgents } from './leftovers.ts';

/** The prefix is short, because the path of a Unix socket is limited to 107 bytes. */
export const PREFIX = 'pgorbit-t-';
export const OWNER_FILE = 'owner.json';

/** The contents of the file that identifies the owner of a folder. */
export const ownerText = (): string => JSON.stringify(identify(process.pid));

/**
 * Creates a folder that every user may enter. If this process is killed, sweepStale() deletes the
 * folder.
 */
export async function makeFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), PREFIX));
  await chmod(folder, 0o755);
  await writeFile(join(folder, OWNER_FILE), ownerText());
  return folder;
}

/**
 * Deletes the folders in `parent` whose owner is no longer running. Folders without a known owner
 * are kept. All agents are stopped first, because they could otherwise restart members on a volume
 * in another folder.
 */
export async function sweepStale(parent: string = tmpdir()): Promise<void> {
  const stale: string[] = [];
  for (const name of await readdir(parent)) {
    const folder = join(parent, name);
    if (name.startsWith(PREFIX) && (await isAbandoned(folder))) stale.push(folder);
  }
  for (const folder of stale) await endAgents(folder);
  for (const folder of stale) {
    await clearLeftovers(folder);
    await rm(folder, { recursive: true, force: true });
  }
}

/**
 * Has clusters and labs removed if this process exits before it has called the returned function.
 * After Ctrl-C, Vitest exits at once, and its workers do so in the middle of their own cleanup.
 */
export function sweepIfInterrupted(): () => Promise<void> {
  const sweeper = [process.execPath, 'test/support/sweeper.ts'];
  const shell = spawn('sh', ['-c', 'read -r line || exec "$@"', 'sh', ...sweeper], {
    cwd: ROOT,
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const exited = once(shell, 'exit');
  return async () => {
    shell.kill();
    await exited;
  };
}

async function isAbandoned(folder: string): Promise<boolean> {
  // Any account can create such a folder, and its pid files decide which processes are killed.
  if ((await lstat(folder).catch(() => null))?.uid !== process.getuid!()) return false;
  const text = await readFile(join(folder, OWNER_FILE), 'utf8').catch(() => null);
  // The file is empty while a test that runs at the same time is writing it.
  if (text === null || text === '') return false;
  const owner = JSON.parse(text) as ProcessId | null;
  return owner === null || !isAlive(owner);
}
