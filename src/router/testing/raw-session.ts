/** A client that sends any sequence of protocol messages, and tells the answers in few words. */
import type { Socket } from 'node:net';
import { parseDataRow, parseError, parseParameterStatus } from '../../wire/backend.ts';
import { cstring, Fields, int16, int32, message } from '../../wire/buffer.ts';
import { ClientConnection, type ConnectOptions } from '../../wire/client.ts';

export const SYNC = message('S');
export const FLUSH = message('H');
export const parse = (name: string, text: string, types: number[] = []): Buffer =>
  message('P', cstring(name), cstring(text), int16(types.length), ...types.map(int32));
/** A Buffer is sent in binary format, and a string as text. */
export const bind = (name: string, values: (string | Buffer)[] = [], portal = ''): Buffer =>
  message(
    'B',
    cstring(portal),
    cstring(name),
    int16(values.length),
    ...values.map((value) => int16(typeof value === 'string' ? 0 : 1)),
    int16(values.length),
    ...values.flatMap((value) => [int32(Buffer.byteLength(value)), Buffer.from(value)]),
    int16(0),
  );
export const execute = (portal = ''): Buffer => message('E', cstring(portal), int32(0));
export const describeStatement = (name: string): Buffer => message('D', cstring(`S${name}`));
export const describePortal = (name = ''): Buffer => message('D', cstring(`P${name}`));
export const close = (name: string): Buffer => message('C', cstring(`S${name}`));
/** Runs a prepared statement. */
export const call = (name: string, values: (string | Buffer)[] = []): Buffer =>
  Buffer.concat([bind(name, values), execute()]);
/** Runs a statement by the extended protocol, without Sync. */
export const extended = (text: string): Buffer => Buffer.concat([parse('', text), call('')]);

function wordFor(type: string, payload: Buffer): string | null {
  const fields = new Fields(payload);
  const each = (read: () => string | number): string =>
    Array.from({ length: fields.int16() }, read).join();
  switch (type) {
    case 'E':
      return parseError(payload).code;
    case 'N':
      return `notice:${parseError(payload).code}`;
    case 'C':
      return fields.cstring().replaceAll(' ', '_');
    case 'Z':
      return `[${payload.toString()}]`;
    case 'D':
      return `(${parseDataRow(payload).join()})`;
    case 't':
      return `t:${each(() => fields.int32())}`;
    case 'T':
      return `T:${each(() => `${fields.cstring()}=${fields.bytes(18).readInt32BE(6)}`)}`;
    default:
      return type === 'S' ? null : type;
  }
}

export class RawSession {
  /** The values that the server has reported. */
  readonly parameters: Map<string, string>;
  readonly cancel: () => Promise<void>;
  readonly #socket: Socket;
  readonly #words: string[] = [];
  #wake = (): void => undefined;

  private constructor(connection: ClientConnection, showsNotices: boolean) {
    const { socket } = connection.detach();
    this.parameters = connection.parameters;
    this.cancel = () => connection.cancel();
    this.#socket = socket;
    let bytes = Buffer.alloc(0);
    socket.on('error', () => undefined).on('close', () => this.#wake());
    socket.on('data', (chunk: Buffer) => {
      bytes = Buffer.concat([bytes, chunk]);
      while (bytes.length >= 5 && bytes.length > bytes.readInt32BE(1)) {
        const end = 1 + bytes.readInt32BE(1);
        const [type, payload] = [bytes.toString('latin1', 0, 1), bytes.subarray(5, end)];
        const word = wordFor(type, payload);
        if (type === 'S') {
          const { name, value } = parseParameterStatus(payload);
          this.parameters.set(name, value);
        }
        if (word !== null && (type !== 'N' || showsNotices)) this.#words.push(word);
        bytes = bytes.subarray(end);
      }
      this.#wake();
    });
    socket.resume();
  }

  static async open(
    port: number,
    options: Partial<ConnectOptions> = {},
    showsNotices = false,
  ): Promise<RawSession> {
    const connection = await ClientConnection.connect({
      host: '127.0.0.1',
      port,
      user: 'ann',
      password: "ann's",
      applicationName: 'raw',
      parameters: { database: 'postgres' },
      timeoutMs: 20_000,
      ...options,
    });
    return new RawSession(connection, showsNotices);
  }

  send(...messages: Buffer[]): void {
    this.#socket.write(Buffer.concat(messages));
  }

  /** Returns the answers up to the `count`th that begins with `last`, by default a ReadyForQuery. */
  async read(count = 1, last = '['): Promise<string> {
    const words: string[] = [];
    while (count > 0) {
      const word = this.#words.shift();
      if (word !== undefined) {
        words.push(word);
        if (word.startsWith(last)) count -= 1;
      } else if (this.#socket.destroyed) return [...words, 'closed'].join(' ');
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return words.join(' ');
  }

  /** Sends the messages together, and returns the answers to each Query and Sync among them. */
  ask(...messages: Buffer[]): Promise<string> {
    this.send(...messages);
    return this.read(requestsIn(messages));
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  end(): void {
    this.#socket.destroy();
  }
}

export const requestsIn = (messages: Buffer[]): number =>
  messages.filter((one) => 'QS'.includes(one.toString('latin1', 0, 1))).length;
