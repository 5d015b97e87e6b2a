/**
 * Interrupts a session's statement on all nodes, and in the coordinator's own waits. A server ignores
 * a cancel request between two steps of the statement, so it is repeated until one has had an effect.
 */
import { CANCELED } from '../../router/client-errors.ts';
import type { Backend } from '../../router/servers/backend.ts';
import type { ServerError } from '../../wire/backend.ts';
import { ClientError } from '../../wire/server.ts';

/** The error that the client gets for its interrupted statement. */
export type Reason = Pick<ServerError, 'code' | 'message' | 'detail'>;

/** The same error as in PostgreSQL's DeadLockReport(). Any other reason replaces it. */
export const DEADLOCK: Reason = {
  code: '40P01',
  message: 'deadlock detected',
  detail: 'Transactions wait for each other on several nodes.',
};

const REPEAT_MS = 50;

export class Interrupts {
  /** Why the current request has been interrupted; null if it has not. */
  reason: Reason | null = null;
  /** Whether interrupts are ignored: between requests, and once a commit has begun. */
  #isShielded = true;
  readonly #backends: () => Backend[];
  readonly #waits = new Set<() => void>();
  /** The cancel requests on their way. They must not reach a commit or another statement. */
  readonly #sending = new Set<Promise<unknown>>();
  #timer: NodeJS.Timeout | undefined;

  constructor(backends: () => Backend[]) {
    this.#backends = backends;
  }

  /** Interrupts the statement. Resolves when the servers have got the first cancel requests. */
  async raise(reason: Reason = CANCELED): Promise<void> {
    if (!this.endWaits(reason)) return;
    const began = performance.now();
    const hasEffect = ({ canceledAt }: Backend): boolean => canceledAt > began;
    const cancel = (candidates: Backend[]): Promise<unknown> => {
      const busy = candidates.filter((one) => !one.isAnswered && !one.closed && !hasEffect(one));
      for (const backend of busy) backend.mayLackQuorum = true;
      const sent = Promise.allSettled(busy.map(({ connection }) => connection.cancel()));
      this.#sending.add(sent);
      // After the first error, further steps can only be those that clean up.
      this.#timer = setTimeout(() => {
        const all = this.#backends();
        if (!all.some(hasEffect)) void cancel(all);
        else if (busy.length > 0) void cancel(busy);
      }, REPEAT_MS);
      return sent.then(() => this.#sending.delete(sent));
    };
    clearTimeout(this.#timer);
    await cancel(this.#backends());
  }

  /** Like raise(), but leaves the servers alone. Returns false if interrupts are ignored. */
  endWaits(reason: Reason = CANCELED): boolean {
    if (this.#isShielded) return false;
    if (this.reason === null || this.reason === DEADLOCK) this.reason = reason;
    for (const end of this.#waits) end();
    return true;
  }

  /** Lets the victim of a deadlock begin again. Returns false if it has been interrupted otherwise. */
  async clearDeadlock(): Promise<boolean> {
    if (this.reason !== DEADLOCK) return false;
    clearTimeout(this.#timer);
    await Promise.all(this.#sending);
    if (this.reason === DEADLOCK) this.reason = null;
    return this.reason === null;
  }

  /** @throws ClientError 57014 if the statement has been interrupted */
  check(): void {
    if (this.reason !== null && !this.#isShielded) throw canceled();
  }

  /**
   * Waits for `work`, or throws like check().
   * @param discard gets a result that has come too late
   */
  during<T>(work: Promise<T>, discard?: (result: T) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const end = (): void => {
        this.#waits.delete(end);
        reject(canceled());
      };
      this.#waits.add(end);
      if (this.reason !== null && !this.#isShielded) end();
      work.then(
        (result) => (this.#waits.delete(end) ? resolve(result) : discard?.(result)),
        (error: unknown) => this.#waits.delete(end) && reject(error),
      );
    });
  }

  /** Ignores interrupts from now on. The result has to be awaited before a server is used. */
  shield(): Promise<unknown> | undefined {
    this.#isShielded = true;
    if (this.reason === null) return undefined;
    clearTimeout(this.#timer);
    return Promise.all(this.#sending);
  }

  allow(): void {
    this.#isShielded = false;
  }
}

const canceled = (): ClientError => new ClientError(CANCELED.code, CANCELED.message);
