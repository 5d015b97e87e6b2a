/** Lets a process outside of a lab connect to a server in it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import type { Place, Switch } from './network.ts';

/** A listening socket stays in the network in which it was opened, whoever accepts on it. */
const FORWARDER = `
const net = require('node:net');
process.on('message', ({ host, port }, server) => {
  server.on('connection', (near) => {
    const far = net.connect({ host, port, noDelay: true });
    near.setNoDelay().pipe(far).pipe(near);
    for (const [one, other] of [[near, far], [far, near]]) one.on('error', () => other.destroy());
  });
  process.send('ready');
});
process.on('disconnect', () => process.exit());`;

/**
 * Opens a port on this process's loopback interface whose connections reach `to` as if they came
 * from `from`. If the server refuses one, it is accepted and then closed. The port is closed with
 * the lab.
 */
export async function forward(
  from: Place | Switch,
  to: { address: string },
  port: number,
): Promise<{ host: string; port: number }> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const [file, ...args] = from.command([process.execPath, '--eval', FORWARDER]);
  const child = spawn(file, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
  try {
    await new Promise((resolve, reject) => {
      child.once('message', resolve).once('error', reject);
      child.once('exit', () => reject(new Error('the forwarder did not start')));
      child.send({ host: to.address, port }, server);
    });
    return { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  } finally {
    server.close();
  }
}
