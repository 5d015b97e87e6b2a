/**
 * What an agent remembers about the last start of a member, so that a restarted agent does not
 * repeat it.
 */
import { join } from 'node:path';
import { readDocument } from '../../contract/read-document.ts';
import { rename, writeFile } from '../../system/paths/fs.ts';
import type { DataLook } from '../../engine/data-directory.ts';
import { readText, TEMPORARY } from '../../system/durable.ts';
import { replaceFile } from '../../system/files.ts';
import type { ProcessId } from '../../system/proc.ts';
import { RUNTIME, type Runtime } from '../../contract/member-files.ts';
import { hasCode } from '../../system/errors.ts';
import { withReserve } from '../../system/reserve.ts';

/**
 * Whether the server has accepted writes although it should follow. A missing standby.signal also
 * counts, because a standby that somebody promoted by hand may have stopped before its agent
 * noticed the promotion. If pg_control is gone too, files were deleted, and no server can start.
 * @param data the data of a server that does not run, or null
 */
export const isAstray = (
  { astray, standby, incarnation }: Runtime,
  record: { incarnation: number },
  data: Pick<DataLook, 'standbySignal' | 'control'> | null,
): boolean =>
  astray === record.incarnation ||
  (data?.standbySignal === false &&
    !('unreadable' in data.control) &&
    standby === true &&
    incarnation === record.incarnation);

export const runtimeFile = (homeDir: string): string => join(homeDir, 'runtime.json');

/**
 * A missing file counts as if the server had never been started.
 * @throws `state-corrupt` if the file is damaged: it may have said that the data have diverged
 */
export async function readRuntime(homeDir: string): Promise<Runtime> {
  return (await readDocument(RUNTIME, runtimeFile(homeDir))) ?? { restarts: 0, incarnation: 0 };
}

/**
 * For catch(), where nothing depends on `astray` and `standby`: a damaged file counts as if the
 * process had been started for the present record.
 */
export const ifRuntimeDamaged =
  ({ restarts, incarnation }: Pick<Runtime, 'restarts' | 'incarnation'>) =>
  (error: unknown): Runtime => {
    if (hasCode(error, 'state-corrupt')) return { restarts, incarnation };
    throw error;
  };

export async function writeRuntime(homeDir: string, runtime: Runtime): Promise<void> {
  await replaceFile(runtimeFile(homeDir), `${JSON.stringify(runtime)}\n`);
}

export const askedFile = (homeDir: string): string => join(homeDir, 'promotion-asked');

/** Identifies a process among all processes that ever run on this machine. */
export const processKey = ({ pid, startTime, bootId }: ProcessId): string =>
  `${pid} ${startTime} ${bootId}`;

/**
 * The key (see processKey()) of the postmaster that was last asked to promote; null if there was
 * none.
 */
export const readPromotionAsked = (homeDir: string): Promise<string | null> =>
  readText(askedFile(homeDir));

/** The file is not flushed: it concerns a process, which a crash of the machine ends too. */
export async function writePromotionAsked(homeDir: string, key: string): Promise<void> {
  const file = askedFile(homeDir);
  await withReserve(homeDir, () => writeFile(file + TEMPORARY, key, { mode: 0o600 }));
  await rename(file + TEMPORARY, file);
}
