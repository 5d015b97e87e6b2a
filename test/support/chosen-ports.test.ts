import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { reservationOf } from '../../src/common/checks/ports.ts';
import { ChosenPorts } from './chosen-ports.ts';

test('takes a reservation over when its holder has gone', async () => {
  // No real port has this number, so nobody else reserves it.
  const port = 100_000 + process.pid;
  const path = reservationOf('127.0.0.1', port);
  const agent = createServer().listen(path);
  await once(agent, 'listening');
  const ports = new ChosenPorts();
  onTestFinished(() => ports.close());
  await ports.keep([port]);
  await once(agent.close(), 'close');
  await expect.poll(() => once(connect(path), 'connect')).toEqual([]);
});
