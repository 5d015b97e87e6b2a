/**
 * The load of a round: sessions for inserts, for transfers between bank accounts, and for bulk
 * WAL. Like an application, each session searches for the server that accepts writes.
 */
import type { Client } from 'pg';
import { sleep, type Lifecycle } from '../../src/system/lifecycle.ts';
import { connectToWriter } from '../../test/support/connect.ts';
import { ACCOUNTS, BANK_TABLE, type Place, type ClientHistory } from './protocol.ts';
import { use, write } from './session.ts';

const RETRY_MS = 400;
/**
 * The time limit for a connection is short, to get past a dead host. It grows while no attempt
 * succeeds, because a busy computer may need longer for each.
 */
const CONNECT_MS = { least: 1_000, most: 4_000 };
/** If a commit is not answered within this time, its outcome is unknown. */
const ANSWER_MS = 3_000;
/**
 * The pauses between two commits of a session. The purpose is to find faults, not to measure
 * throughput.
 */
const WRITE_PAUSE_MS = 15;
const TRANSFER_PAUSE_MS = 60;

/**
 * Writes WAL records that span several pages, so that a crash of the server usually leaves one of
 * them incomplete.
 */
const BULK =
  "select pg_logical_emit_message(false, 'bulk', repeat('x', 30000)) from generate_series(1, 15)";
const BULK_PAUSE_MS = 400;

export function startLoad(
  life: Lifecycle,
  history: ClientHistory,
  places: readonly Place[],
  w: number,
): void {
  let n = 0;
  life.run('writing', (signal) =>
    whileOpen(places, signal, (client) =>
      use(client, history, signal, async () => {
        // A number is never used again, even if its insert fails.
        n += 1;
        await write(client, history, { w, n });
        await sleep(WRITE_PAUSE_MS, signal);
      }),
    ),
  );
  life.run('transfers', (signal) =>
    whileOpen(places, signal, (client) =>
      use(client, history, signal, async () => {
        await transfer(client);
        history.transfers += 1;
        await sleep(TRANSFER_PAUSE_MS, signal);
      }),
    ),
  );
  life.run('bulk load', (signal) =>
    whileOpen(places, signal, (client) =>
      use(client, history, signal, async () => {
        await client.query(BULK);
        await sleep(BULK_PAUSE_MS, signal);
      }),
    ),
  );
}

async function whileOpen(
  places: readonly Place[],
  signal: AbortSignal,
  work: (client: Client) => Promise<void>,
): Promise<void> {
  let connectMs = CONNECT_MS.least;
  while (!signal.aborted) {
    let found = false;
    for (const place of places) {
      if (signal.aborted) return;
      const client = await connectToWriter([place], { connectMs, queryMs: ANSWER_MS });
      if (client === null) continue;
      found = true;
      await work(client);
    }
    connectMs = found ? CONNECT_MS.least : Math.min(2 * connectMs, CONNECT_MS.most);
    await sleep(RETRY_MS, signal);
  }
}

async function transfer(client: Client): Promise<void> {
  const [a, b] = [
    1 + Math.floor(Math.random() * ACCOUNTS),
    1 + Math.floor(Math.random() * ACCOUNTS),
  ];
  const amount = 1 + Math.floor(Math.random() * 10);
  // Lock the accounts in ascending order to avoid deadlocks.
  const [less, more] = a < b ? [a, b] : [b, a];
  await client.query(
    `begin; update ${BANK_TABLE} set balance = balance - ${amount} where id = ${less}; update ${BANK_TABLE} set balance = balance + ${amount} where id = ${more}; commit`,
  );
}
