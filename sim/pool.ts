/**
 * Runs many seeds in parallel, with one process per core. Each process gets a new batch of seeds
 * when it has finished the last one.
 */
import { fork, type ChildProcess } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import type { Outcome } from './run.ts';
import type { TopologyName } from './world/topology.ts';

/** The message to a worker. The response contains one outcome per seed. */
export interface Batch {
  first: number;
  count: number;
  topology: TopologyName | null;
}

const BATCH = 10;
/**
 * A simulation produces much short-lived garbage. A large young generation (in MB) reduces the
 * number of collections.
 */
const YOUNG = ['--max-semi-space-size=32'];
const WORKER = fileURLToPath(new URL('./worker.ts', import.meta.url));

export interface PoolOptions {
  first: number;
  count: number;
  /** No more batches are started after this time, according to performance.now(). */
  until: number;
  topology: TopologyName | null;
  onOutcome: (outcome: Outcome) => void;
}

/** Resolves when all started seeds have finished. @throws if a worker exits. */
export async function runPool(options: PoolOptions): Promise<void> {
  const state = { next: options.first };
  const end = options.first + options.count;
  const take = (): Batch | null => {
    if (state.next >= end || performance.now() >= options.until) return null;
    const batch = {
      first: state.next,
      count: Math.min(BATCH, end - state.next),
      topology: options.topology,
    };
    state.next += batch.count;
    return batch;
  };
  const size = Math.max(1, Math.min(availableParallelism(), Math.ceil(options.count / BATCH)));
  const workers = Array.from({ length: size }, () => fork(WORKER, { execArgv: YOUNG }));
  try {
    await Promise.all(workers.map((worker) => serve(worker, take, options.onOutcome)));
  } finally {
    for (const worker of workers) worker.kill();
  }
}

function serve(
  worker: ChildProcess,
  take: () => Batch | null,
  onOutcome: (outcome: Outcome) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const next = (): void => {
      const batch = take();
      if (batch === null) resolve();
      else worker.send(batch);
    };
    worker.on('message', (outcomes: Outcome[]) => {
      for (const outcome of outcomes) onOutcome(outcome);
      next();
    });
    worker.on('error', reject);
    worker.on('exit', (code) =>
      reject(new Error(`a worker of the simulation exited with code ${code}`)),
    );
    next();
  });
}
