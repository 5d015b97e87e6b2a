/**
 * Compares pgorbit's router with pgbouncer and, for load balancing among replicas, with pgpool2.
 * All proxies connect to the same servers. They are measured in turn for short periods, so that
 * other load on the machine affects all of them equally.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ACCOUNT, prepareForRouter, uriAt } from '../src/members/router/testing/router-process.ts';
import { PgorbitError } from '../src/system/errors.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { ClientConnection } from '../src/wire/client.ts';
import { query } from '../src/wire/frontend.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import type { Bench, BenchResult, Row } from './lib/bench.ts';
import { loggedRun } from './lib/pgbench-log.ts';
import { initialise, VERSION } from './lib/pgbench.ts';
import { cpuSeconds, familyOf, residentBytes } from './lib/proc.ts';
import { forwarder, pgbouncer, pgpool, router, type Contender } from './lib/proxies.ts';
import { certify } from './lib/receivers.ts';
import { median, ratio, significant } from './lib/stats.ts';

const SLICE_S = 1;
/** The warm-up time in seconds, during which Node compiles code and pgpool2 connects. */
const WARM_S = 3;
/** Arguments of pgbench. */
const SIMPLE = ['-S', '-c', '16'];
const PREPARED = [...SIMPLE, '-M', 'prepared'];
const CONNECTING = ['-S', '-c', '4', '--connect'];

export const bench: Bench = {
  summary: 'the router beside pgbouncer and pgpool2',
  run: async ({ quick, only, say }) => {
    const rounds = Number(only.rounds ?? (quick ? 1 : 7));
    const primary = await server(say);
    const all = [primary, ...(await replicasOf(primary, 2))];
    const direct = { name: 'direct', port: primary.port, pid: null };
    const session = await pgbouncer(primary, 'session', 50);
    const ours = await router('router', [primary]);
    const bare = await forwarder(primary);
    await certify(primary);
    const [key, cert] = ['key', 'crt'].map((kind) =>
      readFileSync(join(primary.data, `server.${kind}`), 'utf8'),
    );
    const tls = { key: key!, cert: cert! };
    const secure = [
      await pgbouncer(primary, 'session', 50, true),
      await router('router', [primary], { tls }),
    ];
    /** The router is always the second contender. */
    const loads: [string, string[], Contender[]][] = [
      ['prepared, 16 clients', PREPARED, [session, ours, bare, direct]],
      ['simple, 16 clients', SIMPLE, [session, ours, await pgbouncer(primary, 'transaction', 50)]],
      ['prepared, 1 client', ['-S', '-M', 'prepared'], [session, ours, direct]],
      // With fewer connections than clients, each transaction has to wait for one. Debian's
      // pgbouncer has no prepared statements in this mode.
      [
        'simple, 16 clients on 8 connections',
        SIMPLE,
        [
          await pgbouncer(primary, 'transaction', 8),
          await router('router', [primary], { connections: 8 }),
        ],
      ],
      ['new connections', CONNECTING, [session, ours, direct]],
      ['TLS, prepared, 16 clients', PREPARED, secure],
      ['TLS, simple, 16 clients', SIMPLE, secure],
      ['TLS, prepared, 1 client', ['-S', '-M', 'prepared'], secure],
      ['TLS, new connections', CONNECTING, secure],
      [
        'split, simple, 16 clients',
        SIMPLE,
        [await pgpool(all), await router('router', all, {}, 'split'), bare, direct],
      ],
    ];
    const { rows, ratios }: BenchResult = { rows: [], ratios: {} };
    const isWanted = (step: string): boolean => step.includes(only.steps ?? '');
    for (const [load, args, contenders] of loads.filter(([name]) => isWanted(name))) {
      say(load);
      const found = await takeTurns(contenders, args, rounds);
      rows.push(...found.map((row) => ({ load, ...row })));
      for (const { server: other, tps } of found.toSpliced(1, 1))
        ratios[`${load}: router / ${other}`] = ratio(Number(found[1]!['tps']), Number(tps));
    }
    if (!isWanted('idle')) return { rows, ratios };
    say('idle clients');
    return { rows, ratios: { ...ratios, ...(await idleClients(ours)) } };
  },
};

async function server(say: (text: string) => void): Promise<TestPostgres> {
  say('a server with pgbench tables');
  const primary = await TestPostgres.create(VERSION, {
    settings: { max_connections: 200, shared_buffers: '256MB', fsync: 'off' },
  });
  cleanUpWith(() => primary.destroy());
  await prepareForRouter(primary);
  await initialise(uriAt(primary.port), 10);
  return primary;
}

async function replicasOf(primary: TestPostgres, count: number): Promise<TestPostgres[]> {
  await primary.stop();
  const replicas: TestPostgres[] = [];
  for (let i = 0; i < count; i += 1) {
    const replica = await primary.copyAsStandby({
      primary_conninfo: `host=127.0.0.1 port=${primary.port} user=postgres`,
    });
    cleanUpWith(() => replica.destroy());
    replicas.push(replica);
  }
  await primary.start();
  return replicas;
}

/** The medians of each contender. A first round, which fills the caches, does not count. */
async function takeTurns(contenders: Contender[], args: string[], rounds: number): Promise<Row[]> {
  const slices = contenders.map((): Record<string, number>[] => []);
  for (let round = 0; round <= rounds; round += 1)
    for (const [i, contender] of contenders.entries())
      slices[i]!.push(
        await slice(
          contender,
          args,
          round === 0 && /router|Node|pgpool/.test(contender.name) ? WARM_S : SLICE_S,
        ),
      );
  return slices.map(([first, ...counted], i) => ({
    server: contenders[i]!.name,
    ...Object.fromEntries(
      Object.keys(first!).map((key) => [key, significant(median(counted.map((one) => one[key]!)))]),
    ),
  }));
}

const sumOf = (pids: number[], measure: (pid: number) => number): number =>
  pids.reduce((sum, pid) => sum + measure(pid), 0);

async function slice(
  { name, port, pid, hasTls }: Contender,
  args: string[],
  time: number,
): Promise<Record<string, number>> {
  const cpu = (): number => (pid === null ? 0 : sumOf(familyOf(pid), cpuSeconds));
  const before = cpu();
  const { transactions, stdout, stderr } = await loggedRun([
    `--time=${time}`,
    ...args,
    `${uriAt(port)}?sslmode=${hasTls === true ? 'require' : 'disable'}`,
  ]);
  const tps = Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]);
  if (!(tps > 0) || stderr.includes('error'))
    throw new PgorbitError(
      'operation-failed',
      `pgbench failed through ${name}: ${stderr || stdout}`,
    );
  const latencies = transactions.map(({ micros }) => micros).toSorted((a, b) => a - b);
  return {
    tps,
    'p50 µs': latencies[Math.floor(latencies.length * 0.5)]!,
    'p99 µs': latencies[Math.floor(latencies.length * 0.99)]!,
    'cpu µs a transaction': ((cpu() - before) / latencies.length) * 1e6,
  };
}

/** Measures the memory of the router's processes with idle clients. Shared pages count twice. */
async function idleClients({ port, pid }: Contender): Promise<Record<string, number>> {
  const login = {
    host: '127.0.0.1',
    port,
    ...ACCOUNT,
    applicationName: 'idle',
    parameters: { database: 'postgres' },
    timeoutMs: 30_000,
  };
  const clients: ClientConnection[] = [];
  const figures: Record<string, number> = {};
  for (const count of [1_000, 10_000]) {
    while (clients.length < count)
      clients.push(
        ...(await Promise.all(Array.from({ length: 20 }, () => ClientConnection.connect(login)))),
      );
    figures[`MB at ${count} idle clients`] = Math.round(sumOf(familyOf(pid!), residentBytes) / 1e6);
  }
  for (const client of clients) client.write(query('select 1'));
  const answers = await Promise.all(clients.map((client) => client.next()));
  for (const client of clients) client.destroy();
  return {
    ...figures,
    'idle clients that then got an answer': answers.filter(({ type }) => type === 'T').length,
  };
}
