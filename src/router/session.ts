/**
 * A client's session. It moves to another server connection if its server stops, or if another
 * session has taken its connection while it was at rest (idle outside a transaction).
 */
import type { Socket } from 'node:net';
import { UpstreamError } from '../wire/client.ts';
import { toReport, type ErrorCode } from '../system/errors.ts';
import {
  errorResponse,
  parameterStatus,
  readyForQuery,
  type ServerError,
} from '../wire/backend.ts';
import { message } from '../wire/buffer.ts';
import { readFrom, writerOf } from '../wire/direct-io.ts';
import type { DetachedSocket } from '../wire/forward.ts';
import { ClientError } from '../wire/server.ts';
import type { Backend, BackendUser, Loss } from './backend.ts';
import { ClusterStatements } from './cluster-statement.ts';
import { Conversation, NO_STEPS } from './conversation.ts';
import { restoreState } from './session-state.ts';
import type { Prepared } from './prepared.ts';
import { learning, PreparedStatements, type Verdict } from './prepared-statements.ts';
import { traitsAt, FUNCTION_CALL, type Traits } from './statement.ts';
import type { ReadOnlyStatements } from './read-only.ts';
import { endOfName, nameAt, neededOf, NOTHING, part, statementsIn } from './requests.ts';
import { StateTracker } from './state-tracker.ts';
import type { Wish } from './servers.ts';
import type { Lsn } from '../system/lsn.ts';

/** Where sessions get their server connections from. */
export interface Backends {
  /** `split` sends reads to replicas, and all else to the primary. */
  readonly endpoint: 'write' | 'read' | 'split';
  readonly consistency: Consistency;
  readonly readOnly: ReadOnlyStatements;
  /**
   * Returns a connection without the state of another session. Waits while there is no server.
   * @throws UpstreamError with the server's message, and PgorbitError
   */
  acquire(wish: Wish): Promise<Backend>;
  /** The session that uses the connection is outside a transaction: others may take it. */
  rests(backend: Backend): void;
  /** The session has ended, or has moved to another connection. */
  release(backend: Backend, usable: boolean): void;
  /** Finds out whether a statement may run on a replica, for `readOnly`. It never fails. */
  check(traits: Traits): Promise<void>;
  /** Returns a WAL position that covers all commits so far. */
  position(): Promise<Lsn>;
  /** Whether the function is not built in, so that it may change the session's state. */
  isUserDefined(functionName: string): boolean;
  /**
   * Executes a cluster statement, such as ALTER SYSTEM DMA, and returns the answer.
   * @throws ClientError and PgorbitError
   */
  carryOut(statement: string): Promise<Buffer>;
}

/**
 * What a read on a replica is guaranteed to see: the session's own writes (`session`), all commits
 * made before the read began (`global`), or just some earlier state (`eventual`).
 */
export type Consistency = 'session' | 'global' | 'eventual';

const HEAD = 5;
/** PostgreSQL's PQ_LARGE_MESSAGE_LIMIT, in bytes. */
const MAX_MESSAGE = 0x3fff_ffff;
/** How much input is buffered while a request waits, before the client's socket is paused. */
const HELD_BYTES = 64 * 1024;
const SYNC = 'S'.charCodeAt(0);
const STATEMENT = 'S'.charCodeAt(0);
const FLUSH = message('H');
const CANCELED = new ClientError('57014', 'canceling statement due to user request');
/** The SQLSTATEs by which a server refuses a login: the password, the role or the database is gone. */
const LOGIN_REFUSED = new Set(['28000', '28P01', '3D000']);

/** The steps of a portal whose statement the router does not know, such as a cursor. */
const WORK = FUNCTION_CALL.steps;

/** What to do with a client's message. `wait` is for a server connection or a cluster statement. */
type Decision = Verdict | 'wait';

export class Session implements BackendUser {
  readonly #client: Socket;
  readonly #write: (bytes: Buffer) => boolean;
  readonly #backends: Backends;
  #backend: Backend | null = null;
  readonly conversation = new Conversation();
  /** Input that is not processed yet, because it is incomplete or has to wait. */
  #held: Buffer | null;
  /** How many bytes of the current message are still to come, and whether they are dropped. */
  #left = 0;
  #drops = false;
  #connecting = false;
  #queued = false;
  /** Whether the queued message is a simple query for which statements are being restored. */
  #restores = false;
  /** Ends the wait for a server connection. */
  #giveUp: ((reason: Error) => void) | null = null;
  /** Cancel requests on their way to the server. They must not reach another session's statement. */
  #cancels = 0;
  /** If set, the session is terminated with this error as soon as it is at rest. */
  #farewell: Omit<ServerError, 'severity'> | null = null;
  #ended = false;
  readonly #prepared = new PreparedStatements(this.conversation);
  /** The statements of the named portals, and that of the unnamed portal. */
  readonly #portals = new Map<string, Prepared | undefined>();
  #portal: Prepared | undefined;
  readonly #tracker = new StateTracker();
  /** Whether the session has written since it last asked for the end of the WAL. */
  #unseen = false;
  /** The WAL position that a replica must have replayed to serve this session's reads. */
  #after: Lsn | null = null;
  /** The replica that the session last used. */
  #reader: string | null = null;
  #need: Wish['need'] = 'write';
  /** Whether the connection has been chosen for the next request. */
  #placed = false;
  readonly #clusterStatements = new ClusterStatements();
  /** The cluster statement that has to be executed before the next message is processed. */
  #order: string | null = null;
  /** The answer to that statement. */
  #carriedOut: Buffer | null = null;
  /** The server parameters last reported to the client, in the form of Backend.reported. */
  #reported: string;

  /** @param backend the connection with which the session begins; the client knows its parameters */
  constructor(client: DetachedSocket, backends: Backends, backend: Backend) {
    this.#client = client.socket;
    this.#write = writerOf(client.socket);
    this.#backends = backends;
    this.#reported = backend.reported;
    this.#held = client.received.length > 0 ? client.received : null;
    if (!backend.closed) {
      this.#tracker.clean(backend);
      this.#take(backend);
      backends.rests(backend);
    }
    client.socket.on('drain', () => {
      this.#backend?.resume();
      this.drained();
    });
    client.socket.on('close', () => this.#leave());
    readFrom(client.socket, (chunk) => this.#receive(chunk));
    if (this.#held !== null) this.#receive(NOTHING);
  }

  /** Ends the session with an error, as when a server is shut down. */
  end(error: Omit<ServerError, 'severity'>): void {
    if (this.#ended) return;
    this.#client.end(errorResponse({ severity: 'FATAL', ...error }));
    this.#client.destroySoon();
    this.#leave();
  }

  /** Ends the session as soon as it is outside a transaction and waits for nothing. */
  endWhenAtRest(error: Omit<ServerError, 'severity'>): void {
    this.#farewell = error;
    const hasBegun = this.#connecting || !this.conversation.rests || this.#held !== null;
    if (this.#backend === null ? !hasBegun : this.#rests()) this.end(error);
  }

  /** Cancels the statement that runs, or waits for a server. */
  async cancel(): Promise<void> {
    this.#giveUp?.(CANCELED);
    const backend = this.#backend;
    if (backend === null || (!this.conversation.isBusy && !this.conversation.isUnsynced)) return;
    this.#cancels += 1;
    try {
      await backend.connection.cancel();
    } finally {
      this.#cancels -= 1;
      if (this.#backend?.isAnswered === true) this.answered();
    }
  }

  /** Whether a request waits for a server. */
  get isWaiting(): boolean {
    return this.#connecting;
  }

  get backend(): Backend | null {
    return this.#backend;
  }

  // ------------------------------------------------------------------ the server connection

  reply(bytes: Buffer): boolean {
    return this.#write(bytes);
  }

  drained(): void {
    if (this.#client.isPaused()) this.#client.resume();
  }

  progressed(): void {
    if (this.#queued) this.#goOn();
  }

  answered(): void {
    const backend = this.#backend;
    if (backend === null) return;
    if (this.#reported !== backend.reported) this.#tracker.doubt();
    this.#reported = backend.reported;
    if (this.#queued) return this.#goOn();
    if (!this.#rests()) return;
    this.#tracker.transactionEnded();
    if (this.#farewell !== null) return this.end(this.#farewell);
    this.#portal = undefined;
    if (this.#portals.size > 0) this.#portals.clear();
    if (this.#tracker.reading !== null || this.#cancels > 0) return;
    if (this.#tracker.stale === 'yes') void this.#tracker.read(backend).then(() => this.answered());
    else this.#backends.rests(backend);
  }

  /** Whether the session has a server connection and is idle outside a transaction. */
  #rests(): boolean {
    return this.#backend !== null && this.conversation.rests && this.#left === 0;
  }

  #restsOn(backend: Backend): boolean {
    return this.#backend === backend && this.#rests();
  }

  async yieldBackend(): Promise<boolean> {
    const backend = this.#backend;
    if (backend === null) return false;
    while (!this.#tracker.isCurrent && this.#restsOn(backend))
      await this.#tracker.update(backend, () => this.#restsOn(backend));
    if (!this.#restsOn(backend) || this.#tracker.state.tie !== null || this.#cancels > 0)
      return false;
    this.#backend = null;
    backend.user = null;
    backend.state = this.#tracker.state;
    this.#backends.release(backend, true);
    return true;
  }

  lost(loss: Loss): void {
    this.#report(loss);
    if (this.#queued) this.#goOn();
  }

  /** Reports the outcome of the client's requests after the server connection was lost. */
  #report({ error, partly }: Loss): void {
    const backend = this.#backend;
    this.#backend = null;
    if (backend !== null) this.#backends.release(backend, false);
    if (this.#ended) return;
    this.drained();
    const tie = this.#tracker.unrestorable;
    if (partly) {
      // The client has received part of a message, and would take an error for the rest of it.
      this.#client.destroy();
      return this.#leave();
    }
    if (tie !== null || error?.code === '25P03')
      return this.end({
        code: error?.code ?? '57P01',
        message: error?.message ?? 'the server has stopped',
        ...(tie === null
          ? {}
          : { detail: `The session can't continue with another server, because it has ${tie}.` }),
      });
    this.#answer(this.conversation.lose(error));
  }

  #answer(bytes: Buffer): void {
    if (bytes.length > 0) this.#write(bytes);
  }

  /** Acquires a connection or executes a cluster statement, and then resumes the held messages. */
  async #prepareForNext(): Promise<void> {
    this.#connecting = true;
    const order = this.#order;
    this.#order = null;
    try {
      if (order !== null) this.#carriedOut = await this.#backends.carryOut(order);
      // A session that is tied to its connection keeps it until the server stops.
      else if (this.#backend !== null) await this.yieldBackend();
      while (order === null && this.#backend === null && !this.#ended)
        await this.#moveTo(await this.#waitForBackend());
    } catch (error) {
      const { severity: _, ...refusal } = (this.conversation.refusal = serverErrorOf(error));
      if (order === null && LOGIN_REFUSED.has(refusal.code)) this.end(refusal);
    }
    this.#connecting = false;
    if (this.#ended) return;
    this.#placed = order === null && this.conversation.refusal === null;
    this.#goOn();
  }

  /** Processes the messages that were held back. */
  #goOn(): void {
    this.#queued = false;
    this.drained();
    this.#receive(NOTHING);
  }

  /** Like #acquire(), but a cancel request ends the wait. */
  #waitForBackend(): Promise<Backend> {
    return new Promise((resolve, reject) => {
      let isWanted = true;
      this.#giveUp = (reason) => {
        isWanted = false;
        reject(reason);
      };
      const acquired =
        this.#need === 'read' ? this.#catchUp().then(() => this.#acquire()) : this.#acquire();
      acquired.then(
        (backend) => (isWanted ? resolve(backend) : this.#backends.release(backend, true)),
        reject,
      );
    });
  }

  /** Determines the WAL position that the next read must see. */
  async #catchUp(): Promise<void> {
    const { consistency } = this.#backends;
    if (consistency === 'global' || (consistency === 'session' && this.#unseen)) {
      const waiter = this.#giveUp;
      const position = await this.#backends.position();
      // If this wait was canceled, the session may have written since, so the position is stale.
      if (this.#giveUp !== waiter) throw CANCELED;
      this.#after = position;
      this.#unseen = false;
    }
  }

  #acquire(): Promise<Backend> {
    return this.#backends.acquire({
      need: this.#need,
      state: this.#tracker.state,
      after: this.#after,
      member: this.#reader,
    });
  }

  async #moveTo(backend: Backend): Promise<void> {
    if (this.#ended) return this.#backends.release(backend, true);
    try {
      this.#tracker.clean(backend);
      if (backend.state !== this.#tracker.state) await restoreState(backend, this.#tracker.state);
      backend.state = this.#tracker.state;
      // The client must still end its lost transaction, so put the server in an aborted one.
      if (this.conversation.status !== 'I') {
        await backend.run('begin; rollback to pgorbit').catch((error: unknown) => {
          if (backend.status !== 'E') throw error;
        });
        this.conversation.standIn();
      }
    } catch (error) {
      const hasStopped = backend.closed;
      this.#backends.release(backend, false);
      if (!hasStopped) throw error;
    }
    if (this.#ended || backend.closed || backend.retired)
      return this.#backends.release(backend, false);
    if (backend.reported !== this.#reported)
      this.#write(Buffer.concat([...backend.parameters].map((one) => parameterStatus(...one))));
    this.#take(backend);
  }

  #take(backend: Backend): void {
    this.#backend = backend;
    this.#prepared.moved();
    this.#reported = backend.reported;
    if (backend.isReplica) this.#reader = backend.member;
    backend.user = this;
  }

  #leave(): void {
    if (this.#ended) return;
    this.#ended = true;
    // A paused socket would not notice that the client has closed it.
    this.#client.resume();
    const backend = this.#backend;
    const rests = this.#rests();
    this.#backend = null;
    if (backend === null) return;
    backend.user = null;
    const { state, stale, reading } = this.#tracker;
    const isKnown = reading === null && stale !== 'yes' && this.#cancels === 0;
    backend.state = stale === 'no' && backend.traces === null ? state : null;
    // Close a tied session's connection: DISCARD ALL leaves traces, such as the temporary schema.
    this.#backends.release(backend, rests && isKnown && state.tie === null);
  }

  // ------------------------------------------------------------------ the client

  #receive(chunk: Buffer): void {
    if (this.#ended) return;
    const bytes =
      this.#held === null
        ? chunk
        : chunk === NOTHING
          ? this.#held
          : Buffer.concat([this.#held, chunk]);
    this.#held = null;
    // Stop reading from a client that does not read its answers, or they would pile up.
    if (this.#client.writableNeedDrain) this.#client.pause();
    if (this.#connecting || this.#queued) {
      if (bytes.length > HELD_BYTES) this.#client.pause();
      this.#held = bytes;
      return;
    }
    let at = Math.min(this.#left, bytes.length);
    this.#left -= at;
    /** Everything before this position has been sent, or is dropped. */
    let from = this.#drops ? at : 0;
    while (bytes.length - at >= HEAD) {
      const type = String.fromCharCode(bytes[at]!);
      const length = bytes.readInt32BE(at + 1);
      if (length < 4 || length > MAX_MESSAGE)
        return this.end({ code: '08P01', message: 'invalid message length' });
      const end = at + 1 + length;
      if (bytes.length < Math.min(end, at + HEAD + neededOf(type))) break;
      // The server still carries out what the client has sent before Terminate.
      if (type === 'X') this.#send(part(bytes, from, at));
      const decision = this.#decide(type, bytes, at, end);
      if (this.#ended) return;
      const added = this.#prepared.takeAdded();
      if (decision !== 'forward' || added !== null) {
        this.#send(part(bytes, from, at));
        if (added !== null) this.#send(added);
        from = decision === 'drop' ? Math.min(end, bytes.length) : at;
      }
      if (decision === 'wait' || decision === 'queue') {
        this.#held = part(bytes, at, bytes.length);
        if (this.#held.length > HELD_BYTES) this.#client.pause();
        if (decision === 'wait') return void this.#prepareForNext();
        this.#queued = true;
        // The server holds the awaited answers back until the end of their request.
        if (this.conversation.isUnsynced) this.#send(FLUSH);
        return;
      }
      this.#left = Math.max(0, end - bytes.length);
      this.#drops = decision === 'drop';
      at = Math.min(end, bytes.length);
    }
    this.#send(part(bytes, from, at));
    if (at < bytes.length) this.#held = bytes.subarray(at);
  }

  #send(bytes: Buffer): void {
    if (bytes.length > 0 && this.#backend?.send(bytes) === false) this.#client.pause();
  }

  /** Decides on the message from `at` to `end` in `bytes`. Its end may not have arrived yet. */
  #decide(type: string, bytes: Buffer, at: number, end: number): Decision {
    switch (type) {
      case 'X':
        this.#client.destroySoon();
        this.#leave();
        return 'drop';
      case 'd':
      case 'c':
      case 'f':
        // After an error, PostgreSQL ignores the data of a COPY that the client still sends.
        if (this.#backend !== null && type !== 'd') this.conversation.add('copy-end');
        return this.#backend === null ? 'drop' : 'forward';
      case 'H':
        if (this.#backend === null || this.conversation.skips) return 'drop';
        if (end > at + HEAD) this.conversation.add('bad-flush');
        return 'forward';
      case 'S':
        return this.#sync();
      case 'Q':
      case 'F':
      case 'P':
      case 'B':
      case 'D':
      case 'E':
      case 'C':
        return this.#request(type, bytes, at, end);
      default:
        this.end({
          code: '08P01',
          message: `invalid frontend message type ${type.charCodeAt(0)}`,
        });
        return 'drop';
    }
  }

  #sync(): Decision {
    this.conversation.add('sync');
    if (this.#backend !== null) return 'forward';
    this.#answer(this.conversation.answerAlone());
    return 'drop';
  }

  #request(type: string, bytes: Buffer, at: number, end: number): Decision {
    const { conversation } = this;
    const backend = this.#backend;
    if (conversation.copiesIn) {
      // PostgreSQL does the same. If the message were queued, both sides would wait for ever.
      this.end({ code: '08P01', message: 'unexpected message during COPY from stdin' });
      return 'drop';
    }
    const restores = this.#restores;
    this.#restores = false;
    if (restores && conversation.skips && conversation.hasFailedHidden) {
      // The client has got the error as the answer to its query, and now expects ReadyForQuery.
      if (this.#sync() === 'forward') this.#send(message('S'));
      return 'drop';
    }
    if (backend !== null && conversation.skips) return 'drop';
    if (backend === null && conversation.status === 'T')
      conversation.waiveRefusal(this.#traitsAt(type, bytes, at, end)?.steps ?? NO_STEPS);
    if (conversation.refusal !== null || (backend === null && conversation.staysAlone))
      return this.#answerAlone(type, bytes, at, end);
    const answered = this.#forCluster(type, bytes, at, end);
    if (answered !== null) return answered;
    if (!this.#placed && (backend === null || this.#rests())) {
      this.#need = this.#needOf(bytes, at);
      if (!this.#fits(backend))
        return type === 'P' && this.#defersBegin(bytes, at, end)
          ? this.#answerAlone(type, bytes, at, end)
          : 'wait';
    }
    if (backend === null) return 'wait';
    // The next request may need another server, but only the pending answers show if it can move.
    const mayMove = backend.retired || (backend.isReplica && this.#backends.endpoint === 'split');
    if (mayMove && !conversation.isUnsynced && conversation.isBusy) return 'queue';
    this.#placed = false;
    return this.#track(type, bytes, at, end, backend);
  }

  #answerAlone(type: string, bytes: Buffer, at: number, end: number): Decision {
    this.#track(type, bytes, at, end, null);
    this.#answer(this.conversation.answerAlone());
    return 'drop';
  }

  /** The traits of the statement that a Query or Bind message refers to. */
  #traitsAt(type: string, bytes: Buffer, at: number, end: number): Traits | undefined {
    if (type === 'Q') return traitsAt(bytes, at + HEAD, end - 1);
    return type === 'B' ? this.#prepared.traitsOf(boundAt(bytes, at, end)) : undefined;
  }

  /**
   * Answers a Parse of BEGIN without a server, since it can't fail. Waiting could deadlock: pgbench
   * blocks its other sessions until this answer, and their transactions may hold all connections.
   */
  #defersBegin(bytes: Buffer, at: number, end: number): boolean {
    if (bytes[end] !== SYNC || this.conversation.status !== 'I') return false;
    const steps = this.#statementsAt(bytes, at)?.[0]?.steps;
    if (steps?.length !== 1 || steps[0] !== 'begin') return false;
    return this.#prepared.traitsOf(nameAt(bytes, at + HEAD, end)) === undefined;
  }

  #statementsAt(bytes: Buffer, at: number): Traits[] | null {
    return statementsIn(part(bytes, at, bytes.length), (name) => this.#prepared.traitsOf(name));
  }

  /**
   * Handles a message that refers to a cluster statement; returns null for other messages. In a
   * transaction, or while earlier messages are unanswered, the statement goes to the server.
   */
  #forCluster(type: string, bytes: Buffer, at: number, end: number): Decision | null {
    if (!this.#clusterStatements.mayTake(type, bytes, at)) return null;
    if (!this.conversation.rests) return null;
    const answer = this.#clusterStatements.take(type, part(bytes, at, end));
    if (answer === null) return null;
    // If the statement fails, its Execute message must not be taken for that of an earlier one.
    this.#portal = undefined;
    if (typeof answer !== 'string') {
      this.#write(answer);
      return 'drop';
    }
    if (this.#carriedOut === null) {
      this.#order = answer;
      return 'wait';
    }
    this.#write(this.#carriedOut);
    this.#carriedOut = null;
    if (type === 'Q') this.#write(readyForQuery());
    return 'drop';
  }

  /** Whether the next request can use the session's connection. */
  #fits(backend: Backend | null): boolean {
    if (backend === null || backend.retired) return false;
    if (this.#need === 'write') return !backend.isReplica;
    const { consistency } = this.#backends;
    return backend.isReplica && consistency !== 'global';
  }

  /** Whether the requests up to the next ReadyForQuery need the primary or can use a replica. */
  #needOf(bytes: Buffer, at: number): Wish['need'] {
    const { endpoint, readOnly } = this.#backends;
    if (endpoint !== 'split') return endpoint;
    const isFree =
      this.conversation.status === 'I' &&
      this.#tracker.stale !== 'yes' &&
      this.#tracker.state.tie === null;
    const statements = isFree ? this.#statementsAt(bytes, at) : null;
    if (statements === null) return 'write';
    for (const traits of statements) if (readOnly.isDue(traits)) void this.#backends.check(traits);
    if (statements.length === 0) return this.#backend?.isReplica === true ? 'read' : 'write';
    if (statements[0]!.beginsReadOnly)
      return statements.slice(0, -1).every(staysInBlock) ? 'read' : 'write';
    return statements.every((traits) => readOnly.mayRunOnReplica(traits)) ? 'read' : 'write';
  }

  /**
   * Adds a message to the conversation, unless it has to wait.
   * @param backend null if no server gets the message
   */
  #track(type: string, bytes: Buffer, at: number, end: number, backend: Backend | null): Verdict {
    const { conversation } = this;
    const prepared = this.#prepared;
    const body = at + HEAD;
    if (type === 'Q' || type === 'F') {
      const traits = type === 'Q' ? traitsAt(bytes, body, end - 1) : FUNCTION_CALL;
      this.#restores = !prepared.showToSql(traits, backend);
      if (this.#restores) return 'queue';
      this.#note(traits, backend);
      conversation.add('query', traits.steps, prepared.run(traits, type === 'Q', backend));
    } else if (type === 'P') {
      if (end > bytes.length && backend !== null)
        this.#tracker.tieBy('a very long prepared statement');
      return prepared.parse(bytes, at, end, backend);
    } else if (type === 'B') {
      const statement = prepared.use(boundAt(bytes, at, end), backend);
      if (statement === 'queue') return statement;
      if (statement !== undefined) this.#note(statement.traits, backend);
      if (bytes[body] === 0) this.#portal = statement;
      else this.#portals.set(nameAt(bytes, body, end), statement);
      conversation.add('bind', statement?.traits.steps);
    } else if (type === 'E') {
      const traits = this.#portalAt(bytes, body, end)?.traits;
      const watch = traits === undefined ? null : prepared.run(traits, false, backend);
      conversation.add('execute', traits?.steps ?? WORK, watch);
    } else if (type === 'C') {
      const name = nameAt(bytes, body + 1, end);
      if (bytes[body] === STATEMENT) prepared.close(name, backend);
      else {
        this.#portals.delete(name);
        conversation.add('close');
      }
    } else if (bytes[body] === STATEMENT) {
      const statement = prepared.describe(nameAt(bytes, body + 1, end), backend);
      if (statement === 'queue') return statement;
      conversation.add('describe-statement', statement?.traits.steps, learning(statement));
    } else {
      const statement = this.#portalAt(bytes, body + 1, end);
      conversation.add('describe-portal', statement?.traits.steps, learning(statement));
    }
    return 'forward';
  }

  #portalAt(bytes: Buffer, from: number, end: number): Prepared | undefined {
    return bytes[from] === 0 ? this.#portal : this.#portals.get(nameAt(bytes, from, end));
  }

  /** Records the possible effects of the next statement. */
  #note(traits: Traits, backend: Backend | null): void {
    if (backend === null) return;
    this.#tracker.note(traits, backend, this.#backends);
    if (!backend.isReplica && this.#backends.endpoint === 'split')
      this.#unseen ||= !this.#backends.readOnly.mayRunOnReplica(traits);
  }
}

/** The name of the statement in the Bind message from `at` to `end`. */
const boundAt = (bytes: Buffer, at: number, end: number): string =>
  nameAt(bytes, endOfName(bytes, at + HEAD, end) + 1, end);

const staysInBlock = ({ steps }: Traits): boolean =>
  steps.every((step) => step === 'work' || step === 'begin' || step === 'rollback-to');

/** The SQLSTATEs of pgorbit's own errors. Others are reported as 57P03 (cannot_connect_now). */
const STATES: Partial<Record<ErrorCode, string>> = {
  usage: '22023',
  'no-such-member': '42704',
  'no-such-host': '42704',
  permission: '42501',
  'remove-primary': '55000',
  'state-conflict': '55000',
  'operation-failed': '55000',
  unsafe: '55000',
};

/** Converts an exception to an error for the client. A server's error keeps its code and text. */
export function serverErrorOf(error: unknown): ServerError {
  if (error instanceof UpstreamError) return { ...error.error, severity: 'ERROR' };
  if (error instanceof ClientError) return error.report('ERROR');
  const { code, message: text, hint } = toReport(error);
  return {
    severity: 'ERROR',
    code: STATES[code] ?? '57P03',
    message: text,
    ...(hint === undefined ? {} : { hint }),
  };
}
