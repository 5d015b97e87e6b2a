/**
 * Reads and writes sockets without TLS past Node's streams, which take more time for a short message
 * than all the rest of a router. This uses two things that Node does not document: the descriptor of
 * a socket, and the option `onread` for a socket that exists already. Where they are missing, the
 * stream is used (decision "The router").
 */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';

interface Handle {
  fd?: number;
  useUserBuffer?: (memory: Buffer) => void;
}

const handleOf = (socket: Socket): Handle | null | undefined =>
  socket instanceof TLSSocket ? null : (Reflect.get(socket, '_handle') as Handle | null);

/** Returns a function that does the same as `socket.write`. The socket has to be connected. */
export function writerOf(socket: Socket): (bytes: Buffer) => boolean {
  const fd = handleOf(socket)?.fd ?? -1;
  return (bytes) => {
    // The descriptor of a socket that is no longer writable may belong to another one by now.
    if (fd < 0 || !socket.writable || socket.writableLength > 0) return socket.write(bytes);
    let written = 0;
    try {
      written = writeSync(fd, bytes);
    } catch {
      // The stream waits if the kernel has no room, and reports all other errors.
    }
    return written === bytes.length || socket.write(bytes.subarray(written));
  };
}

/** All sockets read into this memory, one after the other. */
const MEMORY = Buffer.allocUnsafeSlow(64 * 1024);
/** Up to this length, a loop is faster than copy(). */
const SHORT_BYTES = 200;

/** The keys under which a socket stores the two parts of the option `onread`. */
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
  // What the stream has read already must not be overtaken.
  if (handle?.useUserBuffer === undefined || socket.readableLength > 0) return;
  Reflect.set(socket, MEMORY_KEY, MEMORY);
  Reflect.set(socket, CALLBACK_KEY, (length: number) => {
    const chunk = Buffer.allocUnsafe(length);
    if (length > SHORT_BYTES) MEMORY.copy(chunk, 0, 0, length);
    else for (let i = 0; i < length; i += 1) chunk[i] = MEMORY[i]!;
    receive(chunk);
  });
  handle.useUserBuffer(MEMORY);
}
