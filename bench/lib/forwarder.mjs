/**
 * `node forwarder.mjs PORT SOCKET` passes bytes between clients and a server without looking at them.
 * It shows what Node itself costs. It has no back-pressure, so it is good only for short messages.
 */
import { writeSync } from 'node:fs';
import { connect, createServer, Socket } from 'node:net';

const [port, path] = process.argv.slice(2);
const buffer = Buffer.allocUnsafeSlow(64 * 1024);
const handleOf = (socket) => Reflect.get(socket, '_handle');
const into = ({ fd }) => ({ buffer, callback: (length) => void writeSync(fd, buffer, 0, length) });

createServer({ pauseOnConnect: true, noDelay: true }, (accepted) => {
  const handle = handleOf(accepted);
  const server = connect({ path, onread: into(handle) }, () => {
    const client = new Socket({ handle, onread: into(handleOf(server)) });
    for (const event of ['end', 'error']) client.on(event, () => server.destroy());
    client.resume();
  });
}).listen(Number(port), '127.0.0.1');
process.on('SIGQUIT', () => process.exit());
