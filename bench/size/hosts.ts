/** The idle cost of an agent, and a failover, with more hosts and with more datanodes. */
import type { StatusDocument } from '../../src/model/api.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { TestCluster } from '../../test/support/cluster.ts';
import { targetsOf } from '../../test/support/connect.ts';
import { ask } from '../../test/support/first-value.ts';
import type { BenchContext } from '../lib/bench.ts';
import { cpuSeconds, residentBytes } from '../lib/proc.ts';
import { max, median, significant } from '../lib/stats.ts';
import type { Comparison, SizePart } from './part.ts';

/** After this time the agents have finished their initial work. */
const SETTLE_MS = 5_000;
const ROWS = 100;

interface Layout {
  what: string;
  sizes: readonly [number, number];
  /** The first group holds rows, and its primary is `a1`. */
  manifest: (size: number, firstPort: number) => string;
  distribution: string;
}

interface Figures {
  mostPercent: number | null;
  medianPercent: number | null;
  megabytes: number;
  hasFailedOver: boolean;
}

const lines = (count: number, line: (n: number) => string): string =>
  Array.from({ length: count }, (_, i) => line(i + 1)).join('\n');

const head = (hosts: number, port: number): string => `cluster: size
hosts:
${lines(hosts, (n) => `  h${n}: { address: 127.0.95.${n}, port: ${port} }`)}
groups:`;

const GROUP = `storage: local
    commit: quorum
    settings: { shared_buffers: 16MB, max_wal_senders: 32, max_replication_slots: 32 }`;

/** Each host has a member. The first three vote, and the others are standbys. One has a router. */
const ofHosts = (hosts: number, port: number): string => `${head(hosts, port)}
  main:
    ${GROUP}
    router: { rw: ${port + 2}, ro: ${port + 3}, split: ${port + 4}, hosts: [h2] }
    members:
${lines(hosts, (n) => `      a${n}: { host: h${n}, port: ${port + 1}, role: ${n === 1 ? 'primary' : n <= 3 ? 'replica' : 'standby'} }`)}
`;

/** The first datanode has three members, and the others have one each, on the same three hosts. */
const ofDatanodes = (datanodes: number, port: number): string => `${head(3, port)}
  dn1:
    ${GROUP}
    members:
${lines(3, (n) => `      a${n}: { host: h${n}, port: ${port + 3}, role: ${n === 1 ? 'primary' : 'replica'} }`)}
${lines(
  datanodes - 1,
  (n) => `  dn${n + 1}:
    storage: local
    settings: { shared_buffers: 16MB }
    members: { b${n}: { host: h${1 + (n % 3)}, port: ${port + 3 + Math.ceil(n / 3)}, role: primary } }`,
)}
  gtm:
    storage: local
    sharding:
      datanodes: [${lines(datanodes, (n) => `dn${n}`).replaceAll('\n', ', ')}]
      coordinators: { co1: { host: h2, port: ${port + 1} } }
    members: { gtm1: { host: h2, port: ${port + 2}, role: primary } }
`;

async function idleCost(
  { agents }: StatusDocument,
  ms: number,
): Promise<Omit<Figures, 'hasFailedOver'>> {
  await sleep(Math.min(SETTLE_MS, ms));
  const pids = agents.map(({ pid }) => pid!);
  const before = pids.map(cpuSeconds);
  const started = performance.now();
  await sleep(ms);
  const spent = (performance.now() - started) / 1000;
  const percents = pids.map((pid, i) =>
    significant((100 * (cpuSeconds(pid) - before[i]!)) / spent),
  );
  return {
    mostPercent: max(percents),
    medianPercent: median(percents),
    megabytes: Math.round(Math.max(...pids.map(residentBytes)) / 2 ** 20),
  };
}

/** Whether another member takes over from a crashed primary, with all rows, and accepts more. */
async function failsOver(cluster: TestCluster, { distribution }: Layout): Promise<boolean> {
  const run = async (...statements: string[]): Promise<string> =>
    ask(targetsOf(await cluster.uri())[0]!, ...statements);
  const fill = `insert into kept select generate_series(1, ${ROWS})`;
  const made = await run(`create table kept (id int) ${distribution}`, fill);
  if (made !== 'done') throw new Error(made);
  await cluster.kill('a1');
  await cluster.waitHealthy();
  const count = await run(fill, 'select count(*) from kept');
  return (await cluster.primary()).name !== 'a1' && Number(count) === 2 * ROWS;
}

async function measure(layout: Layout, size: number, context: BenchContext): Promise<Figures> {
  context.say(`${size} ${layout.what}`);
  const cluster = await TestCluster.open();
  try {
    const status = await cluster.up(layout.manifest(size, cluster.firstPort));
    const idle = await idleCost(status, context.quick ? 1_500 : 30_000);
    return { ...idle, hasFailedOver: await failsOver(cluster, layout) };
  } finally {
    await cluster.destroy();
  }
}

async function compare(layout: Layout, context: BenchContext): Promise<Comparison[]> {
  const { what, sizes } = layout;
  const small = await measure(layout, sizes[0], context);
  const large = await measure(layout, sizes[1], context);
  const row = (text: string, key: keyof Figures): Comparison => ({
    measure: `${what}: ${text}`,
    sizes,
    values: [small[key], large[key]],
  });
  return [
    row('processor time of the busiest idle agent (% of a core)', 'mostPercent'),
    row('processor time of the median idle agent (% of a core)', 'medianPercent'),
    row('memory of the largest agent (MB)', 'megabytes'),
    {
      ...row('failover', 'hasFailedOver'),
      goal: { text: 'a failover works', met: large.hasFailedOver },
    },
  ];
}

export const part: SizePart = async (context) => [
  ...(await compare(
    { what: 'hosts', sizes: [3, context.quick ? 4 : 15], manifest: ofHosts, distribution: '' },
    context,
  )),
  ...(await compare(
    {
      what: 'datanodes',
      sizes: [2, context.quick ? 3 : 12],
      manifest: ofDatanodes,
      distribution: 'distribute by hash(id)',
    },
    context,
  )),
];
