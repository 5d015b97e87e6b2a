/**
 * A client's session: it decides what happens to each message. Its state is in three tables and the
 * parts around them: gate.ts says what the next message waits for, conversation.ts what is still to
 * be answered, and transaction.ts what the client believes about its transaction.
 */
import type { Socket } from 'node:net';
import { errorResponse, readyForQuery, type ServerError } from '../../wire/backend.ts';
import { message } from '../../wire/buffer.ts';
import { hangUp, readFrom, writerOf } from '../../wire/direct-io.ts';
import type { DetachedSocket } from '../../wire/forward.ts';
import { answerAfterEnd } from '../../wire/half-close.ts';
import { hasTimedOut } from '../../wire/keepalive.ts';
import { Attempt, isWorthRepeating } from './attempt.ts';
import type { Backend, Loss } from '../servers/backend.ts';
import type { Backends } from './backends.ts';
import {
  CANCELED,
  isTermination,
  serverErrorOf,
  TERMINATED,
  UNCONFIRMED,
  type FatalError,
} from '../client-errors.ts';
import { ClusterStatements } from './cluster-statement.ts';
import { Conversation, NO_STEPS, type Watch } from './conversation.ts';
import { both, Dispatch, type Observer } from './dispatch.ts';
import { awaitsAnswers, nextGate, type Gate, type GateEvent } from './gate.ts';
import { Intake, INVALID, type Decision, type Reader } from './intake.ts';
import type { ClientSession } from '../listener.ts';
import type { Meter } from './meter.ts';
import { nameAt, part } from './requests.ts';
import { Route } from './route.ts';
import { FATAL_CODES, stateLost, BackendLease, type LeaseHolder } from './backend-lease.ts';
import { LOGIN_TRIGGERS, type Traits } from '../sql/traits.ts';

const HEAD = 5;
const [SYNC, FLUSH] = [message('S'), message('H')];
const NEEDS_PRIMARY: ServerError = {
  severity: 'ERROR',
  code: '25006',
  message: 'this statement needs the primary, but its read-only transaction runs on a replica',
  hint: 'Make it the first statement of the transaction, or begin the transaction without READ ONLY.',
};

const REDEFINED: FatalError = {
  code: '40001',
  message: 'terminating connection because a query that ran on a replica may need the primary',
  detail: 'An object that it uses has been redefined, or is locked.',
  hint: 'Discard its rows, connect again, and repeat it.',
};

const STOPPED: ServerError = {
  severity: 'ERROR',
  code: CANCELED.code,
  message: 'canceling statement due to administrator command',
  detail: 'Its server process was terminated. The session continues with another one.',
};

/** What the router does while a message waits: `move`, or work whose result the message needs. */
type Task = 'move' | (() => Promise<TaskResult>);
/** What a task has found for the waiting message, which is then decided on again. */
type TaskResult =
  /** No task has run for this message. */
  | { kind: 'none' }
  /** The router has executed a cluster statement. */
  | { kind: 'answer'; bytes: Buffer }
  /** The statement goes to the server as it is. */
  | { kind: 'allowed' }
  /** It must not run on the replica that has its transaction. */
  | { kind: 'refused' }
  /** It signals a session of this router. `send` does that when the server has run it. */
  | { kind: 'signal'; send: () => void };

/** A constant, because each message resets the result. */
const NO_RESULT: TaskResult = { kind: 'none' };

export class Session implements ClientSession, LeaseHolder, Reader, Observer {
  readonly graceMs = 3_000;
  readonly conversation = new Conversation();
  readonly meter: Meter;
  readonly #client: Socket;
  readonly #write: (bytes: Buffer) => boolean;
  readonly #backends: Backends;
  readonly #intake: Intake;
  readonly #lease: BackendLease;
  readonly #route: Route;
  readonly #dispatch = new Dispatch(this.conversation, this);
  readonly #clusterStatements = new ClusterStatements();
  #gate: Gate = 'open';
  /** The last task, and the result that one has had for the next message. */
  #task: Task = 'move';
  #result = NO_RESULT;
  #attempt: Attempt | null = null;
  /** If set, the session is terminated with this error as soon as it is at rest. */
  #pendingFatal: FatalError | null = null;

  /**
   * @param backend the connection with which the session begins; the client knows its parameters
   * @param hasRunTrigger whether a trigger has run in it for this session's login
   */
  constructor(
    { socket, received }: DetachedSocket,
    backends: Backends,
    backend: Backend,
    meter: Meter,
    pid: number,
    hasRunTrigger: boolean,
  ) {
    this.meter = meter;
    this.#client = socket;
    this.#write = writerOf(socket);
    this.#backends = backends;
    this.#intake = new Intake(socket, this);
    this.#route = new Route(backends);
    if (hasRunTrigger) backend.traces = null;
    this.#lease = new BackendLease(this, backends, backend);
    this.#lease.tracker.senderPid = pid;
    if (hasRunTrigger) this.#lease.tracker.note(LOGIN_TRIGGERS, backend, backends);
    if (!backend.closed) this.#lease.offer(backend);
    socket.on('drain', () => {
      this.backend?.resume();
      this.drained();
    });
    socket.on('close', () => this.#leave());
    socket.once(
      'end',
      () => this.conversation.isUnsynced && this.#expectsAnswers && this.send(FLUSH),
    );
    answerAfterEnd(socket, {
      owesAnswers: () =>
        !this.hasEnded && (this.isWaiting || this.#isConfirming || this.#expectsAnswers),
      isMidMessage: () => this.backend?.isMidMessage === true,
    });
    readFrom(socket, (chunk) => this.#receive(chunk));
    if (received.length > 0) this.#receive(received);
  }

  /** Ends the session with an error, as when a server is shut down. */
  end(error: FatalError): void {
    if (this.hasEnded) return;
    if (this.#attempt?.isPartlyPassed === true && this.#attempt.verdict === 'none')
      this.#passAttemptOn();
    this.#client.end(errorResponse({ ...error, severity: 'FATAL' }));
    this.#client.destroySoon();
    this.#leave();
  }

  /** Ends the session as soon as it is outside a transaction and waits for nothing. */
  endWhenAtRest(error: FatalError): void {
    this.#pendingFatal = error;
    const hasBegun = this.isWaiting || !this.conversation.rests || !this.#intake.isEmpty;
    if (this.backend === null ? !hasBegun : this.#lease.rests && !this.isWaiting) this.end(error);
  }

  /** Like pg_terminate_backend(). A server would not notice a closed connection during a statement. */
  terminate(): void {
    const { backend } = this;
    const isBusy = this.conversation.isBusy;
    this.end(TERMINATED);
    if (isBusy) backend?.connection.cancel().catch(() => undefined);
  }

  cancel(): Promise<void> {
    return this.#lease.cancel();
  }

  get member(): string | null {
    return this.backend?.member ?? null;
  }
  get backends(): Backend[] {
    return this.backend === null ? [] : [this.backend];
  }
  get activity(): ClientSession['activity'] {
    return this.isWaiting ? 'waiting' : this.conversation.isBusy ? 'active' : 'idle';
  }
  get isWaiting(): boolean {
    return this.#gate === 'waiting';
  }
  get hasEnded(): boolean {
    return this.#gate === 'ended';
  }
  get backend(): Backend | null {
    return this.#lease.backend;
  }
  get isIdle(): boolean {
    return this.#isAnswered && !this.#intake.isMidMessage && !this.#isConfirming;
  }
  get #isConfirming(): boolean {
    return this.#attempt?.verdict === 'awaited';
  }
  get #isAnswered(): boolean {
    return !this.conversation.isBusy && !this.conversation.isUnsynced;
  }
  /** Whether the server is going to answer, even if the client sends nothing more. */
  get #expectsAnswers(): boolean {
    const { isBusy, copiesIn } = this.conversation;
    return isBusy && !copiesIn && this.backend !== null && !this.#intake.isMidMessage;
  }

  #go(event: GateEvent): void {
    this.#gate = nextGate(this.#gate, event);
  }

  #leave(): void {
    if (this.hasEnded) return;
    this.#go('end');
    // A paused socket would not notice that the client has closed it.
    this.#client.resume();
    this.#lease.leave(!this.#expectsAnswers || hasTimedOut(this.#client));
  }

  // ------------------------------------------------------------------ the server connection

  reply(bytes: Buffer): boolean {
    const attempt = this.#attempt;
    if (attempt === null) return this.#pass(bytes);
    // The client may wait for this before it sends the rest of its request.
    if (attempt.request === null && attempt.number === this.conversation.request) {
      attempt.isPartlyPassed = true;
      return this.#pass(bytes);
    }
    if (attempt.hold(bytes)) return true;
    return attempt.assumed.size > 0 ? this.#pass(attempt.takeMost()) : this.#passAttemptOn();
  }

  #pass(bytes: Buffer): boolean {
    this.meter.totals.sent += bytes.length;
    return bytes.length === 0 || this.#write(bytes);
  }

  withholds(type: string, text: string): boolean {
    return this.#lease.cancels.withholds(this.backend!, type, text);
  }

  drained(): void {
    if (this.#client.isPaused()) this.#client.resume();
  }

  moved(): void {
    this.#dispatch.prepared.moved();
  }

  mayBeIdle(): void {
    this.#lease.mayBeIdle();
  }

  yieldBackend(): Promise<boolean> {
    return this.#lease.yield();
  }

  progressed(): void {
    if (awaitsAnswers(this.#gate)) this.#resume('resume');
  }

  answered(): void {
    const { backend } = this;
    if (backend === null || backend.closed || this.#isConfirming) return;
    this.#lease.answered(backend);
    if (this.#isAnswered) {
      backend.showsRows = false;
      this.meter.answered(this.conversation.status === 'I');
      const attempt = this.#attempt;
      if (attempt !== null && (this.#confirms(attempt) || this.#repeats(attempt))) return;
    }
    if (awaitsAnswers(this.#gate)) this.#resume('resume');
    if (this.backend !== backend || !this.#lease.rests) return;
    if (this.#pendingFatal !== null && !this.isWaiting) return this.end(this.#pendingFatal);
    this.#dispatch.closePortals();
    this.#lease.offer(backend);
  }

  /** Reports the outcome of the client's requests after the server connection was lost. */
  lost({ error, partly }: Pick<Loss, 'error' | 'partly'>): void {
    // The answer with the session's state may have arrived together with the server's end.
    const read = this.#lease.tracker.decisiveRead;
    if (read !== null) return void read.then(() => this.lost({ error, partly }));
    if (error?.code === UNCONFIRMED) return this.#lose(error, partly, error);
    // The shutdown of a replica looks like pg_terminate_backend(), whose read is not to be repeated.
    const attempt = this.#attempt;
    if (attempt?.isRepeatable !== true || !isTermination(error)) return this.#lose(error, partly);
    void this.#backends
      .isRunning(attempt.backend)
      .then((isRunning) => this.#lose(error, partly, isRunning ? STOPPED : undefined));
  }

  /** @param report replaces the usual error for the unanswered requests */
  #lose(error: ServerError | null, partly: boolean, report?: ServerError): void {
    const tie = this.#lease.lost(error);
    if (this.hasEnded) return;
    this.drained();
    if (partly) {
      // The client has received part of a message, and would take an error for the rest of it.
      this.#client.destroy();
      return this.#leave();
    }
    if (tie !== null) return this.end(serverErrorOf(stateLost(tie, error)));
    if (error?.code === '25P03' || error?.code === '25P04') return this.end(error);
    this.reply(this.conversation.lose(error, report));
    if (awaitsAnswers(this.#gate)) this.#resume('resume');
    else this.#afterInput();
  }

  /** Returns whether an answered attempt has to wait for Route.confirms(). */
  #confirms(attempt: Attempt): boolean {
    const { errorCode } = this.conversation;
    if (attempt.verdict !== 'none' || attempt.assumed.size === 0) return false;
    if (errorCode !== null && !isWorthRepeating(errorCode)) return false;
    attempt.verdict = 'awaited';
    if (attempt.isPartlyPassed) this.#pass(attempt.takeMost());
    void this.#route.confirms(attempt).then((isConfirmed) => {
      attempt.verdict = isConfirmed ? 'confirmed' : 'refuted';
      if (!isConfirmed && !attempt.isRepeatable) this.end(REDEFINED);
      else if (this.backend === null) this.#afterInput();
      else this.answered();
    });
    return true;
  }

  /** Ends an attempt whose request is answered. Returns whether the request is repeated. */
  #repeats(attempt: Attempt): boolean {
    const { conversation } = this;
    const { errorCode } = conversation;
    const repeats = this.#route.isSplitReplica(attempt.backend)
      ? attempt.verdict === 'refuted' ||
        (attempt.isRepeatable &&
          isWorthRepeating(errorCode) &&
          this.#route.leavesReplica(attempt.backend))
      : this.#lease.retriesInNewProcess(attempt.backend, errorCode);
    if (!repeats) {
      this.#passAttemptOn();
      return false;
    }
    this.#attempt = null;
    this.#dispatch.prepared.unmark(true);
    conversation.rewind(attempt.status);
    this.#route.modes = attempt.modes;
    if (awaitsAnswers(this.#gate)) this.#go('resume');
    this.#intake.resume(attempt.request!);
    return true;
  }

  #passAttemptOn(): boolean {
    const { answers } = this.#attempt!;
    this.#attempt = null;
    this.#dispatch.prepared.unmark(false);
    return this.reply(answers);
  }

  // ------------------------------------------------------------------ the client

  #receive(chunk: Buffer): void {
    if (this.hasEnded) return;
    this.meter.totals.received += chunk.length;
    this.#intake.receive(chunk);
  }

  /** Processes the messages that were held back. */
  #resume(event: 'resume' | 'place'): void {
    this.#go(event);
    if (this.hasEnded) return;
    this.#intake.resume();
    this.#afterInput();
  }

  /** An attempt that has lost its replica ends when the router has answered the rest of it. */
  #afterInput(): void {
    const attempt = this.#attempt;
    if (attempt === null || this.backend !== null || !this.#isAnswered || this.hasEnded) return;
    if (this.#isConfirming) return;
    if (!this.#repeats(attempt) && awaitsAnswers(this.#gate)) this.#resume('resume');
  }

  send(bytes: Buffer): void {
    if (bytes.length > 0 && this.backend?.send(bytes) === false) this.#client.pause();
  }

  takeAdded(): Buffer | null {
    return this.#dispatch.prepared.takeAdded();
  }

  held(): void {
    // The server holds its answers back until the end of their request.
    if (this.conversation.isUnsynced) this.send(FLUSH);
    if (this.isWaiting) void this.#run(this.#task);
  }

  #wait(task: Task): 'hold' {
    this.#task = task;
    return this.#hold('wait');
  }

  #hold(event: 'queue' | 'restore' | 'wait'): 'hold' {
    this.#go(event);
    return 'hold';
  }

  async #run(task: Task): Promise<void> {
    const { conversation } = this;
    this.meter.waits(true);
    try {
      if (task === 'move') await this.#lease.move(this.#route);
      else this.#result = await task();
    } catch (error) {
      const refusal = (conversation.refusal = serverErrorOf(error));
      if (task === 'move' && FATAL_CODES.test(refusal.code)) this.end(refusal);
    }
    this.meter.waits(false);
    this.#resume(task === 'move' && conversation.refusal === null ? 'place' : 'resume');
  }

  decide(type: string, bytes: Buffer, at: number, end: number): Decision {
    // What follows an attempt waits, since the attempt may have to be repeated before it.
    if (this.#attempt !== null && this.conversation.request > this.#attempt.number)
      return this.#hold('queue');
    const decision = this.#decide(type, bytes, at, end);
    if (this.hasEnded) return 'hold';
    if (decision !== 'hold') {
      this.#result = NO_RESULT;
      if (this.#gate !== 'open') this.#go('pass');
    }
    return decision;
  }

  #decide(type: string, bytes: Buffer, at: number, end: number): Decision {
    const { backend, conversation } = this;
    switch (type) {
      case 'Q':
      case 'F':
      case 'P':
      case 'B':
      case 'D':
      case 'E':
      case 'C':
        return this.#request(type, bytes, at, end);
      case 'S':
        return this.#sync();
      case 'H':
        if (backend === null || conversation.skips) return 'drop';
        if (end > at + HEAD) conversation.add('bad-flush');
        return 'forward';
      case 'd':
      case 'c':
      case 'f':
        // After an error, PostgreSQL ignores the data of a COPY that the client still sends.
        if (backend !== null && type !== 'd') conversation.add('copy-end');
        return backend === null ? 'drop' : 'forward';
      case 'X':
        if (this.#expectsAnswers) return this.#hold('queue');
        hangUp(this.#client);
        this.#leave();
        return 'drop';
      default:
        return this.#protocolViolation(
          type === INVALID
            ? 'invalid message length'
            : `invalid frontend message type ${bytes[at]}`,
        );
    }
  }

  #protocolViolation(text: string): Decision {
    this.end({ code: '08P01', message: text });
    return 'drop';
  }

  #sync(): Decision {
    this.conversation.add('sync');
    if (this.backend === null) {
      this.reply(this.conversation.answerAlone());
      return 'drop';
    }
    this.meter.asks(true);
    return 'forward';
  }

  #request(type: string, bytes: Buffer, at: number, end: number): Decision {
    const { conversation, backend } = this;
    // PostgreSQL does the same. If the message were queued, both sides would wait for ever.
    if (conversation.copiesIn)
      return this.#protocolViolation('unexpected message during COPY from stdin');
    if (this.#gate === 'restored' && conversation.skips && conversation.hasFailedHidden) {
      // The client has got the error as the answer to its query, and now expects ReadyForQuery.
      if (this.#sync() === 'forward') this.send(SYNC);
      return 'drop';
    }
    if (backend !== null && conversation.skips) return 'drop';
    const traits = this.#dispatch.traitsAt(type, bytes, at, end);
    if (backend === null && conversation.status === 'T')
      conversation.waiveRefusal(traits?.steps ?? NO_STEPS);
    if (conversation.refusal !== null || (backend === null && conversation.staysAlone))
      return this.#answerAlone(type, bytes, at, end);
    const decision =
      this.#forCluster(type, bytes, at, end) ??
      (traits?.signals == null ? null : this.#signal(type, bytes, at, end, traits)) ??
      this.#place(type, bytes, at, end) ??
      (traits === undefined ? null : this.#guard(type, traits, backend!));
    if (decision !== null) return decision;
    if (backend !== null && this.#route.isSplitReplica(backend)) {
      if (traits !== undefined) this.#assume(traits, backend);
      else if (type === 'E') this.#assume(this.#dispatch.executedAt(bytes, at, end), backend);
    }
    const signal = this.#result.kind === 'signal' ? this.#result.send : null;
    const verdict = this.#dispatch.enter(type, bytes, at, end, backend, signal);
    if (verdict === 'queue' || verdict === 'restore') return this.#hold(verdict);
    this.meter.asks(type === 'Q');
    return verdict;
  }

  #answerAlone(type: string, bytes: Buffer, at: number, end: number): Decision {
    this.#dispatch.enter(type, bytes, at, end, null);
    this.reply(this.conversation.answerAlone());
    return 'drop';
  }

  /** Returns null if the message can go to the session's connection. */
  #place(type: string, bytes: Buffer, at: number, end: number): Decision | null {
    const { conversation, backend } = this;
    const route = this.#route;
    if (backend !== null && !this.#isAnswered) {
      // The next request may need another server, but only the pending answers show if it can move.
      const mayMove = backend.retired || route.isSplitReplica(backend);
      return mayMove && !conversation.isUnsynced ? this.#hold('queue') : null;
    }
    const isPlaced = this.#gate === 'placed' && backend !== null;
    if (!isPlaced && !(this.#fits(bytes, at) && this.#lease.yielding === null))
      return type === 'P' && this.#defersBegin(bytes, at, end)
        ? this.#answerAlone(type, bytes, at, end)
        : this.#wait('move');
    const { repeatable, modes } = route;
    const { status, request: number } = conversation;
    route.repeatable = null;
    const isShared = status === 'I' && backend!.served === 'several' && !backend!.retired;
    const request = route.isSplitReplica(backend!)
      ? repeatable
      : isShared
        ? this.#dispatch.retryableSetAt(type, bytes, at, end)
        : null;
    if (request === null) return null;
    this.#attempt = new Attempt({ request, backend: backend!, status, modes, number });
    conversation.errorCode = null;
    this.#dispatch.prepared.mark();
    return null;
  }

  #fits(bytes: Buffer, at: number): boolean {
    const { backend } = this;
    const { status } = this.conversation;
    if (this.#backends.endpoint === 'write')
      return backend !== null && (status !== 'I' || !backend.retired);
    const { mayMove } = this.#lease.tracker;
    return this.#route.choose(status, backend, mayMove, () => this.#dispatch.requestAt(bytes, at));
  }

  /**
   * Answers a Parse of BEGIN without a server, since it can't fail. Waiting could deadlock: pgbench
   * blocks its other sessions until this answer, and their transactions may hold all connections.
   */
  #defersBegin(bytes: Buffer, at: number, end: number): boolean {
    if (bytes[end] !== SYNC[0] || this.conversation.status !== 'I') return false;
    const steps = this.#dispatch.requestAt(bytes, at).statements[0]?.steps;
    if (steps?.length !== 1 || steps[0] !== 'begin') return false;
    return this.#dispatch.prepared.ownOf(nameAt(bytes, at + HEAD, end)) === undefined;
  }

  /** Refuses a statement that a replica would run, with another effect than the primary. */
  #guard(type: string, traits: Traits, backend: Backend): Decision | null {
    if (!this.#route.isSplitReplica(backend)) return null;
    // A failed transaction refuses the statement by itself. One that is not parsed may end it.
    if (this.conversation.status === 'E' && traits.steps[0] === 'work') return null;
    const { kind } = this.#result;
    const forbids =
      kind === 'none' ? this.#route.forbids(traits, backend, this.#attempt) : kind !== 'allowed';
    if (forbids instanceof Promise)
      return this.#wait(async () => ({ kind: (await forbids) ? 'refused' : 'allowed' }));
    if (!forbids) return null;
    this.#dispatch.refuse(type, backend, NEEDS_PRIMARY);
    return 'drop';
  }

  /** Has Route.confirms() look at the code that a later request of a transaction runs on a replica. */
  #assume(traits: Traits | undefined, backend: Backend): void {
    if (this.#attempt?.request != null) return;
    const { conversation } = this;
    const { status, request: number } = conversation;
    for (const [statement, effects] of this.#route.runBy(traits)) {
      if (this.#attempt === null) {
        this.#attempt = new Attempt({ request: null, backend, status, modes: null, number });
        conversation.errorCode = null;
      }
      this.#attempt.assumed.getOrInsert(statement, effects);
    }
  }

  /** Finds out whether the statement signals a session of this router. */
  #signal(
    type: string,
    bytes: Buffer,
    at: number,
    end: number,
    { signals }: Traits,
  ): Decision | null {
    const { conversation, backend } = this;
    if (this.#result.kind !== 'none' || conversation.status === 'E') return null;
    if (conversation.status === 'T' && backend !== null && this.#route.isPinnedToReplica(backend))
      return null;
    const pid = this.#dispatch.pidAt(type, bytes, at, end);
    if (pid === null) return null;
    const { mayHaveRole } = this.#lease.tracker;
    return this.#wait(async () => {
      const send = await this.#backends.prepareSignal(pid, signals!, mayHaveRole).catch(() => null);
      if (send === null) return { kind: 'allowed' };
      if (signals === 'terminate' || this.backend !== null) return { kind: 'signal', send };
      // All connections may be busy, perhaps with the statement that is to be canceled.
      send();
      return { kind: 'signal', send: () => undefined };
    });
  }

  /**
   * Handles a message that refers to a cluster statement; returns null for other messages. In a
   * transaction, or while earlier messages are unanswered, the statement goes to the server.
   */
  #forCluster(type: string, bytes: Buffer, at: number, end: number): Decision | null {
    if (!this.#clusterStatements.mayTake(type, bytes, at) || !this.conversation.rests) return null;
    const answer = this.#clusterStatements.take(type, part(bytes, at, end));
    if (answer === null) return null;
    // If the statement fails, its Execute message must not be taken for that of an earlier one.
    this.#dispatch.closePortals();
    if (typeof answer !== 'string') this.reply(answer);
    else if (this.#result.kind === 'answer') this.reply(this.#result.bytes);
    else
      return this.#wait(async () => ({
        kind: 'answer',
        bytes: await this.#backends.carryOut(answer),
      }));
    if (type === 'Q') this.reply(readyForQuery());
    return 'drop';
  }

  note(traits: Traits, backend: Backend, text: string): Watch | null {
    const { tracker } = this.#lease;
    const watch = traits.changes && tracker.followed.watch(traits.changes, text, backend);
    tracker.note(traits, backend, this.#backends, watch !== null);
    this.#route.note(traits, backend);
    if (!traits.discards) return watch;
    const discarded = tracker.discarding();
    return both(watch, (type) => (type === 'C' ? discarded() : undefined));
  }

  parses(traits: Traits, backend: Backend): void {
    this.#lease.tracker.parses(traits, backend);
  }

  get hasNonstandardBackslash(): boolean {
    return this.#lease.hasNonstandardBackslash;
  }
}
