/** Runs the monitoring thread of an agent, and starts it again if it fails. */
import { Worker } from 'node:worker_threads';
import type { MonitorReport } from '../../model/report.ts';
import type { ThreadData, ToAgent, ToThread } from '../../monitoring/messages.ts';
import type { MetricFacts } from '../../monitoring/metrics/facts.ts';
import type { Log } from '../../system/log.ts';
import { programFile } from '../../system/programs.ts';
import { LoopStalls } from './loop-stalls.ts';

const RESTART_MS = 1_000;
const CLOSED: MonitorReport = { open: [], errors: {} };

export interface ThreadOptions {
  data: ThreadData;
  facts: () => Promise<MetricFacts>;
  /** Called when the ports have changed. */
  onPorts: () => void;
  /** Called when a new thread has to be told everything. */
  onRestart: () => void;
  log: Log;
}

export class MonitorThread {
  ports = CLOSED;
  /** Those of the agent's own thread. They are measured only while somebody may ask. */
  readonly stalls = new LoopStalls();
  readonly #options: ThreadOptions;
  #worker: Worker | null;
  #restart: NodeJS.Timeout | undefined;

  constructor(options: ThreadOptions) {
    this.#options = options;
    this.#worker = this.#start();
  }

  tell(message: ToThread): void {
    this.#worker?.postMessage(message, []);
  }

  /** Closes the ports. */
  async stop(): Promise<void> {
    const worker = this.#worker;
    this.#worker = null;
    clearTimeout(this.#restart);
    this.stalls.stop();
    await worker?.terminate();
  }

  #start(): Worker {
    const { data, log, onPorts, onRestart } = this.#options;
    const worker = new Worker(programFile('monitor'), { execArgv: [], workerData: data });
    worker.on('message', (message: ToAgent) => void this.#take(worker, message));
    worker.on('error', (err) => log.error({ err }, 'the monitoring thread has failed'));
    worker.on('exit', () => {
      if (this.#worker !== worker) return;
      this.#worker = null;
      this.ports = CLOSED;
      onPorts();
      this.#restart = setTimeout(() => {
        this.#worker = this.#start();
        onRestart();
      }, RESTART_MS);
    });
    return worker;
  }

  async #take(worker: Worker, message: ToAgent): Promise<void> {
    const { facts, log, onPorts } = this.#options;
    if (message.kind === 'ports') {
      this.ports = message.report;
      return onPorts();
    }
    if (message.kind === 'failed') return log.error({ err: message.error }, 'a scrape has failed');
    const tell = (answer: ToThread): void => worker.postMessage(answer, []);
    try {
      tell({ kind: 'facts', facts: await facts() });
    } catch (err) {
      log.error({ err }, 'a scrape has failed');
      tell({ kind: 'facts', facts: null });
    }
  }
}
