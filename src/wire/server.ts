/**
 * The server side of a connection from a PostgreSQL client: TLS, startup, authentication, and
 * reading messages.
 */
import type { Socket } from 'node:net';
import {
  type SecureContext,
  type SecureContextOptions,
  TLSSocket,
  createSecureContext,
} from 'node:tls';
import { PgorbitError } from '../system/errors.ts';
import {
  authenticationOk,
  authenticationSasl,
  authenticationSaslContinue,
  authenticationSaslFinal,
  backendKeyData,
  errorResponse,
  negotiateProtocolVersion,
  parameterStatuses,
  readyForQuery,
  type ServerError,
} from './backend.ts';
import { MessageSplitter, malformed } from './buffer.ts';
import type { CancelKeys } from './cancel.ts';
import type { DetachedSocket } from './forward.ts';
import { PROTOCOL_MINOR, parseSaslInitial, parseStartup, protocolVersion } from './frontend.ts';
import { SCRAM_SHA_256, ScramServer, type ScramKeys, type Verifiers } from './scram.ts';
import { keepAlive } from './keepalive.ts';
import { readFrom, writerOf } from './direct-io.ts';
import { CLUSTER_NAME } from './remote-tls.ts';

export interface ServerAuth {
  /** The password verifiers by user; null accepts all users without a password. */
  users: Verifiers | null;
  /** Enables TLS. If it is missing, an SSLRequest is answered with 'N'. */
  tls?: SecureContextOptions | undefined;
  /** Takes the place of `tls` for a client that asks for the server name CLUSTER_NAME. */
  clusterTls?: SecureContextOptions | undefined;
  /** Refuses connections without TLS. */
  requireTls?: boolean;
  /**
   * Decides whether the client may try to log in.
   * @throws ClientError if not
   */
  admit?: (parameters: ReadonlyMap<string, string>, isEncrypted: boolean) => Promise<void>;
  /** The time limit for startup and authentication, like authentication_timeout; default 30 s. */
  timeoutMs?: number;
  /**
   * The maximum number of connections in this process that have not logged in. If there are more,
   * the oldest is closed, so that nobody can keep others out by holding connections open.
   */
  strangers?: number;
  /** Carries out cancel requests. If it is missing, they are ignored. */
  cancelKeys?: Pick<CancelKeys, 'cancel'>;
  /** Answers an HTTP request, given its first line. If it is missing, such a client is refused. */
  http?: ((line: string) => Promise<string>) | undefined;
  /** Takes the connection over after a tunnel request, and resolves when it has ended. */
  tunnel?: ((request: Buffer, client: DetachedSocket) => Promise<void>) | undefined;
}

/** The first byte of a TLS handshake. A startup packet is too short to begin with it. */
const TLS_HANDSHAKE = 0x16;
/** The same holds for the first letter of an HTTP request. */
const HTTP_METHOD = /[A-Z]/;
/** The name of the protocol in TLS. A client that begins with TLS has to ask for it. */
const ALPN = 'postgresql';

const ASKS_FOR_SCRAM = authenticationSasl([SCRAM_SHA_256]);
const AUTHENTICATED = authenticationOk();
const READY = readyForQuery();

const LOGIN_MS = 30_000;
/** The maximum number of unprocessed bytes from a client that has not logged in. */
const STRANGER_BYTES = 64 * 1024;
/** The default of ServerAuth.strangers. Thousands of clients may connect at the same moment. */
const STRANGERS = 4096;

/** The connections that have not logged in, the oldest first, each with its time limit. */
const strangers = new Map<ServerConnection, NodeJS.Timeout>();

const contexts = new WeakMap<SecureContextOptions, SecureContext>();

/** Connections share a context, because reading a key and a certificate takes time and memory. */
function contextOf(options: SecureContextOptions): SecureContext {
  const context = contexts.get(options) ?? createSecureContext(options);
  contexts.set(options, context);
  return context;
}

type Message = { type: string; payload: Buffer };

/** An error that is reported to the client. After severity FATAL the connection ends. */
export class ClientError extends Error {
  readonly state: string;
  readonly #more: Pick<ServerError, 'detail' | 'hint'>;

  /** @param more facts (`detail`) and advice (`hint`), in whole sentences */
  constructor(state: string, text: string, more: Pick<ServerError, 'detail' | 'hint'> = {}) {
    super(text);
    this.state = state;
    this.#more = more;
  }

  report(severity: 'ERROR' | 'FATAL'): ServerError {
    return { severity, code: this.state, message: this.message, ...this.#more };
  }

  response(severity: 'ERROR' | 'FATAL'): Buffer {
    return errorResponse(this.report(severity));
  }
}

export class ServerConnection {
  #socket: Socket;
  #write = (bytes: Buffer): boolean => this.#socket.write(bytes);
  readonly #splitter = new MessageSplitter({ untypedFirst: true });
  #waiting: ((message: Message | null) => void) | null = null;
  #closed = false;
  #broken: unknown = null;
  #encrypted = false;
  #loggedIn = false;
  /** The minor version of protocol 3 that is used with this client. */
  minor = 0;
  /** The keys of a client that has logged in with a password. */
  keys: ScramKeys | null = null;
  #onArrival: () => void = () => {};
  /** The end of the authentication, which goes out with the next message. */
  #unsent: Buffer[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    keepAlive(socket);
    this.#listen(socket);
  }

  get closed(): boolean {
    return this.#closed;
  }

  /**
   * Startup and authentication. Resolves to the client's startup parameters, or to null when the
   * client disconnected or only sent a cancel request. A client that exceeds the time limit is
   * disconnected, even if it was already refused and keeps its end of the connection open.
   * @throws ClientError for an error that has to be reported to the client
   */
  async handshake(auth: ServerAuth): Promise<Map<string, string> | null> {
    strangers.set(this, setTimeout(() => this.destroy(), auth.timeoutMs ?? LOGIN_MS).unref());
    if (strangers.size > (auth.strangers ?? STRANGERS)) strangers.keys().next().value?.destroy();
    const parameters = await this.#startup(auth);
    this.#loggedIn = parameters !== null;
    if (this.#loggedIn) this.#leaveStrangers();
    return parameters;
  }

  /** Restarts the time limit of the handshake, because it is not the client that delays it. */
  restartTimeout(): void {
    strangers.get(this)?.refresh();
  }

  #leaveStrangers(): void {
    clearTimeout(strangers.get(this));
    strangers.delete(this);
  }

  async #startup(auth: ServerAuth): Promise<Map<string, string> | null> {
    const first = auth.tls === undefined && auth.http === undefined ? 0 : await this.#firstByte();
    if (auth.http !== undefined && HTTP_METHOD.test(String.fromCharCode(first ?? 0))) {
      const [line = ''] = (await this.#httpHead()).split(/\r?\n/, 1);
      await this.write(Buffer.from(await auth.http(line)));
      return null;
    }
    if (auth.tls !== undefined && first === TLS_HANDSHAKE) {
      this.#socket.pause().unshift(this.#splitter.drain());
      if ((await this.#encrypt(auth)).alpnProtocol !== ALPN)
        throw new ClientError('08P01', `a direct TLS connection needs the ALPN protocol "${ALPN}"`);
    }
    for (;;) {
      // PostgreSQL closes the connection silently if this packet has an invalid length.
      const packet = await this.next().catch(() => null);
      if (packet === null) return null;
      const parsed = parseStartup(packet.payload);
      if (parsed.kind === 'cancel') {
        // The client interprets the end of this connection as the completion of the cancel request.
        await auth.cancelKeys?.cancel(parsed.key);
        return null;
      }
      if (parsed.kind === 'tunnel') {
        this.#leaveStrangers();
        await auth.tunnel?.(parsed.request, this.detach());
        this.close();
        return null;
      }
      if (parsed.kind === 'ssl' && auth.tls && !this.#encrypted) {
        // Bytes before the TLS handshake were sent unencrypted, possibly by an attacker in the
        // middle (CVE-2021-23214).
        if (this.#splitter.drain().length > 0) throw malformed('data before TLS was agreed on');
        this.#socket.write('S');
        await this.#encrypt(auth);
      } else if (parsed.kind === 'ssl' || parsed.kind === 'gssenc') {
        this.#splitter.expectUntyped();
        await this.write(Buffer.from('N'));
      } else {
        if (auth.requireTls && !this.#encrypted)
          throw new ClientError('28000', 'connections without TLS are refused');
        await auth.admit?.(parsed.parameters, this.#encrypted);
        const unknown = [...parsed.parameters.keys()].filter((name) => name.startsWith('_pq_.'));
        this.minor = Math.min(parsed.minor, PROTOCOL_MINOR);
        if (parsed.minor > PROTOCOL_MINOR || unknown.length > 0)
          await this.write(negotiateProtocolVersion(protocolVersion(this.minor), unknown));
        await this.#authenticate(parsed.parameters.get('user') ?? '', auth);
        return parsed.parameters;
      }
    }
  }

  /**
   * Sends the messages that follow authentication: parameters, cancel key and ReadyForQuery.
   * `cancelKey` comes from CancelKeys; without it the client can't cancel queries.
   * @param parameters may be the result of parameterStatuses()
   */
  welcome(parameters: Record<string, string> | Buffer, cancelKey?: Buffer): Promise<void> {
    this.#unsent.push(
      Buffer.isBuffer(parameters) ? parameters : parameterStatuses(Object.entries(parameters)),
    );
    if (cancelKey !== undefined) this.#unsent.push(backendKeyData(cancelKey));
    return this.write(READY);
  }

  /**
   * Uses direct-io.ts from now on. TLS can't begin afterwards, and whoever calls detach() has to
   * read with readFrom().
   */
  bypassStream(): void {
    if (this.#encrypted || this.#socket.destroyed) return;
    this.#write = writerOf(this.#socket);
    readFrom(this.#socket.removeAllListeners('data'), (chunk) => this.#receive(chunk));
  }

  /** Returns the next message, or null when the client has disconnected. */
  async next(): Promise<Message | null> {
    const ready = this.poll();
    if (ready || this.#closed) return ready;
    return await new Promise((resolve) => {
      this.#waiting = resolve;
    });
  }

  /** Returns the next message if it has been received already, otherwise null. */
  poll(): Message | null {
    if (this.#broken) throw this.#broken;
    return this.#splitter.next();
  }

  /**
   * `listener` is called when a message may have been received, or when the client has
   * disconnected.
   */
  onArrival(listener: () => void): void {
    this.#onArrival = listener;
  }

  /**
   * Resolves when more data can be written, so that data for a slow client does not accumulate in
   * memory.
   */
  async write(bytes: Buffer): Promise<void> {
    const all =
      this.#unsent.length === 0 ? bytes : Buffer.concat([...this.#unsent.splice(0), bytes]);
    if (this.#closed || this.#write(all)) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        this.#socket.off('drain', done);
        this.#socket.off('close', done);
        resolve();
      };
      this.#socket.on('drain', done);
      this.#socket.on('close', done);
    });
  }

  /** Hands the socket over to the caller. This object must not be used afterwards. */
  detach(): DetachedSocket {
    this.#socket.pause().removeAllListeners('data');
    return { socket: this.#socket, received: this.#splitter.drain() };
  }

  end(): void {
    this.#socket.end();
  }
  /** Like end(), but does not wait for the client to close its side. */
  close(): void {
    this.#socket.destroySoon();
  }
  destroy(): void {
    this.#leaveStrangers();
    this.#socket.destroy();
  }

  async #authenticate(user: string, auth: ServerAuth): Promise<void> {
    if (auth.users !== null) {
      await this.write(ASKS_FOR_SCRAM);
      const first = await this.#password();
      const { mechanism, response } = parseSaslInitial(first);
      if (mechanism !== SCRAM_SHA_256)
        throw new ClientError('28000', `authentication mechanism ${mechanism} is not supported`);
      const scram = new ScramServer(await auth.users.get(user));
      await this.write(authenticationSaslContinue(scram.challenge(response)));
      const final = scram.finish((await this.#password()).toString());
      if (final === null)
        throw new ClientError('28P01', `password authentication failed for user "${user}"`);
      this.keys = scram.keys;
      this.#unsent.push(authenticationSaslFinal(final));
    }
    this.#unsent.push(AUTHENTICATED);
  }

  async #password(): Promise<Buffer> {
    const message = await this.next();
    if (message?.type !== 'p') throw malformed('expected a password message');
    return message.payload;
  }

  /** Waits for the first byte, and leaves it unread. */
  async #firstByte(): Promise<number | undefined> {
    if (this.#splitter.buffered === 0 && !this.#closed)
      await new Promise<void>((resolve) => this.onArrival(resolve));
    const bytes = this.#splitter.drain();
    if (bytes.length > 0) this.#splitter.push(bytes);
    return bytes[0];
  }

  /** Reads up to the empty line: closing a socket with unread data would discard the answer. */
  async #httpHead(): Promise<string> {
    let head = this.#splitter.drain().toString('latin1');
    while (!/\n\r?\n/.test(head) && !this.#closed && head.length < STRANGER_BYTES) {
      await new Promise<void>((resolve) => this.onArrival(resolve));
      head += this.#splitter.drain().toString('latin1');
    }
    return head;
  }

  async #encrypt({ tls, clusterTls }: ServerAuth): Promise<TLSSocket> {
    const secure = new TLSSocket(this.#socket.removeAllListeners('data'), {
      isServer: true,
      secureContext: contextOf(tls!),
      ...(clusterTls && {
        SNICallback: (name, use) =>
          use(null, name === CLUSTER_NAME ? contextOf(clusterTls) : undefined),
      }),
      ALPNProtocols: [ALPN],
    });
    this.#socket = secure;
    this.#encrypted = true;
    this.#splitter.expectUntyped();
    this.#listen(secure);
    await new Promise<void>((resolve, reject) => {
      secure.once('secure', resolve);
      secure.once('error', reject);
      secure.once('close', () => reject(malformed('TLS was not completed')));
    });
    return secure;
  }

  #receive(chunk: Buffer): void {
    this.#splitter.push(chunk);
    if (!this.#loggedIn && this.#splitter.buffered > STRANGER_BYTES) this.destroy();
    this.#arrived();
  }

  #listen(socket: Socket): void {
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('error', () => socket.destroy()); // The handler of 'close' does the rest.
    socket.on('close', () => {
      if (socket !== this.#socket) return;
      this.#closed = true;
      this.#leaveStrangers();
      this.#arrived();
    });
    socket.on('end', () => socket.allowHalfOpen || socket.end());
  }

  #arrived(): void {
    this.#onArrival();
    if (this.#waiting === null) return;
    const waiting = this.#waiting;
    try {
      const message = this.#splitter.next();
      if (message === null && !this.#closed) return;
      this.#waiting = null;
      waiting(message);
    } catch (error) {
      this.#broken = error instanceof PgorbitError ? error : malformed(String(error));
      this.#waiting = null;
      this.#closed = true;
      this.#socket.destroy();
      waiting(null);
    }
  }
}
