/**
 * The client side of a connection to a PostgreSQL server: TLS, startup, authentication, and reading
 * messages, either one at a time or as a stream. replication-client.ts adds the replication
 * commands.
 */
import { type OnReadOpts, type Socket, connect as connectSocket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { hasCode, PgorbitError } from '../system/errors.ts';
import { parseError, parseParameterStatus, type ServerError } from './backend.ts';
import { Fields, MessageSplitter, malformed } from './buffer.ts';
import { CopyOutSplitter, type OnPiece } from './copy-out.ts';
import {
  cancelRequest,
  clearPassword,
  md5Password,
  saslInitial,
  saslResponse,
  sslRequest,
  startup,
  terminate,
} from './frontend.ts';
import type { DetachedSocket } from './forward.ts';
import type { LateLogins } from './late-logins.ts';
import { tlsTo, type RemoteTls } from './remote-tls.ts';
import { SCRAM_SHA_256, ScramClient, type ScramKeys } from './scram.ts';
import { lookupHost } from '../system/addresses.ts';
import { hostPort } from '../system/host-port.ts';
import { WarySocket } from '../system/paths/socket.ts';

export interface ConnectOptions {
  /** An address, or the folder of a Unix socket. */
  host: string;
  port: number;
  user: string;
  /** If it is missing or empty, the server may accept the connection without a password. */
  password?: string | undefined;
  /** SCRAM keys that were derived from the password. They are used instead of `password`. */
  keys?: ScramKeys | undefined;
  /** Accept a server that asks for the password in another way than SCRAM, or not at all. */
  anyMethod?: boolean | undefined;
  applicationName: string;
  /** The minor version of the protocol; by default the newest. PgBouncer 1.18 needs 0. */
  minor?: number | undefined;
  /** Additional startup parameters, such as `database`. */
  parameters?: Record<string, string>;
  /** With these options, TLS is required. Without them `remoteTls` decides. */
  tls?: ConnectionOptions | undefined;
  /** TLS options for a server on another machine, used when `tls` is missing. */
  remoteTls?: RemoteTls | undefined;
  /** The address from which the connection is made. */
  localAddress?: string;
  /** Bytes to send before all others, for a program between this client and the server. */
  preface?: Buffer;
  /** Like `preface`, but after the TLS handshake, which is then made with that program. */
  innerPreface?: Buffer;
  /** Refuse a server that does not ask for the password, even with a client certificate. */
  needsScram?: boolean;
  timeoutMs: number;
  /** Keeps a login that times out or is aborted. connect() then throws LoginWaits. */
  lateLogins?: LateLogins | undefined;
  /**
   * A read buffer for a connection without TLS. Every read reuses it, and received messages are
   * views of it. If it is omitted, each read allocates a new buffer.
   */
  memory?: Buffer | undefined;
  /** Called for each warning or notice of the server. */
  onNotice?: (notice: ServerError) => void;
}

/** An error that the server reported. `state` is its SQLSTATE. */
export class UpstreamError extends PgorbitError {
  readonly state: string;
  readonly error: ServerError;

  constructor(where: string, error: ServerError) {
    super(
      'operation-failed',
      `${where}: ${error.message}${error.detail === undefined ? '' : ` (${error.detail})`}`,
      { hint: error.hint },
    );
    this.state = error.code;
    this.error = error;
  }
}

/** The server has accepted the connection, but has not completed this login, or an earlier one. */
export class LoginWaits extends PgorbitError {
  constructor({ host, port, timeoutMs }: ConnectOptions) {
    super(
      'host-unreachable',
      `${hostPort(host, port)} did not complete the login within ${timeoutMs / 1000} s`,
    );
  }
}

/**
 * The idle time before TCP keepalive probes begin. A server that disappears without closing the
 * connection is noticed after about twice this time, because libuv sends ten probes at intervals of
 * a second.
 */
const KEEPALIVE_MS = 10_000;
/**
 * How long to wait for more data after a read that did not fill the buffer. A server sends 32 kB at
 * a time, and a wakeup for each piece costs more than reading it. Measured with 2.4 GB from a
 * loaded server on the same two cores: 100,000 reads and 9.3 s without this pause, 8,000 reads and
 * 4.6 s with it.
 */
const GATHER_MS = 1;
/** The maximum length of the data in a TLS record (RFC 8446, 5.1). */
const TLS_RECORD_BYTES = 16 * 1024;

type Message = { type: string; payload: Buffer };

export class ClientConnection {
  /** The startup parameters of all connections of this class. */
  static readonly parameters: Record<string, string> = {};

  readonly where: string;
  readonly parameters = new Map<string, string>();
  readonly #socket: Socket;
  readonly #options: ConnectOptions;
  /** The payload of BackendKeyData, which must be sent in a cancel request. */
  #cancelKey: Buffer | null = null;
  readonly #splitter = new MessageSplitter({ untypedFirst: false });
  #failure: PgorbitError | null = null;
  #waiting: { resolve: (message: Message) => void; reject: (error: unknown) => void } | null = null;
  #streaming: ((message: Message) => void) | null = null;
  #onRead: (more: boolean) => void = () => {};
  /** The maximum length of a read in bytes. A shorter read means that no more data is waiting. */
  readonly #readBytes: number;
  #copying: {
    splitter: CopyOutSplitter;
    resolve: () => void;
    reject: (error: unknown) => void;
  } | null = null;
  #onClosed: (error: PgorbitError) => void = () => {};
  #paused = false;
  #gathering: NodeJS.Timeout | null = null;

  constructor(socket: Socket, options: ConnectOptions) {
    const where = hostPort(options.host, options.port);
    this.#socket = socket;
    this.#options = options;
    this.where = where;
    this.#readBytes = options.memory && !options.tls ? options.memory.length : TLS_RECORD_BYTES;
    socket.setNoDelay(true);
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('error', (error) =>
      this.#fail(
        new PgorbitError('host-unreachable', `${where}: ${error.message}`, { cause: error }),
      ),
    );
    socket.on('close', () =>
      this.#fail(new PgorbitError('host-unreachable', `${where} closed the connection`)),
    );
  }

  /**
   * Connects and authenticates.
   * @throws PgorbitError `host-unreachable`, `permission`, `timed-out`, `unsafe`
   * @throws UpstreamError when the server refuses the connection
   */
  static async connect<T extends ClientConnection>(
    this: (new (socket: Socket, options: ConnectOptions) => T) & typeof ClientConnection,
    given: ConnectOptions,
    signal?: AbortSignal,
  ): Promise<T> {
    const options = { ...given, tls: given.tls ?? tlsTo(given.host, given.remoteTls) };
    let receive: (chunk: Buffer) => void = () => {};
    const onread =
      options.memory && !options.tls ? readInto(options.memory, (chunk) => receive(chunk)) : null;
    const { lateLogins, timeoutMs } = options;
    const target = { ...options, database: options.parameters?.['database'] };
    const logIn = async (socket: Socket): Promise<T> => {
      const client = new this(socket, options);
      receive = (chunk) => client.#receiveView(chunk);
      await client.#authenticate({ ...this.parameters, ...options.parameters });
      return client;
    };
    const open = (): Promise<T> =>
      withSocket(options, onread, signal, logIn, lateLogins?.keep.bind(lateLogins, target));
    const client = await (lateLogins?.inTurn(target, open, timeoutMs, signal) ?? open());
    if (client === null) throw new LoginWaits(options);
    return client;
  }

  /** The ID of the server process. */
  get pid(): number {
    return this.#cancelKey?.readInt32BE() ?? 0;
  }

  /**
   * Asks the server, over a separate connection, to cancel the running query. Resolves when the
   * server has received the request. The protocol does not report whether a query was canceled.
   */
  async cancel(): Promise<void> {
    const key = this.#cancelKey;
    if (key === null) return;
    // The server may have got another certificate since, and `remoteTls` its root.
    const { tls, remoteTls } = this.#options;
    const options = { ...this.#options, tls: tls && { ...tls, ...remoteTls } };
    await withSocket(options, null, undefined, async (socket) => {
      const closed = new Promise((resolve) => socket.once('close', resolve));
      socket.resume().end(cancelRequest(key));
      await closed;
    });
  }

  /**
   * Hands the socket over to the caller. The connection must have been opened without `memory`.
   * Afterwards only cancel() may be called.
   */
  detach(): DetachedSocket {
    this.#socket.pause().removeAllListeners('data');
    return { socket: this.#socket, received: this.#splitter.drain() };
  }

  /**
   * Calls `onMessage` synchronously for every received message, and `onClosed` when the connection
   * ends. `onRead` is called after the last complete message of each read; its argument `more` is
   * true when the read filled the buffer, so that another read follows immediately. A payload is
   * valid, and may be modified, until `onRead` returns.
   */
  stream(
    onMessage: (message: Message) => void,
    onClosed: (error: PgorbitError) => void,
    onRead: (more: boolean) => void = () => {},
  ): void {
    this.#onClosed = onClosed;
    this.#onRead = onRead;
    this.#streaming = onMessage;
    if (this.#failure) return onClosed(this.#failure);
    this.#deliver();
    onRead(false);
  }

  /** Ends stream(). To be called from `onMessage`; later messages are returned by next(). */
  endStream(): void {
    this.#streaming = null;
  }

  /**
   * Stops reading until resume(), so that the server has to wait. Data received before is still
   * delivered.
   */
  pause(): void {
    this.#paused = true;
    this.#socket.pause();
  }
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    if (this.#gathering === null) this.#socket.resume();
  }

  /**
   * Returns false if the kernel has not accepted all of `bytes` yet. In that case Node still refers
   * to the buffer, so the caller must not modify it.
   */
  write(bytes: Buffer): boolean {
    if (this.#socket.destroyed) return true;
    this.#socket.write(bytes);
    return this.#socket.writableLength === 0;
  }

  /** Ends an idle session in the way that no server logs. */
  end(): void {
    this.write(terminate());
    this.destroy();
  }

  /** Closes the connection at once. Data still buffered by Node is not sent. */
  destroy(): void {
    this.#socket.destroy();
  }

  async #authenticate(parameters: Record<string, string>): Promise<void> {
    const options = this.#options;
    this.write(
      startup(
        { user: options.user, application_name: options.applicationName, ...parameters },
        options.minor,
      ),
    );
    let scram: ScramClient | null = null;
    let proven = options.keys === undefined && (options.password ?? '') === '';
    // A server that accepts a client certificate asks for no password.
    proven ||=
      (options.tls?.cert !== undefined && options.needsScram !== true) ||
      options.anyMethod === true;
    const password = (): string => {
      if (options.password === undefined)
        throw new PgorbitError(
          'permission',
          `${this.where} asks ${options.user} for a password, and none is configured`,
        );
      return options.password;
    };
    for (;;) {
      const { type, payload } = await this.next();
      if (type === 'E') throw new UpstreamError(this.where, parseError(payload));
      if (type === 'S') {
        const { name, value } = parseParameterStatus(payload);
        this.parameters.set(name, value);
      }
      if (type === 'K') this.#cancelKey = Buffer.from(payload);
      // Another program may listen on the port of a server that is down. It could ask for the
      // password in clear text, or accept the connection without knowing the password.
      const stranger = (does: string): PgorbitError =>
        new PgorbitError(
          'unsafe',
          `${this.where} ${does}: it may not be the server that is expected`,
          { hint: 'see which program listens there; pg_hba.conf has to ask for scram-sha-256' },
        );
      if (type === 'Z' && !proven) throw stranger('does not ask for the password');
      if (type === 'Z') return;
      if (type !== 'R') continue;
      const fields = new Fields(payload);
      const method = fields.int32();
      if (method === 10) {
        if (!fields.rest().toString().split('\0').includes(SCRAM_SHA_256))
          throw malformed('no SASL mechanism in common');
        scram = new ScramClient(options.keys ?? password());
        this.write(saslInitial(SCRAM_SHA_256, scram.first()));
      } else if (method === 11 && scram)
        this.write(saslResponse(scram.final(fields.rest().toString())));
      else if (method === 12 && scram) {
        scram.verify(fields.rest().toString());
        proven = true;
      } else if (method === 3 && options.anyMethod) this.write(clearPassword(password()));
      else if (method === 5 && options.anyMethod)
        this.write(md5Password(options.user, password(), fields.rest()));
      else if (method !== 0)
        throw stranger(`asks for the password in another way than SCRAM (${method})`);
    }
  }

  /**
   * Calls `onPiece` with the content of CopyData messages. Resolves when a message of another type
   * follows.
   */
  protected copyPieces(onPiece: OnPiece): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure) return reject(this.#failure);
      this.#copying = { splitter: new CopyOutSplitter(onPiece), resolve, reject };
      this.#receive(this.#splitter.drain());
    });
  }

  /** Processes a read whose memory the next read will overwrite: incomplete messages are copied. */
  #receiveView(chunk: Buffer): void {
    if (this.#copying || this.#streaming) this.#receive(chunk, true);
    else this.#receive(Buffer.from(chunk));
    if (this.#copying && chunk.length < this.#readBytes) this.#gather();
  }

  /** Pauses reading for a moment, so that the next read returns more data. */
  #gather(): void {
    this.#socket.pause();
    this.#gathering ??= setTimeout(() => {
      this.#gathering = null;
      if (!this.#paused) this.#socket.resume();
    }, GATHER_MS);
  }

  #receive(chunk: Buffer, view = false): void {
    try {
      if (this.#copying) {
        const rest = this.#copying.splitter.push(chunk);
        if (rest === null) return;
        this.#splitter.push(Buffer.from(rest));
        const { resolve } = this.#copying;
        this.#copying = null;
        return resolve();
      }
      this.#splitter.push(chunk);
      this.#deliver();
      if (view) this.#splitter.own();
      if (this.#streaming) this.#onRead(chunk.length >= this.#readBytes);
    } catch (error) {
      this.#fail(
        error instanceof PgorbitError
          ? error
          : new PgorbitError('internal', String(error), { cause: error }),
      );
      this.#socket.destroy();
    }
  }

  #deliver(): void {
    while (this.#streaming || this.#waiting) {
      const message = this.#splitter.next();
      if (message === null) return;
      if (message.type === 'N') this.#options.onNotice?.(parseError(message.payload));
      else if (this.#streaming) this.#streaming(message);
      else {
        const { resolve } = this.#waiting!;
        this.#waiting = null;
        resolve(message);
      }
    }
  }

  /**
   * Returns the next message.
   * @throws PgorbitError when the connection is lost
   */
  next(): Promise<Message> {
    return new Promise((resolve, reject) => {
      if (this.#failure) return reject(this.#failure);
      this.#waiting = { resolve, reject };
      try {
        this.#deliver();
      } catch (error) {
        reject(error);
      }
    });
  }

  #fail(error: PgorbitError): void {
    if (this.#failure) return;
    this.#failure = error;
    if (this.#gathering !== null) clearTimeout(this.#gathering);
    this.#gathering = null;
    this.#waiting?.reject(error);
    this.#waiting = null;
    this.#copying?.reject(error);
    this.#copying = null;
    if (this.#streaming) this.#onClosed(error);
  }
}

/**
 * Opens a socket, with TLS if the options require it, and passes it to `use`. The socket is
 * destroyed when an error occurs, or when `use` has not finished after `timeoutMs`.
 * @param keep takes the socket over instead, if `use` has begun at the timeout or the abort
 */
async function withSocket<T>(
  options: ConnectOptions,
  onread: OnReadOpts | null,
  signal: AbortSignal | undefined,
  use: (socket: Socket) => Promise<T>,
  keep?: (socket: Socket, used: Promise<T>) => void,
): Promise<T> {
  const { host, port, tls, localAddress, preface, innerPreface } = options;
  const where = hostPort(host, port);
  const reading: object = onread === null ? {} : { onread };
  const socket: Socket = host.startsWith('/')
    ? new WarySocket(reading).connect(`${host}/.s.PGSQL.${port}`)
    : connectSocket({
        host,
        port,
        lookup: lookupHost,
        ...(localAddress && { localAddress }),
        ...reading,
      });
  let giveUp = (): void => void socket.destroy();
  const cut = (): void => giveUp();
  let isLate = false;
  let step = 'the TLS handshake';
  const timer = setTimeout(() => {
    isLate = true;
    cut();
  }, options.timeoutMs);
  signal?.addEventListener('abort', cut, { once: true });
  if (signal?.aborted) cut();
  try {
    await opened(socket, where);
    socket.setKeepAlive(true, KEEPALIVE_MS);
    if (preface !== undefined) socket.write(preface);
    const inner = tls ? await encrypt(socket, tls, where) : socket;
    step = 'the login';
    if (innerPreface !== undefined) inner.write(innerPreface);
    const used = use(inner);
    if (keep === undefined) return await used;
    return await new Promise<T>((resolve, reject) => {
      used.then(resolve, reject);
      giveUp = () => {
        keep(socket, used);
        reject(new LoginWaits(options));
      };
    });
  } catch (error) {
    if (error instanceof LoginWaits) throw error;
    socket.destroy();
    // It is this side that has closed the connection.
    if (isLate && hasCode(error, 'host-unreachable'))
      throw new PgorbitError(
        'host-unreachable',
        `${where} did not complete ${step} within ${options.timeoutMs / 1000} s`,
        { cause: error },
      );
    throw error;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', cut);
  }
}

function readInto(memory: Buffer, receive: (chunk: Buffer) => void): OnReadOpts {
  return {
    buffer: memory,
    callback: (bytes) => {
      receive(memory.subarray(0, bytes));
      return true;
    },
  };
}

function opened(socket: Socket, where: string): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once('connect', resolve);
    socket.once('error', (error) =>
      reject(
        new PgorbitError('host-unreachable', `cannot connect to ${where}: ${error.message}`, {
          cause: error,
        }),
      ),
    );
    socket.once('close', () =>
      reject(
        new PgorbitError(
          'timed-out',
          `cannot connect to ${where}: the attempt timed out or was canceled`,
        ),
      ),
    );
  });
}

async function encrypt(socket: Socket, tls: ConnectionOptions, where: string): Promise<Socket> {
  socket.write(sslRequest());
  const answer = await new Promise<Buffer>((resolve, reject) => {
    socket.once('data', resolve);
    socket.once('close', () =>
      reject(new PgorbitError('host-unreachable', `${where} closed the connection`)),
    );
  });
  // Any bytes after the 'S' are unencrypted, and may come from a man in the middle
  // (CVE-2021-23222).
  if (answer.length !== 1 || answer[0] !== 0x53)
    throw new PgorbitError('unsafe', `${where} does not support TLS`, {
      hint: 'turn on ssl there, or leave TLS out here',
    });
  const secure = connectTls({ ...tls, socket });
  await new Promise<void>((resolve, reject) => {
    secure.once('secureConnect', resolve);
    secure.once('error', (error: NodeJS.ErrnoException) => {
      const code = error.code === 'ECONNRESET' ? 'host-unreachable' : 'unsafe';
      reject(new PgorbitError(code, `${where}: ${error.message}`, { cause: error }));
    });
    // A timeout or an abort closes the underlying socket, for which TLS reports no error.
    secure.once('close', () =>
      reject(new PgorbitError('host-unreachable', `${where} did not complete the TLS handshake`)),
    );
  });
  return secure;
}
