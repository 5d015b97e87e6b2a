/**
 * The client for calls to an agent: HTTPS with the caller's certificate, over reused connections.
 */
import { hash } from 'node:crypto';
import { text as readAll } from 'node:stream/consumers';
import { Agent, type AgentOptions, request as httpsRequest, type RequestOptions } from 'node:https';
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import { errnoOf, messageOf, PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { afterRunningFor } from '../../system/clock.ts';
import { LastResult } from '../../system/same.ts';
import { checkAgent, type Identity } from '../identity/ca.ts';
import { ACTOR_HEADER, BODY_LIMIT, CALLER_HEADER, tooLarge } from './http.ts';
import type { CallName, Calls } from '../api/calls.ts';
import { RELEASE } from '../../contract/release.ts';
import { decodeAnswer } from '../../contract/answers.ts';
import { lookupHost } from '../../system/addresses.ts';
import { hostPort } from '../../system/host-port.ts';

export interface RpcTarget {
  address: string;
  port: number;
  /** The host name that the agent's certificate must contain. */
  host: string;
}

export interface CallOptions {
  /** The time limit for the complete answer; default 10 s. */
  timeoutMs?: number;
  /**
   * The time limit for a new connection, TLS handshake included; default: `timeoutMs`. A stopped or
   * hanging agent process is only noticed in the handshake, because the kernel still accepts
   * connections for it.
   */
  connectMs?: number;
  signal?: AbortSignal;
  /** The original caller, when a control host forwards the call. */
  onBehalfOf?: string;
  /** Who is recorded as having begun an operation. */
  by?: string | undefined;
}

/** Whether the certificate belongs to a machine that has left the cluster. */
export type IsRevoked = (shown: { fingerprint: string; name: string }) => boolean;

export interface ClientOptions {
  isRevoked?: IsRevoked;
  /** Connects to the agent of `host` through another one; null while the direct link works. */
  dialRelayed?: (host: string, signal: AbortSignal) => Promise<Socket> | null;
}

/** Like fingerprintOf(), for the certificate of a connection. */
export const fingerprintOn = ({ raw }: PeerCertificate): string => hash('sha256', raw, 'base64url');

const DEFAULT_TIMEOUT_MS = 10_000;
/**
 * Idle connections are closed before the server closes them (server.ts), so that a request is
 * rarely sent on a connection that is being closed.
 */
const IDLE_MS = 30_000;

/**
 * POST calls that can safely be repeated. They are sent again when a reused connection turns out to
 * be closed, like all GET calls.
 */
const REPEATABLE: ReadonlySet<string> = new Set<CallName>([
  'POST /v1/port',
  'POST /v1/volume/usage',
  'POST /v1/stored-volume/usage',
  'POST /v1/images/look',
]);

const STALE: ReadonlySet<string> = new Set(['ECONNRESET', 'EPIPE']);

type Sending = CallOptions & { signal: AbortSignal };

const lastContext = new LastResult<SecureContext>();

/** All connections share the TLS context, because creating it takes longer than a handshake. */
export const contextOf = ({ ca, cert, key }: Identity): SecureContext =>
  lastContext.of([ca, cert, key], () =>
    createSecureContext({ ca, cert, key, minVersion: 'TLSv1.3' }),
  );

/** A client of one agent. `close()` closes its connections and aborts running calls. */
export class RpcClient {
  readonly target: RpcTarget;
  #identity: Identity;
  #agent: Agent;
  /**
   * The connection pools of earlier identities. Their connections are closed when they become idle.
   */
  readonly #former: Agent[] = [];
  /** For each running call, a function that aborts it. */
  readonly #calls = new Set<(reason: Error) => void>();

  readonly #options: ClientOptions;

  constructor(target: RpcTarget, identity: Identity, options: ClientOptions = {}) {
    this.#options = options;
    this.target = target;
    this.#identity = identity;
    this.#agent = this.#newAgent();
  }

  /**
   * Uses `identity` from the next call on. Running calls keep the previous identity, and its
   * connections are closed when they become idle.
   */
  setIdentity(identity: Identity): void {
    this.#former.push(this.#agent);
    this.#identity = identity;
    this.#agent = this.#newAgent();
  }

  #newAgent(): Agent {
    return new Agent({ keepAlive: true, timeout: IDLE_MS, ...this.#peerChecks() });
  }

  #peerChecks(): Pick<AgentOptions, 'servername' | 'checkServerIdentity'> {
    const { target } = this;
    return {
      servername: target.host,
      checkServerIdentity: (_name: string, certificate: PeerCertificate) =>
        this.#options.isRevoked?.({ fingerprint: fingerprintOn(certificate), name: target.host })
          ? new Error('its certificate is that of a machine that was replaced')
          : checkAgent(target.host, certificate, this.#identity),
    };
  }

  /**
   * @throws PgorbitError `agent-unreachable` (no connection, or another agent answers at this
   * address), `timed-out`, or the error that the agent answered with
   * @throws the signal's reason when the signal aborts
   */
  async call<K extends CallName>(
    name: K,
    request: Calls[K]['request'],
    options: CallOptions = {},
  ): Promise<Calls[K]['answer']> {
    const timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    const ending = new AbortController();
    const end = (reason: Error): void => ending.abort(reason);
    const forward = (): void => ending.abort(options.signal?.reason);
    const cancelTimer = afterRunningFor(timeoutMs, () => end(this.#timedOut(name, timeoutMs)));
    options.signal?.addEventListener('abort', forward, { once: true });
    if (options.signal?.aborted) forward();
    this.#calls.add(end);
    try {
      const answer = await this.#send(name, request, { ...options, signal: ending.signal });
      return decodeAnswer(name, answer, this.target.host) as Calls[K]['answer'];
    } catch (error) {
      if (ending.signal.aborted) throw ending.signal.reason;
      throw error instanceof PgorbitError ? error : this.#unreachable(error);
    } finally {
      cancelTimer();
      options.signal?.removeEventListener('abort', forward);
      this.#calls.delete(end);
    }
  }

  close(): void {
    for (const end of this.#calls)
      end(this.#unreachable(new Error('the connection was closed at this end')));
    for (const agent of [...this.#former, this.#agent]) agent.destroy();
  }

  async #send(name: CallName, request: object, options: Sending): Promise<unknown> {
    try {
      return await this.#once(name, request, options);
    } catch (error) {
      const stale =
        error instanceof StaleConnection && (name.startsWith('GET ') || REPEATABLE.has(name));
      if (!stale || options.signal.aborted)
        throw error instanceof StaleConnection ? error.cause : error;
    }
    return this.#once(name, request, options);
  }

  async #once(
    name: CallName,
    request: object,
    { signal, connectMs, onBehalfOf, by }: Sending,
  ): Promise<unknown> {
    const [method, path] = name.split(' ') as ['GET' | 'POST', string];
    const body = method === 'POST' ? JSON.stringify(request) : undefined;
    // Refuse an oversized request here. The agent would close the connection while receiving it, so
    // the agent's error message might be lost.
    if (body !== undefined && Buffer.byteLength(body) > BODY_LIMIT) throw tooLarge();
    const relayed = this.#options.dialRelayed?.(this.target.host, signal);
    const connection: RequestOptions & { socket?: Socket } = relayed
      ? { agent: false, socket: await relayed, ...this.#peerChecks() }
      : { agent: this.#agent };
    const query =
      method === 'GET'
        ? `?${new URLSearchParams(request as Record<string, string>).toString()}`
        : '';
    return new Promise((resolve, reject) => {
      const outgoing = httpsRequest({
        ...connection,
        secureContext: contextOf(this.#identity),
        host: this.target.address,
        lookup: lookupHost,
        port: this.target.port,
        method,
        path: path + query,
        headers: {
          ...(body === undefined
            ? {}
            : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) }),
          ...(onBehalfOf === undefined ? {} : { [CALLER_HEADER]: encodeURIComponent(onBehalfOf) }),
          ...(by !== undefined && { [ACTOR_HEADER]: encodeURIComponent(by) }),
        },
        signal,
      } as RequestOptions);
      outgoing.on('error', (error) => {
        reject(
          outgoing.reusedSocket && STALE.has(errnoOf(error) ?? '')
            ? new StaleConnection(error)
            : error,
        );
      });
      if (connectMs !== undefined)
        outgoing.on('socket', (socket) => giveUpUnlessConnected(outgoing, socket, connectMs));
      outgoing.on('response', (response) => {
        // Agents of every release answer an unknown call with this status.
        readAnswer(response).then(resolve, (error: unknown) =>
          reject(response.statusCode === 404 ? this.#tooOld(name, error) : error),
        );
      });
      outgoing.end(body);
    });
  }

  #unreachable(cause: unknown): PgorbitError {
    const { host, address, port } = this.target;
    const why = messageOf(cause);
    return new PgorbitError(
      'agent-unreachable',
      `The agent of host ${host} does not answer at ${hostPort(address, port)}: ${why}.`,
      {
        hint: hintFor(cause, host),
        cause,
      },
    );
  }

  #tooOld(name: CallName, cause: unknown): unknown {
    if (!(cause instanceof PgorbitError)) return cause;
    return new PgorbitError(
      'older-release',
      `the agent of host ${this.target.host} runs an older release, which lacks the call "${name}"`,
      { hint: `install pgorbit ${RELEASE} on that host, and run \`pgorbit up\` there`, cause },
    );
  }

  #timedOut(name: CallName, timeoutMs: number): PgorbitError {
    const { host, address, port } = this.target;
    return new PgorbitError(
      'timed-out',
      `The agent of host ${host} at ${hostPort(address, port)} did not answer "${name}" within ${timeoutMs} ms.`,
      {
        hint: 'The request may still be carried out. Look at `pgorbit status` and at the log of that agent.',
      },
    );
  }
}

/**
 * Aborts a request whose connection is not established in time. No part of the request has been
 * sent by then.
 */
function giveUpUnlessConnected(outgoing: ClientRequest, socket: Socket, connectMs: number): void {
  if (outgoing.reusedSocket) return;
  const done = afterRunningFor(connectMs, () =>
    outgoing.destroy(new Error(`no connection within ${connectMs / 1000} s`)),
  );
  socket.once('secureConnect', done).once('close', done);
}

/** The agent had closed a reused connection before it answered. */
class StaleConnection extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
  }
}

/**
 * Reads the answer of an agent.
 * @throws PgorbitError the error that the agent answered with
 * @throws Error for an answer that can't be understood
 */
export async function readAnswer(response: IncomingMessage): Promise<unknown> {
  const text = await readAll(response);
  let answer: unknown;
  try {
    answer = JSON.parse(text);
  } catch (error) {
    throw new Error(`status ${response.statusCode}, and no JSON`, { cause: error });
  }
  if (response.statusCode === 200) return answer;
  const report = answer as Partial<ErrorReport> | null;
  if (typeof report?.code !== 'string' || typeof report.message !== 'string')
    throw new Error(`status ${response.statusCode}`);
  throw PgorbitError.fromReport(report as ErrorReport);
}

function hintFor(cause: unknown, host: string): string {
  const code = errnoOf(cause) ?? '';
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return 'Another agent answers there. Look at the address and port of the host in the manifest.';
  }
  if (code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID')
    return `Set the clocks of both machines. If they are right, run \`pgorbit rotate certificates --offline\` on ${host}.`;
  if (/CERT|SELF_SIGNED|ISSUER|SIGNATURE|ERR_SSL/.test(code)) {
    return 'The program that answers there does not belong to this cluster. Look at the address and port, and at PGORBIT_HOME.';
  }
  return `Start the agent of ${host} with \`pgorbit up\`, or read its agent.log if it should be running.`;
}
