/**
 * Measures the cost of synchronous commits, compared with asynchronous ones. TPC-B runs on a
 * primary that waits (`ANY 1`) for one receiver of WAL: a pgorbit logger, an ordinary standby with
 * or without TLS, or `pg_receivewal --synchronous`. Only the receiver being measured runs.
 */
import { cleanUpWith } from '../test/support/cleanup.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import type { Bench, Row } from './lib/bench.ts';
import { initialise, runLoad, VERSION } from './lib/pgbench.ts';
import { cpuSeconds } from './lib/proc.ts';
import {
  asynchronous,
  certify,
  loggerOf,
  receivewalOf,
  setNames,
  standbyOf,
  waitFor,
  type Receiver,
} from './lib/receivers.ts';
import { median, ratio, significant } from './lib/stats.ts';

/**
 * There must be at least as many branches as clients. Otherwise clients wait for each other's row
 * locks, and the benchmark measures only these waits.
 */
const SCALE = 32;
const CLIENTS = [8, 32];
/**
 * The number of transactions of each of eight clients before the measurement. JavaScript reaches
 * its final speed only after it has been compiled, here after about 3,000 flushes.
 */
const BEFORE_TRANSACTIONS = 500;

export const bench: Bench = {
  summary: 'TPC-B with ANY 1 on a logger, on a standby and on pg_receivewal --synchronous, in turn',
  run: async ({ quick, only, say }) => {
    const undo: (() => Promise<void>)[] = [];
    const owned = <T extends { destroy(): Promise<void> }>(one: T): T => {
      undo.push(cleanUpWith(() => one.destroy()));
      return one;
    };
    try {
      // Avoid checkpoints and autovacuum during a run, since they would affect only some of the
      // runs.
      const primary = owned(
        await TestPostgres.create(VERSION, {
          settings: {
            shared_buffers: '512MB',
            max_connections: 100,
            max_wal_size: '8GB',
            min_wal_size: '1GB',
            checkpoint_timeout: '1h',
            wal_keep_size: '8GB',
          },
        }),
      );
      const uri = `postgresql://postgres@127.0.0.1:${primary.port}/postgres?sslmode=disable`;
      await initialise(uri, quick ? 8 : SCALE);
      // TLS takes effect when standbyOf() restarts the primary.
      await certify(primary);
      const receivers: Receiver[] = [
        asynchronous,
        owned(await loggerOf(primary)),
        owned(await standbyOf(primary, { tls: false })),
        owned(await standbyOf(primary, { tls: true })),
        owned(receivewalOf(primary)),
      ];
      const wanted = only.receivers?.split(',');
      const measured = receivers.filter(({ name }) => wanted?.includes(name) !== false);
      const rows: Row[] = [];
      const rounds = Number(only.rounds ?? (quick ? 1 : 5));
      for (let round = 1; round <= rounds; round += 1) {
        for (let turn = 0; turn < measured.length; turn += 1) {
          const receiver = measured[(turn + round) % measured.length]!;
          // After a checkpoint, the first change of each page writes a full-page image. A
          // checkpoint before each run gives all receivers the same conditions.
          await primary.value('checkpoint');
          await receiver.start();
          await waitFor(primary, receiver);
          await runLoad(uri, 8, ['-t', String(quick ? 50 : BEFORE_TRANSACTIONS)]);
          const pids = receiver.pids();
          const used = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
          for (const clients of CLIENTS) {
            const seconds = quick ? 3 : 10;
            const before = used();
            const { tps, errors } = await runLoad(uri, clients, ['-T', String(seconds)]);
            if (errors.length > 0) throw new Error(`pgbench: ${errors[0]}`);
            rows.push({
              round,
              waitsFor: receiver.name,
              clients,
              tps: Math.round(tps),
              latencyMs: significant((clients * 1000) / tps),
              cpuUs: Math.round(((used() - before) * 1e6) / (tps * seconds)),
            });
            say(
              `round ${round}, ${clients} clients, ${receiver.name}: ${Math.round(tps)} transactions a second`,
            );
          }
          await setNames(primary, '');
          await receiver.stop();
        }
      }
      return { rows, ratios: ratiosOf(rows) };
    } finally {
      for (const one of undo.toReversed()) await one();
    }
  },
};

/**
 * Returns the medians of throughput and processor time, and the logger's throughput relative to
 * each other receiver: the median of the ratios within each round.
 */
function ratiosOf(rows: readonly Row[]): Record<string, number | null> {
  const found: Record<string, number | null> = {};
  for (const clients of CLIENTS) {
    const of = (name: Receiver['name'], what = 'tps'): number[] =>
      rows
        .filter((row) => row['clients'] === clients && row['waitsFor'] === name)
        .map((row) => Number(row[what]));
    const logger = of('logger');
    for (const name of [
      'asynchronous',
      'logger',
      'standby',
      'standby_tls',
      'pg_receivewal',
    ] as const)
      found[`${clients}_clients_${name}_tps`] = significant(median(of(name)));
    for (const name of ['logger', 'standby', 'standby_tls', 'pg_receivewal'] as const)
      found[`${clients}_clients_${name}_cpu_us_a_transaction`] = significant(
        median(of(name, 'cpuUs')),
      );
    const over = (some: number[], others: number[]): number | null =>
      significant(median(some.flatMap((tps, i) => ratio(tps, others[i] ?? null) ?? [])));
    found[`${clients}_clients_standby_tls_over_standby`] = over(of('standby_tls'), of('standby'));
    for (const name of ['asynchronous', 'standby', 'pg_receivewal'] as const)
      found[`${clients}_clients_logger_over_${name}`] = over(logger, of(name));
  }
  return found;
}
