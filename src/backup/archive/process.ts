/**
 * Starts, adopts and stops the archiver of a group on this host. The archiver continues when the
 * agent that started it exits.
 */
import {
  adoptCompanion,
  companionOf,
  startCompanion,
  stopCompanion,
  type Companion,
} from '../../system/companion.ts';
import { configFile, forgetStatus, logFile, readStatus } from './files.ts';

const WHAT = 'the archiver';

/**
 * Starts the archiver with the folder `dir`, which must contain its configuration. The archiver
 * runs as the user of this process, who also takes backups to the repository. `environment`
 * contains the settings of an S3 store (s3/settings.ts). Resolves when the archiver has written its
 * first status. Throws the error that prevented the start.
 */
export async function startArchiver(
  dir: string,
  environment: Record<string, string> = {},
): Promise<Companion> {
  await forgetStatus(dir);
  return startCompanion({
    what: WHAT,
    program: 'archiver',
    configFile: configFile(dir),
    logFile: logFile(dir),
    user: null,
    cgroup: null,
    environment,
    ready: async (pid) => (await readStatus(dir))?.pid === pid,
  });
}

/**
 * The archiver that runs with the folder `dir`, or null. An earlier agent process may have started
 * it.
 */
export function adoptArchiver(dir: string): Companion | null {
  const id = companionOf(dir);
  return id === null ? null : adoptCompanion(id);
}

export const stopArchiver = (archiver: Companion): Promise<void> => stopCompanion(archiver, WHAT);
