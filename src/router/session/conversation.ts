/**
 * The protocol state of a session: the messages that await an answer, and the phase of the
 * transaction as the client knows it. Only answers change the phase. They come from the server
 * (hear), or from here if there is no server (answerAlone).
 */
import {
  bindComplete,
  commandComplete,
  errorResponse,
  noData,
  parseComplete,
  parseError,
  type ServerError,
} from '../../wire/backend.ts';
import { int16, message } from '../../wire/buffer.ts';
import type { TransactionStatus } from '../servers/backend.ts';
import { lossError } from './lost-backend.ts';
import { NOTHING } from './requests.ts';
import {
  isBlock,
  isControl,
  mayCommit,
  NEXT,
  phaseAfterError,
  type Phase,
  type Step,
} from './transaction.ts';

/**
 * A message to a server. `query` is also FunctionCall, and `copy-end` is CopyDone or CopyFail. Flush
 * has an answer only if it is malformed.
 */
export type Kind =
  | 'query'
  | 'sync'
  | 'parse'
  | 'bind'
  | 'describe-statement'
  | 'describe-portal'
  | 'execute'
  | 'close'
  | 'bad-flush'
  | 'copy-end';

/**
 * Sees each answer to a message, including an error. It is not called for a skipped message. If it
 * returns false, the client does not get the answer.
 */
export type Watch = (type: string, bytes: Buffer, from: number, end: number) => boolean | void;

/** What has become of the changes that a transaction has made so far. */
export type Outcome = 'committed' | 'rolled-back' | 'unknown';

interface Sent {
  kind: Kind;
  /** The steps of the statements that the message runs or refers to. */
  steps: readonly Step[];
  /** How many of them have been completed. */
  done: number;
  watch: Watch | null;
  /** The router has added the message. Of its answers, only an error goes to the client. */
  hidden: boolean;
  /** The error to report instead of the server's. */
  error: ServerError | null;
  request: number;
  next: Sent | null;
}

/** The message types that end the answer to a message, except for ErrorResponse and ReadyForQuery. */
const ENDS: Record<Kind, string> = {
  query: '',
  sync: '',
  parse: '1',
  bind: '2',
  'describe-statement': 'Tn',
  'describe-portal': 'Tn',
  execute: 'CIs',
  close: '3',
  'bad-flush': '',
  'copy-end': '',
};
/** The answers for a statement that begins or ends a transaction. They need no server. */
const PLAIN_ANSWERS: Partial<Record<Kind, Buffer>> = {
  parse: parseComplete(),
  bind: bindComplete(),
  'describe-statement': Buffer.concat([message('t', int16(0)), noData()]),
  'describe-portal': noData(),
};
const STATUS: Record<Phase, TransactionStatus> = {
  idle: 'I',
  implicit: 'I',
  block: 'T',
  failed: 'E',
};
const NO_SUCH_SAVEPOINT = '3B001';
const ROLLED_BACK = lossError(false, null);

export const NO_STEPS: readonly Step[] = [];

const endsRequest = ({ kind }: Sent): boolean => kind === 'query' || kind === 'sync';
const isIgnoredInCopy = (kind: Kind): boolean => kind === 'sync' || kind === 'bad-flush';
const runs = ({ kind }: Sent): boolean => kind === 'query' || kind === 'execute';

function outcomeOf(phase: Phase, step: Step): Outcome | null {
  if (step === 'work' || step === 'begin') return null;
  if (step === 'other') return isBlock(phase) ? null : 'unknown';
  if (step === 'rollback-to') return 'unknown';
  return phase !== 'failed' && step.startsWith('commit') ? 'committed' : 'rolled-back';
}

export class Conversation {
  /** If set, requests are not forwarded until answerAlone() has reported this error. */
  refusal: ServerError | null = null;
  /** The SQLSTATE of the last error that the client has got. Its reader resets it. */
  errorCode: string | null = null;
  /** Is told when the server ends a transaction, or may have undone a part of it. */
  onOutcome: (outcome: Outcome) => void = () => undefined;
  /** The unanswered messages, as a linked list: pipelines can be very long. */
  #first: Sent | null = null;
  #last: Sent | null = null;
  #phase: Phase = 'idle';
  /** Requests are numbered. Each ends with a message that is answered by ReadyForQuery. */
  #request = 1;
  #answeredRequest = 0;
  /** How many ReadyForQuery messages are still to come. */
  #readies = 0;
  /** Who has sent messages since the end of the last request. */
  #open: 'nobody' | 'router' | 'client' = 'nobody';
  /** Whether the request that is being answered may have committed something so far. */
  #committed = false;
  /** What has failed in that request. Unless it is a query, all is skipped until Sync. */
  #failure: 'query' | 'message' | 'hidden' | null = null;
  /** Whether the rest of the failed request has certainly left the phase unchanged. */
  #isStuck = false;
  /** Whether the server waits for the data of a COPY. It ignores Sync meanwhile. */
  #copiesIn = false;
  /** Whether the server's failed transaction only stands in for one that was lost. */
  #standsIn = false;
  /** The number of the request that retries after rewind(). Its transaction can begin on any server. */
  #rewoundAt = 0;

  get status(): TransactionStatus {
    return STATUS[this.#phase];
  }

  /** The number of the request to which the next message belongs. */
  get request(): number {
    return this.#request;
  }

  /** Whether an answer is still to come. */
  get isBusy(): boolean {
    return this.#first !== null;
  }

  /** Whether messages of the extended protocol were sent after the last Sync. */
  get isUnsynced(): boolean {
    return this.#open !== 'nobody' || this.skips;
  }

  /** Whether the session is idle outside a transaction. */
  get rests(): boolean {
    return this.#first === null && !this.isUnsynced && this.#phase === 'idle';
  }

  /** Whether the client's messages are ignored until Sync, because of an error. */
  get skips(): boolean {
    return this.#failure !== null && this.#readies === 0;
  }

  get #awaitsSync(): boolean {
    return this.#failure !== null && this.#failure !== 'query';
  }

  /** Whether the error came from a message that the router has added. */
  get hasFailedHidden(): boolean {
    return this.#failure === 'hidden';
  }

  get copiesIn(): boolean {
    return this.#copiesIn;
  }

  isAnswered(request: number): boolean {
    return request <= this.#answeredRequest;
  }

  /** Whether the request may still fail without making the server skip the next message. */
  isUndecided(request: number): boolean {
    return this.#readies > 0 && request > this.#answeredRequest && request < this.#request;
  }

  /**
   * Must be called for each of the client's messages that has a Kind, in the order of sending.
   * @param error the error to report if the message fails, instead of the server's
   */
  add(
    kind: Kind,
    steps: readonly Step[] = NO_STEPS,
    watch: Watch | null = null,
    error: ServerError | null = null,
  ): void {
    if (this.#copiesIn && isIgnoredInCopy(kind)) return;
    if (kind === 'copy-end') {
      this.#copiesIn = false;
      // It marks the point from which the server no longer ignores Sync.
      if (this.#first !== null) this.#append(kind, steps, watch);
    } else if (kind !== 'query' && kind !== 'sync') {
      this.#append(kind, steps, watch).error = error;
      this.#open = 'client';
    } else {
      this.#append(kind, steps, watch).error = error;
      this.#request += 1;
      this.#readies += 1;
      this.#open = 'nobody';
    }
  }

  /** Like add(), for a message of the router's own. */
  addHidden(kind: Kind, watch: Watch | null, error: ServerError | null = null): void {
    const sent = this.#append(kind, NO_STEPS, watch);
    sent.hidden = true;
    sent.error = error;
    if (this.#open === 'nobody') this.#open = 'router';
  }

  #append(kind: Kind, steps: readonly Step[], watch: Watch | null): Sent {
    const request = this.#request;
    const sent = { kind, steps, done: 0, watch, hidden: false, error: null, request, next: null };
    if (this.#last === null) this.#first = sent;
    else this.#last.next = sent;
    return (this.#last = sent);
  }

  #removeFirst(): void {
    do {
      if (endsRequest(this.#first!)) this.#readies -= 1;
      this.#first = this.#first!.next;
    } while (this.#first?.kind === 'copy-end');
    if (this.#first === null) this.#last = null;
  }

  // ------------------------------------------------------------------ answers of the server

  /**
   * Whether the next answer may tell the client that something is committed.
   * @param text the tag of CommandComplete, or the status of ReadyForQuery
   * @param isSettled whether the last statement has left nothing to commit
   */
  mayReportCommit(type: string, text: string, isSettled: boolean): boolean {
    const sent = this.#first;
    if (sent === null || this.#failure !== null) return false;
    if (type === 'Z')
      return text === 'I' && (sent.kind === 'query' ? !isSettled : this.#phase === 'implicit');
    if (/^(?:COMMIT|PREPARE TRANSACTION)/.test(text)) return true;
    if (isBlock(this.#phase) || /^(?:BEGIN|START TRANSACTION|ROLLBACK)$/.test(text)) return false;
    // A simple query commits before it completes its last statement.
    return sent.kind === 'query' ? sent.done >= sent.steps.length - 1 : sent.steps[0] === 'other';
  }

  /**
   * Takes note of a message whose payload lies between `from` and `end`. It need not see data.
   * @returns whether the message is for the client, or what the client gets instead
   */
  hear(type: string, bytes: Buffer, from: number, end: number): boolean | Buffer {
    const sent = this.#first;
    if (sent === null) return true;
    if (type === 'Z') {
      if (endsRequest(sent)) {
        this.#removeFirst();
        const status = String.fromCharCode(bytes[from]!);
        if (status === 'I') this.onOutcome('committed');
        this.#ready(sent, status === 'I' ? 'idle' : status === 'T' ? 'block' : 'failed');
      }
      return true;
    }
    if (sent.watch?.(type, bytes, from, end) === false) return false;
    if (type === 'E') return this.#hearError(sent, bytes.subarray(from, end));
    if (type === 'G') this.#beginCopy(sent);
    if (type === 'C' || type === 's') {
      const step = sent.steps[sent.done] ?? 'work';
      sent.done += 1;
      this.#committed ||= mayCommit(this.#phase, step);
      const outcome = outcomeOf(this.#phase, step);
      if (outcome !== null) this.onOutcome(outcome);
      this.#phase = NEXT[this.#phase][step];
      // In a failed transaction, only a statement that ends it can succeed.
      this.#copiesIn = this.#standsIn = false;
    }
    if (ENDS[sent.kind].includes(type)) this.#removeFirst();
    return !sent.hidden;
  }

  #hearError(sent: Sent, payload: Buffer): true | Buffer {
    this.#copiesIn = false;
    this.#phase = phaseAfterError(this.#phase, runs(sent) ? sent.steps[sent.done] : undefined);
    if (this.#phase === 'idle') this.onOutcome('unknown');
    this.#isStuck = true;
    this.#failure = endsRequest(sent) ? 'query' : sent.hidden ? 'hidden' : 'message';
    if (this.#awaitsSync)
      while (this.#first !== null && this.#first.kind !== 'sync') this.#removeFirst();
    this.errorCode = parseError(payload).code;
    if (sent.error !== null) return errorResponse(sent.error);
    // The savepoints were lost with the transaction, which the client has to repeat as a whole.
    if (this.#standsIn && this.errorCode === NO_SUCH_SAVEPOINT) return errorResponse(ROLLED_BACK);
    return true;
  }

  #beginCopy(copy: Sent): void {
    for (; copy.next !== null && isIgnoredInCopy(copy.next.kind); copy.next = copy.next.next)
      if (copy.next.kind === 'sync') this.#readies -= 1;
    if (copy.next === null) this.#last = copy;
    this.#copiesIn = copy.next === null;
    if (this.#readies === 0) this.#open = 'client';
  }

  #ready({ request }: Sent, phase: Phase): void {
    this.#answeredRequest = request;
    this.#phase = phase;
    this.#failure = null;
    this.#committed = this.#isStuck = this.#copiesIn = false;
  }

  /** Undoes the last request, which is answered. The client has got none of the answers. */
  rewind(status: TransactionStatus): void {
    this.#phase = status === 'T' ? 'block' : 'idle';
    this.#rewoundAt = this.#request;
    this.refusal = null;
  }

  // ------------------------------------------------------------------ without a server

  /**
   * The server is lost. Returns the answers to all unanswered messages.
   * @param cause the server's fatal error, if it sent one
   * @param report replaces the error that says whether something may have been committed
   */
  lose(cause: ServerError | null, report?: ServerError): Buffer {
    this.#rewoundAt = 0;
    const isUnknown = this.mayHaveCommitted();
    const error = report ?? lossError(isUnknown, cause);
    const answers = this.#answerAll(error, isUnknown);
    this.#copiesIn = false;
    if (this.#open === 'router') this.#open = 'nobody';
    // The rest of an unfinished request must not run without its beginning.
    if (this.#open === 'client' && this.#failure === null)
      answers.push(this.#fail(error, 'message', undefined, isUnknown));
    const isUntold = this.#phase === 'block' && this.#failure === null;
    this.refusal = isUntold ? lossError(false, cause) : null;
    return Buffer.concat(answers);
  }

  /**
   * Whether the next message is for answerAlone(), given that the session has no server. A lost
   * transaction thus reaches a server only after it has failed.
   */
  get staysAlone(): boolean {
    return (this.#phase === 'block' && this.#rewoundAt !== this.#request) || this.#failure !== null;
  }

  /**
   * If these statements begin with ROLLBACK, the client needs no error saying that its transaction
   * was rolled back. Unless that is all they do, a server has to run them. ROLLBACK AND CHAIN
   * gets the error, because the modes of the transaction are lost.
   */
  waiveRefusal(steps: readonly Step[]): void {
    const goesOn = steps[0] === 'rollback' && steps.length > 1;
    if (!goesOn || this.#phase !== 'block' || this.#failure !== null) return;
    this.#phase = 'failed';
    this.refusal = null;
  }

  /** The session's new server is in a failed transaction, which the client still has to end. */
  standIn(): void {
    this.#standsIn = true;
  }

  /** Returns the answer to the message that was just added, and that no server gets. */
  answerAlone(): Buffer {
    const ends = this.#first !== null && (runs(this.#first) || endsRequest(this.#first));
    const answers = this.#answerAll(this.refusal ?? ROLLED_BACK, false);
    const isUntold = this.#phase === 'block';
    if (this.#failure !== null || (ends && !isUntold)) this.refusal = null;
    return Buffer.concat(answers);
  }

  /** Whether the unanswered messages may have committed something. */
  mayHaveCommitted(): boolean {
    let phase = this.#phase;
    for (let sent = this.#first; sent !== null; sent = sent.next) {
      const hasFailed = sent === this.#first && this.#failure !== null;
      for (const step of runs(sent) && !hasFailed ? sent.steps.slice(sent.done) : NO_STEPS) {
        if (mayCommit(phase, step)) return true;
        phase = NEXT[phase][step];
      }
      if (phase === 'implicit' && endsRequest(sent)) return true;
    }
    return this.#committed;
  }

  /**
   * Answers as PostgreSQL would if every statement that needs a server failed with `error`. A
   * skipped BEGIN still counts, so that the statements behind it are not committed one by one.
   * @param isUnknown whether a server may have run the statements to their end
   */
  #answerAll(error: ServerError, isUnknown: boolean): Buffer[] {
    const answers: Buffer[] = [];
    for (let sent = this.#first; sent !== null; sent = this.#first) {
      this.#removeFirst();
      if (sent.hidden) continue;
      const steps = runs(sent) ? sent.steps.slice(sent.done) : NO_STEPS;
      if (this.#failure === null) {
        const answer = this.#plainAnswer(sent, isUnknown);
        if (answer === null) sent.watch?.('E', NOTHING, 0, 0);
        else if (sent.kind === 'parse' || sent.kind === 'close')
          sent.watch?.(ENDS[sent.kind], NOTHING, 0, 0);
        const failure = endsRequest(sent) ? 'query' : 'message';
        answers.push(answer ?? this.#fail(error, failure, steps[0], isUnknown));
      }
      if (!this.#isStuck) for (const step of steps) this.#phase = NEXT[this.#phase][step];
      if (sent.kind !== 'sync' && (sent.kind !== 'query' || this.#awaitsSync)) continue;
      const phase = this.#phase;
      this.#ready(sent, this.#failure === null ? phase : phaseAfterError(phase, undefined));
      answers.push(message('Z', Buffer.from(this.status)));
    }
    return answers;
  }

  /**
   * The answer to a message that has the same effect with and without a server; otherwise null.
   * BEGIN succeeds, because many clients do not expect to be in a transaction after it has failed.
   */
  #plainAnswer({ kind, steps, done }: Sent, isUnknown: boolean): Buffer | null {
    const phase = this.#phase;
    if (kind === 'sync') return phase === 'implicit' ? null : NOTHING;
    if (kind === 'close') return message('3');
    const step = steps.length === 1 && done === 0 ? steps[0] : undefined;
    if (!isControl(step)) return null;
    if (kind !== 'query' && kind !== 'execute') return PLAIN_ANSWERS[kind] ?? null;
    if (step === 'begin' && phase === 'idle') return commandComplete('BEGIN');
    const rollsBack =
      step === 'rollback' || (step === 'commit' && phase === 'failed' && !isUnknown);
    return rollsBack ? commandComplete('ROLLBACK') : null;
  }

  #fail(
    error: ServerError,
    failure: 'query' | 'message',
    step: Step | undefined,
    isUnknown: boolean,
  ): Buffer {
    this.#failure = failure;
    this.errorCode = error.code;
    this.#isStuck = !isUnknown && phaseAfterError(this.#phase, step) === 'failed';
    if (isBlock(this.#phase)) this.#phase = 'failed';
    return errorResponse(error);
  }
}
