/** Finds in a server's log why it did not start, and which of its processes crashed. */
import { explainStartFailure, lastCrash, replayFailed } from '../../engine/explain.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Machine } from '../machine.ts';

export class ServerLog {
  readonly #machine: Pick<Machine, 'logSize' | 'readTail'>;
  readonly #file: string;
  /** The size of the log before the last start, in bytes. */
  #from = 0;
  /** The result of lastCrash(); undefined until the running server has answered. */
  #lastCrash: string | null | undefined;
  /** When the last server has exited without being asked to, if that has not been handled. */
  #died: 'starting' | 'running' | null = null;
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
    this.#died = asked ? null : this.#lastCrash === undefined ? 'starting' : 'running';
  }

  /** Whether the last server has exited by itself before it answered, until failedStart(). */
  get diedStarting(): boolean {
    return this.#died === 'starting';
  }

  /** For an exit with a known cause, such as a lost storage, which is no news about later data. */
  forgetExit(): void {
    this.#died = null;
  }

  /**
   * Returns why the last server has exited, if that was before it accepted connections, or because
   * it could not replay its WAL (`inReplay`); otherwise null. The next call returns null.
   */
  async failedStart(): Promise<{ error: PgorbitError; inReplay: boolean } | null> {
    const died = this.#died;
    this.#died = null;
    const log = died === null ? '' : await this.#read();
    const inReplay = replayFailed(log);
    return inReplay || (died === 'starting' && /(FATAL|PANIC):/.test(log))
      ? { error: PgorbitError.fromReport(explainStartFailure(log)), inReplay }
      : null;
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
    const size = await this.#machine.logSize(this.#file);
    // The log has been rotated since the start.
    if (size < this.#from) this.#from = 0;
    return size === 0 ? '' : this.#machine.readTail(this.#file, this.#from);
  }
}
