/** Concurrent sessions on a sharded cluster get results that one server could give (test/histories). */
import { expect, onTestFinished, test } from 'vitest';
import { SEED } from '../src/system/testing/random.ts';
import { rounds, WORKLOADS } from './histories/run.ts';
import { GROUPS, plainStage, shardedStage, type Stage } from './histories/stage.ts';
import { cleanUpAll } from './support/cleanup.ts';
import { TestCluster } from './support/cluster.ts';
import { EVERYTHING } from './support/versions.ts';

const operations = EVERYTHING ? 150 : 20;

/** Runs whole passes until each victim has been killed. Returns the findings, and the number of kills. */
async function play(stage: Stage): Promise<[string[], number]> {
  const found: string[] = [];
  let kills = 0;
  for await (const round of rounds(stage, { workloads: WORKLOADS, seed: SEED, operations })) {
    for (const { workload, findings } of round.results)
      found.push(...findings.map(({ check, message }) => `${workload}: ${check}: ${message}`));
    if (round.kill !== null) kills += 1;
    if (round.endsPass && kills >= stage.victims.length) break;
  }
  return [found, kills];
}

test('the histories of a cluster are right, also while each primary is killed', async () => {
  onTestFinished(cleanUpAll);
  const stage = await shardedStage(await TestCluster.open(), 'postgres', GROUPS);
  expect(await play(stage)).toEqual([[], GROUPS.length]);
}, 900_000);

test('the checks find nothing in the histories of one plain server', async () => {
  onTestFinished(cleanUpAll);
  expect(await play(await plainStage())).toEqual([[], 0]);
});
