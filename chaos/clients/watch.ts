/**
 * Watches every member through its Unix socket, which network faults do not affect: whether it
 * accepts writes and acknowledges commits, which rows it shows, and the sum of the bank accounts.
 */
import type { Client } from 'pg';
import { sleep, type Lifecycle } from '../../src/system/lifecycle.ts';
import { connectTo } from '../../test/support/connect.ts';
import { rowKey } from '../history.ts';
import {
  ACCOUNTS,
  BALANCE,
  BANK_TABLE,
  clock,
  LOG_TABLE,
  type Place,
  type ClientHistory,
} from './protocol.ts';
import { use, write } from './session.ts';

const LOOK_MS = 100;
const READ_MS = 400;
const COMMIT_MS = 100;
const RETRY_MS = 250;
const ANSWER_MS = 2_000;

export function startWatch(
  life: Lifecycle,
  history: ClientHistory,
  places: readonly Place[],
  first: number,
): void {
  const seen = new Set<string>();
  for (const [i, place] of places.entries()) {
    life.run('looking', (signal) =>
      connected(place, history, signal, (client) => look(client, history, place.name, signal)),
    );
    let n = 0;
    life.run('committing', (signal) =>
      connected(place, history, signal, async (client) => {
        await sleep(COMMIT_MS, signal);
        if (await inRecovery(client)) return;
        n += 1;
        await write(client, history, { w: first + i, n });
      }),
    );
    life.run('reading', (signal) =>
      connected(place, history, signal, async (client) => {
        await sleep(READ_MS, signal);
        await read(client, history, seen, place.name);
      }),
    );
  }
}

async function connected(
  place: Place,
  history: ClientHistory,
  signal: AbortSignal,
  work: (client: Client) => Promise<void>,
): Promise<void> {
  while (!signal.aborted) {
    const client = await connectTo(place, { connectMs: ANSWER_MS, queryMs: ANSWER_MS }).catch(
      () => null,
    );
    if (client !== null) await use(client, history, signal, () => work(client));
    await sleep(RETRY_MS, signal);
  }
}

async function inRecovery(client: Client): Promise<boolean> {
  const { rows } = await client.query<{ recovery: boolean }>(
    'select pg_is_in_recovery() as recovery',
  );
  return rows[0]?.recovery !== false;
}

/**
 * Records how long the member accepts writes. A server process never returns to recovery, so it
 * accepted writes from the first answer until the last query.
 */
async function look(
  client: Client,
  history: ClientHistory,
  member: string,
  signal: AbortSignal,
): Promise<void> {
  if (await inRecovery(client)) return sleep(LOOK_MS, signal);
  const span = { member, from: clock(), to: clock() };
  history.open.push(span);
  while (!signal.aborted) {
    const asked = clock();
    await inRecovery(client);
    span.to = asked;
    await sleep(LOOK_MS, signal);
  }
}

/**
 * Reads the newest row of each session, and records each row once. A member that does not have the
 * tables yet is ignored.
 */
async function read(
  client: Client,
  history: ClientHistory,
  seen: Set<string>,
  member: string,
): Promise<void> {
  const { rows } = await client.query<{
    w: number;
    n: string;
    recovery: boolean;
    sum: string | null;
  }>(
    `select w, max(n) as n, pg_is_in_recovery() as recovery, (select sum(balance) from ${BANK_TABLE}) as sum from ${LOG_TABLE} group by w`,
  );
  const at = clock();
  for (const row of rows) {
    const sight = { w: row.w, n: Number(row.n), at, member, recovery: row.recovery };
    const key = `${rowKey(sight)}:${row.recovery}`;
    if (!seen.has(key)) history.sights.push(sight);
    seen.add(key);
  }
  const sum = rows[0]?.sum;
  if (sum == null) return;
  history.sums.looked += 1;
  if (Number(sum) !== ACCOUNTS * BALANCE) history.sums.wrong.push({ member, at, sum: Number(sum) });
}
