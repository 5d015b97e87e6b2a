import { createServer } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { TestPostgres, suiteVersions } from '../wal/testing/postgres.ts';
import { parseError } from './backend.ts';
import { CancelKeys } from './cancel.ts';
import { ClientConnection, type ConnectOptions } from './client.ts';
import { type DetachedSocket, forwardMessages } from './forward.ts';
import { query } from './frontend.ts';
import { ServerConnection } from './server.ts';
import { cleanUpIn, listenOnLoopback } from '../system/testing/fixtures.ts';
import { sleep } from '../system/lifecycle.ts';

const cleanups = cleanUpIn(afterEach);

const target = (port: number): ConnectOptions => ({
  host: '127.0.0.1',
  port,
  user: 'postgres',
  applicationName: 'test',
  timeoutMs: 30_000,
  parameters: { database: 'postgres' },
});

/** A minimal router for ordinary clients. */
async function startRouter(server: number): Promise<{ port: number; sessions: DetachedSocket[] }> {
  const cancelKeys = new CancelKeys();
  const sessions: DetachedSocket[] = [];
  const listener = createServer((socket) => {
    cleanups.push(() => void socket.destroy());
    void (async () => {
      const front = new ServerConnection(socket);
      if ((await front.handshake({ users: null, cancelKeys })) === null) return front.end();
      const back = await ClientConnection.connect(target(server));
      const key = cancelKeys.issue(front.minor, () => back.cancel());
      await front.welcome(Object.fromEntries(back.parameters), key);
      const [client, postgres] = [front.detach(), back.detach()];
      sessions.push(client, postgres);
      await Promise.race([forwardMessages(client, postgres), forwardMessages(postgres, client)]);
      cancelKeys.revoke(key);
      client.socket.destroy();
      postgres.socket.destroy();
    })();
  });
  return { port: await listenOnLoopback(listener), sessions };
}

describe.each(suiteVersions(15))('a router in front of PostgreSQL %i', (version) => {
  it('forwards a message larger than its buffer limit, and cancels a query', async () => {
    const server = await TestPostgres.create(version);
    cleanups.push(() => server.destroy());
    const { port, sessions } = await startRouter(server.port);

    const client = await ClientConnection.connect(target(port));
    cleanups.push(() => client.destroy());
    client.write(query('select pg_sleep(600)'));
    let ended = false;
    const failure = (async () => {
      for (;;) {
        const { type, payload } = await client.next();
        ended = type === 'E';
        if (ended) return parseError(payload);
      }
    })();
    // PostgreSQL ignores a cancel request that arrives before the query has begun.
    while (!ended) {
      await client.cancel();
      await sleep(100);
    }
    expect((await failure).code).toBe('57014');

    const reader = await ClientConnection.connect(target(port));
    cleanups.push(() => reader.destroy());
    const { socket } = reader.detach();
    socket.write(query("select repeat('x', 200000000)"));
    // Wait until back-pressure has stopped the router from reading.
    while (sessions.length < 4 || !sessions[3]!.socket.isPaused()) await sleep(10);
    let bytes = 0;
    let queued = 0;
    let last = Buffer.alloc(0);
    await new Promise<void>((resolve) =>
      socket
        .on('data', (chunk: Buffer) => {
          bytes += chunk.length;
          queued = Math.max(queued, sessions[2]!.socket.writableLength);
          last = Buffer.concat([last, chunk.subarray(-6)]).subarray(-6);
          if (last.toString('latin1') === 'Z\0\0\0\x05I') resolve();
        })
        .resume(),
    );
    expect(bytes).toBeGreaterThan(200_000_000);
    expect(queued).toBeLessThan(1 << 20);
  });
});
