/**
 * A client's session with a coordinator: reads the client's messages, has the executor run their
 * statements, and reports errors.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { lossError } from '../../router/session/lost-backend.ts';
import { serverErrorOf } from '../../router/client-errors.ts';
import { errorResponse, parameterStatus, type ServerError } from '../../wire/backend.ts';
import { message } from '../../wire/buffer.ts';
import type { DetachedSocket } from '../../wire/forward.ts';
import { ClientError } from '../../wire/server.ts';
import type { Barrier } from '../commit/barrier.ts';
import { ClientStream, type Message } from './client-stream.ts';
import type { Commits } from '../commit/commits.ts';
import type { Context } from './context.ts';
import type { Database } from '../catalog/database.ts';
import { DEADLOCK, type Waiting } from '../commit/deadlocks.ts';
import type { Engine, Executor } from '../execute/executor.ts';
import { ExtendedProtocol, nextStep } from './extended-protocol.ts';
import { Line, Lost, type LineOwner } from './line.ts';
import { encode, NOTHING, simpleRequest } from './request.ts';
import { SessionView } from './session-view.ts';
import { statementsIn } from '../plan/split-statements.ts';
import { Transaction, type Nodes } from '../commit/transaction.ts';
import { GTM, isConnectionLost, rolledBack } from '../nodes.ts';
import type { DatanodeLock } from '../catalog/datanode-lock.ts';

export interface SessionOptions {
  client: DetachedSocket;
  nodes: Nodes;
  barrier: Barrier;
  commits: Commits | null;
  /** Whether the session with this ID waits for a lock on any node. */
  waitsForLock(id: string): Promise<boolean>;
  database: Database;
  datanodeLock: DatanodeLock;
  engine: Engine;
}

const ready = (status: string): Buffer => message('Z', Buffer.from(status));
const READY = { I: ready('I'), T: ready('T'), E: ready('E') };
const QUERY_CANCELED = '57014';
/** Extended-protocol messages are buffered until Sync or Flush, or until they reach this size. */
const BATCH_BYTES = 1024 * 1024;

export class Session implements Waiting {
  waitsSince: number | null = null;
  /** Whether the client has sent a message since its login. */
  hasAsked = false;
  /** Whether the session is outside a transaction, and has answered all that it has read. */
  #rests = true;
  /** The error with which the session ends as soon as it rests. */
  #farewell: ClientError | null = null;
  readonly #client: ClientStream;
  readonly #transaction: Transaction;
  readonly #view: SessionView;
  readonly #datanodeLock: DatanodeLock;
  readonly #executor: Executor;
  readonly #protocol: ExtendedProtocol;
  /** Notifications that have arrived while a statement ran. */
  readonly #notifications: Buffer[] = [];
  /** Whether the current statement has been canceled to end a deadlock. */
  #isVictim = false;
  /** Whether the request has read COPY data. If so, a Sync before the data does not count. */
  #hasCopied = false;
  #names = 0;

  constructor(options: SessionOptions) {
    const { client, nodes, barrier, commits, database, datanodeLock, engine } = options;
    this.#datanodeLock = datanodeLock;
    const owner: LineOwner = {
      write: (bytes) => {
        this.#executor.answer.add(bytes);
        return this.#client.write(bytes);
      },
      notify: (bytes) => {
        if (this.waitsSince === null) this.#client.write(bytes);
        else this.#notifications.push(bytes);
      },
      copyIn: (backend) => void this.#copyIn(backend),
    };
    const transaction = new Transaction(
      { nodes, barrier, commits, hasCommitted: (gids) => database.hasCommitted(gids) },
      (node, backend) => new Line(node, backend, owner),
    );
    this.#transaction = transaction;
    this.#client = new ClientStream(
      client,
      () => {
        for (const { backend } of transaction.lines) backend.resume();
      },
      () => transaction.abandon(),
    );
    const view = new SessionView(database, transaction);
    this.#view = view;
    const context: Context = {
      transaction,
      barrier,
      database,
      waitsForLock: () => options.waitsForLock(this.id),
      analyst: () => view.analyst,
      next: () => {
        this.#hasCopied = true;
        return this.#client.next();
      },
      write: owner.write,
      run: async (sql) => void (await this.#executor.run(simpleRequest(sql))),
      definitionsChanged: (change = { renames: true, isLast: false }) =>
        view.definitionsChanged(change),
      holdDatanodes: () => datanodeLock.take(this),
      sessionChanged: () => view.changed(),
      newName: () => `pgorbit_${(this.#names += 1)}`,
    };
    this.#executor = engine.executor(context, view);
    this.#protocol = new ExtendedProtocol(context, this.#executor);
  }

  get id(): string {
    const [line] = this.#transaction.lines;
    return `${this.#transaction.sessionId} ${line?.backend.login}`;
  }

  /** Serves the client until it disconnects. */
  async run(): Promise<void> {
    try {
      // The client has logged in already, so its session has to survive a failover of the gtm.
      await this.#view.refresh().catch(() => this.#view.refresh());
      await this.#serve();
      this.#client.end(NOTHING);
    } catch (error) {
      this.#client.end(errorResponse({ ...serverErrorOf(error), severity: 'FATAL' }));
    } finally {
      this.#transaction.leave();
      this.#datanodeLock.release(this);
    }
  }

  /** Reports an error to the client, and ends the session. */
  end(error: ClientError): void {
    this.#client.end(error.response('FATAL'));
  }

  endWhenAtRest(error: ClientError): void {
    if (this.#farewell === null && this.#rests) this.end(error);
    this.#farewell = error;
  }

  async breakDeadlock(): Promise<void> {
    // A second cancel request could reach the next statement.
    if (this.#isVictim || this.waitsSince === null) return;
    this.#isVictim = true;
    await this.cancel();
  }

  cancel(): Promise<void> {
    return this.#transaction.cancel();
  }

  async #serve(): Promise<void> {
    const client = this.#client;
    let batch: Message[] = [];
    let bytes = 0;
    /** After an error, the messages before the next Sync are ignored. */
    let hasFailed = false;
    for (;;) {
      const next = client.take() ?? (await client.next());
      if (next === null || next.type === 'X') return;
      const { type, payload } = next;
      if ('dcf'.includes(type) || (hasFailed && type !== 'S')) continue;
      // The client has been told that its session has ended, so nothing more may be executed.
      if (this.#rests && this.#farewell !== null) return;
      this.hasAsked = true;
      this.#rests = false;
      if ('PBDEC'.includes(type)) {
        batch.push(next);
        bytes += payload.length + 5;
        if (bytes < BATCH_BYTES) continue;
      } else if (!'QSHF'.includes(type))
        throw new ClientError('08P01', `invalid frontend message type ${type.charCodeAt(0)}`);
      let endsRequest = 'QSF'.includes(type);
      this.waitsSince = performance.now();
      let end = NOTHING;
      try {
        this.#hasCopied = false;
        if (batch.length > 0) end = await this.#extended(batch, type === 'S');
        endsRequest &&= !this.#hasCopied;
        if (type === 'Q' || type === 'F') {
          client.write(end);
          end = await (type === 'Q' ? this.#simple(payload) : this.#functionCall(next));
        }
        if (endsRequest && this.#transaction.isImplicit) await this.#transaction.commit();
      } catch (error) {
        end = errorResponse(await this.#failed(this.#executor.explain(error)));
        hasFailed = true;
        endsRequest &&= type !== 'S' || !this.#hasCopied;
      }
      batch = [];
      bytes = 0;
      if (this.#transaction.status === 'I') this.#datanodeLock.release(this);
      if (endsRequest && this.#view.hasPendingChanges) end = await this.#afterChanges(end);
      if (this.#notifications.length > 0)
        end = Buffer.concat([end, ...this.#notifications.splice(0)]);
      client.flush(end, endsRequest ? READY[this.#transaction.status] : NOTHING);
      hasFailed &&= !endsRequest;
      this.waitsSince = null;
      this.#isVictim = false;
      this.#rests = endsRequest && this.#transaction.status === 'I';
      if (this.#rests && this.#farewell !== null) throw this.#farewell;
    }
  }

  async #simple(payload: Buffer): Promise<Buffer> {
    const statements = statementsIn(payload.toString('utf8', 0, payload.length - 1));
    let end = NOTHING;
    for (const statement of statements) {
      this.#client.write(end);
      if (statements.length > 1) await this.#beginImplicitly();
      end = await this.#executor.run(simpleRequest(statement));
    }
    return end;
  }

  /** @param isComplete whether Sync follows the messages */
  async #extended(batch: readonly Message[], isComplete: boolean): Promise<Buffer> {
    let executions = 0;
    for (const { type } of batch) if (type === 'E') executions += 1;
    let end = NOTHING;
    for (let at = 0; at < batch.length;) {
      const step = nextStep(batch, at);
      at += step.length;
      this.#client.write(end);
      if (step.at(-1)!.type === 'E' && (executions > 1 || !isComplete))
        await this.#beginImplicitly();
      end = await this.#protocol.answer(step);
    }
    return end;
  }

  /** PostgreSQL executes all statements of one request in one transaction. */
  async #beginImplicitly(): Promise<void> {
    if (this.#view.hasPendingChanges) await this.#view.refresh();
    if (this.#transaction.status === 'I') this.#transaction.begin('begin');
  }

  /** libpq sends FunctionCall messages for large objects, which are stored on the gtm. */
  async #functionCall(call: Message): Promise<Buffer> {
    this.#transaction.refuseIfFailed();
    await this.#executor.prepareTransaction(true);
    const line = await this.#transaction.on(GTM, true);
    return line.pass({ bytes: encode(call), dues: ['query'] });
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
      this.end(new ClientError('08P01', 'invalid message during COPY'));
    }
  }

  /**
   * Announces committed DDL to all coordinators. Appends ParameterStatus messages to the answer,
   * because the end of a transaction may have changed settings.
   */
  async #afterChanges(answer: Buffer): Promise<Buffer> {
    try {
      await this.#view.refresh();
      const { parameters } = (await this.#transaction.reach(GTM)).backend;
      return Buffer.concat([answer, ...[...parameters].map((one) => parameterStatus(...one))]);
    } catch {
      // The outcome of the statement stands. The next statement tries again and reports the error.
      return answer;
    }
  }

  /** Rolls back what the failed statement began, and returns the client's error. */
  async #failed(error: unknown): Promise<ServerError> {
    const transaction = this.#transaction;
    const { status } = transaction;
    if (transaction.isImplicit) await transaction.rollback();
    else if (status !== 'I') await transaction.fail();
    if (error instanceof Lost) {
      if (error.loss.partly) this.#client.end(NOTHING);
      return lossError(status === 'I', error.loss.error);
    }
    const report = serverErrorOf(isConnectionLost(error) ? rolledBack() : error);
    return this.#isVictim && report.code === QUERY_CANCELED ? DEADLOCK : report;
  }
}
