import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { authenticationOk, errorResponse, readyForQuery } from '../../src/wire/backend.ts';
import { Visitors } from './visitors.ts';

/** The errors of a visitor whose sessions end with `code` in the packet that completes the login. */
async function errorsAfter(code: string) {
  const answer = Buffer.concat([
    authenticationOk(),
    readyForQuery(),
    errorResponse({ severity: 'FATAL', code, message: 'the session ends' }),
  ]);
  const server = createServer((socket) =>
    socket.on('error', () => undefined).once('data', () => socket.end(answer)),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const visitors = new Visitors([
    { host: '127.0.0.1', port, user: 'u', password: 'p', database: 'd' },
  ]);
  await once(server, 'connection');
  await once(server, 'connection');
  await visitors.stop();
  return [...new Set(visitors.errors)];
}

test('a visitor connects again if a shutdown ends its session before the statement', async () => {
  expect(await errorsAfter('57P01')).toEqual([]);
});

test("any other end of the session is an error, in the server's words", async () => {
  expect(await errorsAfter('08006')).toEqual(['error: the session ends']);
});
