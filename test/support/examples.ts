/** The examples of the README, as new clusters. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect } from 'vitest';
import { overallState } from '../../src/decide/cluster/health.ts';
import type { StatusDocument } from '../../src/model/api.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { whyNoNetworkVolumes } from '../../src/volume/testing/network.ts';
import { whyNoCeph } from '../ceph/ceph.ts';
import { ROOT } from './built.ts';
import { startCeph } from './ceph.ts';
import type { TestCluster } from './cluster.ts';

/** The cluster of `pgorbit up` without a manifest. */
export const DEMO = 'the demo';
const STAYS_MS = 5_000;

const readme = await readFile(join(ROOT, 'README.md'), 'utf8');
export const EXAMPLES = [...readme.matchAll(/^\|.*?\| \[(examples\/.+?)\]/gm)].map(
  (found) => found[1]!,
);

const noNetworkVolumes = await whyNoNetworkVolumes();
const noCeph = await whyNoCeph();
export const whyNotExample = (example: string): string | null =>
  example.includes('network') ? noNetworkVolumes : example.includes('ceph') ? noCeph : null;

let ceph: ReturnType<typeof startCeph> | undefined;
let clustersOnCeph = 0;
afterAll(async () => (await ceph)?.end());

/** All clusters of a test file share one Ceph, so each needs a name of its own. */
async function textOf(example: string): Promise<string> {
  const text = await readFile(join(ROOT, example), 'utf8');
  if (!example.includes('ceph')) return text;
  const { conf } = (await (ceph ??= startCeph())).pool;
  return text
    .replace('./ceph/ceph.conf', conf)
    .replace('cluster: shop', `cluster: shop${++clustersOnCeph}`);
}

/** Runs `up` and `status`, and fails unless the cluster is healthy in both and for five seconds. */
export async function upHealthy(cluster: TestCluster, example: string): Promise<StatusDocument> {
  const manifest = example === DEMO ? undefined : await textOf(example);
  // Other programs may have the example's ports.
  const first = await cluster.up(
    manifest?.replace('./shop-volume', cluster.volume).replaceAll(/, port: \d+/g, ''),
  );
  expectHealthy(first, 'the result of `up`');
  const [status] = await Promise.all([cluster.status(), expectStaysHealthy(cluster)]);
  expectHealthy(status, 'the first `status`');
  return first;
}

export async function expectStaysHealthy(cluster: TestCluster): Promise<void> {
  for (const start = performance.now(); performance.now() - start < STAYS_MS; await sleep(100)) {
    const when = `the status after ${Math.round(performance.now() - start)} ms`;
    expectHealthy(await cluster.call('GET /v1/status', {}), when);
  }
}

function expectHealthy(status: StatusDocument, what: string): void {
  const reasons = [status, ...status.groups].flatMap((one) => one.reasons ?? []);
  const why = reasons.map(({ message }) => message).join('; ');
  expect(overallState(status), `${what} (${why})`).toBe('healthy');
}
