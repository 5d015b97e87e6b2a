/** Measures a group on Ceph. The OSD, the servers and the load share this machine. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeStatus } from '../src/model/api.ts';
import { hostDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { withDescendants } from '../src/system/proc.ts';
import type { TestCeph } from '../test/ceph/ceph.ts';
import { cephManifest, clientOf, startCeph, type OnCeph } from '../test/support/ceph.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { targetsOf } from '../test/support/connect.ts';
import { processesOf } from '../test/support/host.ts';
import { queryAt } from '../test/support/old-servers.ts';
import { mustRun, runProgram } from '../test/support/program.ts';
import { Writer } from '../test/support/writer.ts';
import { BareServer } from './ceph/bare.ts';
import { chosen, roundsOf, type Bench, type BenchContext, type Row } from './lib/bench.ts';
import { onPrimary } from './lib/loaded-volume.ts';
import { needDisk } from './lib/needs.ts';
import { initialise, startLoad, VERSION } from './lib/pgbench.ts';
import { median, ratio, seconds, significant } from './lib/stats.ts';
import { errorsOf, load, READERS, sample, WRITERS } from './sharing.ts';

const GB = 1024 ** 3;
const SETTINGS = { shared_buffers: '256MB', max_wal_size: '1GB' };
const GROUP = [`settings: ${JSON.stringify(SETTINGS)}`, 'reclone_above: 0'];
const REPLICA_HOSTS = ['h2', 'h3'];
const FILES =
  'select sum(pg_database_size(oid)) + (select sum(size) from pg_ls_waldir()) as bytes from pg_database';

type Step = (context: BenchContext, ceph: TestCeph) => Promise<Row[]>;

export const bench: Bench = {
  summary: 'a group on Ceph: its rate of writes, a new replica, a failover, and its space',
  async run(context) {
    await needDisk((context.quick ? 2 : 14) * GB);
    const rows: Row[] = [];
    for (const step of chosen(context, 'steps', Object.keys(STEPS))) {
      const ceph = await startCeph({ osdBytes: 16 * GB });
      try {
        rows.push(...(await STEPS[step]!(context, ceph)).map((row) => ({ step, ...row })));
      } finally {
        await ceph.end();
      }
    }
    const of = (column: string): number | null =>
      median(rows.flatMap((row) => (column in row ? Number(row[column]) : [])));
    const over = (a: string, b: string): number | null =>
      of(a) === null ? null : ratio(of(a)!, of(b)!);
    const ratios = {
      rate_over_plain: over('tps', 'plainTps'),
      large_rate_over_plain: over('largeTps', 'largePlainTps'),
      attach_large_over_small: over('large', 'small'),
      failover_over_bare: over('pgorbit', 'bare'),
      mean_copies: of('meanCopies'),
      peak_copies: of('peakCopies'),
    };
    return { rows, ratios };
  },
};

async function withCluster<T>(
  ceph: TestCeph,
  options: (cluster: TestCluster) => OnCeph,
  work: (cluster: TestCluster) => Promise<T>,
): Promise<T> {
  const cluster = await TestCluster.open();
  try {
    await cluster.up(
      cephManifest(cluster, ceph, {
        version: VERSION,
        size: '10GB',
        replicas: 0,
        ...options(cluster),
      }),
    );
    const result = await work(cluster);
    await cluster.must('destroy', '--yes');
    return result;
  } finally {
    await cluster.destroy();
  }
}

/**
 * Gives a cluster with two replicas and a plain server the same tables.
 * @param prepare is called before the cluster gets its replicas
 */
function beside(
  { scale, prepare }: { scale: number; prepare?: (cluster: TestCluster) => Promise<void> },
  ceph: TestCeph,
  work: (cluster: TestCluster, bare: BareServer) => Promise<Row[]>,
): Promise<Row[]> {
  return withCluster(
    ceph,
    () => ({ more: GROUP }),
    async (cluster) => {
      const bare = await BareServer.create(ceph, '10G', SETTINGS);
      try {
        for (const uri of [await cluster.uri(), bare.uri]) await initialise(uri, scale);
        await prepare?.(cluster);
        await cluster.must('scale', '--replicas', '2');
        return await work(cluster, bare);
      } finally {
        await bare.remove();
      }
    },
  );
}

/**
 * The two take short turns, because the speed of a shared disk changes within a minute. The replicas of
 * both are kept in memory, and get only the processor time that nobody else wants.
 */
const rateAt =
  (times: number, [own, plain]: [string, string]): Step =>
  async (context, ceph) => {
    await using mounts = new AsyncDisposableStack();
    const prepare = async ({ home, name }: TestCluster): Promise<void> => {
      for (const host of REPLICA_HOSTS) {
        const folder = join(hostDir(home, name, host), 'members');
        await mustRun('mount', ['--mkdir', '-t', 'tmpfs', '-o', 'mode=755', 'tmpfs', folder]);
        mounts.defer(async () => void (await runProgram('umount', ['--lazy', folder])));
      }
    };
    const scale = times * (context.quick ? 1 : 20);
    return await beside({ scale, prepare }, ceph, async (cluster, bare) => {
      for (const number of [1, 2]) await bare.addReplica(number);
      for (const { name, host } of (await cluster.group()).members) {
        if (!REPLICA_HOSTS.includes(host)) continue;
        const client = Number(
          await readFile(join((await clientOf(cluster, name)).folder, 'pid'), 'utf8'),
        );
        for (const pid of [...(await processesOf(cluster, host)), ...withDescendants([client])])
          await runProgram('chrt', ['--idle', '--all-tasks', '--pid', '0', String(pid)]);
      }
      const tpsAt = async (uri: string): Promise<number> => {
        const { tps, errors } = await startLoad(uri, { clients: 8, forSeconds: 3 }).ended;
        if (errors.length > 0) throw new Error(errors[0]);
        // The replicas catch up.
        await sleep(500);
        return tps;
      };
      const uris = [await cluster.uri('--member', 'n1'), bare.uri];
      const turns = context.quick ? 1 : 6;
      const rows: Row[] = [];
      for (const round of roundsOf(context, 3)) {
        for (const uri of uris) await onPrimary(uri, 'checkpoint');
        const sums = [0, 0];
        for (let turn = 0; turn < turns; turn += 1)
          for (const i of turn % 2 === 0 ? [0, 1] : [1, 0]) sums[i]! += await tpsAt(uris[i]!);
        const [tps, plainTps] = sums.map((sum) => Math.round(sum / turns)) as [number, number];
        context.say(`TPC-B at scale ${scale}: ${tps} a second, and ${plainTps} without pgorbit`);
        rows.push({ round, [own]: tps, [plain]: plainTps });
      }
      return rows;
    });
  };

const STEPS: Record<string, Step> = {
  rate: rateAt(1, ['tps', 'plainTps']),
  large: rateAt(10, ['largeTps', 'largePlainTps']),
  attach,
  failover,
  sharing,
};

async function attach(context: BenchContext, ceph: TestCeph): Promise<Row[]> {
  const timesAt = (scale: number): Promise<number[]> =>
    withCluster(
      ceph,
      () => ({ more: GROUP }),
      async (cluster) => {
        const uri = await cluster.uri();
        await initialise(uri, scale);
        const times: number[] = [];
        for (const round of roundsOf(context, 3)) {
          // After this much WAL, the replica can't share the last round's snapshot.
          await onPrimary(
            uri,
            "select count(pg_logical_emit_message(true, 'filler', repeat('x', 1000000))) from generate_series(1, 140)",
          );
          await onPrimary(uri, 'checkpoint');
          const started = performance.now();
          await cluster.must('scale', '--replicas', '1');
          times.push(seconds(performance.now() - started));
          context.say(`scale ${scale}, round ${round}: a new replica in ${times.at(-1)} s`);
          await cluster.must('scale', '--replicas', '0');
        }
        return times;
      },
    );
  const small = await timesAt(context.quick ? 1 : 10);
  const large = await timesAt(context.quick ? 10 : 100);
  return small.map((time, i) => ({ round: i + 1, small: time, large: large[i]! }));
}

/** Both replay the same number of transactions since a checkpoint. */
function failover(context: BenchContext, ceph: TestCeph): Promise<Row[]> {
  return beside({ scale: context.quick ? 2 : 20 }, ceph, async (cluster, bare) => {
    const killUnderLoad = async (uri: string, kill: () => Promise<void>): Promise<void> => {
      await onPrimary(uri, 'checkpoint');
      const running = startLoad(uri, { clients: 8, rate: 200, forSeconds: 600 });
      await sleep(context.quick ? 2_000 : 20_000);
      await kill();
      await running.stop();
    };
    const targets = targetsOf(await cluster.uri());
    const writer = await Writer.start({ targets: () => targets, pauseMs: 20 });
    const rows: Row[] = [];
    try {
      for (const round of roundsOf(context, 3)) {
        const { name } = await cluster.primary();
        await killUnderLoad(await cluster.uri('--member', name), () => cluster.killWithAgent(name));
        const written =
          performance.timeOrigin + (await writer.acknowledgedAfter(performance.now(), 120_000));
        await cluster.must('up');
        const events = await cluster.events();
        const decided = events.findLast(({ kind }) => kind === 'primary-lost')!;
        for (const { time, message } of events.slice(events.indexOf(decided)).slice(0, 8))
          context.say(`after ${Date.parse(time) - Date.parse(decided.time)} ms: ${message}`);
        const pgorbit = seconds(written - Date.parse(decided.time));
        await killUnderLoad(bare.uri, () => bare.kill());
        const started = performance.now();
        await bare.failOver();
        const time = seconds(performance.now() - started);
        await bare.detachFormer();
        context.say(`a failover in ${pgorbit} s, and in ${time} s with the bare commands`);
        rows.push({ round, pgorbit, bare: time, missing: (await writer.verify()).missing.length });
      }
    } finally {
      await writer.stop();
    }
    return rows;
  });
}

/** The load of the benchmark `sharing`. One copy is the primary's data and WAL. */
async function sharing(context: BenchContext, ceph: TestCeph): Promise<Row[]> {
  const { quick, say } = context;
  const time = quick ? 20 : 1800;
  const routed = ({ firstPort }: TestCluster): OnCeph => ({
    more: [`router: { rw: ${firstPort + 35}, ro: ${firstPort + 36}, split: ${firstPort + 37} }`],
  });
  const measure = async (cluster: TestCluster): Promise<Row> => {
    await initialise(await cluster.uri('--member', 'n1'), quick ? 5 : 100);
    await cluster.must('scale', '--replicas', '3');
    const [rw, ro] = [await cluster.uri('--endpoint', 'rw'), await cluster.uri('--endpoint', 'ro')];
    const [primary] = targetsOf(await cluster.uri('--member', 'n1'));
    const [looks, writers, readers] = await Promise.all([
      sample(time, quick ? 5_000 : 30_000, async () => {
        const [volume] = (await cluster.must<{ volumes: VolumeStatus[] }>('volume', 'du')).volumes;
        const overlayBytes = volume!.members.reduce((sum, one) => sum + one.exclusive, 0);
        // `volume du` compares with `df`, which also counts what XFS has only reserved.
        const [files] = await queryAt<{ bytes: string }>(primary!, FILES);
        const copies = significant((volume!.copies! * volume!.bytes.shared) / Number(files!.bytes));
        say(`${copies} copies in Ceph, and ${Math.round(overlayBytes / 2 ** 20)} MB of overlays`);
        return { copies, overlayBytes };
      }),
      load(rw, time, WRITERS),
      load(ro, time, READERS),
    ]);
    const mean = (key: keyof (typeof looks)[number]): number =>
      significant(looks.reduce((sum, one) => sum + one[key], 0) / looks.length);
    return {
      meanCopies: mean('copies'),
      peakCopies: Math.max(...looks.map(({ copies }) => copies)),
      meanOverlayBytes: mean('overlayBytes'),
      peakOverlayBytes: Math.max(...looks.map(({ overlayBytes }) => overlayBytes)),
      writeTps: Math.round(writers.tps),
      clientErrors: errorsOf(writers) + errorsOf(readers),
    };
  };
  const rows: Row[] = [];
  for (const round of roundsOf(context, 1))
    rows.push({ round, ...(await withCluster(ceph, routed, measure)) });
  return rows;
}
