/**
 * A read that is tried on a replica. Its answers are held back, so that the client does not notice if
 * the read fails there and is repeated on the primary. SET is tried likewise in a process that other
 * sessions have used. A later request of a transaction on a replica is held back too, but can't be
 * repeated.
 */
import type { Backend, TransactionStatus } from '../servers/backend.ts';
import type { Effects } from '../sql/stored-code.ts';
import type { Traits } from '../sql/traits.ts';

/** A longer answer is passed on, and the read can then no longer be repeated. */
const HELD_BYTES = 16 * 1024;
const READY_BYTES = 6;
/** Cancellations, time limits and exhausted resources would only burden the primary, too. */
const FINAL = /^(?:57014|53|54)/;

export class Attempt {
  /** Null if it can't be repeated. */
  readonly request: Buffer | null;
  readonly backend: Backend;
  /** The session's transaction before the request. */
  readonly status: TransactionStatus;
  readonly modes: readonly string[] | null;
  /** Conversation.request of the request. */
  readonly number: number;
  /** The statements that run on a replica, each with the effects that it had before, if known. */
  readonly assumed = new Map<Traits, Effects | undefined>();
  /** What the replica has said about them afterwards. */
  verdict: 'none' | 'awaited' | 'confirmed' | 'refuted' = 'none';
  /** Whether the client has got a part of the answers. */
  isPartlyPassed = false;
  #answers: Buffer[] = [];
  #length = 0;

  constructor(before: Pick<Attempt, 'request' | 'backend' | 'status' | 'modes' | 'number'>) {
    this.request = before.request;
    this.backend = before.backend;
    this.status = before.status;
    this.modes = before.modes;
    this.number = before.number;
  }

  get isRepeatable(): boolean {
    return this.request !== null && !this.isPartlyPassed;
  }

  /** Returns false if too much is held now. */
  hold(bytes: Buffer): boolean {
    this.#answers.push(bytes);
    return (this.#length += bytes.length) <= HELD_BYTES;
  }

  /** Gives up what is held, except for the last bytes, which may be ReadyForQuery. */
  takeMost(): Buffer {
    const { answers } = this;
    this.#answers = [Buffer.from(answers.subarray(-READY_BYTES))];
    this.#length = READY_BYTES;
    this.isPartlyPassed = true;
    return answers.subarray(0, -READY_BYTES);
  }

  get answers(): Buffer {
    return this.#answers.length === 1 ? this.#answers[0]! : Buffer.concat(this.#answers);
  }
}

/** Whether the primary may answer otherwise. A replica may lack a new table, for example. */
export const isWorthRepeating = (errorCode: string | null): boolean =>
  errorCode !== null && !FINAL.test(errorCode);
