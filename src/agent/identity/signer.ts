/**
 * Runs the package `selfsigned` in a worker thread, because loading it blocks a thread for 0.2 s of
 * CPU time. In the main thread of a busy machine, that could delay the heartbeats of the leading
 * agent until the agent loses its leadership and a primary loses its lease.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { generate } from 'selfsigned';
import { programFile } from '../../system/programs.ts';

type Signed = Awaited<ReturnType<typeof generate>>;

let worker: Worker | null = null;
let previous: Promise<unknown> = Promise.resolve();

/** Like generate() of `selfsigned`. Requests are carried out one after the other. */
export function sign(...request: Parameters<typeof generate>): Promise<Signed> {
  const ask = async (): Promise<Signed> => {
    worker ??= new Worker(programFile('signer'), { execArgv: [] });
    worker.ref();
    try {
      worker.postMessage(request, []);
      const [signed] = (await once(worker, 'message')) as [Signed];
      // An idle thread must not keep the process running.
      worker.unref();
      return signed;
    } catch (error) {
      await worker.terminate();
      worker = null;
      throw error;
    }
  };
  const answer = previous.then(ask, ask);
  previous = answer;
  return answer;
}
