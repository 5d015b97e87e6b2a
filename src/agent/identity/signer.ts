/**
 * Runs the package `selfsigned` in a worker thread, because loading it blocks a thread for 0.2 s of
 * CPU time. In the main thread of a busy machine, that could delay the heartbeats of the leading
 * agent until the agent loses its leadership and a primary loses its lease.
 */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { Worker } from 'node:worker_threads';
import type { generate } from 'selfsigned';

type Signed = Awaited<ReturnType<typeof generate>>;

/** The worker's code. An error terminates the thread, and arrives as the `error` event. */
const PROGRAM = `
const { parentPort, workerData } = require('node:worker_threads');
const { generate } = require(workerData);
parentPort.on('message', async (request) => parentPort.postMessage(await generate(...request)));
`;

let worker: Worker | null = null;
let previous: Promise<unknown> = Promise.resolve();

/** Like generate() of `selfsigned`. Requests are carried out one after the other. */
export function sign(...request: Parameters<typeof generate>): Promise<Signed> {
  const ask = async (): Promise<Signed> => {
    worker ??= new Worker(PROGRAM, {
      eval: true,
      execArgv: [],
      workerData: createRequire(import.meta.url).resolve('selfsigned'),
    });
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
