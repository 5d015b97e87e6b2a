/**
 * Requests to an S3 server. A request that fails with a temporary error is sent again. A request
 * fails when the server is silent for too long, and ends when the signal aborts. To detect damage
 * in transit, each body is sent with its MD5, which the server checks (RFC 1864), and the length of
 * each received object is compared with the announced length.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { missing, silence, type StoredValue, TIMEOUT_MS } from '../store.ts';
import { type AttemptLimits, Attempts } from './attempts.ts';
import { errorCodeIn, readCompletion, readObjects, readUploadId, readUploads } from './answers.ts';
import {
  BrokenAnswer,
  explainS3,
  isPassing,
  isUnsupported,
  serviceCode,
  Stalled,
  statusOf,
} from './explain.ts';
import type { S3Settings } from './settings.ts';
import { type Patience, type Query, type Request, textOf, Transport } from './transport.ts';
import { encryptionHeaders } from './encryption.ts';

export interface S3Limits extends AttemptLimits {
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
  silence: TIMEOUT_MS,
  part: 8 * 1024 * 1024,
};

/**
 * After the signal has aborted, only clean-up requests are sent: each of them once, with this time
 * limit.
 */
const CLEAN_UP_MS = 5_000;
/**
 * After a request was given up for its silence, others fail at once for this share of the time
 * limit. Each step of a clean-up would otherwise wait as long again.
 */
const REST_SHARE = 0.2;
const TYPE = { 'content-type': 'application/octet-stream' };

type Headers = Record<string, string>;

/**
 * Headers that make a write fail if the object exists already: that of RFC 9110, 13.1.2, and that
 * of Alibaba OSS, which is ignored in a bucket with versions.
 */
const ONLY_NEW: Headers[] = [{ 'if-none-match': '*' }, { 'x-oss-forbid-overwrite': 'true' }];

/** The keys in all methods are complete: they include the prefix of the repository. */
export class S3Client {
  readonly #transport: Transport;
  readonly #limits: S3Limits;
  readonly #signal: AbortSignal;
  readonly #settings: Pick<S3Settings, 'bucket' | 'endpoint' | 'region'>;
  readonly #ofNewObject: Headers;
  readonly #silent: () => PgorbitError;
  /** A time of performance.now(); see REST_SHARE. */
  #restUntil = 0;
  /** The headers of ONLY_NEW that the server obeys, or null. */
  #onlyNew: Promise<Headers | null> | null = null;

  constructor(settings: S3Settings, signal: AbortSignal, limits: S3Limits) {
    const { bucket, endpoint, region } = settings;
    this.#settings = { bucket, endpoint, region };
    this.#ofNewObject = { ...TYPE, ...encryptionHeaders(settings.encryption) };
    const name = `s3://${[bucket, settings.prefix].filter(Boolean).join('/')} at ${endpoint}`;
    this.#silent = () =>
      new PgorbitError('host-unreachable', silence(name, limits.silence), {
        hint: 'check the service, the network and the firewall, and try again; a change that was under way may still take effect there',
      });
    this.#signal = signal;
    this.#limits = limits;
    this.#transport = new Transport(settings);
  }

  get partBytes(): number {
    return this.#limits.part;
  }

  /**
   * The current time by the server's clock, in milliseconds since 1970, with the precision of the
   * Date header. Null before the first answer.
   */
  get now(): number | null {
    return this.#transport.now;
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    const request = writeOf(key, value, this.#ofNewObject);
    await this.#do(key, (attempts) => this.#change(request, attempts));
  }

  /**
   * Returns false if the object exists already. If the server has no conditional writes, a separate
   * request checks this before the write, which does not exclude another writer at the same moment.
   * @param probe is an unused key, for finding out whether the server has conditional writes.
   */
  async create(key: string, value: Uint8Array, probe: string): Promise<boolean> {
    this.#onlyNew ??= this.#findCondition(probe);
    const condition = await this.#onlyNew.catch((error: unknown) => {
      this.#onlyNew = null;
      throw this.#explain(error, probe);
    });
    if (condition !== null)
      return this.#createOnce(key, value, condition).catch((error: unknown) => {
        throw this.#explain(error, key);
      });
    if ((await this.stat(key)) !== null) return false;
    await this.put(key, value);
    return true;
  }

  async #createOnce(key: string, value: Uint8Array, condition: Headers): Promise<boolean> {
    const request = writeOf(key, value, { ...this.#ofNewObject, ...condition });
    let sent = 0;
    try {
      await this.#try((attempts) => {
        sent++;
        return this.#change(request, attempts);
      });
      return true;
    } catch (error) {
      if (statusOf(error) !== 412 && serviceCode(error) !== 'FileAlreadyExists') throw error;
      // The object may be from an earlier try whose answer was lost.
      return sent > 1 && (await this.get(key))?.equals(value) === true;
    }
  }

  async #findCondition(probe: string): Promise<Headers | null> {
    try {
      for (const condition of ONLY_NEW) {
        try {
          await this.#createOnce(probe, Buffer.from('1'), condition);
          return (await this.#createOnce(probe, Buffer.from('2'), condition)) ? null : condition;
        } catch (error) {
          if (!isUnsupported(error)) throw error;
        }
      }
      return null;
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
    let etag: string | undefined;
    for (const attempts = new Attempts(this.#limits); ;) {
      signal?.throwIfAborted();
      // AbortSignal.any() would leave something in the store's signal for each download.
      const either = new AbortController();
      const patience = this.#patience(attempts);
      const signals = [patience.signal, signal];
      const abort = (): void => either.abort(signals.find((one) => one?.aborted)?.reason);
      for (const one of signals) one?.addEventListener('abort', abort);
      try {
        const answer = await this.#transport.send(
          { method: 'GET', key, headers: done === 0 ? {} : { range: `bytes=${done}-` } },
          { ...patience, signal: either.signal },
        );
        if (done > 0 && (answer.status !== 206 || answer.headers.etag !== etag)) {
          answer.drop();
          throw new PgorbitError(
            'operation-failed',
            `${this.#where(key)} changed while it was read`,
            { hint: 'try again' },
          );
        }
        etag = answer.headers.etag;
        const end = done + Number(answer.headers['content-length'] ?? Number.NaN);
        for await (const piece of answer.body) {
          done += piece.length;
          yield piece;
          attempts.received();
        }
        if (done < end)
          throw new BrokenAnswer(
            `the answer for ${this.#where(key)} ended after ${done} bytes of ${end}`,
          );
        return;
      } catch (error) {
        signal?.throwIfAborted();
        if (isMissing(error)) throw missing(this.#where(key));
        if (this.#signal.aborted || !(await this.#awaitRetry(error, attempts)))
          throw this.#explain(error, key);
      } finally {
        for (const one of signals) one?.removeEventListener('abort', abort);
      }
    }
  }

  /** Null if the object does not exist. */
  async stat(key: string): Promise<StoredValue | null> {
    // The key itself sorts before all longer keys that begin with it.
    const first = await this.first(key);
    return first?.key === key ? first : null;
  }

  /** The first object whose key begins with `prefix`, or null. */
  async first(prefix: string): Promise<StoredValue | null> {
    const query = { 'list-type': '2', 'max-keys': '1', prefix };
    for await (const { values } of this.#explained(prefix, this.#paged(query, readObjects)))
      if (values[0] !== undefined) return values[0];
    return null;
  }

  /**
   * Lists the objects whose keys begin with `prefix`, at most 1000 at a time. With `flat`, keys that
   * have another `/` after the prefix are summarized in `folders`. The list is complete only if the
   * iteration ends without an error. SeaweedFS also lists folders that have become empty, and sorts
   * keys by folder.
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
    for await (const { values, prefixes } of this.#explained(
      prefix,
      this.#paged(query, readObjects),
    ))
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
    query: Query,
    read: (text: string) => Page,
  ): AsyncIterable<Page> {
    for (let from: Query | null = {}; from !== null;) {
      const asked: Query = from;
      const page: Page = await this.#try(async (attempts) => {
        const found = read(
          await this.#text({ method: 'GET', key: '', query: { ...query, ...asked } }, attempts),
        );
        if (isDeepStrictEqual(found.next, asked))
          throw new BrokenAnswer('a page of a list names itself as the next page');
        return found;
      });
      yield page;
      from = page.next;
    }
  }

  async *#explained<T>(key: string, all: AsyncIterable<T>): AsyncIterable<T> {
    try {
      yield* all;
    } catch (error) {
      throw this.#explain(error, key);
    }
  }

  /** Does nothing if the object does not exist. */
  async delete(key: string): Promise<void> {
    await this.#do(key, (attempts) =>
      this.#change({ method: 'DELETE', key }, attempts).catch(ignoreMissing),
    );
  }

  /** Begins a multipart upload. The object does not exist before `complete`. */
  async upload(key: string): Promise<Upload> {
    const begin = writeOf(key, Buffer.alloc(0), this.#ofNewObject);
    const uploadId = await this.#do(key, async (attempts) =>
      readUploadId(
        await this.#text({ ...begin, method: 'POST', query: { uploads: '' } }, attempts),
      ),
    );
    const etags = new Map<number, string>();
    return {
      part: async (number, bytes) => {
        const request = {
          ...writeOf(key, bytes, {}),
          query: { partNumber: `${number}`, uploadId },
        };
        await this.#do(key, async (attempts) => {
          const etag = await this.#change(request, attempts);
          if (!etag) throw new BrokenAnswer(`part ${number} of ${this.#where(key)} has no ETag`);
          etags.set(number, etag);
        });
      },
      complete: async (size) => {
        const parts = [...etags]
          .sort(([a], [b]) => a - b)
          .map(([at, etag]) => `<Part><PartNumber>${at}</PartNumber><ETag>${etag}</ETag></Part>`);
        const list = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
        const request = writeOf(key, Buffer.from(list), { 'content-type': 'application/xml' });
        await this.#do(key, async (attempts) => {
          try {
            // Joining the parts can take long, and a second request would disturb it.
            const answer = await this.#transport.send(
              { ...request, method: 'POST', query: { uploadId } },
              { ...this.#patience(attempts), silenceIfUsed: undefined },
            );
            const text = await textOf(answer);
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
      abort: () => this.abortUpload(key, uploadId),
    };
  }

  async abortUpload(key: string, id: string): Promise<void> {
    const request: Request = { method: 'DELETE', key, query: { uploadId: id } };
    await this.#do(key, (attempts) => this.#change(request, attempts).catch(ignoreMissing));
  }

  /**
   * Unfinished multipart uploads for keys that begin with `prefix`. Empty if the server does not
   * support this request.
   */
  async uploads(prefix: string): Promise<{ key: string; id: string }[]> {
    const all: { key: string; id: string }[] = [];
    const collect = async (query: Query): Promise<void> => {
      for await (const { uploads } of this.#paged({ uploads: '', ...query }, readUploads))
        all.push(...uploads.filter(({ key }) => key.startsWith(prefix)));
    };
    try {
      await collect({ prefix });
      // MinIO takes a prefix for a whole key, but lists all uploads without one. A policy or
      // another server may refuse that.
      if (all.length === 0)
        await collect({}).catch((error: unknown) => {
          if (statusOf(error) === null) throw error;
        });
    } catch (error) {
      if (!isUnsupported(error)) throw this.#explain(error, prefix);
    }
    return all;
  }

  async #do<T>(key: string, work: (attempts: Attempts) => Promise<T>): Promise<T> {
    try {
      return await this.#try(work);
    } catch (error) {
      throw this.#explain(error, key);
    }
  }

  async #try<T>(work: (attempts: Attempts) => Promise<T>): Promise<T> {
    const cleaningUp = this.#signal.aborted;
    for (const attempts = new Attempts(this.#limits); ;) {
      try {
        return await work(attempts);
      } catch (error) {
        if (!cleaningUp) this.#signal.throwIfAborted();
        if (cleaningUp || !(await this.#awaitRetry(error, attempts))) throw error;
      }
    }
  }

  /** Returns false if the request is not sent again. Throws if the server is silent. */
  async #awaitRetry(error: unknown, attempts: Attempts): Promise<boolean> {
    const pause = isPassing(error) ? attempts.fail(error) : null;
    if (pause === null) {
      if (!(error instanceof Stalled)) return false;
      this.#restUntil = performance.now() + this.#limits.silence * REST_SHARE;
      throw this.#silent();
    }
    await sleep(pause, this.#signal);
    this.#signal.throwIfAborted();
    return true;
  }

  #where(key: string): string {
    return `s3://${this.#settings.bucket}/${key}`;
  }

  #explain(error: unknown, key: string): unknown {
    return explainS3(error, { where: this.#where(key), ...this.#settings });
  }

  #patience(attempts: Attempts): Patience {
    if (performance.now() < this.#restUntil) throw this.#silent();
    return this.#signal.aborted
      ? { signal: undefined, silence: CLEAN_UP_MS }
      : {
          signal: this.#signal,
          silence: this.#limits.silence,
          silenceIfUsed: attempts.timeoutIfUsed,
          onSent: () => attempts.sent(),
        };
  }

  async #text(request: Request, attempts: Attempts): Promise<string> {
    return textOf(await this.#transport.send(request, this.#patience(attempts)));
  }

  /** Sends a request whose answer has no body if it succeeds. Returns the ETag. */
  async #change(request: Request, attempts: Attempts): Promise<string | undefined> {
    const answer = await this.#transport.send(request, this.#patience(attempts));
    const text = await textOf(answer);
    const { etag } = answer.headers;
    const isStrange = request.method === 'PUT' && etag === undefined && text.trim() !== '';
    if (isStrange || errorCodeIn(text) !== null)
      throw new BrokenAnswer(
        `the answer does not confirm the change of ${this.#where(request.key)}`,
      );
    return etag;
  }
}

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

function writeOf(key: string, body: Uint8Array, headers: Headers): Request {
  const md5 = createHash('md5').update(body).digest('base64');
  return { method: 'PUT', key, body, headers: { ...headers, 'content-md5': md5 } };
}
