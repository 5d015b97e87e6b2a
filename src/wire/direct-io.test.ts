/** Direct reads and writes on real sockets under load. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { readFrom, writerOf } from './direct-io.ts';

const sockets: Socket[] = [];
const closeAll = (): void => sockets.splice(0).forEach((socket) => socket.destroy());
afterEach(closeAll);

async function pair(): Promise<[Socket, Socket]> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const near = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[far]] = await Promise.all([once(server, 'connection'), once(near, 'connect')]);
  server.close();
  for (const socket of [near, far as Socket])
    sockets.push(socket.setNoDelay().on('error', () => undefined));
  return [near, far];
}

/** Sends a byte back and forth on each of some connections, until the test ends. */
async function keepBusy(onRead: () => void, connections = 4): Promise<void> {
  for (const ends of await Promise.all(Array.from({ length: connections }, pair))) {
    for (const socket of ends) {
      const write = writerOf(socket);
      readFrom(socket, (chunk) => {
        write(chunk);
        onRead();
      });
    }
    writerOf(ends[0])(Buffer.from('x'));
  }
}

const allOf = async (socket: Socket): Promise<Buffer> => Buffer.concat(await socket.toArray());

test('a reader that stops holds the writer back, and then gets all bytes in order', async () => {
  const [near, far] = await pair();
  const write = writerOf(near);
  const sent: Buffer[] = [];
  let isFull = false;
  await keepBusy(() => {
    if (isFull) return;
    sent.push(Buffer.alloc(1 + ((sent.length * 997) % 4_500), sent.length));
    isFull = !write(sent.at(-1)!);
  });
  while (!isFull) await sleep(50);
  expect(near.writableLength).toBeLessThan(256 * 1024);
  near.end();
  expect((await allOf(far)).equals(Buffer.concat(sent))).toBe(true);
});

test('the last bytes precede the end, and never reach the next owner of a descriptor', async () => {
  const pairs = await Promise.all(Array.from({ length: 20 }, pair));
  const strays: Promise<Buffer>[] = [];
  const server = createServer((socket) => strays.push(allOf(socket))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  let reads = 0;
  await keepBusy(() => {
    const i = (reads += 1) / 201 - 1;
    const [near] = pairs[i] ?? [];
    if (near === undefined) return;
    const write = writerOf(near);
    write(Buffer.from('first '));
    if (i % 2 === 0) return void near.end('last');
    near.destroy();
    connect((server.address() as AddressInfo).port, '127.0.0.1').end();
    process.nextTick(() => write(Buffer.from('late')));
  });
  while (strays.length < 10) await sleep(50);
  server.close();
  expect((await Promise.all(strays)).join('')).toBe('');
  for (const [, far] of pairs.filter((_, i) => i % 2 === 0))
    expect(String(await allOf(far))).toBe('first last');
});
