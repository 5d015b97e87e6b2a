/**
 * The frames of a stream between two agents. A frame is a length of four bytes (big-endian),
 * followed by that many bytes of JSON: an array of items (stream-items.ts). Pure functions on
 * bytes.
 */

/**
 * The maximum length of a frame without its header, in bytes. A longer frame is never sent, and
 * receiving one closes the connection.
 */
export const FRAME_LIMIT = 64 * 1024 * 1024;
const HEADER = 4;

/** Builds a frame from items that are already encoded as JSON. */
export function frameOf(items: readonly string[]): Buffer {
  const text = `[${items.join(',')}]`;
  const length = Buffer.byteLength(text);
  const frame = Buffer.allocUnsafe(HEADER + length);
  frame.writeUInt32BE(length, 0);
  frame.write(text, HEADER, 'utf8');
  return frame;
}

/** Reassembles frames from received chunks. */
export class FrameReader {
  /** The received pieces of an incomplete frame, and their total length in bytes. */
  #pieces: Buffer[] = [];
  #bytes = 0;
  /**
   * The length of the incomplete frame with its header, in bytes; HEADER until the length is known.
   */
  #wanted = HEADER;

  /**
   * @returns the parsed JSON values of the frames that `chunk` completes
   * @throws Error for a frame that is too long or not JSON
   */
  push(chunk: Buffer): unknown[] {
    this.#pieces.push(chunk);
    this.#bytes += chunk.length;
    if (this.#bytes < this.#wanted) return [];
    const values: unknown[] = [];
    let buffer = this.#pieces.length === 1 ? chunk : Buffer.concat(this.#pieces);
    for (;;) {
      this.#wanted = HEADER;
      if (buffer.length < HEADER) break;
      const length = buffer.readUInt32BE(0);
      if (length > FRAME_LIMIT)
        throw new Error(`a frame of ${length} bytes is larger than ${FRAME_LIMIT}`);
      this.#wanted = HEADER + length;
      if (buffer.length < this.#wanted) break;
      values.push(parse(buffer.toString('utf8', HEADER, this.#wanted)));
      buffer = buffer.subarray(this.#wanted);
    }
    this.#pieces = buffer.length === 0 ? [] : [buffer];
    this.#bytes = buffer.length;
    return values;
  }
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch (error) {
    throw new Error('a frame is not valid JSON', { cause: error });
  }
}
