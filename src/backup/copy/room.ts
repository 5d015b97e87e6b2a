/** Keeps copies, restores and backups from taking the last space of a file system, which members may need. */
import { type Advice, leastFree, makeRoom } from '../../model/space.ts';
import { diskSpace } from '../../system/disk-space.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';

const WATCH_MS = 100;

/**
 * Runs `run`, and aborts it when half of what it has to spare is used up.
 * @throws `volume-full`
 */
export async function watchingRoom<T>(
  { work, folder, advice }: { work: 'restore' | 'copy' | 'backup'; folder: string; advice: Advice },
  outer: AbortSignal,
  run: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const [full, over] = [new AbortController(), new AbortController()];
  const watch = async (): Promise<void> => {
    for (; !over.signal.aborted; await sleep(WATCH_MS, over.signal)) {
      const { freeBytes, totalBytes } = await diskSpace(folder);
      if (freeBytes >= leastFree(work, totalBytes)) continue;
      const message = `the ${work} was given up, because ${folder} had only ${Math.floor(freeBytes / 2 ** 20)} MB left`;
      const hint = makeRoom('free some space there', advice);
      return full.abort(new PgorbitError('volume-full', message, { hint }));
    }
  };
  const watching = watch().catch((error: unknown) => full.abort(error));
  try {
    return await run(AbortSignal.any([outer, full.signal]));
  } catch (error) {
    throw full.signal.aborted && !hasCode(error, 'outcome-unknown') ? full.signal.reason : error;
  } finally {
    over.abort();
    await watching;
  }
}
