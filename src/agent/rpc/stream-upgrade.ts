/**
 * Opens streams by an HTTP upgrade (RFC 9110, 7.8) on the agents' HTTPS port, so that streams use
 * the same port and certificates as calls.
 */
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { STATUS_CODES, type IncomingMessage } from 'node:http';
import { connect, type Socket } from 'node:net';
import type { PeerCertificate, SecureContext } from 'node:tls';
import { checkAgent, type Identity } from '../../common/identity/ca.ts';
import { contextOf, type RpcTarget } from '../../common/rpc/client.ts';
import { VERSIONS } from '../../contract/versions.ts';
import { lookupHost } from '../../system/addresses.ts';

export const STREAM_PATH = '/v1/stream';
export const STREAM_PROTOCOL = `pgorbit-stream/${VERSIONS.stream}`;
const DIAL_MS = 200;

/** A connection after the upgrade, and the first bytes received after it. */
export interface Upgraded {
  socket: Socket;
  head: Buffer;
}

/**
 * Accepts a connection of the agent `caller`. Must not write to the socket before it returns.
 * @returns the reason for a refusal, or null
 */
export type AcceptStream = (caller: string, upgraded: Upgraded) => string | null;

/**
 * Answers an upgrade request.
 * @param caller null when the caller has no valid certificate, or has disconnected
 */
export function answerUpgrade(
  request: IncomingMessage,
  upgraded: Upgraded,
  caller: string | null,
  accept: AcceptStream | undefined,
): void {
  const { socket } = upgraded;
  // Without a listener, a connection error would terminate the process.
  socket.on('error', () => socket.destroy());
  if (caller === null) return void socket.destroy();
  const asked =
    request.method === 'GET' &&
    request.url === STREAM_PATH &&
    request.headers.upgrade === STREAM_PROTOCOL;
  if (!asked || accept === undefined) return refuse(socket, 404, 'no such stream');
  const why = accept(caller, upgraded);
  if (why !== null) return refuse(socket, 403, why);
  if (!socket.destroyed)
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: ${STREAM_PROTOCOL}\r\n\r\n`,
    );
}

function refuse(socket: Socket, status: number, why: string): void {
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\ncontent-length: ${Buffer.byteLength(why)}\r\n\r\n${why}`,
  );
}

/**
 * Connects. The kernel repeats an unanswered attempt only after a second, which a lease can't spare
 * when a network comes back. So further attempts are made meanwhile, and the first to succeed wins.
 */
function dial({ address: host, port }: RpcTarget, signal: AbortSignal): Promise<Socket> {
  signal.throwIfAborted();
  return new Promise((resolve, reject) => {
    const attempts: Socket[] = [];
    const end = (result: Socket | Error): void => {
      clearInterval(timer);
      signal.removeEventListener('abort', abort);
      for (const socket of attempts) if (socket !== result) socket.destroy();
      if (result instanceof Error) reject(result);
      else resolve(result);
    };
    const abort = (): void => end(signal.reason as Error);
    const attempt = (): void => {
      const socket = connect({ host, port, lookup: lookupHost });
      attempts.push(socket.on('connect', () => end(socket)).on('error', end));
    };
    const timer = setInterval(attempt, DIAL_MS);
    signal.addEventListener('abort', abort, { once: true });
    attempt();
  });
}

/**
 * Opens a stream to an agent.
 * @throws Error with the reason for the failure; the signal's reason when it aborts
 */
export async function openStream(
  target: RpcTarget,
  identity: Identity,
  signal: AbortSignal,
): Promise<Upgraded> {
  const connected = await dial(target, signal);
  return new Promise((resolve, reject) => {
    // @types/node does not declare two of these options here, but node:https passes all options on to
    // tls.connect().
    const options: RequestOptions & { secureContext: SecureContext; socket: Socket } = {
      agent: false,
      host: target.address,
      socket: connected,
      port: target.port,
      path: STREAM_PATH,
      headers: { connection: 'Upgrade', upgrade: STREAM_PROTOCOL },
      secureContext: contextOf(identity),
      servername: target.host,
      checkServerIdentity: (_name: string, certificate: PeerCertificate) =>
        checkAgent(target.host, certificate, identity),
      signal,
    };
    const request = httpsRequest(options);
    request.on('upgrade', (_response, socket, head) => resolve({ socket: socket as Socket, head }));
    request.on('response', (response) => {
      response.resume();
      request.destroy();
      reject(new Error(`it answered with status ${response.statusCode}`));
    });
    request.on('error', (error) => {
      connected.destroy();
      reject(signal.aborted ? (signal.reason as Error) : error);
    });
    request.end();
  });
}
