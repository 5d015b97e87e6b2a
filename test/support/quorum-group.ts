/** A quorum group with two copies of the data and a logger, which the tests of a file share. */
import { afterAll, beforeAll, expect } from 'vitest';
import { askMember, targetsIn } from './ask.ts';
import { TestCluster } from './cluster.ts';
import type { Target } from './connect.ts';
import { quorumManifest } from './manifest.ts';
import { Writer } from './writer.ts';

export const WRITABLE_MS = 60_000;
/** For the writer during a long event. */
export const PACED = { pauseMs: 40 };

export let cluster: TestCluster;
export let targets: Target[];

export async function findTargets(): Promise<void> {
  targets = await targetsIn(cluster);
}

export function useQuorumGroup(version: number): void {
  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(
      quorumManifest({
        cluster: 'quorum',
        version,
        firstPort: cluster.firstPort,
        settings: { shared_buffers: '32MB', wal_level: version >= 17 ? 'logical' : 'replica' },
      }),
    );
    await findTargets();
  });
  afterAll(() => cluster?.destroy());
}

/**
 * Writes while `event` runs, and until writes are acknowledged after it. Then verifies that no
 * acknowledged write is missing.
 */
export async function underWriter(
  event: () => Promise<void>,
  pace: { pauseMs?: number } = {},
): Promise<void> {
  const writer = await Writer.start({ targets: () => targets, sessions: 4, ...pace });
  try {
    await expect
      .poll(() => writer.acknowledgements.count, { timeout: WRITABLE_MS })
      .toBeGreaterThan(100);
    const before = performance.now();
    await event();
    await writer.acknowledgedAfter(before, WRITABLE_MS);
  } finally {
    await writer.stop();
  }
  expect(await writer.verify()).toMatchObject({ missing: [] });
}

/** Waits until all members are healthy and have the same rows. */
export async function whole(): Promise<void> {
  await cluster.waitHealthy({ members: 3 });
  const count = await askMember(cluster, 'select count(*) from writer_log');
  for (const name of ['n1', 'n2'])
    await expect
      .poll(() => askMember(cluster, 'select count(*) from writer_log', name).catch(String))
      .toBe(count);
}

/** Makes n1 the primary and waits until all members are voters. */
export async function fromN1(): Promise<void> {
  await cluster.waitHealthy({ members: 3 });
  if ((await cluster.group()).primary !== 'n1') await cluster.must('switchover', '--to', 'n1');
  await cluster.waitHealthy({ members: 3 });
  await expect
    .poll(async () => (await cluster.group()).members.filter((one) => one.synchronous).length)
    .toBe(2);
}
