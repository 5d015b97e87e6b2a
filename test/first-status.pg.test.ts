/**
 * New clusters of the demo and of each example in the README are healthy when `up` has said so.
 * CLUSTERS=N makes N of each, and AT_ONCE=N so many at the same time. Without CLUSTERS there is one
 * demo, because deployments.pg.test.ts checks one cluster of each example.
 */
import { expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { DEMO, EXAMPLES, upHealthy, whyNotExample } from './support/examples.ts';

const { CLUSTERS, AT_ONCE = '1' } = process.env;
const count = Number(CLUSTERS ?? 1);

/** @returns why the cluster was not healthy, or null */
async function attempt(example: string): Promise<string | null> {
  const cluster = await TestCluster.open();
  try {
    await upHealthy(cluster, example);
    return null;
  } catch (error) {
    return `${String(error)}\n${await cluster.story()}`;
  } finally {
    await cluster.destroy();
  }
}

for (const example of CLUSTERS === undefined ? [DEMO] : [DEMO, ...EXAMPLES]) {
  const whyNot = whyNotExample(example);
  const note = whyNot === null ? '' : ` (skipped: ${whyNot})`;
  const options = { skip: whyNot !== null, timeout: count * 600_000 };

  test(`${example} is healthy after up${note}`, options, async () => {
    const began = performance.now();
    const outcomes: (string | null)[] = [];
    let begun = 0;
    const work = async (): Promise<void> => {
      while ((begun += 1) <= count) outcomes.push(await attempt(example));
    };
    await Promise.all(Array.from({ length: Number(AT_ONCE) }, work));
    const healthy = outcomes.filter((one) => one === null).length;
    const seconds = Math.round((performance.now() - began) / 1000);
    process.stdout.write(`${example}: ${healthy} of ${count} healthy, in ${seconds} s\n`);
    expect(healthy, outcomes.filter(Boolean).join('\n\n')).toBe(count);
  });
}
