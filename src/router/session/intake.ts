/** Splits a client's bytes into messages, and passes them on in runs that are as long as possible. */
import type { Socket } from 'node:net';
import { neededOf, NOTHING, part } from './requests.ts';

/** `hold`: this message and those behind it wait for resume(), and are then decided on again. */
export type Decision = 'forward' | 'drop' | 'hold';

export interface Reader {
  /** Decides on the message from `at` to `end`. Its end may not have arrived yet. */
  decide(type: string, bytes: Buffer, at: number, end: number): Decision;
  /** The messages to send before the one that was just decided on, or in its place. */
  takeAdded(): Buffer | null;
  send(bytes: Buffer): void;
  /** A message is held, and all before it have been sent. */
  held(): void;
}

const HEAD = 5;
/** PostgreSQL's PQ_LARGE_MESSAGE_LIMIT, in bytes. */
const MAX_MESSAGE = 0x3fff_ffff;
/** How much input is buffered while a message is held, before the client's socket is paused. */
const HELD_BYTES = 64 * 1024;
/** The type that a message gets if its length is invalid. */
export const INVALID = '';

export class Intake {
  readonly #client: Socket;
  readonly #reader: Reader;
  /** Input that is not processed yet, because it is incomplete or held. */
  #pieces: Buffer[] = [];
  #length = 0;
  /** The length at which processing goes on. It is infinite while a message is held. */
  #needed = 0;
  /** How many bytes of the current message are still to come, and whether they are dropped. */
  #left = 0;
  #drops = false;

  constructor(client: Socket, reader: Reader) {
    this.#client = client;
    this.#reader = reader;
  }

  /** Whether a part of a message has been passed on, and the rest is still to come. */
  get isMidMessage(): boolean {
    return this.#left > 0;
  }

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  receive(chunk: Buffer): void {
    // Stop reading from a client that does not read its answers, or they would pile up.
    if (this.#client.writableNeedDrain) this.#client.pause();
    if (this.#needed === 0) return this.#process(chunk);
    this.#pieces.push(chunk);
    this.#length += chunk.length;
    if (this.#length >= this.#needed) this.#process(this.#takeAll());
    else if (this.#needed === Infinity && this.#length > HELD_BYTES) this.#client.pause();
  }

  /** @param again whole messages to process once more, before all others */
  resume(again: Buffer = NOTHING): void {
    if (this.#client.isPaused()) this.#client.resume();
    if (again.length > 0) this.#pieces.unshift(again);
    this.#process(this.#takeAll());
  }

  #takeAll(): Buffer {
    const pieces = this.#pieces;
    this.#pieces = [];
    this.#length = this.#needed = 0;
    return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces);
  }

  #keep(bytes: Buffer, needed: number): void {
    this.#pieces = [bytes];
    this.#length = bytes.length;
    this.#needed = needed;
  }

  #process(bytes: Buffer): void {
    const reader = this.#reader;
    let at = Math.min(this.#left, bytes.length);
    this.#left -= at;
    /** Everything before this position has been sent, or is dropped. */
    let from = this.#drops ? at : 0;
    let needed = HEAD;
    while (bytes.length - at >= HEAD) {
      const length = bytes.readInt32BE(at + 1);
      const type = length < 4 || length > MAX_MESSAGE ? INVALID : String.fromCharCode(bytes[at]!);
      const end = at + 1 + length;
      if (end > bytes.length && bytes.length - at < HEAD + neededOf(type)) {
        needed = Math.min(end - at, HEAD + neededOf(type));
        break;
      }
      // The server still carries out what the client has sent before Terminate.
      if (type === 'X') {
        reader.send(part(bytes, from, at));
        from = at;
      }
      const decision = reader.decide(type, bytes, at, end);
      const added = reader.takeAdded();
      if (decision !== 'forward' || added !== null) {
        reader.send(part(bytes, from, at));
        if (added !== null) reader.send(added);
        from = decision === 'drop' ? Math.min(end, bytes.length) : at;
      }
      if (decision === 'hold') {
        this.#keep(part(bytes, at, bytes.length), Infinity);
        if (this.#length > HELD_BYTES) this.#client.pause();
        return reader.held();
      }
      this.#left = Math.max(0, end - bytes.length);
      this.#drops = decision === 'drop';
      at = Math.min(end, bytes.length);
    }
    reader.send(part(bytes, from, at));
    if (at < bytes.length) this.#keep(bytes.subarray(at), needed);
  }
}
