/**
 * npm run histories -- [--seconds N] [--seed S] [--engine postgres|citus|plain] [--release COMMIT]
 * [--kill gtm,dn1|none] [--only PATTERN] [--operations N] [--pace SHARE] [--backup]
 *
 * Runs concurrent sessions on a sharded cluster, and reports the results that one PostgreSQL could
 * not have given. The seed decides what each session tries, but not how the sessions interleave.
 */
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { sleep } from '../../src/system/lifecycle.ts';
import { cleanUpAll } from '../support/cleanup.ts';
import { TestCluster } from '../support/cluster.ts';
import { buildRelease, install } from '../support/releases.ts';
import { isRefused, LEFT_OUT } from './citus.ts';
import { rounds, WORKLOADS } from './run.ts';
import { GROUPS, plainStage, shardedStage, type Stage } from './stage.ts';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '60' },
    seed: { type: 'string', default: '1' },
    engine: { type: 'string', default: 'postgres' },
    /** Tests the cluster of an earlier commit. */
    release: { type: 'string' },
    /** The groups whose primaries are killed in turn. */
    kill: { type: 'string', default: GROUPS.join() },
    /** A regular expression for the names of the workloads. */
    only: { type: 'string', default: '' },
    /** How many each workload runs in a round. */
    operations: { type: 'string', default: '150' },
    /** The share of the time with load. The rest are pauses between rounds, which keep their speed. */
    pace: { type: 'string', default: '1' },
    /** Gives the cluster a repository, so that it archives its WAL and takes marks. */
    backup: { type: 'boolean', default: false },
  },
});
const { seconds, seed, engine, operations, pace, kill, only } = z
  .object({
    seconds: z.coerce.number().nonnegative(),
    seed: z.coerce.number().int(),
    engine: z.enum(['postgres', 'citus', 'plain']),
    operations: z.coerce.number().int().positive(),
    pace: z.coerce.number().positive().max(1),
    kill: z.array(z.enum(GROUPS)),
    only: z.array(z.custom<(typeof WORKLOADS)[number]>()).nonempty('no workload has such a name'),
  })
  .parse({
    ...values,
    kill: values.kill === 'none' ? [] : values.kill.split(','),
    only: WORKLOADS.filter(
      ({ name }) =>
        new RegExp(values.only).test(name) && !(values.engine === 'citus' && isRefused(name)),
    ),
  });
/** How many findings of each workload and check are printed. */
const PRINTED = 2;

async function openStage(): Promise<Stage> {
  if (engine === 'plain') return plainStage();
  const cluster = await TestCluster.open();
  if (values.release !== undefined) await install(cluster, await buildRelease(values.release));
  return shardedStage(cluster, engine, kill, values.backup);
}

const found = new Map<string, number>();
const totals = { rounds: 0, kills: 0, committed: 0, failed: 0, unknown: 0 };
try {
  if (engine === 'citus') for (const what of LEFT_OUT) console.log(`left out: ${what}`);
  const stage = await openStage();
  const end = performance.now() + seconds * 1000;
  let begun = performance.now();
  for await (const round of rounds(stage, {
    workloads: only,
    seed,
    operations,
  })) {
    totals.rounds += 1;
    const say = (text: string): void => console.log(`round ${totals.rounds}: ${text}`);
    if (round.kill !== null) {
      totals.kills += 1;
      say(`${round.kill} (${process.uptime().toFixed()} s)`);
    }
    for (const { workload, history, findings } of round.results) {
      for (const { outcome } of history) totals[outcome] += 1;
      for (const { check, message } of findings) {
        const key = `${workload}: ${check}`;
        found.set(key, (found.get(key) ?? 0) + 1);
        if (found.get(key)! <= PRINTED) say(`${key}: ${message}`);
      }
    }
    if (round.endsPass && performance.now() > end) break;
    await sleep((performance.now() - begun) * (1 / pace - 1));
    begun = performance.now();
  }
  const counts = Object.entries(totals).map(([name, count]) => `${count} ${name}`);
  console.log(`\n${counts.join(', ')}; findings:${found.size === 0 ? ' none' : ''}`);
  for (const key of [...found.keys()].sort()) console.log(`  ${key} (${found.get(key)})`);
} finally {
  await cleanUpAll();
}
process.exitCode = found.size > 0 ? 1 : 0;
