/** Clients that violate the protocol, or do not read their results. */
import { connect as connectSocket, type Socket } from 'node:net';
import { once } from 'node:events';
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { sleep } from '../system/lifecycle.ts';
import { cstring, int16, int32, message } from '../wire/buffer.ts';
import { cancelRequest, copyFail, query } from '../wire/frontend.ts';
import { ClientConnection } from '../wire/client.ts';
import { EVERYTHING } from '../system/testing/long-tests.ts';
import { suiteVersions, type TestPostgres } from '../wal/testing/postgres.ts';
import { failure, TestRouter, value } from './testing/test-router.ts';
import { serverForRouter } from './testing/test-server.ts';

const PASSWORD = "ann's";
const MESSAGES = EVERYTHING ? 1_000_000 : 10_000;
const BATCH = 100;
const MB = 1024 ** 2;

describe.each(suiteVersions(18).slice(0, 1))('a router in front of PostgreSQL %i', (version) => {
  let server: TestPostgres;
  let router: TestRouter;
  let honest: Client;

  beforeAll(async () => {
    server = await serverForRouter(version);
    router = await TestRouter.start(
      { primary: { member: 'n1', host: '127.0.0.1', port: server.port }, replicas: [] },
      { connections: 9 },
    );
    honest = await router.connect();
  });
  afterAll(async () => {
    await router?.stop();
    await server?.destroy();
  });
  /** Checks that the router serves both existing and new clients. */
  const serves = async (): Promise<void> => {
    expect(await value(honest, 'select 1')).toBe(1);
    const other = await router.connect();
    expect(await value(other, 'select 2')).toBe(2);
    await other.end();
  };
  afterEach(() => serves());

  /** Logs in, and returns the raw socket. */
  const logIn = async (signal?: AbortSignal): Promise<Socket> => {
    const connection = await ClientConnection.connect(
      {
        host: '127.0.0.1',
        port: router.port,
        user: 'ann',
        password: PASSWORD,
        applicationName: 'hostile',
        parameters: { database: 'postgres' },
        timeoutMs: 20_000,
      },
      signal,
    );
    const { socket } = connection.detach();
    return socket.on('error', () => undefined);
  };

  it(`survives ${MESSAGES} messages with random contents`, async () => {
    const random = generator(Number(process.env['SEED'] ?? 1));
    let read = 0;
    const fuzz = async (): Promise<void> => {
      while (read < MESSAGES) {
        const socket = (await logIn()).resume();
        for (let i = 0; i < 50 && read < MESSAGES; i += 1) {
          const messages = Buffer.concat(
            Array.from({ length: BATCH }, () => randomMessage(random)),
          );
          const cut = random(messages.length);
          socket.write(messages.subarray(0, cut));
          if (random(4) === 0) await sleep(0);
          socket.write(messages.subarray(cut));
          // Count only messages that the router has read, and after which the session still
          // answers.
          if (!(await answers(socket, `batch ${i}`))) break;
          read += BATCH;
        }
        // Finish the session with a message of random type and random length.
        socket.write(
          Buffer.concat([
            randomBytes(random, 1),
            int32(random(2 ** (1 + random(31)))),
            randomBytes(random, 30),
          ]),
        );
        socket.destroySoon();
      }
    };
    await Promise.all(Array.from({ length: 12 }, fuzz));
  }, 600_000);

  it('serves clients while a thousand others stall during their login', async () => {
    const startup = Buffer.concat([
      Buffer.from([0, 0, 0, 18, 0, 3, 0, 0]),
      Buffer.from('user\0ann\0\0'),
    ]);
    const sockets = await Promise.all(
      Array.from({ length: 1_000 }, async (_, i) => {
        const socket = connectSocket(router.port, '127.0.0.1').on('error', () => undefined);
        await once(socket, 'connect');
        socket.write(startup.subarray(0, i % (startup.length + 1)));
        return socket;
      }),
    );
    await serves();
    for (const socket of sockets) socket.destroy();
  });

  it('forgets clients that leave at any moment of their login', async () => {
    const leave = async (_: unknown, i: number): Promise<void> => {
      const socket = await logIn(AbortSignal.timeout(i)).catch(() => null);
      socket?.destroy();
    };
    await Promise.all(Array.from({ length: 300 }, leave));
    await expect.poll(() => router.clients.length).toBe(1);
  });

  it('does not buffer a huge result for a client that does not read', async () => {
    const socket = await logIn();
    socket.pause();
    const before = process.memoryUsage().rss;
    // The sequence counts the rows, each of 10 kB, that the server has produced.
    const admin = await server.connect();
    await admin.query('create sequence produced; grant all on produced to ann');
    socket.write(
      query("select nextval('produced'), repeat('x', 10000) from generate_series(1, 100000)"),
    );
    const produced = async (): Promise<number> =>
      Number(await value(admin, 'select last_value from produced'));
    const waits = "select count(*)::int from pg_stat_activity where wait_event = 'ClientWrite'";
    // The router runs in this process, so it has had the chance to read on between the two counts.
    const standsStill = async (): Promise<boolean> => {
      const rows = await produced();
      for (let i = 0; i < 20; i += 1) if ((await value(admin, waits)) !== 1) return false;
      return (await produced()) === rows;
    };
    await expect.poll(standsStill).toBe(true);
    expect((await produced()) * 10_000).toBeLessThan(50 * MB);
    expect(process.memoryUsage().rss - before).toBeLessThan(100 * MB);
    socket.destroy();
    await admin.end();
  });

  it('ignores cancel requests with guessed keys', async () => {
    // The statement waits for a lock until the router has dealt with every request.
    const admin = await server.connect();
    await admin.query('select pg_advisory_lock(4)');
    const running = failure(honest.query('select pg_advisory_xact_lock(4)'));
    await expect
      .poll(() => value(admin, 'select count(*)::int from pg_locks where not granted'))
      .toBe(1);
    const { processID, secretKey } = honest as unknown as { processID: number; secretKey: number };
    const guess = async (_: unknown, i: number): Promise<void> => {
      const key = [int32(i % 2 === 0 ? processID : i), int32(secretKey ^ (i + 1))];
      const socket = connectSocket(router.port, '127.0.0.1').resume();
      socket.write(cancelRequest(Buffer.concat(key)));
      await once(socket, 'close');
    };
    await Promise.all(Array.from({ length: 200 }, guess));
    await admin.end();
    expect(await running).toBeUndefined();
  });
});

/** Repeats a query until its result `mark` arrives. Returns false if the session ends first. */
async function answers(socket: Socket, mark: string): Promise<boolean> {
  const heard = new AbortController();
  const hear = (chunk: Buffer): void => {
    if (chunk.includes(mark)) heard.abort();
  };
  socket.on('data', hear);
  const until = performance.now() + 60_000;
  while (!heard.signal.aborted && !socket.destroyed) {
    if (performance.now() > until) throw new Error('the session hangs');
    socket.write(Buffer.concat([copyFail(''), message('S'), query(`rollback; select '${mark}'`)]));
    await sleep(50, heard.signal);
  }
  socket.off('data', hear);
  return heard.signal.aborted;
}

type Random = (below: number) => number;

/** The Park-Miller random number generator. The same seed reproduces the same numbers. */
function generator(seed: number): Random {
  let state = seed;
  return (below) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % below;
  };
}

const TYPES = 'QQPPPBBBDDEEECCSSSHdcfF';
const TEXTS = [
  'select 1',
  'select $1::int',
  'begin',
  'commit',
  'rollback',
  'copy (select 1) to stdout',
  'copy pg_class from stdin',
  'prepare a as select 1',
  "set work_mem = '1MB'",
  'select pg_try_advisory_lock(1)',
  'deallocate all',
  'not sql',
  '',
  'deallocate a',
  'execute b',
  'discard all',
];

const randomBytes = (random: Random, length: number): Buffer =>
  Buffer.from(Array.from({ length }, () => random(256)));

/** A message of a known type. One in four is truncated and continued with random bytes. */
function randomMessage(random: Random): Buffer {
  const type = TYPES[random(TYPES.length)]!;
  const name = (): Buffer => cstring(['', 'a', 'b'][random(3)]!);
  const text = cstring(TEXTS[random(TEXTS.length)]!);
  const target = [Buffer.from('SP'[random(2)]!), name()];
  const fields: Record<string, Buffer[]> = {
    Q: [text],
    P: [name(), text, int16(0)],
    B: [name(), name(), Buffer.alloc(6)],
    E: [name(), int32(random(2))],
    D: target,
    C: target,
  };
  const payload = Buffer.concat(fields[type] ?? []);
  if (random(4) > 0) return message(type, payload);
  return message(
    type,
    payload.subarray(0, random(payload.length + 1)),
    randomBytes(random, random(9)),
  );
}
