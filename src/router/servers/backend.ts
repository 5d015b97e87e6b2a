/**
 * A connection to one PostgreSQL server process, which the router's sessions use in turn. Messages
 * are forwarded as they arrive; only those needed to track the protocol state are parsed.
 */
import type { Socket } from 'node:net';
import { PgorbitError } from '../../system/errors.ts';
import {
  parseDataRow,
  parseError,
  parseParameterStatus,
  type ServerError,
} from '../../wire/backend.ts';
import { UpstreamError, type ClientConnection } from '../../wire/client.ts';
import { readFrom, writerOf } from '../../wire/direct-io.ts';
import { query } from '../../wire/frontend.ts';
import { keepAlive } from '../../wire/keepalive.ts';
import { CANCELED } from '../client-errors.ts';
import type { Conversation } from '../session/conversation.ts';
import type { Prepared } from '../session/prepared.ts';
import { NO_STATE, type SessionState } from '../session/session-state.ts';
import { StoredCode } from '../sql/stored-code.ts';

/** As in ReadyForQuery: outside a transaction, in one, or in one that has failed. */
export type TransactionStatus = 'I' | 'T' | 'E';

/** The session that uses a backend. */
export interface BackendUser {
  /** Sends messages to the client. Returns false if the client does not keep up. */
  reply(bytes: Buffer): boolean;
  /** Everything that was sent has been answered. */
  answered(): void;
  /** If present, it matches the answers to the client's messages, and expect() is not used. */
  readonly conversation?: Conversation;
  /**
   * Is asked about CommandComplete and ReadyForQuery while Backend.mayLackQuorum is set. If it returns
   * true, nothing more is read until proceed() is called.
   * @param text the command tag, or the transaction status
   */
  withholds?(type: string, text: string): boolean;
  /** Answers have arrived, but answered() is not due. */
  progressed?(): void;
  /** Called about twice a second, once the session has rested. */
  mayBeIdle?(): void;
  lost(loss: Loss): void;
  /** The server waits for the data of a COPY. */
  copiesIn?(): void;
  /** The server reads again after send() has returned false. */
  drained(): void;
  /**
   * Releases the server connection, so that another session can use it.
   * @returns false if the session still needs the connection
   */
  yieldBackend(): Promise<boolean>;
}

/** Describes the loss of the connection to a server process. */
export interface Loss {
  /** The fatal error that the server sent before it disconnected, if any. */
  error: ServerError | null;
  /** The number of ReadyForQuery messages that the client still expects. */
  unanswered: number;
  /** Whether the client has received only a part of a message. */
  partly: boolean;
}

/**
 * Receives the answer to one of the router's own requests. It is called once for each message,
 * except that CopyData messages that arrive together are passed in one call.
 */
export type Hear = (type: string, messages: Buffer) => void;

/** A request of the router's own. Its answer is not sent to the client. */
interface OwnRequest {
  hear: Hear;
  error: ServerError | null;
  resolve: () => void;
  reject: (error: unknown) => void;
}

/**
 * An answer that is still to come: ReadyForQuery after a simple query ('query') or after Sync
 * ('sync'), ParseComplete for the statement `name`, CloseComplete ('close'), or the answer to a
 * message that the router has added (`hidden`).
 */
type Due = 'query' | 'sync' | 'close' | { name: string; hidden: boolean } | OwnRequest;

const HEAD = 5;
const TERMINATE = Buffer.from('X\0\0\0\x04');
/** A server that sends this much to nobody notices a closed socket at its next write. */
const MOST_DISCARDED = 1024 * 1024;
/** Marks a prepared statement whose definition is unknown. It equals no real Parse message. */
const UNKNOWN = Buffer.from('?');
/** The encodings in which the byte of a backslash can be part of another character. */
const HIDE_BACKSLASHES = /^(?:SJIS|SHIFT_JIS_2004|BIG5|GBK|GB18030|UHC|JOHAB)$/;
/** The field of a notice that names the routine in which a commit waits for the quorum. */
const ENDED_WAIT = Buffer.from('\0RSyncRepWaitForLSN\0');
const code = (letter: string): number => letter.charCodeAt(0);
const NOTICE = code('N');
const [READY, ERROR, STATUS, PARSED, CLOSED, COPY_IN, COMPLETE, DATA, NOTIFICATION] = [
  code('Z'),
  code('E'),
  code('S'),
  code('1'),
  code('3'),
  code('G'),
  code('C'),
  code('d'),
  code('A'),
] as const;
const tableOf = (types: string): boolean[] =>
  Array.from({ length: 256 }, (_, type) => types.includes(String.fromCharCode(type)));
/**
 * The message types that are parsed. Others are forwarded without waiting for their end. Those
 * without a name above are BindComplete, ParameterDescription, RowDescription, NoData,
 * EmptyQueryResponse and PortalSuspended.
 */
const READ = tableOf('ZENS13GC2tTnIsA');
const READ_WITH_ROWS = tableOf('ZENS13GC2tTnIsAD');

export class Backend {
  readonly connection: ClientConnection;
  readonly login: string;
  readonly member: string;
  readonly isReplica: boolean;
  database = '';
  /** The application_name with which the server process has begun, and to which RESET returns. */
  initialName: string | undefined;
  /** The name of the session that has the connection, if that is another one. */
  borrowedName: string | null = null;
  /** Whether the session's conversation sees DataRow messages, too. */
  showsRows = false;
  /** Whether the connection is to be closed as soon as its session can release it. */
  retired = false;
  /**
   * Identifies the session that may have left state in the server process that `state` does not
   * record, such as the values of currval(); null if there is no such session.
   */
  traces: symbol | null = null;
  /** False if nothing that can leave traces was sent since they were last removed. */
  hasRequests = true;
  /** Whether the server process has something that no reset removes, so that it is not shared. */
  isSpent = false;
  /** Identifies the session that the server process has served, if there was only one. */
  served: symbol | 'several' | null = null;
  /** Caches the effects of triggers and other stored code. Connections of one kind share it. */
  code = new StoredCode();
  /** The reported settings of the server process, such as `TimeZone`. */
  readonly parameters: Map<string, string>;
  /** The statements that a coordinator has prepared in the server process: the Parse of each. */
  readonly statements = new Map<string, Buffer>();
  /** The statements that a router's sessions have prepared in the server process. */
  readonly prepared = new Map<string, Prepared>();
  user: BackendUser | null = null;
  /** The state that the last session has left in the server process; null if unknown. */
  state: SessionState | null = NO_STATE;
  status: TransactionStatus = 'I';
  /** Whether the server waits for the data of a COPY. It ignores Sync meanwhile. */
  copiesIn = false;
  closed = false;
  /** Whether the server has sent an error to the client. The session resets this flag. */
  failed = false;
  /** performance.now() when the server last reported a canceled statement. */
  canceledAt = -Infinity;
  /**
   * Whether a cancel request may have ended a commit's wait for the quorum, after which the server
   * reports success. The session resets this flag.
   */
  mayLackQuorum = false;
  /** Roughly performance.now() when its session last rested. */
  restedAt = 0;
  /** If set, the connection keeps its place in the pool until then, even if it is closed. */
  countsUntil: Promise<unknown> | null = null;
  /** The process ID that notifications from this process are to name; 0 for its real one. */
  senderPid = 0;
  /** The clients' connections to the same server, by their real process IDs. */
  senders: ReadonlyMap<number, Pick<Backend, 'senderPid'>> | null = null;
  /** How many bytes have arrived since abandon(); null before. */
  #discarded: number | null = null;
  readonly #socket: Socket;
  readonly #write: (bytes: Buffer) => boolean;
  /** The messages that cork() holds back. */
  #corked: Buffer[] | null = null;
  readonly #due: Due[] = [];
  /** The beginning of a message that has not arrived completely. */
  #held: Buffer | null = null;
  /** Whether #held begins with a message that the user withholds. */
  #isWithheld = false;
  /** The error that the user gets instead of the server's when the connection ends. */
  #cause: ServerError | null = null;
  /** How many bytes of a message that is being passed on are still to come. */
  #left = 0;
  #reported: string | null = null;
  #hasNonstandardBackslash: boolean | null = null;
  readonly #onClosed: (() => void)[] = [];

  /**
   * @param login the user who has logged in
   * @param member the member to which the connection leads
   * @param isReplica whether sessions use that member only for reads
   */
  constructor(connection: ClientConnection, login = '', member = '', isReplica = false) {
    this.connection = connection;
    this.login = login;
    this.member = member;
    this.isReplica = isReplica;
    this.parameters = connection.parameters;
    const { socket, received } = connection.detach();
    this.#socket = socket;
    // Data directly after the login means that the server is shutting down.
    if (received.length > 0) throw connectionLost();
    this.#write = writerOf(socket);
    socket.on('drain', () => this.user?.drained());
    socket.on('close', () => this.#close(null));
    readFrom(socket, (chunk) => this.#receive(chunk));
  }

  /** A text that is equal for connections with equal `parameters`. */
  get reported(): string {
    return (this.#reported ??= JSON.stringify([...this.parameters]));
  }

  /** Whether the server may read a backslash in a string otherwise than the router's parser. */
  get hasNonstandardBackslash(): boolean {
    return (this.#hasNonstandardBackslash ??=
      this.parameters.get('standard_conforming_strings') === 'off' ||
      HIDE_BACKSLASHES.test(this.parameters.get('client_encoding') ?? ''));
  }

  /** Whether everything that was sent has been answered. */
  get isAnswered(): boolean {
    return this.#due.length === 0;
  }

  /** Whether only a part of a message has been passed on. */
  get isMidMessage(): boolean {
    return this.#left > 0;
  }

  onClosed(listener: () => void): void {
    this.#onClosed.push(listener);
  }

  /** Sends messages. Returns false if the server does not keep up. */
  send(bytes: Buffer): boolean {
    this.hasRequests = true;
    if (this.#corked === null) return this.closed || this.#write(bytes);
    this.#corked.push(bytes);
    return true;
  }

  /** Must be called for each message that gets an answer, in the order of sending. */
  expect(answer: 'query' | 'sync' | 'close' | { name: string; hidden: boolean }): void {
    // The server ignores Sync while it waits for the data of a COPY.
    if (answer !== 'sync' || !this.copiesIn) this.#due.push(answer);
  }

  /**
   * Runs statements of the router's own, after everything that was sent before.
   * @returns the rows of all statements, as text
   * @throws UpstreamError with the server's error, and PgorbitError if the connection is lost
   */
  async run(sql: string, onNotice?: () => void): Promise<(string | null)[][]> {
    const rows: (string | null)[][] = [];
    // A simple query destroys the unnamed prepared statement.
    this.statements.delete('');
    this.prepared.delete('');
    await this.exchange(query(sql), (type, message) => {
      if (type === 'D') rows.push(parseDataRow(message.subarray(HEAD)));
      else if (type === 'N') onNotice?.();
    });
    return rows;
  }

  /** Like run(), for statements that leave nothing in the session. */
  runTraceless(sql: string, onNotice?: () => void): Promise<(string | null)[][]> {
    const { hasRequests } = this;
    const rows = this.run(sql, onNotice);
    this.hasRequests = hasRequests;
    return rows;
  }

  /**
   * Like run(), outside a transaction, and whatever the session's default isolation level is. A
   * replica refuses SERIALIZABLE, and on the primary it may have to wait.
   */
  runPlainly(sql: string): Promise<(string | null)[][]> {
    return this.run(`set transaction isolation level read committed; ${sql}`);
  }

  /**
   * Sends messages of the router's own that end with a Query or Sync message, and resolves when the
   * server is ready for the next request.
   * @throws like run()
   */
  exchange(messages: Buffer, hear: Hear): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.closed) return reject(connectionLost());
      this.#due.push({ hear, error: null, resolve, reject });
      this.send(messages);
    });
  }

  /** Resolves when the server reads again after send() has returned false. */
  drained(): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.#socket.off('drain', done).off('close', done);
        resolve();
      };
      this.#socket.on('drain', done).on('close', done);
    });
  }

  /** Buffers all messages until the next tick, and then sends them in a single write. */
  cork(): void {
    if (this.#corked !== null) return;
    const messages: Buffer[] = (this.#corked = []);
    process.nextTick(() => {
      this.#corked = null;
      if (!this.closed) this.#write(Buffer.concat(messages));
    });
  }

  pause(): void {
    if (!this.closed) this.#socket.pause();
  }
  resume(): void {
    if (this.#socket.isPaused()) this.#socket.resume();
  }
  close(): void {
    this.user = null;
    this.#close(null);
  }
  /** Closes a connection that nobody uses, so that the server logs no error. */
  terminate(): void {
    this.send(TERMINATE);
    this.close();
  }
  /** Closes the connection as if the server had done so. */
  cut(): void {
    this.#socket.destroy();
    this.#close(null);
  }

  /**
   * Like cut(), but the server finishes what it has been sent. A cancel request could end the wait
   * for a quorum, and so show a commit that no replica has.
   * @param hangsUp lets the server notice at once that its client has gone, so that it ends the
   * statement where that is safe (client_connection_check_interval)
   * @returns resolves when the server process has exited
   */
  abandon(hangsUp = false): Promise<unknown> {
    if (this.closed) return Promise.resolve();
    const exited = new Promise((resolve) => this.#socket.once('close', resolve));
    this.#discarded = 0;
    if (hangsUp) this.#socket.end();
    else this.#write(TERMINATE);
    this.resume();
    this.#close(null);
    return exited;
  }

  /** Abandons `running`. This connection is not used again, and counts until they have ended. */
  standFor(running: readonly Backend[], hangsUp: boolean): void {
    if (running.length === 0) return;
    let count!: (exits: Promise<unknown>) => void;
    this.countsUntil = new Promise((resolve) => (count = resolve));
    this.retired = true;
    count(Promise.all(running.map((backend) => backend.abandon(hangsUp))));
  }

  /** The message that the user withholds, and what has arrived after it. */
  get withheld(): Buffer {
    return this.#held!;
  }

  /** Goes on reading, with `answers` in the place of `withheld`. */
  proceed(answers: Buffer): void {
    this.#isWithheld = false;
    this.#held = null;
    this.resume();
    this.#receive(answers);
  }

  /** Abandons the connection. Its user gets this error for all that is unanswered. */
  giveUp(cause: ServerError): void {
    this.#cause = cause;
    this.standFor([this], false);
  }

  /** Makes the connection outlast as long a silence as the server's end of it does. */
  keepAlive(): void {
    keepAlive(this.#socket);
  }

  #receive(chunk: Buffer): void {
    if (this.#discarded !== null) {
      if ((this.#discarded += chunk.length) > MOST_DISCARDED) this.#socket.destroy();
      return;
    }
    const bytes = this.#held === null ? chunk : Buffer.concat([this.#held, chunk]);
    if (this.#isWithheld) {
      this.#held = bytes;
      return this.pause();
    }
    this.#held = null;
    let at = Math.min(this.#left, bytes.length);
    this.#left -= at;
    /** Everything before this position has been passed on, or is not for the client. */
    let from = 0;
    let ready = false;
    let copies = false;
    const isRead = this.showsRows ? READ_WITH_ROWS : READ;
    while (bytes.length - at >= HEAD) {
      const type = bytes[at]!;
      const length = bytes.readInt32BE(at + 1);
      let end = at + 1 + length;
      // A notification goes to the client even during one of the router's own requests.
      const own = type === NOTIFICATION ? null : this.#ownRequest();
      if (length < 4) return this.#close(null);
      if (end > bytes.length) {
        if (own !== null || isRead[type] === true) break;
        this.#left = end - bytes.length;
        at = bytes.length;
        break;
      }
      if (type === ERROR && at > from) {
        // Forward the earlier messages now: after a fatal error, the session sends its own error.
        this.#reply(bytes.subarray(from, at));
        from = at;
      }
      if (this.mayLackQuorum && own === null && (type === COMPLETE || type === READY)) {
        const text = bytes.toString('latin1', at + HEAD, type === READY ? end : end - 1);
        this.#isWithheld = this.user?.withholds?.(String.fromCharCode(type), text) === true;
        if (this.#isWithheld) break;
      }
      if (own !== null && type === DATA) end = endOfData(bytes, end);
      const isForClient =
        own === null
          ? isRead[type] !== true ||
            (this.#read(type, bytes, at + HEAD, end) && this.#tell(type, bytes, at + HEAD, end))
          : this.#readOwn(own, type, bytes.subarray(at, end));
      if (this.closed) return;
      if (!isForClient) {
        if (at > from) this.#reply(bytes.subarray(from, at));
        from = end;
      }
      ready ||= type === READY;
      copies ||= type === COPY_IN && own === null;
      at = end;
    }
    if (at > from) this.#reply(at - from === bytes.length ? bytes : bytes.subarray(from, at));
    if (at < bytes.length) this.#held = bytes.subarray(at);
    if (copies) this.user?.copiesIn?.();
    if (ready && this.isAnswered) this.user?.answered();
    else this.user?.progressed?.();
  }

  #ownRequest(): OwnRequest | null {
    const next = this.#due[0];
    return typeof next === 'object' && 'hear' in next ? next : null;
  }

  #reply(bytes: Buffer): void {
    if (this.user?.reply(bytes) === false) this.#socket.pause();
  }

  /** Reads the payload between `from` and `end`. Returns whether the message is for the client. */
  #read(type: number, bytes: Buffer, from: number, end: number): boolean {
    if (type === READY) {
      this.status = String.fromCharCode(bytes[from]!) as TransactionStatus;
      this.copiesIn = false;
      this.#skipToReady();
    } else if (type === PARSED || type === CLOSED) {
      const next = this.#due[0];
      // #due also has an entry for each Close of a portal and Parse of the unnamed statement.
      this.#due.shift();
      return !(typeof next === 'object' && 'hidden' in next && next.hidden);
    } else if (type === COPY_IN) {
      // A Sync that follows the Execute message directly is ignored.
      while (this.#due[0] === 'sync') this.#due.shift();
      this.copiesIn = true;
    } else if (type === COMPLETE) {
      this.copiesIn = false;
    } else if (type === STATUS) {
      const { name, value } = parseParameterStatus(bytes.subarray(from, end));
      this.parameters.set(name, value);
      this.#reported = this.#hasNonstandardBackslash = null;
    } else if (type === NOTIFICATION) {
      const pid = this.senders?.get(bytes.readInt32BE(from))?.senderPid ?? 0;
      if (pid !== 0) bytes.writeInt32BE(pid, from);
    } else if (type === NOTICE) {
      // The request may have come from elsewhere. Not every session gets this warning, though.
      this.mayLackQuorum ||= bytes.subarray(from, end).includes(ENDED_WAIT);
    } else if (type === ERROR) {
      this.copiesIn = false;
      this.failed = true;
      const error = this.#errorIn(bytes.subarray(from, end));
      if (error.severity !== 'FATAL' && error.severity !== 'PANIC') return true;
      this.#close(error);
      return false;
    }
    return true;
  }

  #errorIn(payload: Buffer): ServerError {
    const error = parseError(payload);
    if (error.code === CANCELED.code) this.canceledAt = performance.now();
    return error;
  }

  /** Shows a message to the session's conversation. Returns whether it is for the client. */
  #tell(type: number, bytes: Buffer, from: number, end: number): boolean {
    if (type === STATUS || type === NOTIFICATION) return true;
    const heard =
      this.user?.conversation?.hear(String.fromCharCode(type), bytes, from, end) ?? true;
    if (typeof heard === 'boolean') return heard;
    // Only errors are replaced, and all messages before an error have been passed on.
    this.#reply(heard);
    return false;
  }

  #readOwn(own: OwnRequest, type: number, message: Buffer): false {
    const payload = message.subarray(HEAD);
    own.hear(String.fromCharCode(type), message);
    if (type === STATUS || type === NOTICE) this.#read(type, payload, 0, payload.length);
    if (type === ERROR) {
      own.error = this.#errorIn(payload);
      if (own.error.severity === 'FATAL') this.#close(own.error);
    }
    if (type !== READY) return false;
    this.#due.shift();
    this.status = String.fromCharCode(payload[0]!) as TransactionStatus;
    if (own.error === null) own.resolve();
    else own.reject(new UpstreamError(this.connection.where, own.error));
    return false;
  }

  /**
   * Removes the entries of #due up to the one for this ReadyForQuery. After an error, the server
   * skips all messages until the next Sync, so their answers never arrive.
   */
  #skipToReady(): void {
    for (let due = this.#due.shift(); due !== undefined; due = this.#due.shift()) {
      if (due === 'query' || due === 'sync') return;
      if (typeof due === 'object' && 'name' in due) this.statements.set(due.name, UNKNOWN);
    }
  }

  #close(error: ServerError | null): void {
    if (this.closed) return;
    this.closed = true;
    if (this.#discarded === null) this.#socket.destroy();
    const { user } = this;
    this.user = null;
    const unanswered = this.#due.filter((due) => due === 'query' || due === 'sync').length;
    user?.lost({ error: this.#cause ?? error, unanswered, partly: this.#left > 0 });
    for (const due of this.#due)
      if (typeof due === 'object' && 'hear' in due) due.reject(connectionLost());
    for (const listener of this.#onClosed) listener();
  }
}

/** The end of the CopyData messages that have arrived completely, from `at` on. */
function endOfData(bytes: Buffer, at: number): number {
  while (bytes.length - at >= HEAD && bytes[at] === DATA) {
    const end = at + 1 + bytes.readInt32BE(at + 1);
    if (end > bytes.length) break;
    at = end;
  }
  return at;
}

const connectionLost = (): PgorbitError =>
  new PgorbitError('host-unreachable', 'the connection to the server was lost');
