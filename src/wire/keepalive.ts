/** Ends this process's connections to lost machines (system/tcp.ts). */
import type { Socket } from 'node:net';
import { errnoOf } from '../system/errors.ts';
import { isPeerLost, KEEPALIVE } from '../system/tcp.ts';

/** A connection that times out reports the last error of the network, if there was one. */
const TIMEOUTS = new Set<unknown>(['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH', 'EHOSTDOWN']);

const descriptorOf = (socket: Socket): number =>
  (Reflect.get(socket, '_handle') as { fd?: number } | null)?.fd ?? -1;

export function keepAlive(socket: Socket): void {
  socket.setKeepAlive(true, 1000 * KEEPALIVE.idle, 1000 * KEEPALIVE.interval, KEEPALIVE.count);
}

export function destroyIfLost(socket: Socket): void {
  if (!socket.destroyed && isPeerLost(descriptorOf(socket)))
    socket.destroy(Object.assign(new Error('the peer does not answer'), { code: 'ETIMEDOUT' }));
}

/** Whether a closed socket has lost the machine of its peer. */
export const hasTimedOut = (socket: Socket): boolean =>
  socket.errored !== null && TIMEOUTS.has(errnoOf(socket.errored));
