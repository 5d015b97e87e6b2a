/** Generated sessions get the same answers through the router as directly (test/differential). */
import { describe, expect, onTestFinished, test } from 'vitest';
import { SEED } from '../src/system/testing/random.ts';
import type { Difference } from './differential/copies.ts';
import { runSessions } from './differential/run.ts';
import { Stage } from './differential/stage.ts';
import { TestCluster } from './support/cluster.ts';
import { EVERYTHING, onVersion } from './support/versions.ts';

const SESSIONS = EVERYTHING ? 3_000 : 150;

describe.each(onVersion(18))('the router beside PostgreSQL %i', (version) => {
  test(`answers ${SESSIONS} generated sessions in the same way`, async () => {
    // The variable is obsolete, and has to remain harmless.
    const cluster = await TestCluster.open({ env: { PGORBIT_TRANSPORT: 'epoll' } });
    onTestFinished(() => cluster.destroy());
    const stage = await Stage.open(cluster, version);
    onTestFinished(() => stage.close());
    const onDifference = (difference: Difference) => {
      throw difference;
    };
    await runSessions(stage, { seed: SEED, sessions: SESSIONS, calm: 1, onDifference });
    expect(await stage.transactionsOnReplica()).toBeGreaterThan(0);
  }, 1_200_000);
});
