/**
 * Compares the cluster of the production guide with Patroni, HAProxy and PgBouncer. Both have three
 * servers with the same settings, a synchronous copy, TLS and an application's role. Both run all
 * the time, and get the load in turns.
 */
import { sleep } from '../src/system/lifecycle.ts';
import { commandOf } from '../src/system/proc.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { chosen, roundsOf, type Bench, type BenchResult, type Row } from './lib/bench.ts';
import { loggedRun } from './lib/pgbench-log.ts';
import { initialise } from './lib/pgbench.ts';
import { cpuSecondsWithChildren, proportionalBytes } from './lib/proc.ts';
import { median, ratio, significant } from './lib/stats.ts';
import { startPatroni } from './stack/patroni.ts';
import { startPgorbit, tunedSettings } from './stack/pgorbit.ts';
import type { Stack } from './stack/stack.ts';

/** Arguments of pgbench. Debian's PgBouncer has no prepared statements in transaction mode. */
const LOADS: Record<string, string[]> = {
  selects: ['--select-only'],
  'TPC-B': [],
  'new connections': ['--select-only', '--connect'],
};
const CLIENTS = [16, 500];
const TURN_S = 4;
const TURN_LOGINS = 128;
/** The tables fit into shared_buffers, and have about as many branches as there are connections. */
const SCALE = 25;
/** One loop of Patroni. */
const IDLE_S = 10;
const PEER = 'Patroni';

export const bench: Bench = {
  summary: "the production guide's cluster beside Patroni with HAProxy and PgBouncer",
  run: async (context) => {
    const { quick, say } = context;
    const loads = chosen(context, 'steps', Object.keys(LOADS));
    const rounds = roundsOf(context, 3);
    const ours = await TestCluster.open();
    say('starting both stacks');
    const pgorbit = await startPgorbit(ours);
    const stacks = [
      pgorbit,
      await startPatroni(await TestCluster.open(), await tunedSettings(ours)),
    ];
    for (const { uris } of stacks) await initialise(Object.values(uris)[0]!, quick ? 2 : SCALE);
    const ways = stacks.flatMap((stack) =>
      Object.entries(stack.uris).map(([way, uri]) => ({ way, uri })),
    );
    const rows: Row[] = [];
    for (const clients of quick ? CLIENTS.slice(0, 1) : CLIENTS) {
      for (const load of loads) {
        const args = LOADS[load]!;
        if (clients === CLIENTS[0] && !quick)
          for (const { uri } of ways) await turn(uri, args, clients);
        for (const round of rounds)
          for (const one of round % 2 === 1 ? ways : ways.toReversed()) {
            const figures = await turn(one.uri, args, clients);
            rows.push({ load, clients, round, way: one.way, ...figures });
            say(JSON.stringify(rows.at(-1)));
          }
      }
    }
    const ratios = ratiosOf(rows);
    for (const key of quick ? (['router'] as const) : (['router', 'pgbouncer'] as const)) {
      say(`idle, with only the ${key}`);
      await pgorbit.keepOnly(key);
      const measured = key === 'router' ? stacks : [{ ...pgorbit, name: 'pgorbit with PgBouncer' }];
      await sleep(quick ? 0 : 2 * IDLE_S * 1000);
      for (const round of rounds)
        rows.push(...(await Promise.all(measured.map((stack) => idle(stack, round, quick)))));
    }
    return { rows, ratios };
  },
};

const sum = (pids: number[], measure: (pid: number) => number): number =>
  pids.reduce((total, pid) => total + measure(pid), 0);

const withoutPostgres = (pids: number[]): number[] =>
  pids.filter((pid) => !/(^|\/)postgres(:|$)/.test(commandOf(pid)[0] ?? ''));

/** pgbench's `--time` would include the first logins, which take many seconds with 500 clients. */
async function turn(uri: string, load: string[], clients: number): Promise<Row> {
  const logsIn = load.includes('--connect');
  const length = logsIn
    ? [`--transactions=${Math.ceil(TURN_LOGINS / clients)}`]
    : ['--time=600', '--progress=1'];
  const args = [...load, ...length, `--client=${clients}`, '--jobs=2', uri];
  const reports: number[] = [];
  const over = new AbortController();
  const { transactions, stdout, stderr } = await loggedRun(args, undefined, over.signal, () => {
    if (reports.push(Date.now()) > TURN_S) over.abort();
  });
  const [from = 0, to = Infinity] = [reports[0], reports[TURN_S]];
  const micros = transactions
    .filter(({ endedAt }) => endedAt >= from && endedAt < to)
    .map((one) => one.micros)
    .toSorted((a, b) => a - b);
  const tps = logsIn
    ? Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1])
    : (1000 * micros.length) / (to - from);
  if (!(tps > 0) || stderr.includes('error'))
    throw new Error(`pgbench failed: ${stderr || stdout}`);
  const p99Ms = significant(micros[Math.floor(micros.length * 0.99)]! / 1000);
  return { tps: significant(tps, 4), p99Ms };
}

/** The memory leaves PostgreSQL out. The processor time includes it, because both stacks poll it. */
async function idle(stack: Stack, round: number, quick: boolean): Promise<Row> {
  const seconds = quick ? 2 : IDLE_S;
  const before = sum(await stack.pids(), cpuSecondsWithChildren);
  await sleep(seconds * 1000);
  const pids = await stack.pids();
  return {
    stack: stack.name,
    round,
    cpuPercent: significant((100 * (sum(pids, cpuSecondsWithChildren) - before)) / seconds),
    memoryBytes: sum(withoutPostgres(pids), proportionalBytes),
  };
}

/** Each ratio is above 1 where pgorbit is better. */
function ratiosOf(rows: readonly Row[]): BenchResult['ratios'] {
  const ratios: BenchResult['ratios'] = {};
  for (const { load, clients, way } of rows.filter((row) => row['way'] !== PEER)) {
    const own = rows.filter((row) => row['load'] === load && row['clients'] === clients);
    const of = (column: string, name: unknown): number | null =>
      median(own.filter((row) => row['way'] === name).map((row) => Number(row[column])));
    const name = `${load}, ${clients} clients, ${way}`;
    ratios[`${name}: rate`] = ratio(of('tps', way), of('tps', PEER));
    ratios[`${name}: 99th percentile`] = ratio(of('p99Ms', PEER), of('p99Ms', way));
  }
  return ratios;
}
