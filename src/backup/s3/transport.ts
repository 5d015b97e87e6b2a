/**
 * Sends one signed request to an S3 server. A request fails when the server is silent for too long,
 * and ends when its signal aborts. Node's HTTP client is used instead of fetch, which copies each
 * body and can't be given a certificate authority.
 */
import { once } from 'node:events';
import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http';
import { sendQueueOf } from '../../system/send-queue.ts';
import { errorCodeIn } from './answers.ts';
import { trusting } from './authorities.ts';
import { Refusal, Stalled } from './explain.ts';
import { type KeySupply, supplyOf } from './keys.ts';
import type { S3Address, S3Settings } from './settings.ts';
import type { Keys } from './source.ts';

export type Query = Record<string, string>;

export interface Request {
  method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** Empty for the bucket itself. */
  key: string;
  query?: Query;
  headers?: Record<string, string>;
  body?: Uint8Array;
}

export interface Patience {
  signal: AbortSignal | undefined;
  /** The time limit for sending a piece, for the answer, and for its next byte, in milliseconds. */
  silence: number;
  /** Replaces `silence` once the connection has carried an answer, or the head of this one. */
  silenceIfUsed?: number | undefined;
  /** Called when a piece of the request's body has been sent. */
  onSent?: () => void;
}

/** An answer with a status of success. Its body must be read, or the answer dropped. */
export interface Answer {
  status: number;
  headers: IncomingMessage['headers'];
  body: AsyncIterable<Buffer>;
  drop(): void;
}

/** A body is sent in pieces of this size, each of which counts as progress. */
const PIECE = 256 * 1024;
/** How often the send queue is read within the time limit. */
const QUEUE_READS = 20;
/** An idle connection is closed before a server would do so, which could hit the next request. */
const IDLE_MS = 4_000;
/** These errors may mean that temporary keys have expired early, or were replaced. */
const STALE_KEYS = new Set([
  'ExpiredToken',
  'InvalidToken',
  'TokenRefreshRequired',
  'InvalidAccessKeyId',
]);

/** Imported when it is needed, so that programs that send no request are built without it. */
let signer: Promise<{ default: typeof import('aws4') }> | undefined;

export class Transport {
  readonly #address: S3Address;
  readonly #keys: KeySupply;
  #clock: { server: number; own: number } | null = null;

  constructor(settings: S3Settings) {
    this.#address = settings;
    this.#keys = supplyOf(settings);
  }

  /** See S3Client.now. */
  get now(): number | null {
    return this.#clock === null ? null : this.#clock.server + performance.now() - this.#clock.own;
  }

  /** Throws Refusal for any status but success, Stalled, network errors, and the signal's reason. */
  async send(request: Request, patience: Patience): Promise<Answer> {
    const waiting = patience.signal ?? AbortSignal.timeout(patience.silence);
    const keys = await this.#keys.current(waiting);
    try {
      return await this.#send(request, keys, patience);
    } catch (error) {
      if (!(error instanceof Refusal) || !STALE_KEYS.has(error.serviceCode ?? '')) throw error;
      this.#keys.refused(keys);
      const fresh = await this.#keys.current(waiting);
      if (fresh.accessKeyId === keys.accessKeyId && fresh.sessionToken === keys.sessionToken)
        throw error;
      return this.#send(request, fresh, patience);
    }
  }

  async #send(
    request: Request,
    keys: Keys,
    { signal, silence, silenceIfUsed = silence, onSent }: Patience,
  ): Promise<Answer> {
    const { default: aws4 } = await (signer ??= import('aws4'));
    signal?.throwIfAborted();
    const { origin, path } = targetOf(this.#address, request);
    const { method, body } = request;
    const { headers } = aws4.sign(
      {
        service: 's3',
        region: this.#address.region,
        method,
        host: origin.host,
        path,
        headers: { ...request.headers, 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' },
      },
      keys,
    );
    const sending = open(origin, this.#address.authorities ?? [], {
      method,
      path,
      headers: {
        ...headers,
        'accept-encoding': 'identity',
        ...(body === undefined ? {} : { 'content-length': body.length }),
      },
    });
    // Node reports a destroyed connection as ECONNRESET, so the true reason is kept here.
    let failure: { reason: unknown } | null = null;
    const cut = (reason: unknown): void => {
      failure ??= { reason };
      sending.destroy();
    };
    const abort = (): void => cut(signal?.reason);
    let timer: NodeJS.Timeout | undefined;
    const within = async <T>(work: Promise<T>, wasUsed: boolean): Promise<T> => {
      const ms = wasUsed ? silenceIfUsed : silence;
      timer = setTimeout(() => cut(new Stalled(ms, ms < silence)), ms);
      try {
        const result = await work;
        if (failure === null) return result;
      } catch (error) {
        cut(error);
      } finally {
        clearTimeout(timer);
        timer = undefined;
      }
      throw failure!.reason;
    };
    signal?.addEventListener('abort', abort, { once: true });
    sending.once('close', () => signal?.removeEventListener('abort', abort));
    // An error after the head of the answer is also reported by the answer's body.
    sending.on('error', () => {});
    const progressed = (): void => {
      timer?.refresh();
      onSent?.();
    };
    sendInPieces(sending, body ?? new Uint8Array(), progressed);
    const unwatch = body?.length
      ? watchQueue(sending, silence / QUEUE_READS, progressed)
      : undefined;
    const head = within(once(sending, 'response'), sending.reusedSocket);
    const [response] = (await head.finally(unwatch)) as [IncomingMessage];
    const server = Date.parse(response.headers.date ?? '');
    if (Number.isFinite(server)) this.#clock = { server, own: performance.now() };
    const drop = (): void => {
      if (!response.readableEnded || !sending.writableFinished) sending.destroy();
    };
    async function* pieces(): AsyncIterable<Buffer> {
      const reading: AsyncIterator<Buffer> = response[Symbol.asyncIterator]();
      try {
        for (;;) {
          const next = await within(reading.next(), true);
          if (next.done === true) return;
          yield next.value;
        }
      } finally {
        drop();
      }
    }
    const answer = {
      status: response.statusCode!,
      headers: response.headers,
      body: pieces(),
      drop,
    };
    if (answer.status >= 200 && answer.status < 300) return answer;
    const text = await textOf(answer);
    throw new Refusal(answer.status, errorCodeIn(text), /<Region>([\w-]+)</.exec(text)?.[1]);
  }
}

function sendInPieces(sending: ClientRequest, rest: Uint8Array, onSent: () => void): void {
  if (rest.length <= PIECE) return void sending.end(rest.length === 0 ? undefined : rest);
  sending.write(rest.subarray(0, PIECE), (error) => {
    if (error) return;
    onSent();
    sendInPieces(sending, rest.subarray(PIECE), onSent);
  });
}

/**
 * A piece counts as written when the kernel has it, whose buffer holds megabytes. On a slow link,
 * only that buffer shows the progress.
 * @returns the function that ends the watch
 */
function watchQueue(sending: ClientRequest, everyMs: number, onSent: () => void): () => void {
  let before: number | null = null;
  const timer = setTimeout(() => {
    const queued = sending.socket === null ? null : sendQueueOf(sending.socket);
    if (before !== null && queued !== null && queued < before) onSent();
    before = queued;
    if (queued !== 0 || !sending.writableFinished) timer.refresh();
  }, everyMs);
  return () => clearTimeout(timer);
}

export async function textOf({ body }: Answer): Promise<string> {
  const pieces: Buffer[] = [];
  for await (const piece of body) pieces.push(piece);
  return Buffer.concat(pieces).toString();
}

/** Where a request goes. `path` includes the query. Pure. */
export function targetOf(
  { endpoint, bucket, style }: Pick<S3Address, 'endpoint' | 'bucket' | 'style'>,
  { key, query = {} }: Pick<Request, 'key' | 'query'>,
): { origin: URL; path: string } {
  const origin = new URL(style === 'host' ? endpoint.replace('://', `://${bucket}.`) : endpoint);
  const parts = [...(style === 'host' ? [] : [bucket]), ...key.split('/')];
  const pairs = Object.entries(query).map(([name, value]) => `${name}=${escape(value)}`);
  const search = pairs.length === 0 ? '' : `?${pairs.join('&')}`;
  return { origin, path: `/${parts.map(escape).join('/')}${search}` };
}

/** Escapes all but the unreserved characters of RFC 3986, as the signature does. */
const escape = (text: string): string =>
  encodeURIComponent(text).replaceAll(
    /[!'()*]/g,
    (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`,
  );

/** Pools of connections, by protocol and authorities. All stores of this process share them. */
const POOLS = new Map<string, Agent>();

/** Loads HTTP and TLS only now, because most commands use no S3 store. */
function open(origin: URL, authorities: readonly string[], options: RequestOptions): ClientRequest {
  const secure = origin.protocol === 'https:';
  const http = secure ? process.getBuiltinModule('https') : process.getBuiltinModule('http');
  const name = [origin.protocol, ...authorities].join();
  let agent = POOLS.get(name);
  if (agent === undefined) {
    const trust = secure && authorities.length > 0 ? { secureContext: trusting(authorities) } : {};
    agent = new http.Agent({ keepAlive: true, timeout: IDLE_MS, ...trust });
    POOLS.set(name, agent);
  }
  return http.request(origin, { ...options, agent });
}
