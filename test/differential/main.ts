/**
 * npm run differential -- [--sessions N] [--seed S] [--jobs N] [--calm N] [--postgres 15|18] [--release COMMIT]
 *   [--engine postgres|citus]
 *
 * Runs generated sessions directly and through a router or two coordinators, and reports where they differ.
 */
import { parseArgs } from 'node:util';
import { requireCitus } from '../../src/sharding/testing/find-citus.ts';
import { cleanUpAll } from '../support/cleanup.ts';
import { TestCluster } from '../support/cluster.ts';
import { buildRelease, install } from '../support/releases.ts';
import { runSessions } from './run.ts';
import { Stage } from './stage.ts';

const { values } = parseArgs({
  options: {
    sessions: { type: 'string', default: '1000' },
    seed: { type: 'string', default: '1' },
    /** How many clusters share the sessions, each with the next seed. */
    jobs: { type: 'string', default: '1' },
    calm: { type: 'string', default: '1' },
    postgres: { type: 'string', default: '18' },
    /** Tests a sharded cluster with this engine. */
    engine: { type: 'string' },
    /** Tests the router of an earlier commit. */
    release: { type: 'string' },
  },
});
/** How many differences of each rule are printed. */
const PRINTED = 3;

const counts = new Map<string, number>();
const [sessions, jobs] = [Number(values.sessions), Number(values.jobs)];
if (!Number.isInteger(jobs) || jobs < 1) throw new Error('--jobs needs a positive whole number');
const { engine } = values;
if (engine !== undefined && engine !== 'postgres' && engine !== 'citus')
  throw new Error('--engine needs postgres or citus');
const version = engine === 'citus' ? (await requireCitus()).major : Number(values.postgres);
let ended = 0;
let began = 0;

/** Returns the number of transactions on the replica. */
async function runJob(cluster: TestCluster, job: number): Promise<number> {
  const stage = await (engine === 'postgres' || engine === 'citus'
    ? Stage.openSharded(cluster, version, engine)
    : Stage.open(cluster, version));
  const seed = Number(values.seed) + job;
  began ||= process.uptime();
  await runSessions(stage, {
    seed,
    calm: Number(values.calm),
    sessions: Math.floor((sessions + job) / jobs),
    onDifference: ({ rule, message }) => {
      counts.set(rule, (counts.get(rule) ?? 0) + 1);
      if (counts.get(rule)! <= PRINTED) console.log(`seed ${seed}: ${message}\n`);
    },
    onSession: () => {
      if ((ended += 1) % 500 === 0)
        console.error(`${ended} sessions, ${(process.uptime() - began).toFixed()} s`);
    },
  });
  const replica = engine ? 0 : await stage.transactionsOnReplica();
  await stage.close();
  await cluster.destroy();
  return replica;
}

try {
  const clusters: TestCluster[] = [];
  while (clusters.length < jobs) {
    const cluster = await TestCluster.open();
    if (values.release !== undefined) await install(cluster, await buildRelease(values.release));
    clusters.push(cluster);
  }
  const replica = (await Promise.all(clusters.map(runJob))).reduce((sum, one) => sum + one);
  const found = [...counts].map(([rule, count]) => `${count} (${rule})`).join(', ') || 'none';
  console.log(
    `${sessions} sessions${engine ? '' : `, ${replica} transactions on the replica`}; differences: ${found}`,
  );
} finally {
  await cleanUpAll();
}
process.exitCode = counts.size > 0 ? 1 : 0;
