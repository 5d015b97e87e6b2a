/**
 * Reads sockets, and writes unencrypted ones, without Node's streams. For a short message, the
 * streams take more time than all other work of the router. This relies on two undocumented
 * features of Node: a socket's file descriptor, and setting `onread` on an existing socket. If they
 * are unavailable, the stream is used (decision "The router").
 */
import { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { writeSync } from '../system/paths/fs.ts';

interface Handle {
  fd?: number;
  useUserBuffer?: (memory: Buffer) => void;
}

const handleOf = (socket: Socket): Handle | null | undefined =>
  Reflect.get(socket, '_handle') as Handle | null;

/** -1 if the bytes have to pass through Node. */
const descriptorOf = (socket: Socket): number =>
  socket instanceof TLSSocket ? -1 : (handleOf(socket)?.fd ?? -1);

/** Like `socket.destroySoon()`, but saves the shutdown if nothing is left to send. */
export function hangUp(socket: Socket): void {
  if (socket.writableLength === 0 && descriptorOf(socket) >= 0) socket.destroy();
  else socket.destroySoon();
}

/** Returns a function that does the same as `socket.write`. The socket has to be connected. */
export function writerOf(socket: Socket): (bytes: Buffer) => boolean {
  const fd = descriptorOf(socket);
  return (bytes) => {
    // If the socket is no longer writable, its descriptor may have been closed and reused.
    if (fd < 0 || !socket.writable || socket.writableLength > 0) return socket.write(bytes);
    let written = 0;
    try {
      written = writeSync(fd, bytes);
    } catch {
      // Fall back to the stream, which waits if the send buffer is full and reports other errors.
    }
    return written === bytes.length || socket.write(bytes.subarray(written));
  };
}

/** The read buffer that all sockets share. Data are copied out of it before the next read. */
const MEMORY = Buffer.allocUnsafeSlow(64 * 1024);
/** Up to this length, a loop is faster than copy(). */
const SHORT_BYTES = 200;

/** The private symbols under which a socket stores `onread.buffer` and `onread.callback`. */
const [MEMORY_KEY, CALLBACK_KEY] = (() => {
  const onread = { buffer: MEMORY, callback: () => true };
  const options = { readable: true, onread };
  const sample = new Socket(options);
  return Object.values(onread).map((part) =>
    Object.getOwnPropertySymbols(sample).find((key) => Reflect.get(sample, key) === part),
  );
})();

/** Does the same as `socket.on('data', receive).resume()`, for a socket without other readers. */
export function readFrom(socket: Socket, receive: (chunk: Buffer) => void): void {
  socket.on('data', receive).resume();
  const handle = handleOf(socket);
  if (MEMORY_KEY === undefined || CALLBACK_KEY === undefined) return;
  // If the stream has buffered data, direct reads would deliver later data before them.
  if (handle?.useUserBuffer === undefined || socket.readableLength > 0) return;
  const deliver = (length: number): void => {
    const chunk = Buffer.allocUnsafe(length);
    if (length > SHORT_BYTES) MEMORY.copy(chunk, 0, 0, length);
    else for (let i = 0; i < length; i += 1) chunk[i] = MEMORY[i]!;
    receive(chunk);
  };
  Reflect.set(socket, CALLBACK_KEY, deliver);
  if (Reflect.get(socket, MEMORY_KEY) === MEMORY) return;
  Reflect.set(socket, MEMORY_KEY, MEMORY);
  handle.useUserBuffer(MEMORY);
}
