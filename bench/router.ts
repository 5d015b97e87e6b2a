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
import { chosen, roundsOf, type Bench, type BenchResult, type Row } from './lib/bench.ts';
import { loggedRun } from './lib/pgbench-log.ts';
import { initialise, VERSION } from './lib/pgbench.ts';
import { cpuSeconds, familyOf, residentBytes } from './lib/proc.ts';
import { forwarder, pgbouncer, pgpool, router, type Contender } from './lib/proxies.ts';
import { certify } from './lib/receivers.ts';
import { median, ratio, significant } from './lib/stats.ts';

const SLICE_S = 2;
/** The warm-up time in seconds, during which Node compiles code and pgpool2 connects. */
const WARM_S = 5;
/** The code of a login is compiled only after thousands of them. */
const WARM_LOGINS_S = 10;
/** Arguments of pgbench. */
const SIMPLE = ['-S', '-c', '16'];
const PREPARED = [...SIMPLE, '-M', 'prepared'];
const CONNECTING = ['-S', '-c', '4', '--connect'];
const ALONE = ['-S', '-M', 'prepared'];

/** The router is the first contender. */
type Load = [name: string, args: string[], contenders: Contender[]];

const PEERS: Record<string, (primary: TestPostgres) => Promise<Load[]>> = {
  // This one restarts the primary, so it comes before any other proxy is connected.
  async pgpool2(primary) {
    const all = [primary, ...(await replicasOf(primary, 2))];
    const contenders = [
      await router('router', all, { isSplitGlobal: true }, 'split'),
      await pgpool(all),
    ];
    return [['split, two replicas', SIMPLE, contenders]];
  },
  async pgbouncer(primary) {
    const ours = await router('router', [primary]);
    const plain = [ours, await pgbouncer(primary, 'session', 50)];
    const pooled = [ours, await pgbouncer(primary, 'transaction', 50)];
    // With fewer connections than clients, each transaction has to wait for one. Debian's
    // pgbouncer has no prepared statements in this mode.
    const scarce = [
      await router('router', [primary], { connections: 8 }),
      await pgbouncer(primary, 'transaction', 8),
    ];
    await certify(primary);
    const read = (name: string): string => readFileSync(join(primary.data, name), 'utf8');
    const tls = { key: read('server.key'), cert: read('server.crt') };
    const secure = [
      await router('router', [primary], { tls }),
      await pgbouncer(primary, 'session', 50, true),
    ];
    return [
      ['prepared, 16 clients', PREPARED, plain],
      ['simple, 16 clients', SIMPLE, plain],
      ['simple, 16 clients, transaction pooling', SIMPLE, pooled],
      ['simple, 16 clients on 8 connections', SIMPLE, scarce],
      ['prepared, 1 client', ALONE, plain],
      ['new connections', CONNECTING, plain],
      ['TLS, prepared, 16 clients', PREPARED, secure],
      ['TLS, simple, 16 clients', SIMPLE, secure],
      ['TLS, prepared, 1 client', ALONE, secure],
      ['TLS, new connections', CONNECTING, secure],
    ];
  },
  /** No proxy, and one that only forwards bytes with Node's sockets. */
  async direct(primary) {
    const direct = { name: 'direct', port: primary.port, pid: null };
    const contenders = [await router('router', [primary]), await forwarder(primary), direct];
    return [
      ['prepared, 16 clients', PREPARED, contenders],
      ['prepared, 1 client', ALONE, contenders],
      ['new connections', CONNECTING, contenders],
    ];
  },
};

export const bench: Bench = {
  summary: 'the router beside other proxies',
  run: async (context) => {
    const { quick, only, say } = context;
    const groups = chosen(context, 'groups', [...Object.keys(PEERS), 'idle'], ['pgbouncer']);
    const rounds = roundsOf(context, 7);
    const primary = await server(quick ? 1 : 10);
    const { rows, ratios }: BenchResult = { rows: [], ratios: {} };
    for (const peer of Object.keys(PEERS).filter((name) => groups.includes(name)))
      for (const [load, args, contenders] of await PEERS[peer]!(primary)) {
        if (!load.includes(only.steps ?? '')) continue;
        say(load);
        await warmUp(contenders, args);
        const found = await takeTurns(contenders, args, rounds);
        rows.push(...found.map((row) => ({ load, ...row })));
        const tpsOf = (name: string): number | null =>
          median(found.filter((row) => row['server'] === name).map(({ tps }) => Number(tps)));
        for (const { name } of contenders.slice(1))
          ratios[`${load}: router / ${name}`] = ratio(tpsOf('router'), tpsOf(name));
      }
    if (groups.includes('idle'))
      for (const round of rounds) {
        say('idle clients');
        rows.push(...(await idleClients(await router('router', [primary]), round)));
      }
    return { rows, ratios };
  },
};

export async function server(scale: number): Promise<TestPostgres> {
  const primary = await TestPostgres.create(VERSION, {
    settings: { max_connections: 200, shared_buffers: '256MB', fsync: 'off' },
  });
  cleanUpWith(() => primary.destroy());
  await prepareForRouter(primary);
  await initialise(uriAt(primary.port), scale);
  return primary;
}

export async function replicasOf(primary: TestPostgres, count: number): Promise<TestPostgres[]> {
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

async function warmUp(contenders: Contender[], args: string[]): Promise<void> {
  const seconds = args === CONNECTING ? WARM_LOGINS_S : WARM_S;
  for (const one of contenders)
    await slice(one, args, /router|Node|pgpool/.test(one.name) ? seconds : 1);
}

async function takeTurns(
  contenders: Contender[],
  args: string[],
  rounds: number[],
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const round of rounds)
    for (const one of round % 2 === 1 ? contenders : contenders.toReversed())
      rows.push({ round, server: one.name, ...(await slice(one, args, SLICE_S)) });
  return rows;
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
    tps: significant(tps, 4),
    'p50 µs': latencies[Math.floor(latencies.length * 0.5)]!,
    'p99 µs': latencies[Math.floor(latencies.length * 0.99)]!,
    cpuUs: Math.round(((cpu() - before) / latencies.length) * 1e6),
  };
}

/** Measures the memory of the router's processes with idle clients. Shared pages count twice. */
async function idleClients({ port, pid }: Contender, round: number): Promise<Row[]> {
  const login = {
    host: '127.0.0.1',
    port,
    ...ACCOUNT,
    applicationName: 'idle',
    parameters: { database: 'postgres' },
    timeoutMs: 30_000,
  };
  const clients: ClientConnection[] = [];
  const rows: Row[] = [];
  for (const count of [1_000, 10_000]) {
    while (clients.length < count)
      clients.push(
        ...(await Promise.all(Array.from({ length: 20 }, () => ClientConnection.connect(login)))),
      );
    rows.push({ round, clients: count, residentBytes: sumOf(familyOf(pid!), residentBytes) });
  }
  for (const client of clients) client.write(query('select 1'));
  const answers = await Promise.all(clients.map((client) => client.next()));
  for (const client of clients) client.destroy();
  if (answers.some(({ type }) => type !== 'T')) throw new Error('an idle client has got an error');
  return rows;
}
