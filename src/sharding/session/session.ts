/**
 * A client's session with a coordinator: reads the client's messages, has the executor run their
 * statements, and reports errors.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { lossError } from '../../router/session/lost-backend.ts';
import {
  CANCELED,
  serverErrorOf,
  TERMINATED,
  unconfirmed,
  type FatalError,
} from '../../router/client-errors.ts';
import type { ClientSession } from '../../router/listener.ts';
import type { Meter } from '../../router/session/meter.ts';
import { FUNCTION_CALL } from '../../router/sql/traits.ts';
import {
  errorResponse,
  noticeResponse,
  parameterStatus,
  type ServerError,
} from '../../wire/backend.ts';
import { message } from '../../wire/buffer.ts';
import type { DetachedSocket } from '../../wire/forward.ts';
import { hasTimedOut } from '../../wire/keepalive.ts';
import { ClientError } from '../../wire/server.ts';
import type { Barrier } from '../commit/barrier.ts';
import { ClientStream, type Message } from './client-stream.ts';
import type { Commits } from '../commit/commits.ts';
import type { Decisions } from '../commit/decisions.ts';
import { Connections, type Nodes, type Tenant } from './connections.ts';
import type { Context } from './context.ts';
import type { Database } from '../catalog/database.ts';
import type { Waiting } from '../commit/deadlocks.ts';
import type { Engine, Executor } from '../execute/executor.ts';
import { Revalidation } from '../execute/revalidation.ts';
import { ExtendedProtocol, nextStep } from './extended-protocol.ts';
import { DEADLOCK, type Interrupts } from './interrupts.ts';
import { Lost } from './line.ts';
import { TimeLimits, type Limit } from './time-limits.ts';
import { encode, NOTHING, simpleRequest } from './request.ts';
import { SessionView } from './session-view.ts';
import { checkSyntax } from './whole-request.ts';
import { findStatements, statementsIn } from '../plan/split-statements.ts';
import { inTurns, LONG_TEXT } from '../plan/turns.ts';
import { Transaction } from '../commit/transaction.ts';
import { GTM, isConnectionLost, rolledBack } from '../nodes.ts';
import type { DatanodeLock } from '../catalog/datanode-lock.ts';

export interface SessionOptions extends Pick<Context, 'signal' | 'markBarrier'> {
  client: DetachedSocket;
  meter: Meter;
  /** The process ID that the client has been told. */
  pid: number;
  /** The connection with which the session begins. The client knows its parameters. */
  gtm: Backend;
  nodes: Nodes;
  barrier: Barrier;
  commits: Commits | null;
  decisions: Decisions;
  hasMarks: () => boolean;
  /** Whether the session with this ID waits for a lock on any node. */
  waitsForLock(id: string): Promise<boolean>;
  database: Database;
  datanodeLock: DatanodeLock;
  engine: Engine;
  switchOver: Context['switchOver'];
}

const ready = (status: string): Buffer => message('Z', Buffer.from(status));
const READY = { I: ready('I'), T: ready('T'), E: ready('E') };
/** When the worker is replaced, a client that has just connected has this long for a request. */
const FIRST_REQUEST_MS = 1_000;
/** Extended-protocol messages are buffered until Sync or Flush, or until they reach this size. */
const BATCH_BYTES = 1024 * 1024;
/** The most that is kept of the notifications that arrive during a statement. */
const NOTIFIED_BYTES = 32 * 1024 * 1024;
const TOO_MANY_NOTIFICATIONS: FatalError = {
  code: '54000',
  message: 'terminating connection because too many notifications have arrived during a statement',
};

export class Session implements ClientSession, Waiting {
  readonly meter: Meter;
  /** The role with which the client has logged in. */
  readonly user: string;
  waitsSince: number | null = null;
  graceMs = FIRST_REQUEST_MS;
  /** Whether the session is outside a transaction, and has answered all that it has read. */
  #rests = true;
  /** The error with which the session ends as soon as it rests. */
  #pendingFatal: FatalError | null = null;
  /** Set once nothing more may be executed. The client gets this error after a commit has ended. */
  #lastError: FatalError | null = null;
  /** performance.now() when the last statement began, and when the last request was answered. */
  #statementAt = 0;
  #answeredAt = performance.now();
  readonly #connections: Connections;
  readonly #interrupts: Interrupts;
  readonly #limits: TimeLimits;
  readonly #client: ClientStream;
  readonly #transaction: Transaction;
  readonly #view: SessionView;
  readonly #datanodeLock: DatanodeLock;
  readonly #executor: Executor;
  readonly #protocol: ExtendedProtocol;
  /** Notifications that have arrived while a statement ran. */
  readonly #notifications: Buffer[] = [];
  #notifiedBytes = 0;
  /** Whether the request has read COPY data. If so, a Sync before the data does not count. */
  #hasCopied = false;
  /** Whether a transaction that has changed settings has ended in the middle of a request. */
  #owesParameters = false;
  #names = 0;

  constructor(options: SessionOptions) {
    const { client, meter, gtm, nodes, barrier, commits, database, datanodeLock, engine } = options;
    this.#datanodeLock = datanodeLock;
    this.meter = meter;
    this.user = gtm.login;
    const owner: Tenant = {
      meter,
      end: (error) => this.end(error),
      write: (bytes) => revalidation.write(bytes),
      notify: (bytes) => this.#notify(bytes),
      copyIn: (backend) => void this.#copyIn(backend),
    };
    const connections = new Connections(nodes, owner, gtm, options.pid);
    const hasCommitted = (gids: readonly string[]): Promise<boolean> => database.hasCommitted(gids);
    const transaction = new Transaction({
      connections,
      barrier,
      commits,
      decisions: options.decisions,
      hasCommitted,
      hasMarks: options.hasMarks,
    });
    this.#connections = connections;
    this.#interrupts = connections.interrupts;
    this.#transaction = transaction;
    this.#client = new ClientStream(
      client,
      meter.totals,
      () => {
        for (const { backend } of transaction.lines) backend.resume();
      },
      // Like PostgreSQL, the servers finish what the client has asked for, unless it is doomed.
      () => this.#abandon(transaction.status !== 'I', hasTimedOut(client.socket)),
    );
    this.#limits = new TimeLimits({
      since: (limit) => this.#since(limit),
      exceeded: (limit, error) => {
        if (limit !== 'statement_timeout') this.end(error);
        else if ((this.#interrupts.reason ?? DEADLOCK) === DEADLOCK)
          void this.#interrupts.raise(error);
      },
      keepAlive: () => {
        if (!this.#leavesLimitsToGtm) connections.keepAlive();
      },
    });
    const view = new SessionView(database, transaction, this.#limits);
    this.#view = view;
    const revalidation = new Revalidation(database, transaction, view, (bytes) => {
      this.#executor.answer.add(bytes);
      return this.#client.write(bytes);
    });
    const context: Context = {
      revalidation,
      transaction,
      barrier,
      database,
      waitsForLock: () => options.waitsForLock(this.id),
      signal: options.signal,
      analyst: () => view.analyst,
      next: () => {
        this.#hasCopied = true;
        return this.#client.next();
      },
      write: owner.write,
      writeUncompleted: (end) => this.#client.writeUncompleted(end),
      notice: (fields) => {
        if (view.showsNotices)
          owner.write(noticeResponse({ severity: 'NOTICE', code: '00000', ...fields }));
      },
      run: async (sql) => void (await this.#executor.run(simpleRequest(sql))),
      definitionsChanged: (extent, isLast = false) => view.definitionsChanged(extent, isLast),
      readDefinitions: () => view.catchUp(),
      holdDatanodes: () =>
        this.#interrupts.during(datanodeLock.take(this), () => this.#releaseDatanodes()),
      sessionChanged: () => view.changed(),
      switchOver: options.switchOver,
      markBarrier: options.markBarrier,
      newName: () => `pgorbit_${(this.#names += 1)}`,
    };
    this.#executor = engine.executor(context, view);
    this.#protocol = new ExtendedProtocol(context, this.#executor);
  }

  get id(): string {
    return `${this.#connections.mark} ${this.user}`;
  }

  /** The ID of the session's process on the gtm; 0 if it has none. */
  get gtmPid(): number {
    return this.#connections.pid;
  }

  get member(): string | null {
    return this.#connections.gtm?.member ?? null;
  }

  get backends(): Backend[] {
    return [...this.#connections.lines].map(({ backend }) => backend);
  }

  get activity(): ClientSession['activity'] {
    return this.meter.waited > 0 ? 'waiting' : this.waitsSince === null ? 'idle' : 'active';
  }

  /** Serves the client until it disconnects. */
  async run(): Promise<void> {
    try {
      // The client has logged in already, so its session has to survive a failover of the gtm.
      await this.#view.refresh().catch(() => this.#view.refresh());
      this.#connections.rest();
      await this.#serve();
      this.#client.end(NOTHING);
    } catch (error) {
      this.#client.end(errorResponse({ ...serverErrorOf(error), severity: 'FATAL' }));
    } finally {
      this.#limits.use({});
      this.#connections.leave();
      this.#datanodeLock.release(this);
    }
  }

  /** Reports an error to the client, and ends the session on all nodes. A commit is finished first. */
  end(error: FatalError): void {
    this.#lastError ??= error;
    if (this.#transaction.isCommitting) return;
    this.#client.end(errorResponse({ ...this.#lastError, severity: 'FATAL' }));
    this.#abandon(true);
  }

  endWhenAtRest(error: FatalError): void {
    this.#pendingFatal = error;
    if (this.#rests) this.end(error);
  }

  terminate(): void {
    this.end(TERMINATED);
  }

  cancel(): Promise<void> {
    return this.#interrupts.raise();
  }

  /** Whether the gtm has canceled a statement of the session since this value of performance.now(). */
  wasCanceledSince(time: number): boolean {
    return (this.#connections.gtm?.canceledAt ?? time) > time;
  }

  async breakDeadlock(): Promise<void> {
    if (this.#interrupts.reason === null) await this.#interrupts.raise(DEADLOCK);
  }

  /**
   * Makes the running statement fail, because nobody is going to read its answer.
   * @param cancels a server does not notice a closed connection during a statement
   * @param isLost whether the client's machine is lost
   */
  #abandon(cancels: boolean, isLost = false): void {
    if (cancels) void this.#interrupts.raise();
    else this.#interrupts.endWaits();
    const mayCut = this.waitsSince !== null && !this.#transaction.isCommitting;
    for (const backend of this.backends) backend.resume();
    const running = this.backends.filter((one) => mayCut && !one.isAnswered && !one.closed);
    // The connections to the gtm limit those to the datanodes.
    (this.#connections.gtm ?? running[0])?.standFor(running, cancels || isLost);
  }

  /** While the client does not read, its notifications stay in the gtm's queue. */
  #notify(bytes: Buffer): boolean {
    if (this.waitsSince === null) return this.#client.write(bytes);
    // The statement may need the connection to the gtm, so that one can't be paused.
    if ((this.#notifiedBytes += bytes.length) <= NOTIFIED_BYTES) this.#notifications.push(bytes);
    else this.end(TOO_MANY_NOTIFICATIONS);
    return true;
  }

  /** Only the gtm knows the limits after a SET in a transaction, until the next query reads them. */
  get #leavesLimitsToGtm(): boolean {
    return this.waitsSince === null && this.#view.hasUnreadChanges && this.#transaction.has(GTM);
  }

  #since(limit: Limit): number | null {
    const { status, began, isCommitting } = this.#transaction;
    const isBusy = this.waitsSince !== null;
    if (isCommitting || this.#client.closed || this.#leavesLimitsToGtm) return null;
    if (limit === 'transaction_timeout' && status !== 'I') return began;
    if (!limit.startsWith('idle'))
      return isBusy && this.#statementAt > 0 ? this.#statementAt : null;
    return !isBusy && (status === 'I') === (limit === 'idle_session_timeout')
      ? this.#answeredAt
      : null;
  }

  /** To be called before each statement, and each other step of a request. */
  #beginStatement(): void {
    if (this.#lastError !== null) throw new ClientError(TERMINATED.code, TERMINATED.message);
    this.#interrupts.allow();
    this.#interrupts.check();
    this.#statementAt = performance.now();
    this.#limits.update();
  }

  #releaseDatanodes(): void {
    if (this.#transaction.status !== 'I' && !this.#client.closed) return;
    this.#datanodeLock.release(this);
  }

  async #serve(): Promise<void> {
    const client = this.#client;
    let batch: Message[] = [];
    let bytes = 0;
    /** After an error, the messages before the next Sync are ignored. */
    let hasFailed = false;
    for (;;) {
      if (client.isBehind) await client.caughtUp();
      const next = client.take() ?? (await client.next());
      if (next === null || next.type === 'X') return;
      const { type, payload } = next;
      if ('dcf'.includes(type) || (hasFailed && type !== 'S')) continue;
      while (this.#connections.pending !== null) await this.#connections.pending;
      // The client has been told that its session has ended, so nothing more may be executed.
      if (this.#lastError !== null) return;
      this.#connections.wake();
      this.graceMs = 0;
      this.#rests = false;
      if ('PBDEC'.includes(type)) {
        batch.push(next);
        bytes += payload.length + 5;
        if (bytes < BATCH_BYTES) continue;
      } else if (!'QSHF'.includes(type))
        throw new ClientError('08P01', `invalid frontend message type ${type.charCodeAt(0)}`);
      let endsRequest = 'QSF'.includes(type);
      this.waitsSince = performance.now();
      this.meter.asks(endsRequest);
      let end = NOTHING;
      try {
        this.#hasCopied = false;
        if (batch.length > 0) end = await this.#extended(batch, type === 'S');
        endsRequest &&= !this.#hasCopied;
        if (type === 'Q' || type === 'F') {
          client.write(end);
          end = await (type === 'Q' ? this.#simple(payload) : this.#functionCall(next));
        }
        if (endsRequest && this.#transaction.isImplicit) {
          await this.#transaction.commit();
          await this.#secure(end);
        }
      } catch (error) {
        end = errorResponse(await this.#failed(this.#executor.explain(error)));
        hasFailed = true;
        endsRequest &&= type !== 'S' || !this.#hasCopied;
      }
      const canceling = this.#interrupts.shield();
      if (canceling !== undefined) await canceling;
      this.#interrupts.reason = null;
      this.#statementAt = 0;
      batch = [];
      bytes = 0;
      this.#releaseDatanodes();
      const isOwed = this.#owesParameters && this.#transaction.status === 'I';
      if (endsRequest && (isOwed || this.#view.hasPendingChanges))
        end = await this.#afterChanges(end);
      else if (endsRequest && this.#view.mayHaveReverted) end = this.#withParameters(end);
      if (this.#notifiedBytes > 0) end = Buffer.concat([end].concat(this.#notifications.splice(0)));
      this.#notifiedBytes = 0;
      client.flush(end, endsRequest ? READY[this.#transaction.status] : NOTHING);
      hasFailed &&= !endsRequest;
      this.waitsSince = null;
      this.#rests = endsRequest && this.#transaction.status === 'I';
      this.meter.answered(this.#rests);
      const fatal = this.#lastError ?? (this.#rests ? this.#pendingFatal : null);
      if (fatal !== null) return this.end(fatal);
      if (this.#rests) this.#connections.rest();
      this.#answeredAt = performance.now();
      this.#limits.update();
    }
  }

  async #simple(payload: Buffer): Promise<Buffer> {
    const text = payload.toString('utf8', 0, payload.length - 1);
    this.#executor.prepared.delete('');
    const statements =
      text.length > LONG_TEXT ? await inTurns(findStatements(text)) : statementsIn(text);
    if (statements.length > 1) {
      this.#beginStatement();
      await checkSyntax(text, statements, this.#transaction);
    }
    let end = NOTHING;
    for (const statement of statements) {
      this.#client.write(end);
      if (this.#client.isBehind) await this.#client.caughtUp();
      this.#beginStatement();
      if (statements.length > 1) await this.#beginImplicitly();
      end = await this.#executor.run(simpleRequest(statement));
      const securing = this.#secure(end);
      if (securing !== undefined) await securing;
    }
    return end;
  }

  /** @param isComplete whether Sync follows the messages */
  async #extended(batch: readonly Message[], isComplete: boolean): Promise<Buffer> {
    let executions = 0;
    for (const { type } of batch) if (type === 'E') executions += 1;
    // An error in a later message has to undo the statement, too.
    const lastToFail = batch.findLastIndex(({ type }) => type !== 'C');
    let end = NOTHING;
    for (let at = 0; at < batch.length;) {
      const step = nextStep(batch, at);
      at += step.length;
      this.#client.write(end);
      if (this.#client.isBehind) await this.#client.caughtUp();
      this.#beginStatement();
      if (step.at(-1)!.type === 'E' && (executions > 1 || !isComplete || at <= lastToFail))
        await this.#beginImplicitly();
      end = await this.#protocol.answer(step);
      const securing = this.#secure(end);
      if (securing !== undefined) await securing;
    }
    return end;
  }

  /** To be called before the client gets `end`, and so learns that its statement has succeeded. */
  #secure(end: Buffer): Promise<void> | undefined {
    const transaction = this.#transaction;
    const securing =
      this.#connections.confirmCanceled()?.then(() => transaction.draws.secure()) ??
      transaction.draws.secure();
    return securing?.catch((error: unknown) => {
      this.#client.writeUncompleted(end);
      throw transaction.status === 'I' ? unconfirmed() : error;
    });
  }

  /** PostgreSQL executes all statements of one request in one transaction. */
  async #beginImplicitly(): Promise<void> {
    if (this.#view.hasPendingChanges) {
      this.#owesParameters = true;
      await this.#view.refresh();
    }
    if (this.#transaction.status === 'I') this.#transaction.begin('begin');
  }

  /** libpq sends FunctionCall messages for large objects, which are stored on the gtm. */
  async #functionCall(call: Message): Promise<Buffer> {
    this.#transaction.refuseIfFailed();
    this.#beginStatement();
    await this.#connections.hold(this.#transaction.status === 'I');
    this.#connections.note(FUNCTION_CALL);
    await this.#executor.prepareTransaction(true);
    const run = async (): Promise<Buffer> =>
      (await this.#transaction.on(GTM, true)).pass({ bytes: encode(call), dues: ['query'] });
    const end = await (this.#transaction.hasMarks ? this.#transaction.within(run) : run());
    await this.#secure(end);
    return end;
  }

  /** Forwards the client's COPY data to a server. */
  async #copyIn(backend: Backend): Promise<void> {
    this.#hasCopied = true;
    try {
      for (let next = await this.#client.next(); next !== null; next = await this.#client.next()) {
        if (!backend.send(encode(next))) await backend.drained();
        if (next.type === 'c' || next.type === 'f' || !backend.copiesIn) return;
      }
    } catch {
      this.end({ code: '08P01', message: 'invalid message during COPY' });
    }
  }

  /**
   * Announces committed DDL to all coordinators. Appends ParameterStatus messages to the answer,
   * because the end of a transaction may have changed settings.
   */
  async #afterChanges(answer: Buffer): Promise<Buffer> {
    try {
      await this.#view.refresh();
      await this.#transaction.reach(GTM);
      this.#owesParameters = false;
      return this.#withParameters(answer);
    } catch {
      // The outcome of the statement stands. The next statement tries again and reports the error.
      return answer;
    }
  }

  /** Drivers read and write values according to these settings. */
  #withParameters(answer: Buffer): Buffer {
    const parameters = [...(this.#connections.gtm?.parameters ?? [])];
    this.#view.mayHaveReverted = false;
    return Buffer.concat([answer, ...parameters.map((one) => parameterStatus(...one))]);
  }

  /** Rolls back what the failed statement began, and returns the client's error. */
  async #failed(error: unknown): Promise<ServerError> {
    const transaction = this.#transaction;
    const { status } = transaction;
    transaction.draws.forget();
    await this.#interrupts.shield();
    await this.#connections.pending;
    for (const backend of this.backends) backend.mayLackQuorum = false;
    if (transaction.isImplicit) await transaction.rollback();
    else if (status !== 'I') await transaction.fail();
    if (error instanceof Lost) {
      if (error.loss.partly) this.#client.end(NOTHING);
      return lossError(status === 'I', error.loss.error);
    }
    const report = serverErrorOf(isConnectionLost(error) ? rolledBack() : error);
    const { reason } = this.#interrupts;
    return report.code === CANCELED.code ? { ...report, ...reason } : report;
  }
}
