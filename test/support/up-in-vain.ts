import { expect } from 'vitest';
import type { TestCluster } from './cluster.ts';

/**
 * Runs `up` on a cluster that can't become healthy, and interrupts it when `check` has passed. Only
 * then does a short `--timeout` prove something: on a busy machine, the agents need longer to start.
 */
export async function upInVain(cluster: TestCluster, check: () => Promise<void>): Promise<void> {
  const up = cluster.start(['up']);
  try {
    await check();
  } catch (error) {
    const { stderr } = await up.stop('SIGINT');
    throw new Error(`${String(error)}\n\`up\` has printed:\n${stderr}`, { cause: error });
  }
  expect(await up.stop('SIGINT')).not.toMatchObject({ code: 0 });
  expect(await cluster.cli('up', '--timeout', '5s')).not.toMatchObject({ code: 0 });
}
