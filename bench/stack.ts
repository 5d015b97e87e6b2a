/**
 * Compares the cluster of the production guide with Patroni, HAProxy and PgBouncer. Both have three
 * servers with the same settings, a synchronous copy, TLS and an application's role. Both run all
 * the time, and get the load in turns.
 */
import { sleep } from '../src/system/lifecycle.ts';
import { commandOf } from '../src/system/proc.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { mustRun } from '../test/support/program.ts';
import { chosen, roundsOf, type Bench, type BenchResult, type Row } from './lib/bench.ts';
import { loggedRun } from './lib/pgbench-log.ts';
import { initialise, tool } from './lib/pgbench.ts';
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
const TURN_S = 5;
/** The tables fit into shared_buffers, and have about as many branches as there are connections. */
const SCALE = 25;
const WARM_S = 5;
const IDLE_S = 20;
const PEER = 'Patroni';

export const bench: Bench = {
  summary: "the production guide's cluster beside Patroni with HAProxy and PgBouncer",
  run: async (context) => {
    const { quick, say } = context;
    const loads = chosen(context, 'steps', Object.keys(LOADS));
    const rounds = roundsOf(context, 3);
    const ours = await TestCluster.open();
    say('starting both stacks');
    const stacks = [
      await startPgorbit(ours),
      await startPatroni(await TestCluster.open(), await tunedSettings(ours)),
    ];
    for (const { uris } of stacks) await initialise(Object.values(uris)[0]!, quick ? 2 : SCALE);
    const ways = stacks.flatMap((stack) =>
      Object.entries(stack.uris).map(([way, uri]) => ({ stack, way, uri })),
    );
    const rows: Row[] = [];
    for (const clients of quick ? CLIENTS.slice(0, 1) : CLIENTS) {
      // pgbench's time includes the first logins, although its rate does not.
      const loginSeconds = new Map<string, number>();
      for (const { way, uri } of ways) loginSeconds.set(way, await timeOfLogins(uri, clients));
      say(`${clients} logins: ${JSON.stringify(Object.fromEntries(loginSeconds))}`);
      for (const load of loads) {
        const args = LOADS[load]!;
        for (const one of clients === CLIENTS[0] ? ways : [])
          await turn(one, args, clients, quick ? 1 : WARM_S);
        for (const round of rounds)
          for (const one of round % 2 === 1 ? ways : ways.toReversed()) {
            const seconds = TURN_S + Math.round(loginSeconds.get(one.way)!);
            const figures = await turn(one, args, clients, seconds);
            rows.push({ load, clients, round, way: one.way, ...figures });
            say(JSON.stringify(rows.at(-1)));
          }
      }
    }
    const ratios = ratiosOf(rows);
    say('idle');
    await sleep(quick ? 0 : IDLE_S * 1000);
    for (const round of rounds)
      rows.push(...(await Promise.all(stacks.map((stack) => idle(stack, round, quick)))));
    return { rows, ratios };
  },
};

async function timeOfLogins(uri: string, clients: number): Promise<number> {
  const args = ['-n', '--select-only', `--client=${clients}`, '--jobs=2', '--transactions=1', uri];
  return significant((await mustRun(tool('pgbench'), args)).ms / 1000);
}

const sum = (pids: number[], measure: (pid: number) => number): number =>
  pids.reduce((total, pid) => total + measure(pid), 0);

const withoutPostgres = (pids: number[]): number[] =>
  pids.filter((pid) => !/(^|\/)postgres(:|$)/.test(commandOf(pid)[0] ?? ''));

async function turn(
  { stack, uri }: { stack: Stack; uri: string },
  load: string[],
  clients: number,
  seconds: number,
): Promise<Row> {
  const own = withoutPostgres(await stack.pids());
  const before = sum(own, cpuSecondsWithChildren);
  const args = [...load, `--client=${clients}`, '--jobs=2', `--time=${seconds}`, uri];
  const { transactions, stdout, stderr } = await loggedRun(args);
  const tps = Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]);
  if (!(tps > 0) || stderr.includes('error'))
    throw new Error(`pgbench failed: ${stderr || stdout}`);
  const micros = transactions.map((one) => one.micros).toSorted((a, b) => a - b);
  const p99Ms = significant(micros[Math.floor(micros.length * 0.99)]! / 1000);
  const cpuUs = Math.round((1e6 * (sum(own, cpuSecondsWithChildren) - before)) / micros.length);
  return { tps: significant(tps, 4), p99Ms, cpuUs };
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
