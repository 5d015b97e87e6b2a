/**
 * Measures the price of the default commit mode. TPC-B runs on a primary with two replicas: in a
 * group whose manifest names no mode, in one with `commit: async`, and on plain PostgreSQL that waits
 * for either of two standbys. The three take turns, and the others are idle meanwhile.
 */
import { sleep } from '../src/system/lifecycle.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { runAt } from '../test/support/transfers.ts';
import { roundsOf, type Bench, type Row } from './lib/bench.ts';
import { initialise, runLoad, VERSION } from './lib/pgbench.ts';
import { setNames } from './lib/receivers.ts';
import { median, ratio, significant } from './lib/stats.ts';

const CLIENTS = [8, 32];
/** With fewer branches than clients, these would mostly wait for each other's row locks. */
const SCALE = 32;
/** No checkpoint or vacuum falls into a run. */
const SETTINGS = {
  shared_buffers: '512MB',
  max_connections: 100,
  max_wal_size: '8GB',
  checkpoint_timeout: '1h',
  autovacuum: 'off',
};

type Way = 'quorum' | 'async' | 'plain';
type Own = <T extends { destroy(): Promise<void> }>(one: T) => T;

async function group(own: Own, keys: object): Promise<string> {
  const cluster = own(await TestCluster.open());
  const port = cluster.firstPort;
  const three = (entry: (i: number) => [string, object]): object =>
    Object.fromEntries([1, 2, 3].map(entry));
  const members = three((i) => [
    `n${i}`,
    { host: `h${i}`, role: i === 1 ? 'primary' : 'replica', port: port + 20 + i },
  ]);
  await cluster.up(
    JSON.stringify({
      cluster: 'test',
      engine: { version: VERSION },
      hosts: three((i) => [`h${i}`, { address: '127.0.0.1', port: port + i }]),
      groups: { main: { storage: 'local', ...keys, settings: SETTINGS, members } },
    }),
  );
  return cluster.uri('--member', 'n1');
}

async function plain(own: Own): Promise<string> {
  // The hint bits are logged as with pgorbit's data checksums.
  const settings = { ...SETTINGS, wal_log_hints: 'on', wal_keep_size: '8GB' };
  const primary = own(await TestPostgres.create(VERSION, { settings }));
  const server = `host=127.0.0.1 port=${primary.port} user=postgres`;
  await primary.stop();
  for (const name of ['a', 'b'])
    own(await primary.copyAsStandby({ primary_conninfo: `${server} application_name=${name}` }));
  await primary.start();
  await setNames(primary, 'ANY 1 (a, b)');
  return `postgresql://postgres@127.0.0.1:${primary.port}/postgres?sslmode=disable`;
}

/** Replay that is left over would take the processor from the next run. */
async function settle(uri: string): Promise<void> {
  const level = `select count(*) from pg_stat_replication where replay_lsn >= pg_current_wal_flush_lsn()`;
  while ((await runAt(uri, level))[0]![0] !== '2') await sleep(200);
}

export const bench: Bench = {
  summary: 'TPC-B with the default quorum commit, with async, and on plain PostgreSQL with ANY 1',
  run: async (context) => {
    const { quick, say } = context;
    const undo: (() => Promise<void>)[] = [];
    const own: Own = (one) => {
      undo.push(cleanUpWith(() => one.destroy()));
      return one;
    };
    try {
      const ways: [Way, string][] = [
        ['quorum', await group(own, {})],
        ['async', await group(own, { commit: 'async' })],
        ['plain', await plain(own)],
      ];
      for (const [, uri] of ways) {
        await initialise(uri, quick ? 2 : SCALE);
        await runAt(uri, 'checkpoint');
        await runLoad(uri, 8, ['-T', quick ? '1' : '5']);
        await settle(uri);
      }
      const rows: Row[] = [];
      for (const round of roundsOf(context, 5))
        for (const clients of CLIENTS)
          for (const turn of ways.keys()) {
            const [way, uri] = ways[(turn + round) % ways.length]!;
            const { tps, errors } = await runLoad(uri, clients, ['-T', quick ? '2' : '8']);
            if (errors.length > 0) throw new Error(`pgbench: ${errors[0]}`);
            await settle(uri);
            rows.push({ round, clients, way, tps: Math.round(tps) });
            say(`round ${round}, ${clients} clients, ${way}: ${Math.round(tps)} per second`);
          }
      return { rows, ratios: ratiosOf(rows) };
    } finally {
      for (const one of undo.toReversed()) await one();
    }
  },
};

/** The medians of the ratios within each round. */
function ratiosOf(rows: readonly Row[]): Record<string, number | null> {
  const rates = (clients: number, way: Way): number[] =>
    rows.flatMap((row) =>
      row['clients'] === clients && row['way'] === way ? Number(row['tps']) : [],
    );
  const over = (clients: number, other: Way): number | null => {
    const others = rates(clients, other);
    const each = rates(clients, 'quorum').flatMap((tps, i) => ratio(tps, others[i] ?? null) ?? []);
    return significant(median(each));
  };
  return Object.fromEntries(
    CLIENTS.flatMap((clients) =>
      (['async', 'plain'] as const).map((way) => [
        `${clients}_clients_quorum_over_${way}`,
        over(clients, way),
      ]),
    ),
  );
}
