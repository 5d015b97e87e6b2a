/** The data and the clients of the benchmark of major upgrades. */
import { sleep } from '../../src/system/lifecycle.ts';
import { mustRun } from '../../test/support/program.ts';
import { loggedRun } from '../lib/pgbench-log.ts';
import { dataBytes, initialise, tool } from '../lib/pgbench.ts';

export const TABLES = 500;
const CLIENTS = 4;
const PAGE = 8192;
const LONGEST_S = 3600;
/** How long the clients write before and after the event. */
const MARGIN_MS = 1_500;

/** One statement, so that the clients are never inside a transaction. */
const SCRIPT = `\\set aid random(1, 100000)
with changed as (update pgbench_accounts set abalance = abalance + 1 where aid = :aid returning aid)
insert into pgbench_history (aid, delta) select aid, 1 from changed;`;

export async function psql(uri: string, script: string): Promise<string> {
  const options = ['-XAtq', '-v', 'ON_ERROR_STOP=1', uri];
  return (await mustRun(tool('psql'), options, { input: script })).stdout.trim();
}

/**
 * Creates pgbench's tables, and others with a primary key and a sequence each. A last, logged table
 * fills the rest. It has one short row in each page, so that its files take little WAL to write.
 * @returns the size of the database
 */
export async function fill(uri: string, bytes: number): Promise<number> {
  const scale = Math.max(1, Math.min(10, Math.floor(bytes / dataBytes(10))));
  await initialise(uri, scale);
  const size = 'pg_database_size(current_database())';
  return Number(
    await psql(
      uri,
      `set synchronous_commit = local;
      select format('create table t%s (id serial primary key, n int); insert into t%1$s (n) select generate_series(1, 100)', i)
        from generate_series(1, ${TABLES}) i \\gexec
      create table filler (note char(400)) with (fillfactor = 10, autovacuum_enabled = off);
      alter table filler alter note set storage plain;
      analyze;
      insert into filler select '' from (select generate_series(1, (${Math.round(bytes)} - ${size}) / ${PAGE})) pages;
      checkpoint;
      select ${size};`,
    ),
  );
}

export interface Seen {
  /** The longest time without a commit. */
  pauseMs: number;
  commits: number;
  errors: string[];
}

/** Runs `work` while pgbench writes. */
export async function underWrites<T>(uri: string, work: () => Promise<T>): Promise<[T, Seen]> {
  const over = new AbortController();
  const options = [`--client=${CLIENTS}`, `--time=${LONGEST_S}`, '--file=-', uri];
  const running = loggedRun(options, SCRIPT, over.signal);
  const result = await sleep(MARGIN_MS)
    .then(() => work())
    .finally(() => sleep(MARGIN_MS).then(() => over.abort()));
  const { transactions, stderr } = await running;
  const times = transactions.map(({ endedAt }) => endedAt).sort((a, b) => a - b);
  const pauseMs = times.reduce((most, time, i) => Math.max(most, time - (times[i - 1] ?? time)), 0);
  const errors = stderr.split('\n').filter((line) => /client \d+ .*aborted/.test(line));
  return [result, { pauseMs, commits: times.length, errors }];
}
