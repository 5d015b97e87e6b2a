/**
 * Two sites, each of which is a cluster of its own. The second one is a copy of the first, takes
 * over, and switches back.
 */
import { rm } from 'node:fs/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember } from './support/ask.ts';
import type { TestCluster } from './support/cluster.ts';
import { processesOf, signal } from './support/host.ts';
import { quorumManifest } from './support/manifest.ts';
import { countOf, siteOf, Sites } from './support/sites.ts';
import { expectNewCopy } from './support/repair.ts';

const WAIT = { timeout: 60_000, interval: 100 };

/**
 * The manifest of the second site: two members on one host, intentionally named like those of the
 * first site. It names no PostgreSQL version, because it must inherit that of the first site.
 */
const second = (port: number): string => `
cluster: b
standby_of: a
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    settings: { shared_buffers: 16MB }
    members:
      n1: { host: h1, role: primary, port: ${port + 10} }
      n2: { host: h1, role: replica, port: ${port + 11} }
`;

describe('two sites: a quorum group on three hosts, and two members on one host', () => {
  let sites: Sites;
  let a: TestCluster;
  let b: TestCluster;

  beforeAll(() =>
    Sites.create(
      {
        a: ({ firstPort }) =>
          quorumManifest({
            cluster: 'a',
            version: 18,
            firstPort,
            settings: { shared_buffers: '16MB' },
          }),
        b: ({ firstPort }) => second(firstPort),
      },
      (made) => {
        sites = made;
        ({ a, b } = made);
      },
    ),
  );
  afterAll(() => sites?.destroy());
  const whole = (primary: TestCluster): Promise<void> => sites.whole(primary);
  const underWriter = (event: () => Promise<void>): Promise<void> => sites.underWriter(event);

  test('one member of the second site follows the first site, and the others follow that member', async () => {
    await whole(a);
    expect(await b.group()).toMatchObject({ primary: null, state: 'healthy' });
    expect(await b.member('n1')).toMatchObject({
      role: 'replica',
      upstream: 'a/n1',
      state: 'streaming',
    });
    expect(await b.member('n2')).toMatchObject({ upstream: 'n1', state: 'streaming' });
    expect(
      await askMember(
        a,
        "select string_agg(application_name, ' ' order by application_name) from pg_stat_replication",
      ),
    ).toBe('n2@1 n3@1 site:b');
    expect(await siteOf(a)).toMatchObject({
      role: 'primary',
      epoch: 1,
      peer: { cluster: 'b', role: 'standby', answers: true },
    });
    expect(await siteOf(b)).toMatchObject({
      role: 'standby',
      epoch: 1,
      peer: { cluster: 'a', role: 'primary', writable: true },
    });
    const { stdout } = await b.cli('status');
    expect(stdout).toMatch(
      /Site: standby, epoch 1; the other one is a, primary site, which answers/,
    );
    expect(stdout).not.toContain('not yet');
    expect((await b.group()).members.map(({ voter }) => voter)).toEqual([false, false]);
    expect((await b.group()).engine).toMatch(/^PostgreSQL 18/);
    const again = await b.cli('up');
    expect(again).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('It is the standby site of a and serves reads'),
    });
    expect(again.stdout).not.toMatch(/target_session_attrs=read-write|switchover --to/);
    expect(await b.cli('switchover')).toMatchObject({ code: 3 });
    expect(await b.cli('site', 'promote', '--force')).toMatchObject({ code: 3 });
  });

  test('the second site follows a failover of the first', async () => {
    await underWriter(async () => void (await a.kill('n1')));
    await whole(a);
    expect((await b.member('n1')).upstream).toBe(`a/${(await a.group()).primary}`);
  });

  test('the member that follows the first site recovers from a crash', async () => {
    await b.kill('n1');
    await whole(a);
    expect((await b.group()).term).toBe(1);
  });

  test('the members of the second site are reinitialized, also the one that leads', async () => {
    for (const member of ['n2', 'n1'])
      await expectNewCopy(await b.uri('--member', member), async () => {
        await b.must('reinit', member);
        await whole(a);
      });
  });

  test('a switchover to the second site and back, under load', async () => {
    await underWriter(async () => void (await b.must('site', 'switchover')));
    expect(await siteOf(b)).toMatchObject({ role: 'primary', epoch: 2 });
    await whole(b);
    expect(await a.group()).toMatchObject({ primary: null });
    await underWriter(async () => void (await b.must('site', 'switchover', '--to', 'a')));
    expect(await siteOf(a)).toMatchObject({ role: 'primary', epoch: 3 });
    await whole(a);
  });

  test('the first site is lost, the second takes over, and the first returns as its standby site', async () => {
    const lost = (await Promise.all(['h1', 'h2', 'h3'].map((host) => processesOf(a, host)))).flat();
    const before = await countOf(a, 'n1');
    const { epoch } = await siteOf(a);
    signal(lost, 'SIGKILL');
    const refused = await b.cli('site', 'promote');
    expect(refused).toMatchObject({ code: 3 });
    expect(refused.stderr).toMatch(/site promote --force/);
    const { points } = await b.must<{
      points: Record<string, { lsn: string; timeline: number; time: string | null }>;
    }>('site', 'promote', '--force');
    expect(points['main']).toMatchObject({ lsn: expect.stringMatching(/^[0-9A-F]+\/[0-9A-F]+$/) });
    expect(await countOf(b, 'n1')).toBe(before);
    await askMember(b, 'insert into t select generate_series(1, 100)');
    await a.must('up');
    await whole(b);
    expect(await siteOf(a)).toMatchObject({ role: 'standby', epoch: epoch + 1 });
    await underWriter(async () => void (await a.must('site', 'switchover')));
    await whole(a);
    expect(await siteOf(a)).toMatchObject({ role: 'primary', epoch: epoch + 2 });
  });

  test('commits that the second site never got are kept, also by the logger', async () => {
    const rows = await countOf(a, 'n1');
    const sender = "select pid from pg_stat_replication where application_name like 'site%'";
    signal([Number(await askMember(a, sender))], 'SIGSTOP');
    await askMember(a, 'insert into t values (0)');
    const lost = await Promise.all(['h1', 'h2', 'h3'].map((host) => processesOf(a, host)));
    await expect
      .poll(() =>
        askMember(
          a,
          'select count(*) from pg_stat_replication where flush_lsn = pg_current_wal_lsn()',
        ),
      )
      .toBe('2');
    signal(lost.flat(), 'SIGKILL');
    await b.must('site', 'promote', '--force');
    expect(await countOf(b, 'n1')).toBe(rows);
    await a.cli('up');
    for (const member of ['n1', 'n2', 'n3']) {
      const folder = async () => {
        const { problems } = await a.member(member);
        const hint = problems.find(({ code }) => code === 'wal-lost')?.hint ?? '';
        return /former data are in (\S+) on/.exec(hint)?.[1];
      };
      await expect.poll(folder).toBeDefined();
      await rm((await folder())!, { recursive: true });
    }
    await whole(b);
    await a.must('site', 'switchover');
    await whole(a);
  });

  test('after a detach, both sites continue independently', async () => {
    expect(await b.cli('site', 'detach')).toMatchObject({ code: 3 });
    await b.must('site', 'detach', '--yes');
    await b.waitHealthy();
    await askMember(b, 'insert into t values (0)');
    await askMember(a, 'insert into t values (0)');
    expect((await a.call('GET /v1/status', {})).site).toBeUndefined();
    await expect
      .poll(
        () =>
          askMember(
            a,
            "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots",
          ),
        WAIT,
      )
      .not.toMatch(/site/);
  });
});
