/**
 * A child process for tests. It locks the requested folder at the requested time and reports the
 * result. It keeps the lock until the parent asks it to release it.
 */
import { toReport } from '../errors.ts';
import { alreadyRuns, lockFolder, type ProcessLock } from '../process-lock.ts';

export type Request = { dir: string; file: string; at: number } | 'release';

let lock: ProcessLock<object> | null = null;

async function answer(request: Request): Promise<string> {
  if (request === 'release') {
    await lock?.release();
    lock = null;
    return 'released';
  }
  const { dir, file, at } = request;
  while (Date.now() < at); // A busy loop is more precise than a timer.
  try {
    lock = await lockFolder(dir, { file, details: {}, refusal: alreadyRuns('contender', dir) });
    return 'won';
  } catch (error) {
    return toReport(error).code;
  }
}

process.on('message', (request: Request) => {
  void answer(request).then((text) => process.send!(text));
});
process.send!('ready');
