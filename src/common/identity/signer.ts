/**
 * Runs `@peculiar/x509` in a worker thread, because loading it blocks a thread for 0.2 s of
 * CPU time. In the main thread of a busy machine, that could delay the heartbeats of the leading
 * agent until the agent loses its leadership and a primary loses its lease.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { programFile } from '../../system/programs.ts';
import { SerialQueue } from '../../system/serial-queue.ts';

export interface AltName {
  type: 'dns' | 'ip' | 'url';
  value: string;
}

/** What a certificate is to say. Keys are EC P-256; they and certificates are PEM. */
export interface Draft {
  name: string;
  /** The organizational unit (OU). */
  unit?: string | undefined;
  names: AltName[];
  /** It signs other certificates, is not restricted, or serves these ends of a connection. */
  use: 'authority' | 'any' | ('serverAuth' | 'clientAuth')[];
  notBefore: Date;
  notAfter: Date;
  /** Without `cert` and `publicKey`, the certificate is self-signed. */
  issuer: { key: string; cert?: string };
  publicKey?: string;
}

/** An idle thread ends after this time, because it has about 15 MB. */
const IDLE_MS = 5_000;

let worker: Worker | null = null;
let idle: NodeJS.Timeout | undefined;
const requests = new SerialQueue();

function end(): void {
  void worker?.terminate();
  worker = null;
}

const startThread = (): Worker => new Worker(programFile('signer'), { execArgv: [] });

/** Lets the thread load while the caller does other work. If that fails, sign() reports it. */
export function preloadSigner(): void {
  if (worker === null) (worker = startThread()).once('error', end).unref();
}

/** Returns the certificate, without a final newline. Requests are carried out one after the other. */
export function sign(draft: Draft): Promise<string> {
  return requests.run(async () => {
    clearTimeout(idle);
    worker ??= startThread();
    worker.ref();
    try {
      worker.postMessage(draft, []);
      const [signed] = (await once(worker, 'message')) as [string];
      // An idle thread must not keep the process running.
      worker.unref();
      idle = setTimeout(end, IDLE_MS).unref();
      return signed;
    } catch (error) {
      end();
      throw error;
    }
  });
}
