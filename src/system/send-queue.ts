/** Reads how much of what was written to a TCP socket is still in the kernel. */
import type { Socket } from 'node:net';
import { readFileSync } from './paths/fs.ts';

const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0');

/**
 * The bytes that the peer has not acknowledged; null if that is unknown. This reads the list of all
 * sockets (proc_net(5)), so it is not for frequent use.
 */
export function sendQueueOf({ localPort, remotePort, remoteFamily }: Socket): number | null {
  if (localPort === undefined || remotePort === undefined) return null;
  const file = `/proc/${process.pid}/net/${remoteFamily === 'IPv6' ? 'tcp6' : 'tcp'}`;
  // The state 01 is ESTABLISHED.
  const row = new RegExp(`:${hex(localPort)} \\w+:${hex(remotePort)} 01 (\\w+):`);
  try {
    const queued = row.exec(readFileSync(file, 'utf8'))?.[1];
    return queued === undefined ? null : Number.parseInt(queued, 16);
  } catch {
    return null;
  }
}
