/**
 * Requests to an S3 server. A request that fails with a temporary error is sent again. A request
 * fails when the server is silent for too long, and ends when the signal aborts. To detect damage
 * in transit, each body is sent with its MD5, which the server checks (RFC 1864), and the length of
 * each received object is compared with the announced length.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { S3mini } from 's3mini';
import { errnoOf, PgorbitError, hasCode } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { missing, type StoredValue } from '../store.ts';
import { errorCodeIn, readCompletion, readObjects, readUploadId, readUploads } from './answers.ts';
import { BrokenAnswer, explainS3, isPassing, serviceCode, Stalled, statusOf } from './explain.ts';
import type { S3Settings } from './settings.ts';

export interface S3Limits {
  /** How many times a request is sent at most. */
  tries: number;
  /**
   * The delay before the second attempt, in milliseconds. The delay doubles with each further
   * attempt, up to `mostWait`, and is shortened by a random amount.
   */
  firstWait: number;
  mostWait: number;
  /**
   * The time limit for an answer, or for its next byte, in milliseconds. For a request with a body,
   * the time needed to send the body at 64 kB per second is added.
   */
  silence: number;
  /**
   * Size of a part in a multipart upload, in bytes. Larger files are uploaded in parts. S3 requires
   * at least 5 MiB.
   */
  part: number;
}

/**
 * The waits between the tries add up to 20 to 40 s, so that a server can restart in the meantime.
 */
export const LIMITS: S3Limits = {
  tries: 9,
  firstWait: 200,
  mostWait: 15_000,
  silence: 60_000,
  part: 8 * 1024 * 1024,
};

/**
 * After the signal has aborted, only clean-up requests are sent: each of them once, with this time
 * limit.
 */
const CLEAN_UP_MS = 5_000;
const SLOWEST = 65_536;
const TYPE = 'application/octet-stream';
/** Makes a write fail if the object exists already (RFC 9110, 13.1.2). */
const ONLY_NEW: Record<string, string> = { 'if-none-match': '*' };

/** The keys in all methods are complete: they include the prefix of the repository. */
export class S3Client {
  readonly #s3: S3mini;
  readonly #limits: S3Limits;
  readonly #signal: AbortSignal;
  readonly #settings: Pick<S3Settings, 'bucket' | 'endpoint' | 'region'>;
  /** Aborts the connection from which a Response is read. */
  readonly #cuts = new WeakMap<Response, AbortController>();
  #clock: { server: number; own: number } | null = null;
  #conditional: Promise<boolean> | null = null;

  constructor(settings: S3Settings, signal: AbortSignal, limits: S3Limits) {
    const { bucket, endpoint, region, accessKeyId, secretAccessKey, sessionToken } = settings;
    this.#settings = { bucket, endpoint, region };
    this.#signal = signal;
    this.#limits = limits;
    const base = new URL(endpoint);
    const address =
      settings.style === 'path'
        ? `${endpoint}/${bucket}`
        : `${base.protocol}//${bucket}.${base.host}`;
    this.#s3 = new S3mini({
      accessKeyId,
      secretAccessKey,
      region,
      endpoint: address,
      fetch: (input, init) => this.#fetch(input, init),
    });
    if (sessionToken !== undefined) withToken(this.#s3, sessionToken);
  }

  get partBytes(): number {
    return this.#limits.part;
  }

  /**
   * The current time by the server's clock, in milliseconds since 1970, with the precision of the
   * Date header. Null before the first answer.
   */
  get now(): number | null {
    return this.#clock === null ? null : this.#clock.server + performance.now() - this.#clock.own;
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    await this.#do(key, () =>
      this.#s3.putObject(key, value as Buffer, TYPE, undefined, headersOf(value)),
    );
  }

  /**
   * Returns false if the object exists already. If the server does not support If-None-Match, a
   * separate request checks this before the write, which does not exclude another writer at the
   * same moment.
   * @param probe is an unused key, for finding out whether the server supports If-None-Match.
   */
  async create(key: string, value: Uint8Array, probe: string): Promise<boolean> {
    this.#conditional ??= this.#knowsConditions(probe);
    const known = await this.#conditional.catch((error: unknown) => {
      this.#conditional = null;
      throw error;
    });
    if (known) return this.#createOnce(key, value);
    if ((await this.stat(key)) !== null) return false;
    await this.put(key, value);
    return true;
  }

  async #createOnce(key: string, value: Uint8Array): Promise<boolean> {
    let sent = 0;
    try {
      await this.#try(() => {
        sent++;
        return this.#s3.putObject(key, value as Buffer, TYPE, undefined, {
          ...headersOf(value),
          ...ONLY_NEW,
        });
      });
      return true;
    } catch (error) {
      if (statusOf(error) !== 412) throw this.#explain(error, key);
      // The object may be from an earlier try whose answer was lost.
      return sent > 1 && (await this.get(key))?.equals(value) === true;
    }
  }

  async #knowsConditions(probe: string): Promise<boolean> {
    try {
      await this.#createOnce(probe, Buffer.from('1'));
      return !(await this.#createOnce(probe, Buffer.from('2')));
    } catch (error) {
      if (isUnsupported(error)) return false;
      throw error;
    } finally {
      await this.delete(probe);
    }
  }

  /** Null if the object does not exist. */
  async get(key: string): Promise<Buffer | null> {
    const pieces: Buffer[] = [];
    try {
      for await (const piece of this.read(key)) pieces.push(piece);
    } catch (error) {
      if (errnoOf(error) === 'ENOENT') return null;
      throw error;
    }
    return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces);
  }

  /**
   * Downloads an object, and resumes after a broken connection if the object has not changed.
   * Throws a system error ENOENT if the object does not exist.
   */
  async *read(key: string, signal?: AbortSignal): AsyncIterable<Buffer> {
    let done = 0;
    let etag: string | null = null;
    for (let failed = 0; ;) {
      signal?.throwIfAborted();
      try {
        const response: Response =
          done === 0
            ? await this.#s3.getObjectRaw(key)
            : await this.#s3.getObjectRaw(key, false, done);
        const now: string | null = response.headers.get('etag');
        if (done > 0 && (response.status !== 206 || now !== etag)) {
          this.#cuts.get(response)?.abort();
          throw new PgorbitError(
            'operation-failed',
            `${this.#where(key)} changed while it was read`,
            { hint: 'try again' },
          );
        }
        etag = now;
        const end = done + Number(response.headers.get('content-length') ?? Number.NaN);
        for await (const piece of this.#body(response, signal)) {
          done += piece.length;
          failed = 0;
          yield piece;
        }
        if (done < end)
          throw new BrokenAnswer(
            `the answer for ${this.#where(key)} ended after ${done} bytes of ${end}`,
          );
        return;
      } catch (error) {
        signal?.throwIfAborted();
        if (isMissing(error)) throw missing(this.#where(key));
        if (!isPassing(error) || ++failed >= this.#limits.tries || this.#signal.aborted)
          throw this.#explain(error, key);
        await this.#pause(failed);
      }
    }
  }

  /** Null if the object does not exist. */
  async stat(key: string): Promise<StoredValue | null> {
    // The key itself sorts before all longer keys that begin with it.
    const query = { 'list-type': '2', 'max-keys': '1', prefix: key };
    for await (const { values } of this.#paged(key, query, readObjects))
      if (values.length > 0) return values.find((value) => value.key === key) ?? null;
    return null;
  }

  /**
   * Lists the objects whose keys begin with `prefix`, at most 1000 at a time. With `flat`, keys that
   * have another `/` after the prefix are summarized in `folders`. The list is complete only if the
   * iteration ends without an error.
   */
  async *pages(prefix: string, flat: boolean): AsyncIterable<Listed> {
    const query = {
      'list-type': '2',
      'max-keys': '1000',
      ...(prefix === '' ? {} : { prefix }),
      ...(flat ? { delimiter: '/' } : {}),
    };
    const isBelow = (key: string): boolean => key.startsWith(prefix) && key.length > prefix.length;
    const isFolder = (key: string): boolean => flat && key.endsWith('/');
    for await (const { values, prefixes } of this.#paged(prefix, query, readObjects))
      yield {
        values: values.filter(({ key }) => isBelow(key) && !isFolder(key)),
        folders: [...new Set([...prefixes, ...values.map(({ key }) => key)])]
          .filter((key) => isBelow(key) && isFolder(key))
          .map((key) => key.slice(prefix.length, -1)),
      };
  }

  /** All pages as one list. */
  async list(prefix: string, flat: boolean): Promise<Listed> {
    const all: Listed = { values: [], folders: [] };
    for await (const { values, folders } of this.pages(prefix, flat)) {
      all.values.push(...values);
      all.folders.push(...folders);
    }
    return all;
  }

  /** Asks for one page after the other. A page that fails is asked for again. */
  async *#paged<Page extends { next: Query | null }>(
    prefix: string,
    query: Query,
    read: (text: string) => Page,
  ): AsyncIterable<Page> {
    for (let from: Query | null = {}; from !== null;) {
      const asked: Query = from;
      const page: Page = await this.#do(prefix, async () => {
        const found = read(await this.#text('GET', '/', { ...query, ...asked }));
        if (isDeepStrictEqual(found.next, asked))
          throw new BrokenAnswer('a page of a list names itself as the next page');
        return found;
      });
      yield page;
      from = page.next;
    }
  }

  async #text(method: string, key: string, query: Query, body = ''): Promise<string> {
    const s3 = this.#s3 as unknown as Record<
      typeof REQUEST,
      (...all: unknown[]) => Promise<Response>
    >;
    const headers = { 'content-type': body === '' ? TYPE : 'application/xml' };
    return (await s3[REQUEST](method, key, { query, body, headers })).text();
  }

  /** Does nothing if the object does not exist. */
  async delete(key: string): Promise<void> {
    await this.#do(key, () => this.#s3.deleteObject(key).catch(ignoreMissing));
  }

  /** Begins a multipart upload. The object does not exist before `complete`. */
  async upload(key: string): Promise<Upload> {
    const id = await this.#do(key, async () =>
      readUploadId(await this.#text('POST', key, { uploads: '' })),
    );
    const parts: { partNumber: number; etag: string }[] = [];
    return {
      part: async (number, bytes) => {
        const part = await this.#do(key, () =>
          this.#s3.uploadPart(key, id, bytes as Buffer, number, {}, undefined, headersOf(bytes)),
        );
        if (part.etag === '')
          throw this.#explain(
            new BrokenAnswer(`part ${number} of ${this.#where(key)} has no ETag`),
            key,
          );
        parts.push(part);
      },
      complete: async (size) => {
        parts.sort((a, b) => a.partNumber - b.partNumber);
        await this.#do(key, async () => {
          try {
            const list = parts.map(
              ({ partNumber, etag }) =>
                `<Part><PartNumber>${partNumber}</PartNumber><ETag>${etag}</ETag></Part>`,
            );
            const body = `<CompleteMultipartUpload>${list.join('')}</CompleteMultipartUpload>`;
            const text = await this.#text('POST', key, { uploadId: id }, body);
            if (errorCodeIn(text) !== null)
              throw new BrokenAnswer(`the parts of ${this.#where(key)} were not put together`);
            readCompletion(text);
          } catch (error) {
            // An earlier try may have succeeded although its answer was lost.
            if (serviceCode(error) !== 'NoSuchUpload' || (await this.stat(key))?.size !== size)
              throw error;
          }
        });
      },
      abort: () => this.abortUpload(key, id),
    };
  }

  async abortUpload(key: string, id: string): Promise<void> {
    await this.#do(key, () => this.#s3.abortMultipartUpload(key, id).catch(ignoreMissing));
  }

  /**
   * Unfinished multipart uploads for keys that begin with `prefix`. Empty if the server does not
   * support this request.
   */
  async uploads(prefix: string): Promise<{ key: string; id: string }[]> {
    const all: { key: string; id: string }[] = [];
    try {
      for await (const { uploads } of this.#paged(prefix, { uploads: '', prefix }, readUploads))
        all.push(...uploads.filter(({ key }) => key.startsWith(prefix)));
    } catch (error) {
      if (!isUnsupported(error)) throw error;
    }
    return all;
  }

  async #do<T>(key: string, work: () => Promise<T>): Promise<T> {
    try {
      return await this.#try(work);
    } catch (error) {
      throw this.#explain(error, key);
    }
  }

  async #try<T>(work: () => Promise<T>): Promise<T> {
    const cleaningUp = this.#signal.aborted;
    for (let failed = 0; ;) {
      try {
        return await work();
      } catch (error) {
        if (!cleaningUp) this.#signal.throwIfAborted();
        if (cleaningUp || !isPassing(error) || ++failed >= this.#limits.tries) throw error;
        await this.#pause(failed);
        this.#signal.throwIfAborted();
      }
    }
  }

  async #pause(failed: number): Promise<void> {
    const longest = Math.min(this.#limits.mostWait, this.#limits.firstWait * 2 ** (failed - 1));
    await sleep(longest * (0.5 + Math.random() / 2), this.#signal);
  }

  #where(key: string): string {
    return `s3://${this.#settings.bucket}/${key}`;
  }

  #explain(error: unknown, key: string): unknown {
    return explainS3(error, { where: this.#where(key), ...this.#settings });
  }

  /**
   * Reads the whole answer at once, except for the content of an object, which is read on demand.
   */
  async #fetch(input: Parameters<typeof fetch>[0], init: RequestInit = {}): Promise<Response> {
    const cleaningUp = this.#signal.aborted;
    const cut = new AbortController();
    const end = (): void => cut.abort(this.#signal.reason);
    const sent = init.body instanceof Uint8Array ? init.body.length : 0;
    const most = cleaningUp ? CLEAN_UP_MS : this.#limits.silence + (sent / SLOWEST) * 1000;
    const timer = setTimeout(() => cut.abort(new Stalled(`no answer within ${most} ms`)), most);
    if (!cleaningUp) this.#signal.addEventListener('abort', end, { once: true });
    try {
      const headers = {
        ...(init.headers as Record<string, string>),
        'accept-encoding': 'identity',
      };
      const response = await fetch(input, {
        ...init,
        headers,
        signal: cut.signal,
        redirect: 'manual',
      });
      const server = Date.parse(response.headers.get('date') ?? '');
      if (Number.isFinite(server)) this.#clock = { server, own: performance.now() };
      if (init.method === 'GET' && response.ok && !String(input).includes('?')) {
        this.#cuts.set(response, cut);
        return response;
      }
      const bytes = await response.arrayBuffer();
      return new Response(bytes.byteLength === 0 ? null : bytes, {
        status: response.status,
        headers: response.headers,
      });
    } catch (error) {
      throw cut.signal.aborted ? cut.signal.reason : error;
    } finally {
      clearTimeout(timer);
      this.#signal.removeEventListener('abort', end);
    }
  }

  async *#body(response: Response, signal: AbortSignal | undefined): AsyncIterable<Buffer> {
    const cut = this.#cuts.get(response);
    if (response.body === null || cut === undefined) return;
    const end = (): void =>
      cut.abort(signal?.aborted === true ? signal.reason : this.#signal.reason);
    for (const one of [this.#signal, signal]) one?.addEventListener('abort', end, { once: true });
    const reader = response.body.getReader();
    try {
      for (;;) {
        const timer = setTimeout(
          () => cut.abort(new Stalled(`no byte within ${this.#limits.silence} ms`)),
          this.#limits.silence,
        );
        const { done, value } = await reader.read().finally(() => clearTimeout(timer));
        if (done) return;
        yield Buffer.from(value.buffer, value.byteOffset, value.byteLength);
      }
    } catch (error) {
      throw cut.signal.aborted ? cut.signal.reason : error;
    } finally {
      for (const one of [this.#signal, signal]) one?.removeEventListener('abort', end);
      cut.abort();
    }
  }
}

type Query = Record<string, string>;

export interface Listed {
  values: StoredValue[];
  /** The names of the folders, without the prefix and without `/`. */
  folders: string[];
}

export interface Upload {
  /** Parts are numbered from 1. All parts except the last have at least `partBytes` bytes. */
  part(number: number, bytes: Uint8Array): Promise<void>;
  /** Resolves when the object is durable. @param size is the total size of all parts. */
  complete(size: number): Promise<void>;
  abort(): Promise<void>;
}

const isMissing = (error: unknown): boolean =>
  statusOf(error) === 404 && serviceCode(error) !== 'NoSuchBucket';

function ignoreMissing(error: unknown): void {
  if (!isMissing(error)) throw error;
}

/** Alibaba OSS answers 400 NotImplemented. */
const isUnsupported = (error: unknown): boolean =>
  hasCode(error, 'operation-failed') &&
  /: (501|405|\d+ NotImplemented)( \w+)?$/.test(error.message);

/** s3mini signs and sends all headers that it is given, although its type allows only AWS's own. */
function headersOf(value: Uint8Array): Record<string, string> {
  return { 'content-md5': createHash('md5').update(value).digest('base64') };
}

/**
 * s3mini has no option for the session token of temporary keys, which must be one of the signed
 * headers. So the token is added in s3mini's internal method for signing.
 */
const SIGN = '_sign';
const REQUEST = '_signedRequest';
type Signer = (
  method: string,
  path: string,
  query: object,
  headers: Record<string, string | number>,
) => Promise<unknown>;

function withToken(s3: S3mini, token: string): void {
  const signer = s3 as unknown as Record<typeof SIGN, Signer>;
  const sign = signer[SIGN].bind(s3);
  signer[SIGN] = (method, path, query, headers) =>
    sign(method, path, query, { ...headers, 'x-amz-security-token': token });
}
