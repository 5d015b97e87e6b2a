/**
 * A cancel request ends a commit's wait for the quorum, and the server then reports success, with a
 * warning that drivers ignore and a session can turn off. So after a cancel request, an answer that may
 * report a commit is held back until the quorum has confirmed a later position. Otherwise it is 08007.
 */
import { errorResponse } from '../../wire/backend.ts';
import { unconfirmed } from '../client-errors.ts';
import type { Backend } from '../servers/backend.ts';
import { afterCancel } from '../servers/durability.ts';
import type { Backends } from './backends.ts';
import type { Conversation } from './conversation.ts';

const HEAD = 5;

/**
 * Puts an error in the place of the first message, if only the end of the request follows, outside a
 * transaction. Otherwise the server has gone on where the client would believe that it has stopped.
 * @param answers begins with CommandComplete or ReadyForQuery
 * @returns null if that is not possible
 */
function withError(answers: Buffer, error: Buffer): Buffer | null {
  const endOf = (at: number): number => at + 1 + answers.readInt32BE(at + 1);
  const typeAt = (at: number): string => answers.toString('latin1', at, at + 1);
  const rest = typeAt(0) === 'C' ? endOf(0) : 0;
  for (let at = rest; answers.length - at > HEAD; at = endOf(at)) {
    if (typeAt(at) === 'Z' && typeAt(at + HEAD) === 'I')
      return Buffer.concat([error, answers.subarray(rest)]);
    if (!'NSA'.includes(typeAt(at))) break;
  }
  return null;
}

export class CanceledCommits {
  /** Cancel requests on their way to the server. They must not reach another session's statement. */
  sending = 0;
  readonly #conversation: Conversation;
  readonly #backends: Backends;
  /** The number of the last request that a cancel request can have reached. */
  #lastReached = 0;
  /** Whether the message that was held back is confirmed, and so is to pass when it is read again. */
  #isConfirmed = false;
  /** Whether the last CommandComplete of this request has left nothing to confirm. */
  #isSettled = false;

  constructor(conversation: Conversation, backends: Backends) {
    this.#conversation = conversation;
    this.#backends = backends;
  }

  async cancel(backend: Backend): Promise<void> {
    const conversation = this.#conversation;
    backend.mayLackQuorum = !backend.isReplica;
    this.sending += 1;
    try {
      await backend.connection.cancel();
      this.#lastReached = conversation.request - (conversation.isUnsynced ? 0 : 1);
    } catch (error) {
      // It may still arrive.
      this.#lastReached = Infinity;
      backend.retired = true;
      throw error;
    } finally {
      this.sending -= 1;
    }
    if (this.sending === 0 && conversation.isAnswered(this.#lastReached))
      backend.mayLackQuorum = this.#isSettled = false;
  }

  /** As in BackendUser. */
  withholds(backend: Backend, type: string, text: string): boolean {
    const conversation = this.#conversation;
    const wasConfirmed = this.#isConfirmed;
    this.#isConfirmed = false;
    if (!wasConfirmed && conversation.mayReportCommit(type, text, this.#isSettled)) {
      void this.#confirm(backend);
      return true;
    }
    this.#isSettled = type === 'C' && (wasConfirmed || text === 'ROLLBACK');
    if (type === 'Z' && this.sending === 0 && conversation.isAnswered(this.#lastReached - 1))
      backend.mayLackQuorum = false;
    return false;
  }

  async #confirm(backend: Backend): Promise<void> {
    const isConfirmed = await afterCancel(this.#backends.confirm(backend));
    if (backend.closed) return;
    this.#isConfirmed = isConfirmed;
    const error = unconfirmed().report('ERROR');
    const answers = isConfirmed
      ? backend.withheld
      : withError(backend.withheld, errorResponse(error));
    if (answers === null) backend.giveUp(error);
    else backend.proceed(answers);
  }
}
