/**
 * The ports of the monitoring thread. Anybody may connect to them, so each connection gets one
 * answer and little time, and none can keep others out. Each port takes HTTP and HTTPS.
 */
import { once } from 'node:events';
import { createServer as createHttpServer, type RequestListener } from 'node:http';
import { createServer, type Server, type Socket } from 'node:net';
import { createSecureContext, TLSSocket, type SecureContext } from 'node:tls';
import { errnoOf } from '../system/errors.ts';

/** The connections of all ports. Beyond this number, the oldest one is closed. */
const CONNECTIONS = 256;
const CONNECTION_MS = 10_000;
const HEADER_BYTES = 8192;
const TLS_HANDSHAKE = 0x16;

export interface WantedPort {
  address: string;
  port: number;
  /** Whether it is no fault if something else has the port. */
  isOptional?: boolean;
}

export class Ports {
  readonly #servers = new Map<string, Server>();
  readonly #sockets = new Set<Socket>();
  readonly #answerer: (port: number) => RequestListener;
  #tls: { cert: string; key: string; context?: SecureContext } | null = null;

  constructor(answerer: (port: number) => RequestListener) {
    this.#answerer = answerer;
  }

  useTls(tls: { cert: string; key: string }): void {
    if (tls.cert !== this.#tls?.cert) this.#tls = { ...tls };
  }

  /**
   * Opens these ports and closes all others. Calls must not overlap.
   * @returns for each port that could not be opened, the code of the error
   */
  async open(wanted: readonly WantedPort[]): Promise<Record<string, string>> {
    const byKey = new Map(wanted.map((one) => [`${one.address} ${one.port}`, one]));
    for (const [key, server] of this.#servers) {
      if (byKey.has(key)) continue;
      server.close();
      this.#servers.delete(key);
    }
    const errors: Record<string, string> = {};
    for (const [key, { address, port, isOptional }] of byKey) {
      if (this.#servers.has(key)) continue;
      const server = this.#serverOf(port);
      try {
        await once(server.listen({ host: address, port }), 'listening');
        // An error in accept(), such as EMFILE, concerns one client only.
        this.#servers.set(
          key,
          server.on('error', () => undefined),
        );
      } catch (error) {
        if (!isOptional) errors[port] = errnoOf(error) ?? String(error);
      }
    }
    return errors;
  }

  #serverOf(port: number): Server {
    const http = createHttpServer(
      // HAProxy's checks name no host.
      { maxHeaderSize: HEADER_BYTES, requireHostHeader: false },
      this.#answerer(port),
    );
    http.maxRequestsPerSocket = 1;
    return createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      this.#admit(socket);
      socket.once('readable', () => {
        const first = socket.read() as Buffer | null;
        if (first === null) return void socket.destroy();
        socket.unshift(first);
        http.emit('connection', first[0] === TLS_HANDSHAKE ? this.#encrypt(socket) : socket);
      });
    });
  }

  #admit(socket: Socket): void {
    const timer = setTimeout(() => socket.destroy(), CONNECTION_MS);
    this.#sockets.add(socket);
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      clearTimeout(timer);
      this.#sockets.delete(socket);
    });
    if (this.#sockets.size <= CONNECTIONS) return;
    const [oldest] = this.#sockets;
    this.#sockets.delete(oldest!);
    oldest!.destroy();
  }

  #encrypt(socket: Socket): TLSSocket {
    const tls = this.#tls!;
    tls.context ??= createSecureContext({ cert: tls.cert, key: tls.key });
    const secure = new TLSSocket(socket, { isServer: true, secureContext: tls.context });
    return secure.on('error', () => socket.destroy());
  }
}
