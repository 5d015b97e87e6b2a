/**
 * Adopts a server of Debian's and a Patroni cluster under pgbench, and measures the longest pause
 * of two clients that know both addresses: one connects to the members, the other to the router.
 */
import { sleep } from '../src/system/lifecycle.ts';
import { TestCluster } from '../test/support/cluster.ts';
import {
  adoptedManifest,
  DebianServer,
  type OldServer,
  PatroniCluster,
} from '../test/support/old-servers.ts';
import { Writer } from '../test/support/writer.ts';
import type { Bench, Row } from './lib/bench.ts';
import { initialise, startLoad } from './lib/pgbench.ts';
import { max, seconds } from './lib/stats.ts';

const LOAD_MS = 3_000;
const ANSWER_MS = 60_000;

interface Source {
  server: OldServer;
  /** Does what the guide asks for before the finish, and returns the stop command. */
  prepare(): Promise<string>;
  end?(): Promise<void>;
}

const SOURCES: Record<string, (cluster: TestCluster) => Promise<Source>> = {
  async debian(cluster) {
    const server = await DebianServer.create(cluster);
    return { server, prepare: async () => server.command('stop -m fast') };
  },
  async patroni(cluster) {
    const patroni = await PatroniCluster.create(cluster);
    await patroni.ignoreSlot('pgorbit_adopt_test');
    const leader = await patroni.leader();
    return {
      server: leader.server,
      prepare: () => patroni.pause(leader),
      end: () => patroni.end(),
    };
  },
};

export const bench: Bench = {
  summary: 'the pause of writes when a server of Debian or of Patroni is adopted',
  run: async ({ quick, only, say }) => {
    const rows: Row[] = [];
    const scale = Number(only.scales ?? (quick ? 1 : 10));
    for (const source of only.groups?.split(',') ?? (quick ? ['debian'] : Object.keys(SOURCES)))
      for (let round = 1; round <= Number(only.rounds ?? (quick ? 1 : 3)); round += 1) {
        say(`${source}, round ${round}`);
        rows.push({ source, round, ...(await move(SOURCES[source]!, scale)) });
      }
    const most = (column: string): number | null => max(rows.map((row) => Number(row[column])));
    return {
      rows,
      ratios: {
        pause_direct_max: most('pauseDirect'),
        pause_router_max: most('pauseRouter'),
        lost_commits_max: most('lost'),
      },
    };
  },
};

async function move(create: (typeof SOURCES)[string], scale: number): Promise<Row> {
  const cluster = await TestCluster.open();
  const writers: Writer[] = [];
  let source: Source | undefined;
  try {
    source = await create(cluster);
    const { target, uri } = source.server;
    await initialise(uri, scale);
    const load = startLoad(uri, { forSeconds: 3600 });
    for (const [table, ports] of Object.entries({ direct: [11, 12], router: [20] })) {
      const targets = [
        target,
        ...ports.map((one) => ({ ...target, port: cluster.firstPort + one })),
      ];
      writers.push(await Writer.start({ targets: () => targets, table, pauseMs: 10 }));
    }
    const allWrite = (after: number): Promise<number[]> =>
      Promise.all(writers.map((writer) => writer.acknowledgedAfter(after, ANSWER_MS)));
    const began = performance.now();
    await cluster.must('adopt', uri, await adoptedManifest(cluster));
    const followed = performance.now();
    await sleep(LOAD_MS);
    const stop = await source.prepare();
    const finishing = performance.now();
    await cluster.must('adopt', '--finish', '--stop-command', stop);
    await allWrite(finishing);
    // The replicas connect again when the cluster changes to its own accounts.
    await sleep(LOAD_MS);
    const [direct, router] = writers.map((writer) => seconds(writer.longestGap(finishing).ms));
    const { tps } = await load.stop();
    await cluster.kill((await cluster.primary()).name);
    const killed = performance.now();
    const failover = seconds((await writers[0]!.acknowledgedAfter(killed, ANSWER_MS)) - killed);
    await cluster.waitHealthy();
    await Promise.all(writers.map((writer) => writer.stop()));
    const verdicts = await Promise.all(writers.map((writer) => writer.verify()));
    return {
      tps: Math.round(tps),
      follows: seconds(followed - began),
      pauseDirect: direct!,
      pauseRouter: router!,
      failover,
      acknowledged: verdicts.reduce((sum, one) => sum + one.acknowledged, 0),
      lost: verdicts.reduce((sum, one) => sum + one.missing.length, 0),
    };
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()));
    await source?.end?.();
    await cluster.destroy();
  }
}
