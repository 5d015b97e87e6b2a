/**
 * Tells the leading agent of an operation that is not in the cluster's state, because a command or
 * one host carries it out. The work goes on whether or not anybody listens.
 */
import { randomUUID } from 'node:crypto';
import { ended, running, type Envelope, type Outline } from '../model/operation.ts';
import { hasCode, PgorbitError, toReport } from '../system/errors.ts';
import type { Calls } from './api/calls.ts';

const EVERY_MS = 1_000;
/** Allows for one agent that hangs. */
const CALL_MS = 5_000;
/** After this silence, the leading agent takes the operation for failed. */
export const ANNOUNCED_MS = 30_000;

type Call = Calls['POST /v1/operation/announce'];
type Send = (request: Call['request'], signal: AbortSignal) => Promise<Call['answer']>;
export type Announced = Omit<Outline, 'id'>;

export class Announcement {
  readonly #send: Send;
  readonly #timer = setInterval(() => void this.#tell(), EVERY_MS).unref();
  readonly #cancel = new AbortController();
  /** Aborts when somebody cancels the operation. */
  readonly canceled = this.#cancel.signal;
  #operation: Envelope;
  #isNew = true;

  constructor(send: Send, what: Announced) {
    const id = `${what.kind}-${randomUUID().slice(0, 8)}`;
    this.#send = send;
    this.#operation = running({ id, since: new Date().toISOString(), ...what });
    void this.#tell();
  }

  get id(): string {
    return this.#operation.id;
  }

  show(progress: Partial<Pick<Envelope, 'step' | 'detail'>>): void {
    this.#operation = { ...this.#operation, ...progress };
  }

  /** Never rejects. */
  end(error: Envelope['error']): Promise<void> {
    clearInterval(this.#timer);
    this.#operation = ended(this.#operation, error);
    return this.#tell();
  }

  /** Ends the operation with the outcome of `work`. */
  async during<T>(work: Promise<T>): Promise<T> {
    try {
      const result = await work;
      await this.end(null);
      return result;
    } catch (cause) {
      const isCanceled = this.canceled.aborted && !hasCode(cause, 'outcome-unknown');
      const error: unknown = isCanceled ? this.canceled.reason : cause;
      const report = toReport(error);
      const { message } = report;
      await this.end(
        error instanceof PgorbitError ? report : { code: 'operation-failed', message },
      );
      throw error;
    }
  }

  async #tell(): Promise<void> {
    try {
      const request = { operation: this.#operation, isNew: this.#isNew };
      const { canceledBy } = await this.#send(request, AbortSignal.timeout(CALL_MS));
      this.#isNew = false;
      if (canceledBy !== null)
        this.#cancel.abort(new PgorbitError('operation-failed', `canceled by ${canceledBy}`));
    } catch {
      // No agent leads at the moment, or it lacks the call.
    }
  }
}
