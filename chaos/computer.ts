/** What a host runs on: a machine of the lab, or a place in its network on this computer. */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { LAB_BIN } from '../test/support/releases.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { clearLeftovers } from '../test/support/leftovers.ts';
import { mustRun, type Running } from '../test/support/program.ts';
import { makeFolder } from '../test/support/stale.ts';
import type { Place, Undo } from './machines/network.ts';

export interface Computer {
  readonly place: Place;
  /** The path at which this process finds the computer's PGORBIT_HOME. */
  readonly outerHome: string;
  start(command: readonly string[]): Running;
  processes(): number[];
}

/** Creates the folder for onThisComputer(). */
export async function makeHomes(): Promise<{ folder: string; remove: Undo }> {
  const folder = await makeFolder();
  const remove = cleanUpWith(async () => {
    await clearLeftovers(folder);
    await rm(folder, { recursive: true, force: true });
  });
  return { folder, remove };
}

/** A host that shares files and processes with the others, as shared storage requires. */
export async function onThisComputer(folder: string, place: Place): Promise<Computer> {
  const home = join(folder, place.name);
  await mkdir(home);
  await mustRun('mount', ['-t', 'tmpfs', '-o', 'size=3g,mode=755', 'pgorbit-chaos', home]);
  const env = {
    PATH: `${LAB_BIN}:${process.env['PATH']}`,
    LANG: 'C.UTF-8',
    TERM: 'dumb',
    CI: '1',
    HOME: home,
    PGORBIT_HOME: home,
  };
  return {
    place,
    outerHome: home,
    start: (command) => place.start(command, { env, timeoutMs: 300_000 }),
    processes: () => place.processes(),
  };
}
