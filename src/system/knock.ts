/** Checks whether a server listens at an address. */
import { connect } from 'node:net';
import { lookupHost } from './addresses.ts';

/**
 * Connects, and closes the connection at once. Calls `done` once: with null if the server accepted
 * the connection, otherwise with the reason for the failure. The returned function cancels the
 * attempt, and `done` is then not called.
 */
export function knock(
  host: string,
  port: number,
  timeoutMs: number,
  done: (failure: string | null) => void,
): () => void {
  const socket = connect({ host, port, lookup: lookupHost });
  let over = false;
  const end = (failure: string | null): void => {
    socket.destroy();
    if (over) return;
    over = true;
    done(failure);
  };
  socket.setTimeout(timeoutMs, () => end(`no answer within ${timeoutMs} ms`));
  socket.once('connect', () => end(null));
  socket.once('error', (error) => end(error.message));
  return () => {
    over = true;
    socket.destroy();
  };
}
