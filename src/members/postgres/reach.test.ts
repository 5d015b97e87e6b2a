/** Tests the probe that checks whether a member's upstream accepts TCP connections. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { knock } from '../../system/knock.ts';
import { Reach } from './reach.ts';
import { listenOnLoopback } from '../../system/testing/fixtures.ts';

const reach = new Reach(knock);
afterEach(() => reach.stop());

test('reports an error only while the upstream is unreachable', async () => {
  const server = createServer((socket) => socket.destroy());
  const port = await listenOnLoopback(server);
  const upstream = { member: 'n1', address: '127.0.0.1', port };
  let now = 0;
  const look = (): ReturnType<Reach['look']> => reach.look(upstream, (now += 1_000));
  expect(look()).toBe(null);
  await once(server, 'connection');
  expect(look()).toBe(null);
  await once(server.close(), 'close');
  await expect.poll(look).toMatchObject({
    code: 'host-unreachable',
    message: `n1 does not listen at 127.0.0.1:${port}`,
    hint: expect.not.stringContaining('network'),
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  await expect.poll(look).toBe(null);
});

test('probes once a second, and starts over when the upstream changes', async () => {
  const server = createServer((socket) => socket.destroy());
  const port = await listenOnLoopback(server);
  let knocks = 0;
  server.on('connection', () => (knocks += 1));
  const upstream = { member: 'n1', address: '127.0.0.1', port };
  reach.look(upstream, 5_000);
  await expect.poll(() => knocks).toBe(1);
  for (let now = 5_001; now < 6_000; now += 100) reach.look(upstream, now);
  reach.look(upstream, 6_000);
  await expect.poll(() => knocks).toBe(2);
  await once(server.close(), 'close');
  let now = 7_000;
  await expect.poll(() => reach.look(upstream, (now += 1_000))).not.toBe(null);
  expect(reach.look({ ...upstream, member: 'n2', port: port === 1 ? 2 : 1 }, now)).toBe(null);
});
