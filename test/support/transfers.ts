/**
 * Clients that move money between accounts on several datanodes, and check what they read. Each
 * transfer also adds a row to a ledger, by which acknowledged commits are found again.
 */
import assert from 'node:assert/strict';
import { Client, DatabaseError } from 'pg';
import { SEED, seeded } from '../../src/system/testing/random.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { isAway } from '../../src/engine/sql.ts';

export const ACCOUNTS = 300;
const WRITERS = 4;

export const BANK = [
  'create table branches (id int primary key) distribute by replication',
  'create table accounts (id int primary key, branch int references branches on delete cascade, balance int) distribute by hash (id)',
  'create table ledger (account int references accounts on delete cascade, payee int, id int) distribute by hash (account)',
  'insert into branches values (1)',
  `insert into accounts select i, 1, 0 from generate_series(1, ${ACCOUNTS}) i`,
];

export async function connect(uri: string): Promise<Client> {
  const client = new Client({ connectionString: uri });
  // The next query reports a lost connection.
  client.on('error', () => undefined);
  await client.connect();
  return client;
}

/** Runs statements in a new session, and returns the rows of the last one. */
export async function runAt(uri: string, ...statements: string[]): Promise<unknown[][]> {
  const client = await connect(uri);
  try {
    let rows: unknown[][] = [];
    for (const text of statements) ({ rows } = await client.query({ text, rowMode: 'array' }));
    return rows;
  } finally {
    await client.end();
  }
}

/** Checks that these transfers exist, and that every balance agrees with the ledger. */
export async function audit(uri: string, acknowledged: readonly number[]): Promise<void> {
  const ledger = await runAt(uri, 'select id, account, payee from ledger');
  const ids = new Set(ledger.map(([id]) => id));
  assert.equal(ids.size, ledger.length);
  assert.deepEqual(
    acknowledged.filter((id) => !ids.has(id)),
    [],
  );
  const count = (column: number, id: number): number =>
    ledger.filter((row) => row[column] === id).length;
  assert.deepEqual(
    await runAt(uri, 'select id, balance from accounts order by id'),
    Array.from({ length: ACCOUNTS }, (_, i) => [i + 1, count(2, i + 1) - count(1, i + 1)]),
  );
}

export class Transfers {
  readonly acknowledged: number[] = [];
  /** When each transfer began, and when it was acknowledged. */
  readonly times = new Map<number, { began: number; ended: number }>();
  /** Results that an unsharded server could never have returned. */
  readonly wrong: string[] = [];
  /** The SQLSTATEs of each client's errors (`lost` for a lost connection), writers first. */
  readonly errors: string[][] = [];
  readonly #rounds: number[] = [];
  readonly #running: Promise<void>[];
  readonly #pauseMs: number;
  #going = true;

  /** @param uris the coordinators. A client whose connection is lost goes to the next one. */
  constructor(uris: readonly string[], pauseMs = 20) {
    this.#pauseMs = pauseMs;
    const works = [
      ...Array.from({ length: WRITERS }, () => (client: Client) => this.#transfer(client)),
      (client: Client) =>
        this.#check(
          client,
          `select from accounts having sum(balance) = 0 and count(*) = ${ACCOUNTS}`,
        ),
      (client: Client) =>
        this.#check(client, 'select id from accounts where id = $1', [1 + random(ACCOUNTS)]),
    ];
    this.#running = works.map((work, i) => this.#run(i, uris, work));
  }

  /** Waits until every client has succeeded several more times. */
  async progress(): Promise<void> {
    const before = [...this.#rounds];
    const end = performance.now() + 60_000;
    while (this.#rounds.some((count, i) => count < before[i]! + 10)) {
      assert(performance.now() < end, `a client makes no progress: ${JSON.stringify(this.errors)}`);
      await sleep(20);
    }
  }

  async stop(): Promise<void> {
    this.#going = false;
    await Promise.all(this.#running);
  }

  async #run(
    i: number,
    uris: readonly string[],
    work: (client: Client) => Promise<void>,
  ): Promise<void> {
    this.errors[i] = [];
    this.#rounds[i] = 0;
    let client: Client | null = null;
    let next = i;
    while (this.#going)
      try {
        await sleep(this.#pauseMs);
        client ??= await connect(uris[next++ % uris.length]!);
        await work(client);
        this.#rounds[i] += 1;
      } catch (error) {
        const { code, message } = error as { code?: string; message: string };
        this.errors[i].push(
          (isAway(error) || message.includes('not queryable')) && !(error instanceof DatabaseError)
            ? 'lost'
            : (code ?? message),
        );
        await client?.query('rollback').catch(() => (client = null));
      }
    await client?.end();
  }

  async #transfer(client: Client): Promise<void> {
    const id = (lastId += 1);
    // All transfers lock their accounts in the same order, to avoid deadlocks.
    const [payer, payee] = [1 + random(ACCOUNTS / 2), ACCOUNTS - random(ACCOUNTS / 2)];
    const times = { began: Date.now(), ended: Infinity };
    this.times.set(id, times);
    await client.query('begin');
    await this.#check(client, 'update accounts set balance = balance - 1 where id = $1', [payer]);
    await this.#check(client, `update accounts set balance = balance + 1 where id = ${payee}`);
    await this.#check(client, 'insert into ledger values ($1, $2, $3)', [payer, payee, id]);
    await client.query('commit');
    this.acknowledged.push(id);
    times.ended = Date.now();
  }

  /** Runs a statement that must return or affect exactly one row. With `values`, it is prepared. */
  async #check(client: Client, text: string, values?: number[]): Promise<void> {
    const { rowCount } = await client.query({ text, ...(values && { values, name: text }) });
    if (rowCount !== 1) this.wrong.push(`${text}: ${rowCount} rows`);
  }
}

let lastId = 0;
const random = seeded(SEED);
