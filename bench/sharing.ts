/**
 * Measures how many copies of the data a primary and three replicas occupy on btrfs, with pgorbit's
 * defaults, under TPC-B through `rw` and readers on `ro`. One copy is what the primary's files take.
 * `--steps compact` gives the volume `compact: true`.
 */
import { readdir, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { volumeMemberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { sharedManifest } from '../test/support/manifest.ts';
import { runProgram, startProgram } from '../test/support/program.ts';
import { makeTestVolume } from '../test/support/volume.ts';
import type { Bench, BenchContext, Row } from './lib/bench.ts';
import { addedBy } from './lib/blocks.ts';
import { dataBytes, initialise, readLoad, tool, VERSION, type LoadResult } from './lib/pgbench.ts';
import { usage } from './lib/space.ts';
import { significant } from './lib/stats.ts';

const GB = 1024 ** 3;
const REPLICAS = 3;
/** With few clients, slow flushes would keep them below this rate. */
export const WRITERS = ['--client=24', '--rate=200'];
export const READERS = ['--client=6', '--rate=100', '--select-only', '--protocol=prepared'];
const DF_MS = 5_000;
/** Reading all extents takes seconds, and slows the writers down. */
const EXTENTS_MS = 30_000;

export const bench: Bench = {
  summary: 'the copies of the data that a primary and three replicas occupy under load',
  run: async (context) => {
    const rows: Row[] = [];
    for (let round = 1; round <= Number(context.only.rounds ?? 1); round += 1)
      rows.push({ round, ...(await measure(context)) });
    const worst = (column: string): number => Math.max(...rows.map((row) => Number(row[column])));
    const ratios = {
      peak_copies: worst('peakCopies'),
      peak_copies_with_wal: worst('peakCopiesWithWal'),
      peak_copies_by_df: worst('peakCopiesByDf'),
      client_errors: worst('clientErrors'),
    };
    return { rows, ratios };
  },
};

async function measure({ quick, only, say }: BenchContext): Promise<Row> {
  const scale = Number(only.scales?.split(',')[0] ?? (quick ? 10 : 100));
  const seconds = quick ? 25 : 1800;
  const size = Math.ceil((dataBytes(scale) * 6) / GB + (quick ? 2 : 6)) * GB;
  const volume = await makeTestVolume({ fs: 'btrfs', size });
  const cluster = await TestCluster.open({ volumes: [volume.path] });
  try {
    const { firstPort } = cluster;
    await cluster.up(
      sharedManifest({
        volume: volume.path,
        firstPort,
        routerPort: firstPort + 35,
        version: VERSION,
        replicas: 0,
        hosts: 1,
        compact: only.steps === 'compact',
      }),
    );
    const uriOf = async (...which: string[]): Promise<string> =>
      (await cluster.must<{ uri: string }>('uri', ...which)).uri;
    await initialise(await uriOf('--member', 'n1'), scale);
    await cluster.must('scale', '--replicas', String(REPLICAS));
    const [rw, ro] = [await uriOf('--endpoint', 'rw'), await uriOf('--endpoint', 'ro')];
    const before = await clonesOf(cluster);
    const primary = volumeMemberDir(volume.path, 'test', 'main', 'n1');
    const [looks, byDf, writers, readers] = await Promise.all([
      sample(seconds, EXTENTS_MS, async () => {
        const look = await copiesByExtents(primary);
        say(`${look.data} copies, ${look.withWal} with WAL, ${await copiesByDf(primary)} by df`);
        return look;
      }),
      sample(seconds, DF_MS, () => copiesByDf(primary)),
      load(rw, seconds, WRITERS),
      load(ro, seconds, READERS),
      // No replica drifts far enough in so short a time.
      quick && sleep(DF_MS).then(() => cluster.must('volume', 'reclaim', '--reclone')),
    ]);
    const { used } = await usage(cluster);
    for (const error of [...writers.errors, ...readers.errors]) say(error);
    return {
      scale,
      seconds,
      peakCopies: Math.max(...looks.map(({ data }) => data)),
      peakCopiesWithWal: Math.max(...looks.map(({ withWal }) => withWal)),
      meanCopiesByDf: significant(byDf.reduce((sum, one) => sum + one, 0) / byDf.length),
      peakCopiesByDf: Math.max(...byDf),
      ...Object.fromEntries(Object.entries(used!).map(([part, bytes]) => [`${part}Bytes`, bytes])),
      reclones: (await clonesOf(cluster)) - before,
      writeTps: Math.round(writers.tps),
      readTps: Math.round(readers.tps),
      clientErrors: errorsOf(writers) + errorsOf(readers),
    };
  } finally {
    await cluster.destroy();
    await volume.destroy();
  }
}

export const errorsOf = ({ failed, errors, code }: LoadResult): number =>
  failed + Math.max(errors.length, Number(code !== 0));

/** Each reclone increases the incarnation of its member. */
async function clonesOf(cluster: TestCluster): Promise<number> {
  let { members } = await usage(cluster);
  // A member that is being cloned is not measured.
  for (let tries = 0; members.length <= REPLICAS; tries += 1) {
    if (tries === 60) throw new Error('a replica has not come back from its reclone');
    await sleep(1_000);
    ({ members } = await usage(cluster));
  }
  return members.reduce((sum, { incarnation = 0 }) => sum + incarnation, 0);
}

export async function load(uri: string, seconds: number, options: string[]): Promise<LoadResult> {
  const running = startProgram(tool('pgbench'), ['-n', '-P1', `-T${seconds}`, ...options, uri]);
  const forget = cleanUpWith(async () => void (await running.stop('SIGKILL')));
  const { code, stdout, stderr } = await running.ended;
  await forget();
  return readLoad(code, stdout, stderr);
}

export async function sample<T>(
  seconds: number,
  everyMs: number,
  look: () => Promise<T>,
): Promise<T[]> {
  const looks: T[] = [];
  for (const end = performance.now() + seconds * 1000; performance.now() < end;) {
    await sleep(Math.min(everyMs, end - performance.now()));
    looks.push(await look());
  }
  return looks;
}

/** Counts the blocks of all members' files, including the data that a reclone sets aside. */
async function copiesByExtents(primary: string): Promise<{ data: number; withWal: number }> {
  const group = dirname(primary);
  const folders = (await readdir(group)).map((name) => join(group, name));
  const added = await addedBy([...new Set([primary, ...folders])]);
  const sum = (kind: 'data' | 'wal'): number => added.reduce((all, one) => all + one[kind], 0);
  const { data, wal } = added[0]!;
  return {
    data: significant(sum('data') / data),
    withWal: significant((sum('data') + sum('wal')) / (data + wal)),
  };
}

/** Counts all used space except the primary's WAL, with metadata and what btrfs has not freed. */
export async function copiesByDf(primary: string): Promise<number> {
  // du counts each file once, so the second line lacks the WAL. Files may disappear meanwhile.
  const { stdout } = await runProgram('du', ['-sB1', join(primary, 'data/pg_wal'), primary]);
  const [wal, data] = stdout.split('\n').map((line) => Number.parseInt(line, 10));
  const { blocks, bfree, bsize } = await statfs(primary);
  return significant(((blocks - bfree) * bsize - wal!) / data!);
}
