/**
 * Remembers the archived segments that exist but can't be replayed. Nothing reads the whole archive
 * regularly, so the archiving host leaves a file in `damaged/` when a command has found one.
 */
import { hasCode } from '../system/errors.ts';
import type { SystemFolder } from './repository.ts';
import { checkSegment } from './verify.ts';

export async function readDamagedSegments(system: SystemFolder): Promise<Set<string>> {
  const names = new Set<string>();
  for await (const name of system.store.names(system.key('damaged'))) names.add(name);
  return names;
}

/**
 * Reads the suspected and the recorded segments again, and records which of them are damaged now.
 * @returns those segments, also if the repository has no room for the record
 */
export async function reviewDamagedSegments(
  system: SystemFolder,
  suspects: readonly string[],
): Promise<Set<string>> {
  const { store } = system;
  const recorded = await readDamagedSegments(system);
  const damaged = new Set<string>();
  for (const name of new Set([...recorded, ...suspects])) {
    const problem = await problemOf(system, name);
    if (problem !== null) damaged.add(name);
    if ((problem !== null) === recorded.has(name)) continue;
    const key = system.key('damaged', name);
    const writing =
      problem === null ? store.delete(key) : store.put(key, Buffer.from(`${problem}\n`));
    await writing.catch(() => undefined);
  }
  return damaged;
}

/** Null also for a segment that is missing, which the list of the archive's files shows. */
async function problemOf(system: SystemFolder, name: string): Promise<string | null> {
  try {
    const bytes = await system.wal(name);
    return bytes === null ? null : await checkSegment(system, name, bytes);
  } catch (error) {
    if (!hasCode(error, 'backup-damaged')) throw error;
    return error.message;
  }
}
