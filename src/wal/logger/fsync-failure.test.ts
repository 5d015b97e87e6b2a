import fs, { mkdirSync, readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { type Socket, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import {
  commandComplete,
  copyBothResponse,
  dataRow,
  readyForQuery,
  rowDescription,
} from '../../wire/backend.ts';
import { Fields, message } from '../../wire/buffer.ts';
import { parseReceiverMessage, walDataHeader } from '../../wire/replication.ts';
import { ServerConnection } from '../../wire/server.ts';
import { type Lsn, formatLsn, segmentName } from '../../system/lsn.ts';
import { until } from '../testing/logger.ts';
import { Receiver } from './receive.ts';
import { DurableState } from './state.ts';
import { WalStore } from './store.ts';
import { temporaryFolder, listenOnLoopback } from '../../system/testing/fixtures.ts';

/**
 * The next `left` calls of fdatasync fail. Later calls succeed, because the kernel, too, reports a
 * write error only once.
 */
const failing = { left: 0 };
const { fdatasyncSync } = fs;
beforeAll(() => {
  fs.fdatasyncSync = (fd) => {
    fdatasyncSync(fd);
    if (failing.left === 0) return;
    failing.left -= 1;
    throw Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' });
  };
  syncBuiltinESMExports();
});
afterAll(() => {
  fs.fdatasyncSync = fdatasyncSync;
  syncBuiltinESMExports();
});

const MB = 1 << 20;
const START = 0x0300_0000n;

let dir: string;
let store: WalStore;
beforeEach(async () => {
  dir = temporaryFolder();
  mkdirSync(join(dir, 'wal'));
  store = await WalStore.open(join(dir, 'wal'), DurableState.open(join(dir, 'state')), {
    maxSpares: 0,
  });
  failing.left = 0;
});
afterEach(() => {
  store.close();
});

const stored = (from: Lsn, to: Lsn): Buffer =>
  readFileSync(join(dir, 'wal', segmentName(1, from, MB))).subarray(
    Number(from - START),
    Number(to - START),
  );

it('after a failed fsync, the affected WAL is zeroed and rewritten before the next fsync', () => {
  store.state.save({ systemIdentifier: '7', segmentSize: MB });
  store.begin({ timeline: 1, parents: [] }, START);
  store.write(START, Buffer.alloc(1000, 1));
  expect(store.flush()).toBe(START + 1000n);
  store.write(START + 1000n, Buffer.alloc(500, 2));
  failing.left = 1;
  expect(() => store.flush()).toThrow('EIO');
  expect(() => store.flush()).toThrow('before it was repaired');
  expect(() => store.write(START + 1500n, Buffer.alloc(1))).toThrow('before it was repaired');
  expect(store.flushed).toBe(START + 1000n);
  store.rollBack();
  expect(stored(START + 1000n, START + 1500n).equals(Buffer.alloc(500))).toBe(true);
  store.write(START + 1000n, Buffer.alloc(500, 2));
  expect(store.flush()).toBe(START + 1500n);
});

it('if fsync fails at the end of a segment, none of the WAL that arrived in that socket read is acknowledged', async () => {
  const primary = new FakePrimary();
  const port = await listenOnLoopback(primary.server);
  const receiver = new Receiver(store, {
    host: '127.0.0.1',
    port,
    user: 'postgres',
    applicationName: 'logger',
    term: 1,
  });
  try {
    receiver.start();
    await until('it streams', () => primary.asked.length === 1);
    const near = START + BigInt(MB - 1000);
    primary.send([START, near]);
    await until('that is acknowledged', () => primary.acknowledged === near);
    failing.left = 1;
    primary.send([near, near + 500n], [near + 500n, near + 1500n], [near + 1500n, near + 2000n]);
    await until('it comes back', () => primary.asked.length === 2);
    expect(primary.asked).toEqual(
      [START, near].map((at) => `START_REPLICATION PHYSICAL ${formatLsn(at)} TIMELINE 1`),
    );
    expect(primary.acknowledged).toBe(near);
    primary.send([near, near + 2000n]);
    await until('it is acknowledged in the end', () => primary.acknowledged === near + 2000n);
  } finally {
    await receiver.stop();
    primary.close();
  }
});

/** A minimal primary for a logger. Every byte of its WAL is 1. */
class FakePrimary {
  readonly asked: string[] = [];
  acknowledged: Lsn = 0n;
  #connection: ServerConnection | null = null;
  readonly server = createServer((socket) => void this.#serve(socket));

  close(): void {
    this.#connection?.destroy();
  }

  /** Sends all pieces in one write. */
  send(...pieces: [from: Lsn, to: Lsn][]): void {
    void this.#connection!.write(
      Buffer.concat(
        pieces.map(([from, to]) =>
          message('d', walDataHeader(from, to, 0), Buffer.alloc(Number(to - from), 1)),
        ),
      ),
    );
  }

  async #serve(socket: Socket): Promise<void> {
    const connection = new ServerConnection(socket);
    this.#connection = connection;
    await connection.handshake({ users: null });
    await connection.welcome({ server_version: '18.4' });
    for (let got = await connection.next(); got !== null; got = await connection.next()) {
      if (got.type === 'd') {
        const { flush } = parseReceiverMessage(got.payload)!;
        if (flush > this.acknowledged) this.acknowledged = flush;
      }
      if (got.type !== 'Q') continue;
      const text = new Fields(got.payload).cstring();
      if (text.startsWith('START_REPLICATION')) {
        await connection.write(copyBothResponse());
        this.asked.push(text);
      } else {
        const row = text === 'IDENTIFY_SYSTEM' ? ['7', '1', formatLsn(START), ''] : ['1MB'];
        await connection.write(
          Buffer.concat([
            rowDescription(row.map((_, i) => ({ name: `c${i}`, type: 25 }))),
            dataRow(row),
            commandComplete('OK'),
            readyForQuery(),
          ]),
        );
      }
    }
  }
}
