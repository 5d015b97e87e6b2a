import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import { askPrimary } from './complete.ts';

/** AuthenticationOk, ParameterStatus in_hot_standby = off, and ReadyForQuery. */
const LOGIN = Buffer.from('R\0\0\0\b\0\0\0\0S\0\0\0\u0017in_hot_standby\0off\0Z\0\0\0\u0005I');

it('gives up on a member that hangs after the login, also after a garbage collection', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc');
  let asked = false;
  const server = createServer((socket) =>
    socket.on('error', Boolean).on('data', (bytes) => {
      if (bytes[0] === 0) socket.write(bytes.length === 8 ? 'N' : LOGIN);
      else asked = true;
      collect();
    }),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const source = { member: 'n1', host: '127.0.0.1', user: 'u', password: '' };
  try {
    const servers = [{ ...source, port: (server.address() as AddressInfo).port }];
    expect(await askPrimary(servers, new AbortController().signal, 1500)).toBeNull();
    expect(asked).toBe(true);
  } finally {
    server.close();
  }
});
