import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { freePort } from '../testing/postgres.ts';
import { LOGGER_DEFAULTS, Logger } from './logger.ts';
import { DurableState } from './state.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';

let dir = '';
beforeEach(() => {
  dir = temporaryFolder();
});

const start = (port = 0): Promise<Logger> =>
  Logger.start({ ...LOGGER_DEFAULTS, dir, host: '127.0.0.1', port, log: () => undefined });

it('closes a connection if too many have not logged in', async () => {
  const port = await freePort();
  const logger = await start(port);
  const sockets = Array.from({ length: 65 }, () => connect(port, '127.0.0.1'));
  for (const socket of sockets) socket.on('error', () => undefined);
  await Promise.race(sockets.map((socket) => once(socket.resume(), 'close')));
  for (const socket of sockets) socket.destroy();
  await logger.stop();
});

describe("a logger's promise", () => {
  it('survives a restart, and is never withdrawn', async () => {
    const one = await start();
    expect(one.promise(7)).toMatchObject({ term: 7, flushed: null });
    await one.stop();
    const again = await start();
    expect(() => again.promise(6)).toThrow(/promised term 7/);
    expect(again.promise(7).term).toBe(7);
    await expect(
      again.follow({ host: '127.0.0.1', port: 1, user: 'u', applicationName: 'l1@6', term: 6 }),
    ).rejects.toThrow(/cannot follow a primary of term 6/);
    await again.stop();
  });

  it('is recorded, but answered with an error, while a reinitialized logger still lacks WAL', async () => {
    DurableState.open(join(dir, 'state')).save({ floor: '0/9000000' });
    const one = await start();
    expect(() => one.promise(4)).toThrow(/was reinitialized and does not have all WAL/);
    expect(one.status().term).toBe(4);
    await one.stop();
  });
});
