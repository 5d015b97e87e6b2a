/** Finds in a server's log why it did not start, and which of its processes crashed. */
import { explainStartFailure, lastCrash } from '../../engine/explain.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Machine } from '../machine.ts';

export class ServerLog {
  readonly #machine: Pick<Machine, 'logSize' | 'readTail'>;
  readonly #file: string;
  /** The size of the log before the last start, in bytes. */
  #from = 0;
  /** The result of lastCrash(); undefined until the running server has answered. */
  #lastCrash: string | null | undefined;
  #failed = false;
  /** The size of the log when lastCrash() was last applied to it, in bytes. */
  #size = 0;

  constructor(machine: Pick<Machine, 'logSize' | 'readTail'>, file: string) {
    this.#machine = machine;
    this.#file = file;
  }

  /**
   * Called when the agent has started a server.
   * @param from the size of the log before the start
   */
  started(from: number): void {
    this.#from = from;
  }

  /** Called when the agent begins to watch a new server process. */
  watched(): void {
    this.#lastCrash = undefined;
  }

  /**
   * Called when the server has exited.
   * @param asked whether the agent requested the shutdown
   */
  exited(asked: boolean): void {
    this.#failed = this.#lastCrash === undefined && !asked;
  }

  /**
   * Returns why the last server has exited before it accepted connections; null if it has not. The
   * next call returns null.
   */
  async failedStart(): Promise<PgorbitError | null> {
    const failed = this.#failed;
    this.#failed = false;
    const log = failed ? await this.#read() : '';
    return /(FATAL|PANIC):/.test(log) ? PgorbitError.fromReport(explainStartFailure(log)) : null;
  }

  /**
   * Returns the message about a process that has crashed since the server last answered, or null.
   * PostgreSQL then terminates all sessions, including the agent's, and recovers.
   * @param answers whether the server has just answered
   */
  async crash(answers: boolean): Promise<string | null> {
    const known = this.#lastCrash;
    if (known === undefined && !answers) return null;
    // Check the log even if the server answers: it may have crashed and recovered unnoticed.
    const size = await this.#machine.logSize(this.#file);
    if (known !== undefined && size === this.#size) return null;
    this.#size = size;
    const last = lastCrash(await this.#read());
    this.#lastCrash = last;
    return known === undefined || last === known ? null : last;
  }

  async #read(): Promise<string> {
    return (await this.#machine.logSize(this.#file)) === 0
      ? ''
      : this.#machine.readTail(this.#file, this.#from);
  }
}
