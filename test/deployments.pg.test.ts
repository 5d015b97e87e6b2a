/** The six deployments of the README, each from its example, and through a failover under a writer. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { EXAMPLES, upHealthy, whyNotExample } from './support/examples.ts';
import { Writer } from './support/writer.ts';

const WAIT = { timeout: 150_000, interval: 200 };

test('the README has six', () => expect(EXAMPLES).toHaveLength(6));

for (const example of EXAMPLES) {
  const whyNot = whyNotExample(example);
  const title = `${example} loses its primary's host, and no acknowledged commit`;

  test.skipIf(whyNot !== null)(`${title}${whyNot ? ` (skipped: ${whyNot})` : ''}`, async () => {
    const cluster = await TestCluster.open();
    onTestFinished(() => cluster.destroy());
    const { groups } = await upHealthy(cluster, example);
    const targets = targetsOf(await cluster.uri());
    const writer = await Writer.start({ targets: () => targets, pauseMs: 50, connectMs: 30_000 });
    onTestFinished(() => writer.stop());
    await writer.acknowledgedAfter(0, WAIT.timeout);

    const { name, host } = await cluster.primary();
    const hit = groups.filter(({ members, primary }) =>
      members.some((member) => member.name === primary && member.host === host),
    );
    await cluster.killWithAgent(name);
    await expect
      .poll(async () => {
        const { groups: now } = await cluster.call('GET /v1/status', {});
        return hit.filter(({ name: group, primary }) =>
          [null, primary].includes(now.find((one) => one.name === group)!.primary),
        );
      }, WAIT)
      .toEqual([]);
    await cluster.must('agent', '--background');
    await cluster.waitHealthy({ timeoutMs: WAIT.timeout });

    const { count } = writer.acknowledgements;
    await expect.poll(() => writer.acknowledgements.count, WAIT).toBeGreaterThan(count);
    await writer.stop();
    const { missing, acknowledged, inDoubt } = await vi.waitFor(() => writer.verify(), WAIT);
    expect(missing, 'acknowledged commits that are missing').toEqual([]);
    if (groups.length > 1) return;
    for (const member of (await cluster.group()).members.filter(({ role }) => role !== 'logger'))
      await expect
        .poll(() => askMember(cluster, 'select count(*) from writer_log', member.name), WAIT)
        .toBe(String(acknowledged + inDoubt));
  });
}
