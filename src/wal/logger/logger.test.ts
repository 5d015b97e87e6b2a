import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { sslRequest, startup } from '../../wire/frontend.ts';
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

it('closes the oldest connection, and no other, if too many have not logged in', async () => {
  const port = await freePort();
  const logger = await start(port);
  const sockets: Socket[] = [];
  onTestFinished(async () => {
    for (const socket of sockets) socket.destroy();
    await logger.stop();
  });
  /** Whether the logger answers a request, rather than closing the connection. */
  const answers = (socket: Socket, request: Buffer): Promise<boolean> =>
    new Promise((resolve) => {
      if (socket.destroyed) return resolve(false);
      socket.once('data', () => resolve(true)).once('close', () => resolve(false));
      socket.write(request);
    });
  for (let i = 0; i < 65; i += 1) {
    sockets.push(connect(port, '127.0.0.1').on('error', () => undefined));
    expect(await answers(sockets[i]!, sslRequest())).toBe(true);
  }
  const login = startup({ user: 'ann', replication: 'true' });
  const served = await Promise.all(sockets.map((socket) => answers(socket, login)));
  expect(served).toEqual([false, ...Array.from({ length: 64 }, () => true)]);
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
