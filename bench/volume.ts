/**
 * `rate` compares TPC-B of a primary with two replicas on btrfs, with and without `wal`, and on local
 * storage. All disks are image files, and each turn has a checkpoint. `compact` measures the copies by
 * `df` during `volume reclaim --compact` under load, after half of the pages have been overwritten.
 */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { volumeMemberDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember } from '../test/support/ask.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { mustRun, runProgram } from '../test/support/program.ts';
import { makeTestVolume } from '../test/support/volume.ts';
import { type Bench, type BenchContext, chosen, roundsOf, type Row } from './lib/bench.ts';
import { dataBytes, initialise, startLoad, VERSION } from './lib/pgbench.ts';
import { median, ratio, seconds } from './lib/stats.ts';
import { copiesByDf, load } from './sharing.ts';

const GB = 1024 ** 3;
const WAYS = ['ext4', 'btrfs', 'btrfs with wal'] as const;

export const bench: Bench = {
  summary: 'the write rate on btrfs with a disk for WAL, and the space that a compaction gets back',
  run: async (context) => {
    const steps = chosen(
      context,
      'steps',
      ['rate', 'compact'],
      context.quick ? ['rate'] : ['rate', 'compact'],
    );
    const rows: Row[] = [];
    const ratios: Record<string, number | null> = {};
    if (steps.includes('rate')) {
      for (const round of roundsOf(context, 3))
        for (const way of WAYS) {
          rows.push({ round, way, ...(await rate(context, way)) });
          context.say(JSON.stringify(rows.at(-1)));
        }
      const [ext4, btrfs, withWal] = WAYS.map((way) =>
        median(rows.filter((row) => row['way'] === way).map((row) => Number(row['tps']))),
      );
      Object.assign(ratios, {
        btrfs_over_ext4: ratio(btrfs!, ext4!),
        btrfs_with_wal_over_ext4: ratio(withWal!, ext4!),
      });
    }
    if (steps.includes('compact')) {
      const found: Row[] = [];
      for (const round of roundsOf(context, 3))
        found.push({ round, way: 'compact', ...(await compact(context)) });
      rows.push(...found);
      for (const column of ['before', 'peak', 'after'])
        ratios[`copies_${column}`] = median(found.map((row) => Number(row[column])));
    }
    return { rows, ratios };
  },
};

interface Group {
  cluster: TestCluster;
  /** The primary's folder on the volume. */
  primary: string;
  walBytes: () => Promise<number>;
}

async function inGroup<T>(
  way: (typeof WAYS)[number],
  scale: number,
  work: (group: Group) => Promise<T>,
): Promise<T> {
  const volume = await makeTestVolume({
    fs: 'btrfs',
    size: Math.ceil((3.5 * dataBytes(scale)) / GB + 3) * GB,
  });
  const cluster = await TestCluster.open({ volumes: [volume.path] });
  const disk = join(cluster.folder, 'disk');
  try {
    await mkdir(disk);
    const script = `fallocate -l 10G "$0.img" && mkfs.ext4 -q -E nodiscard,lazy_itable_init=0 "$0.img" && mount -o loop "$0.img" "$0" &&
      losetup --direct-io=on "$(findmnt -no SOURCE "$0")"`;
    await mustRun('sh', ['-c', script, disk]);
    const up = (count: number): Promise<unknown> => {
      const members = Array.from({ length: count }, (_, at) => [
        `n${at + 1}`,
        {
          role: at === 0 ? 'primary' : 'replica',
          port: cluster.firstPort + 20 + at,
          ...(way === 'ext4' && { path: `${disk}/n${at + 1}` }),
        },
      ]);
      const main = {
        ...(way === 'ext4'
          ? { storage: 'local', commit: 'async' }
          : { volume: 'main', reclone_above: 0 }),
        ...(way === 'btrfs with wal' && { wal: disk }),
        members: Object.fromEntries(members),
      };
      const hosts = { h1: { address: '127.0.0.1', port: cluster.firstPort } };
      return cluster.up(
        JSON.stringify({
          cluster: 'test',
          engine: { version: VERSION },
          hosts,
          volumes: { main: volume.path },
          groups: { main },
        }),
      );
    };
    await up(1);
    await initialise(await cluster.uri('--member', 'n1'), scale);
    await up(3);
    await mustRun('sync', []);
    const walBytes = async (): Promise<number> => {
      const sizes = ['n1', 'n2', 'n3'].map((name) =>
        askMember(cluster, 'select sum(size) from pg_ls_waldir()', name),
      );
      return (await Promise.all(sizes)).reduce((sum, size) => sum + Number(size), 0);
    };
    return await work({
      cluster,
      walBytes,
      primary: volumeMemberDir(volume.path, 'test', 'main', 'n1'),
    });
  } finally {
    await cluster.destroy();
    await volume.destroy();
  }
}

const rate = ({ quick }: BenchContext, way: (typeof WAYS)[number]): Promise<Row> =>
  inGroup(way, quick ? 2 : 25, async ({ cluster, walBytes }) => {
    const length = quick ? 4 : 20;
    const uri = await cluster.uri('--member', 'n1');
    const [{ tps }] = await Promise.all([
      load(uri, length, ['--client=8']),
      sleep(length * 500).then(() => askMember(cluster, 'checkpoint')),
    ]);
    return { tps: Math.round(tps), walBytes: await walBytes() };
  });

function compact({ quick, only }: BenchContext): Promise<Record<string, number>> {
  const scale = Number(only.scales ?? (quick ? 10 : 400));
  return inGroup('btrfs with wal', scale, async ({ cluster, primary, walBytes }) => {
    const settled = async (): Promise<number> => {
      for (const what of ['filesystem', 'subvolume', 'filesystem'])
        await runProgram('btrfs', [what, 'sync', primary]);
      return copiesByDf(primary);
    };
    // A page has 61 rows. Without replicas, the preparation takes a third of the time.
    await cluster.must('scale', '--replicas', '0');
    await askMember(
      cluster,
      'update pgbench_accounts set abalance = 1 where aid % 61 = 0 and hashint4(aid) & 1 = 0',
    );
    await askMember(cluster, 'checkpoint');
    await cluster.must('scale', '--replicas', '2');
    const looks = [await settled()];
    const writers = startLoad(await cluster.uri('--member', 'n1'), { forSeconds: 3600, rate: 200 });
    const watch = setInterval(() => void copiesByDf(primary).then((one) => looks.push(one)), 1_000);
    const started = performance.now();
    const { stderr, code } = await cluster
      .start(['volume', 'reclaim', '--compact'], { timeoutMs: 3_600_000 })
      .ended.finally(() => clearInterval(watch));
    const total = seconds(performance.now() - started);
    if (code !== 0) throw new Error(stderr);
    const after = await settled();
    const { tps, failed } = await writers.stop();
    return {
      scale,
      before: looks[0]!,
      peak: Math.max(...looks),
      after,
      total,
      tps: Math.round(tps),
      failed,
      walBytes: await walBytes(),
    };
  });
}
