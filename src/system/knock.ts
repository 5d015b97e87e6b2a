/** Checks whether a server listens at an address. */
import { connect } from 'node:net';
import { lookupHost } from './addresses.ts';

/**
 * Calls `done` once: with null on success, otherwise with the reason for the failure. The returned
 * function cancels the attempt, and `done` is then not called.
 */
type Probe = (
  host: string,
  port: number,
  timeoutMs: number,
  done: (failure: string | null) => void,
) => () => void;

const probe =
  (success: 'connect' | 'end'): Probe =>
  (host, port, timeoutMs, done) => {
    const socket = connect({ host, port, lookup: lookupHost });
    let over = false;
    const end = (failure: string | null): void => {
      socket.destroy();
      if (over) return;
      over = true;
      done(failure);
    };
    socket.setTimeout(timeoutMs, () => end(`no answer within ${timeoutMs} ms`));
    socket.once(success, () => end(null));
    socket.once('error', (error) => end(error.message));
    if (success === 'end') socket.resume().end();
    return () => {
      over = true;
      socket.destroy();
    };
  };

/** Succeeds if the connection is accepted, which the kernel does even for a suspended server. */
export const knock: Probe = probe('connect');

/**
 * Sends nothing, and succeeds if the server closes the connection in turn, for which it has to run.
 * PostgreSQL needs no free connection for this, and logs no error.
 */
export const ping: Probe = probe('end');
