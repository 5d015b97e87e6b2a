/** Helps to retry a statement that a datanode has refused because the table's rows have moved. */
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { OLD_MAP } from '../catalog/datanode.sql.ts';
import type { Request } from '../session/request.ts';

/** ParseComplete, BindComplete, RowDescription and NoData. */
const BEFORE_ROWS = new Set(Buffer.from('12Tn'));
const NOTICE = 'N'.charCodeAt(0);
const HEAD = 5;

export const oldMap = (): ClientError => new ClientError('40001', OLD_MAP);

export const isOldMap = (error: unknown): boolean =>
  error instanceof UpstreamError
    ? error.error.message === OLD_MAP
    : error instanceof ClientError && error.message === OLD_MAP;

/** Returns the number of messages if all are whole and of those that precede the rows, or else null. */
export function countBeforeRows(bytes: Buffer): number | null {
  let [at, count] = [0, 0];
  for (; at + HEAD <= bytes.length && BEFORE_ROWS.has(bytes[at]!); count += 1)
    at += 1 + bytes.readInt32BE(at + 1);
  return at === bytes.length ? count : null;
}

/** Whether the bytes are one NoticeResponse. */
export const isNotice = (bytes: Buffer): boolean =>
  bytes[0] === NOTICE && bytes.length >= HEAD && bytes.length === 1 + bytes.readInt32BE(1);

/** Tracks how much of the answer to a statement the client has received. */
export class AnswerSoFar {
  /** The number of messages that precede the rows; null if the client has received more than these and notices. */
  #count: number | null = null;

  begin(): void {
    this.#count = 0;
  }

  add(bytes: Buffer): void {
    if (this.#count === null || isNotice(bytes)) return;
    const count = countBeforeRows(bytes);
    this.#count = count === null ? null : this.#count + count;
  }

  /** Returns a request that sends the rest of the answer, or null if it is too late for that. */
  rest(request: Request): Request | null {
    const count = this.#count;
    if (count === null) return null;
    const opening = (description: Buffer | null): Buffer => {
      let bytes = request.opening(description);
      for (let i = 0; i < count && bytes.length > 0; i += 1)
        bytes = bytes.subarray(1 + bytes.readInt32BE(1));
      return bytes;
    };
    return { ...request, messagesFor: null, opening };
  }
}
