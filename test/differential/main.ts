/**
 * npm run differential -- [--sessions N] [--seed S] [--calm N] [--postgres 15|18] [--release COMMIT]
 *
 * Runs generated sessions directly and through a router, and reports where they differ.
 */
import { parseArgs } from 'node:util';
import { cleanUpAll } from '../support/cleanup.ts';
import { TestCluster } from '../support/cluster.ts';
import { buildRelease, install } from '../support/releases.ts';
import { runSessions } from './run.ts';
import { Stage } from './stage.ts';

const { values } = parseArgs({
  options: {
    sessions: { type: 'string', default: '1000' },
    seed: { type: 'string', default: '1' },
    calm: { type: 'string', default: '1' },
    postgres: { type: 'string', default: '18' },
    /** Tests the router of an earlier commit. */
    release: { type: 'string' },
  },
});
/** How many differences of each rule are printed. */
const PRINTED = 3;

const counts = new Map<string, number>();
try {
  const cluster = await TestCluster.open();
  if (values.release !== undefined) await install(cluster, await buildRelease(values.release));
  const stage = await Stage.open(cluster, Number(values.postgres));
  await runSessions(stage, {
    seed: Number(values.seed),
    calm: Number(values.calm),
    sessions: Number(values.sessions),
    onDifference: ({ rule, message }) => {
      counts.set(rule, (counts.get(rule) ?? 0) + 1);
      if (counts.get(rule)! <= PRINTED) console.log(`${message}\n`);
    },
    onSession: (count) => {
      if (count % 5_000 === 0) console.error(`${count} sessions, ${process.uptime().toFixed()} s`);
    },
  });
  const found = [...counts].map(([rule, count]) => `${count} (${rule})`).join(', ') || 'none';
  const replica = await stage.transactionsOnReplica();
  console.log(
    `${values.sessions} sessions, ${replica} transactions on the replica; differences: ${found}`,
  );
  await stage.close();
  await cluster.destroy();
} finally {
  await cleanUpAll();
}
process.exitCode = counts.size > 0 ? 1 : 0;
