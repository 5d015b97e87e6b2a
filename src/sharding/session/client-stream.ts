/** Reads the messages of a client that has logged in, and sends messages to it. */
import type { Socket } from 'node:net';
import type { Totals } from '../../router/session/meter.ts';
import { MessageSplitter } from '../../wire/buffer.ts';
import { readFrom, writerOf } from '../../wire/direct-io.ts';
import type { DetachedSocket } from '../../wire/forward.ts';
import { answerAfterEnd } from '../../wire/half-close.ts';

export interface Message {
  type: string;
  payload: Buffer;
}

const HEAD = 5;
const COMPLETE = 'C'.charCodeAt(0);
/** The socket is paused while more than this amount of input is waiting to be processed. */
const HELD_BYTES = 1024 * 1024;
/** The same for output. A client may send all its statements before it reads an answer. */
const UNREAD_BYTES = 8 * 1024 * 1024;

export class ClientStream {
  readonly #socket: Socket;
  readonly #send: (bytes: Buffer) => boolean;
  readonly #splitter = new MessageSplitter({ untypedFirst: false });
  #waiting: {
    resolve: (message: Message | null) => void;
    reject: (error: unknown) => void;
  } | null = null;
  readonly #unsent: Buffer[] = [];
  /** The message that follows the CopyData messages which take() has returned. */
  #peeked: Message | null = null;
  readonly #totals: Totals;
  /** How many bytes of the last message that was sent are still to come. */
  #left = 0;
  #onCaughtUp: (() => void) | null = null;
  closed = false;

  /** @param onDrain is called when the client reads again after write() has returned false */
  constructor(
    { socket, received }: DetachedSocket,
    totals: Totals,
    onDrain: () => void,
    onClose: () => void,
  ) {
    this.#totals = totals;
    this.#socket = socket;
    this.#splitter.push(received);
    this.#send = writerOf(socket);
    readFrom(socket, (chunk) => {
      totals.received += chunk.length;
      this.#splitter.push(chunk);
      if (this.#waiting !== null) this.#deliver();
      else if (this.#splitter.buffered > HELD_BYTES) socket.pause();
    });
    answerAfterEnd(socket, {
      owesAnswers: () => !this.closed && this.#waiting === null,
      isMidMessage: () => this.#left !== 0,
    });
    socket.on('drain', () => {
      this.#onCaughtUp?.();
      onDrain();
    });
    socket.on('close', () => {
      this.#close();
      onClose();
    });
  }

  /**
   * Returns the next message, or null when the client has disconnected.
   * @throws PgorbitError if the client violates the protocol
   */
  next(): Promise<Message | null> {
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      this.#deliver();
    });
  }

  /**
   * Returns the next message if it has arrived. CopyData messages that have arrived together are
   * returned as one, because clients often send one for each row.
   * @throws like next()
   */
  take(): Message | null {
    // Discard a pending next(): the loop that forwards COPY data may still wait after a failed
    // COPY.
    this.#waiting = null;
    const first = this.#peeked ?? this.#splitter.next();
    this.#peeked = null;
    if (first?.type !== 'd') return first;
    const data = [first.payload];
    while ((this.#peeked = this.#splitter.next())?.type === 'd') data.push(this.#peeked!.payload);
    return { type: 'd', payload: data.length === 1 ? first.payload : Buffer.concat(data) };
  }

  /**
   * Queues messages. All queued messages are sent together on the next tick.
   * @returns false if the client does not keep up
   */
  write(bytes: Buffer): boolean {
    if (this.closed || bytes.length === 0) return true;
    if (this.#unsent.push(bytes) === 1) process.nextTick(() => this.flush());
    return !this.#socket.writableNeedDrain;
  }

  /** Sends the end of an answer, which may begin within a row, but not its CommandComplete. */
  writeUncompleted(end: Buffer): void {
    this.flush();
    let at = this.#left;
    while (at >= 0 && end.length - at >= HEAD && end[at] !== COMPLETE)
      at += 1 + end.readUInt32BE(at + 1);
    this.write(end.subarray(0, at));
  }

  /** Whether so much waits for the client that no further statement should begin. */
  get isBehind(): boolean {
    return this.#socket.writableLength > UNREAD_BYTES && !this.closed;
  }

  /** Resolves when the client has read all of it, or has gone. */
  caughtUp(): Promise<void> {
    return new Promise((resolve) => (this.#onCaughtUp = resolve));
  }

  /** Sends all messages that have been written, and then `last`. */
  flush(...last: Buffer[]): void {
    const unsent = this.#unsent.length === 0 ? last : this.#unsent.splice(0).concat(last);
    if (unsent.length === 0 || !this.#socket.writable) return;
    const bytes = unsent.length === 1 ? unsent[0]! : Buffer.concat(unsent);
    this.#totals.sent += bytes.length;
    this.#send(bytes);
    let at = this.#left;
    while (at >= 0 && bytes.length - at >= HEAD) at += 1 + bytes.readUInt32BE(at + 1);
    this.#left = at - bytes.length;
  }

  end(bytes: Buffer): void {
    this.flush(bytes);
    this.#socket.destroySoon();
    // A client that does not read must not keep its session alive.
    this.#close();
  }

  #close(): void {
    this.closed = true;
    this.#onCaughtUp?.();
    this.#waiting?.resolve(null);
    this.#waiting = null;
  }

  #deliver(): void {
    const waiting = this.#waiting!;
    try {
      const message = this.take();
      if (message === null && !this.closed) {
        this.#waiting = waiting;
        if (this.#socket.isPaused()) this.#socket.resume();
        return;
      }
      waiting.resolve(message);
    } catch (error) {
      waiting.reject(error);
    }
  }
}
