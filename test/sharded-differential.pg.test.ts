/** Generated sessions and migrations get the same answers through two coordinators as on one server. */
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { migrate } from './differential/migrations.ts';
import { runSessions } from './differential/run.ts';
import { Stage } from './differential/stage.ts';
import { cleanUpAll } from './support/cleanup.ts';
import { TestCluster } from './support/cluster.ts';
import { EVERYTHING } from './support/versions.ts';

const [SESSIONS, MIGRATIONS] = EVERYTHING ? [1_000, 100] : [50, 10];

afterAll(cleanUpAll);

describeEngines([18], (engine, version) => {
  test(`answers ${SESSIONS} sessions and ${MIGRATIONS} migrations like one server`, async () => {
    const cluster = await TestCluster.open();
    onTestFinished(() => cluster.destroy());
    const stage = await Stage.openSharded(cluster, version, engine);
    onTestFinished(() => stage.close());
    const differences: string[] = [];
    const onDifference = ({ message }: Error): void => void differences.push(message);
    await runSessions(stage, { seed: SEED, sessions: SESSIONS, calm: 1, onDifference });
    const random = seeded(SEED);
    for (let i = 0; i < MIGRATIONS; i += 1) await migrate(stage, random).catch(onDifference);
    expect(differences).toEqual([]);
  }, 1_200_000);
});
