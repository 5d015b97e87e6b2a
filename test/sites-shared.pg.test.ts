/** Two sites on shared volumes change roles, also while one of them is frozen. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember } from './support/ask.ts';
import type { TestCluster } from './support/cluster.ts';
import { processesOf, signal } from './support/host.ts';
import { sharedManifest } from './support/manifest.ts';
import { siteOf, Sites } from './support/sites.ts';

const WAIT = { timeout: 60_000, interval: 100 };

describe('two sites, each on a shared volume', () => {
  let sites: Sites;
  let a: TestCluster;
  let b: TestCluster;
  const shared = (cluster: TestCluster, name: string): string =>
    sharedManifest({
      cluster: name,
      volume: cluster.volume,
      firstPort: cluster.firstPort,
      version: 18,
      replicas: 1,
      hosts: 1,
      settings: { shared_buffers: '16MB' },
    });

  beforeAll(() =>
    Sites.create(
      {
        a: (cluster) => shared(cluster, 'a'),
        b: (cluster) => shared(cluster, 'b').replace('cluster: b', 'cluster: b\nstandby_of: a'),
      },
      (made) => {
        sites = made;
        ({ a, b } = made);
      },
    ),
  );
  afterAll(() => sites?.destroy());

  test('n1 of the second site streams from the first site, and n2 streams from n1', async () => {
    await sites.whole(a);
    expect([(await b.member('n1')).upstream, (await b.member('n2')).upstream]).toEqual([
      'a/n1',
      'n1',
    ]);
  });

  test('a switchover, a failover on the shared volume of the second site, and a switchover back', async () => {
    await sites.underWriter(async () => void (await a.must('site', 'switchover')));
    await sites.whole(b);
    await sites.underWriter(async () => void (await b.kill('n1')));
    await sites.whole(b);
    expect((await b.group()).primary).toBe('n2');
    await sites.underWriter(async () => void (await a.must('site', 'switchover')));
    await sites.whole(a);
    expect((await siteOf(a)).epoch).toBe(3);
  });

  test('a switchover to a frozen site waits until that site answers, and ends with exactly one primary site', async () => {
    const frozen = await processesOf(b, 'h1');
    const begun = a.start(['site', 'switchover']);
    await expect
      .poll(async () => (await siteOf(a)).handOver, { timeout: 60_000, interval: 5 })
      .not.toBeNull();
    signal(frozen, 'SIGSTOP');
    await expect.poll(async () => (await siteOf(a)).handOver, WAIT).toBe('done');
    expect(await siteOf(a)).toMatchObject({ role: 'standby', epoch: 3 });
    // Site a cannot become primary again until the frozen site confirms that it will not take over.
    expect((await a.cli('site', 'switchover', '--to', 'a')).code).not.toBe(0);
    expect((await siteOf(a)).role).toBe('standby');
    await begun.stop('SIGKILL');
    signal(frozen, 'SIGCONT');
    await expect
      .poll(async () => [(await siteOf(a)).role, (await siteOf(b)).role].sort().join(), WAIT)
      .toBe('primary,standby');
    await sites.whole((await siteOf(a)).role === 'primary' ? a : b);
  });

  test('the primary site is frozen while the other is promoted with --force: when it resumes, it stops and follows', async () => {
    const primary = (await siteOf(a)).role === 'primary' ? a : b;
    const other = primary === a ? b : a;
    const frozen = await processesOf(primary, 'h1');
    signal(frozen, 'SIGSTOP');
    await other.must('site', 'promote', '--force');
    await askMember(other, 'insert into t select generate_series(1, 100)');
    signal(frozen, 'SIGCONT');
    await expect.poll(async () => (await siteOf(primary)).role, WAIT).toBe('standby');
    await sites.whole(other);
    expect((await primary.events()).map(({ kind }) => kind)).toEqual(
      expect.arrayContaining(['site-standby', 'group-demoted', 'rewound']),
    );
  });

  test('a site has the same role after `down` and `up`', async () => {
    const primary = (await siteOf(a)).role === 'primary' ? a : b;
    for (const cluster of [primary, primary === a ? b : a]) {
      await cluster.must('down');
      await cluster.must('up');
      await sites.whole(primary);
    }
  });

  test('a standby site that is destroyed informs the other site', async () => {
    if ((await siteOf(a)).role !== 'primary') await a.must('site', 'switchover');
    await sites.whole(a);
    await b.must('destroy', '--yes');
    await expect.poll(async () => (await a.call('GET /v1/status', {})).site, WAIT).toBeUndefined();
    await a.waitHealthy();
    await expect
      .poll(
        () => askMember(a, 'select string_agg(slot_name, $$ $$) from pg_replication_slots'),
        WAIT,
      )
      .toBe((await a.group()).primary === 'n1' ? 'pgorbit_n2' : 'pgorbit_n1');
  });
});
