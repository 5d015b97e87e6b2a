/** Reads the files with secrets that a manifest names, and explains why one can't be used. */
import { withFile } from './durable.ts';
import { errnoOf, PgorbitError } from './errors.ts';
import { stat } from './paths/fs.ts';
import { foreignFile } from './paths/private-file.ts';
import { isBelieved } from './paths/trust.ts';

/** Makes the error for a file that can't be used. `why` continues a sentence about the file. */
export type Refusal = (why: string) => PgorbitError;

/** Calls `read` if the file is a regular one, and turns the errors of the system into refusals. */
export async function readOrRefuse<T>(
  file: string,
  refusal: Refusal,
  read: (file: string) => Promise<T>,
): Promise<T> {
  try {
    // Opening a pipe would wait for its writer.
    if (!(await stat(file)).isFile()) throw refusal('is not a regular file');
    return await read(file);
  } catch (error) {
    if (error instanceof PgorbitError) throw error;
    const code = errnoOf(error);
    throw refusal(code === 'ENOENT' ? 'does not exist' : `can't be read (${code})`);
  }
}

/** Reads the whole file. Throws `unsafe` if root does not believe the file. */
export const readBelieved = (file: string, mostBytes: number, refusal: Refusal): Promise<Buffer> =>
  readOrRefuse(file, refusal, () =>
    withFile(file, 'r', async (handle) => {
      const stats = await handle.stat();
      if (!isBelieved(stats)) throw foreignFile(file);
      if (stats.size > mostBytes) throw refusal('is too large');
      return handle.readFile();
    }),
  );
