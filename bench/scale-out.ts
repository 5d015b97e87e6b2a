/** Measures how clusters scale with their nodes and their clients, and which node limits them. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../src/system/wait.ts';
import { TestPostgres } from '../src/wal/testing/postgres.ts';
import { cleanUpWith } from '../test/support/cleanup.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { sharedManifest } from '../test/support/manifest.ts';
import { makeTestVolume } from '../test/support/volume.ts';
import { chosen, roundsOf, type Bench, type BenchContext, type Row } from './lib/bench.ts';
import { initialise, VERSION } from './lib/pgbench.ts';
import { median, ratio } from './lib/stats.ts';
import { canShare } from './scale-out/shares.ts';
import { measure, type Node, type Turn } from './scale-out/turn.ts';

const SETTINGS = { max_connections: 300, shared_buffers: '256MB', max_wal_size: '2GB' };
const ONE_SHARD = `\\set aid random(1, 100000 * :scale)
begin;
update pgbench_accounts set abalance = abalance + 1 where aid = :aid;
select abalance from pgbench_accounts where aid = :aid;
commit;
`;

type Step = (context: BenchContext) => Promise<Row[]>;
const STEPS: Record<string, Step> = { datanodes, clients, marks, replicas };

/** For each load, the ways whose rates are compared. */
const COMPARED = {
  'select by key': ['4 datanodes', '1 datanode'],
  'transaction in one shard': ['4 datanodes', '1 datanode'],
  'select by key, without limits': ['200 clients', '32 clients'],
  'TPC-B, without limits': ['marks', 'only archives'],
  'select on `ro`': ['4 replicas', '1 replica'],
} as const;

export const bench: Bench = {
  summary: 'more datanodes, clients and replicas, with the processor time of each node',
  async run(context) {
    if (!canShare())
      context.say(
        'this needs root, and the cpu controller of cgroups version 1, to limit nodes; the rates with limits are computed from processor times instead',
      );
    const rows: Row[] = [];
    for (const step of chosen(context, 'steps', Object.keys(STEPS)))
      rows.push(...(await STEPS[step]!(context)));
    const of = (column: string, where: Row): number | null =>
      median(
        rows
          .filter((row) => Object.entries(where).every(([key, value]) => row[key] === value))
          .map((row) => Number(row[column])),
      );
    const ratios = Object.entries(COMPARED).map(([load, [a, b]]) => [
      `${load}: ${a} / ${b}`,
      ratio(of('rate', { load, way: a }), of('rate', { load, way: b })),
    ]) satisfies [string, number | null][];
    const gtm = ratio(of('gtm', { way: '64 clients' }), of('servers', { way: 'one server' }));
    return { rows, ratios: { ...Object.fromEntries(ratios), 'TPC-B: gtm / one server': gtm } };
  },
};

/** The ways take turns, so that all see the same noise. */
async function compare(
  context: BenchContext,
  load: string,
  ways: Record<string, Turn>,
): Promise<Row[]> {
  const rows: Row[] = [];
  const turns = Object.entries(ways);
  for (const round of roundsOf(context, 3))
    for (const [way, turn] of round % 2 === 1 ? turns : turns.toReversed()) {
      const found = await measure(context, turn, round === 1);
      context.say(`${load}, ${way}: ${JSON.stringify(found)}`);
      rows.push({ load, way, round, ...found });
    }
  return rows;
}

interface Shape {
  datanodes: number;
  coordinators: number;
  scale: number;
  keeps?: 'backups' | 'archives';
}
type Sharded = Pick<Turn, 'uris' | 'nodes'> & { cluster: TestCluster };

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}${i + 1}`);

function manifestOf({ firstPort, folder }: TestCluster, shape: Shape): string {
  const names = numbered('dn', shape.datanodes);
  const to = join(folder, 'backups');
  const group = (name: string, more: object = {}): object => ({
    storage: 'local',
    settings: SETTINGS,
    members: { [`${name}-1`]: { role: 'primary' } },
    ...(shape.keeps === 'archives' && { archive: to }),
    ...more,
  });
  const coordinators = numbered('co', shape.coordinators).map(
    (name, i) => [name, { port: firstPort + 1 + i }] as const,
  );
  return JSON.stringify({
    cluster: 'test',
    engine: { kind: 'postgres', version: VERSION },
    hosts: { h1: { address: '127.0.0.1', port: firstPort } },
    groups: {
      gtm: group('gtm', {
        sharding: { datanodes: names, coordinators: Object.fromEntries(coordinators) },
        ...(shape.keeps === 'backups' && { backup: { to, full: 'sunday 02:30' } }),
      }),
      ...Object.fromEntries(names.map((name) => [name, group(name)])),
    },
  });
}

async function withSharded<T>(
  shapes: readonly Shape[],
  work: (...all: Sharded[]) => Promise<T>,
): Promise<T> {
  const clusters: TestCluster[] = [];
  try {
    const all: Sharded[] = [];
    for (const shape of shapes) {
      const cluster = await TestCluster.open();
      clusters.push(cluster);
      await cluster.up(manifestOf(cluster, shape));
      const uris: string[] = [];
      for (const name of numbered('co', shape.coordinators))
        uris.push(await cluster.uri('--endpoint', name));
      await initialise(uris[0]!, shape.scale);
      const { groups } = await cluster.call('GET /v1/status', {});
      const nodes = groups.flatMap(({ sharding, members, routers }): Node[] => [
        { kind: sharding === undefined ? 'datanodes' : 'gtm', pid: members[0]!.pid! },
        ...routers.map(({ pid }) => ({ kind: 'coordinators' as const, pid: pid! })),
      ]);
      all.push({ cluster, uris, nodes });
    }
    return await work(...all);
  } finally {
    for (const cluster of clusters) await cluster.destroy();
  }
}

/** Two coordinators for each datanode are enough, as their processor times show. */
function datanodes(context: BenchContext): Promise<Row[]> {
  const scale = context.quick ? 1 : 10;
  const shapes = [1, 4].map((count) => ({ datanodes: count, coordinators: 2 * count, scale }));
  return withSharded(shapes, async (one, four) => {
    const script = join(one.cluster.folder, 'one-shard.sql');
    await writeFile(script, ONE_SHARD);
    const both = (...args: string[]): Record<string, Turn> => ({
      '1 datanode': { ...one, clients: 48, args, isShared: true },
      '4 datanodes': { ...four, clients: 48, args, isShared: true },
    });
    return [
      ...(await compare(context, 'select by key', both('-S'))),
      ...(await compare(context, 'transaction in one shard', both(`-s${scale}`, '-f', script))),
    ];
  });
}

function clients(context: BenchContext): Promise<Row[]> {
  const scale = context.quick ? 8 : 64;
  return withSharded([{ datanodes: 4, coordinators: 1, scale }], async (sharded) => {
    const single = await TestPostgres.create(VERSION, { settings: { ...SETTINGS, fsync: 'on' } });
    const remove = cleanUpWith(() => single.destroy());
    const uri = `postgresql://postgres@127.0.0.1:${single.port}/postgres`;
    await initialise(uri, scale);
    const pid = Number.parseInt(await readFile(join(single.data, 'postmaster.pid'), 'utf8'));
    const selects = await compare(context, 'select by key, without limits', {
      '32 clients': { ...sharded, clients: 32, args: ['-S'] },
      '200 clients': { ...sharded, clients: 200, args: ['-S'] },
    });
    const writes = await compare(context, 'TPC-B, without limits', {
      '64 clients': { ...sharded, clients: 64, args: [] },
      'one server': { uris: [uri], nodes: [{ kind: 'servers', pid }], clients: 64, args: [] },
    });
    await remove();
    return [...selects, ...writes];
  });
}

function marks(context: BenchContext): Promise<Row[]> {
  const shape = { datanodes: 2, coordinators: 1, scale: context.quick ? 1 : 10 };
  const shapes = (['backups', 'archives'] as const).map((keeps) => ({ ...shape, keeps }));
  return withSharded(shapes, async (marked, archived) => {
    const isMarking = async (): Promise<boolean> =>
      (await marked.cluster.call('GET /v1/status', {})).groups.some(
        ({ backups }) => backups?.marks?.from != null && backups.running === null,
      );
    if (!(await until(isMarking, 120_000, 500))) throw new Error('no moment has been marked');
    return compare(context, 'TPC-B, without limits', {
      marks: { ...marked, clients: 8, args: [] },
      'only archives': { ...archived, clients: 8, args: [] },
    });
  });
}

/** The router has no limit. */
async function replicas(context: BenchContext): Promise<Row[]> {
  const volume = await makeTestVolume({ fs: 'btrfs', size: 4 * 1024 ** 3 });
  const cluster = await TestCluster.open({ volumes: [volume.path] });
  try {
    const { firstPort } = cluster;
    const ports = { firstPort, routerPort: firstPort + 35 };
    await cluster.up(
      sharedManifest({ volume: volume.path, ...ports, version: VERSION, replicas: 0, hosts: 1 }),
    );
    await initialise(await cluster.uri('--member', 'n1'), context.quick ? 1 : 5);
    const uris = [await cluster.uri('--endpoint', 'ro')];
    const rows: Row[] = [];
    for (const [way, count] of [['1 replica', 1] as const, ['4 replicas', 4] as const]) {
      await cluster.must('scale', '--replicas', String(count));
      const { members, primary } = await cluster.group();
      const nodes = members
        .filter(({ name }) => name !== primary)
        .map(({ pid }) => ({ kind: 'servers' as const, pid: pid! }));
      const turn = { uris, nodes, clients: 8 * count, args: ['-S'], isShared: true };
      rows.push(...(await compare(context, 'select on `ro`', { [way]: turn })));
    }
    return rows;
  } finally {
    await cluster.destroy();
    await volume.destroy();
  }
}
