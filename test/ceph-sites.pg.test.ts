/** Two sites, each on a Ceph of its own, change roles and lose machines. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { whyNoCeph } from './ceph/ceph.ts';
import { askMember } from './support/ask.ts';
import { blocklistOf, cephManifest, clientOf, snapshotsOf, startCeph } from './support/ceph.ts';
import type { TestCluster } from './support/cluster.ts';
import { signal } from './support/host.ts';
import { loseAll } from './support/lose-all.ts';
import { siteOf, Sites } from './support/sites.ts';

const WAIT = { timeout: 120_000, interval: 200 };
const whyNot = await whyNoCeph();

describe.skipIf(whyNot !== null)(
  `two sites on two Cephs${whyNot === null ? '' : ` (skipped: ${whyNot})`}`,
  { timeout: 400_000 },
  () => {
    const cephs: Awaited<ReturnType<typeof startCeph>>[] = [];
    let sites: Sites;
    let a: TestCluster;
    let b: TestCluster;
    const leaderOf = async (site: TestCluster) =>
      (await site.group()).members.find(({ upstream }) => upstream?.includes('/'))?.name;

    beforeAll(async () => {
      cephs.push(await startCeph(), await startCeph());
      await Sites.create(
        {
          a: (cluster) => cephManifest(cluster, cephs[0]!, { name: 'a', replicas: 1 }),
          b: (cluster) => `standby_of: a\n${cephManifest(cluster, cephs[1]!, { name: 'b' })}`,
        },
        (made) => {
          sites = made;
          ({ a, b } = made);
        },
      );
    }, 400_000);
    afterAll(async () => {
      await sites?.destroy();
      for (const ceph of cephs) await ceph.end();
    });

    test("the second site's replicas share a snapshot of its own image", async () => {
      await sites.whole(a);
      expect(await cephs[1]!.admin('rbd', 'ls', 'databases')).toBe('b.main\n');
      expect(await snapshotsOf(cephs[1]!, 'b')).toHaveLength(1);
      expect((await b.group()).members.map(({ upstream }) => upstream)).toEqual([
        'a/n1',
        'n1',
        'n1',
      ]);
    });

    test('a replica fences the lost leader, and continues with its image', async () => {
      const { address } = await clientOf(b, 'n1');
      await b.killWithAgent('n1');
      await askMember(a, 'insert into t select generate_series(1, 100000)');
      await expect.poll(() => leaderOf(b), WAIT).toMatch(/^n[23]$/);
      await expect.poll(() => blocklistOf(cephs[1]!), WAIT).toMatchObject({ [address]: 10 });
      await b.must('up');
      await sites.whole(a);
      expect((await b.story()).match(/base backup/g)).toHaveLength(1);
    });

    test('a standby of the second site rehearses its promotion', async () => {
      await b.must('add', 'standby', '--name', 's1');
      await b.must('drill', 's1', '-c', 'select count(*) > 0 from t');
      await b.must('remove', 's1', '--yes');
    });

    test('`reinit` gives the leader a new copy, and the image keeps no old one', async () => {
      const leader = (await leaderOf(b))!;
      await b.must('reinit', leader);
      await sites.whole(a);
      const top = join((await clientOf(b, leader)).folder, 'mount');
      await expect.poll(() => readdir(top), WAIT).toEqual(['counter', 'member']);
    });

    test('it takes over under a writer, fails over, and hands back', async () => {
      await sites.underWriter(async () => void (await a.must('site', 'switchover')));
      await sites.whole(b);
      const { primary } = await b.group();
      await sites.underWriter(async () => void (await b.kill(primary!)));
      await sites.whole(b);
      await sites.underWriter(async () => void (await a.must('site', 'switchover')));
      await sites.whole(a);
    });

    test('it replaces the lost first site, which rejoins, and keeps what only it has', async () => {
      await b.must('down');
      await askMember(a, 'create table only_in_a ()');
      await loseAll(a);
      const promote = async () => (await b.cli('site', 'promote', '--force')).code;
      // Each `up` waits for a health that the site can't have yet.
      const starting = b.start(['up']);
      await expect.poll(promote, WAIT).toBe(0);
      await starting.stop('SIGINT');
      await askMember(b, 'insert into t select generate_series(1, 100)');
      const returning = a.start(['up']);
      await expect.poll(() => a.story(), WAIT).toMatch(/they are kept in \S+member.aside-kept-1/);
      await returning.stop('SIGINT');
      expect((await siteOf(a)).role).toBe('standby');
      for (const member of ['n1', 'n2'])
        await expect
          .poll(
            () => askMember(a, "select to_regclass('only_in_a') is null", member).catch(String),
            WAIT,
          )
          .toBe('true');
      const { folder } = await clientOf(a, (await leaderOf(a))!);
      await rm(join(folder, 'mount', 'member.aside-kept-1'), { recursive: true });
      await sites.whole(b);
      expect(await a.story()).not.toContain('has discarded');
      await sites.underWriter(async () => void (await b.must('site', 'switchover')));
      await sites.whole(a);
    });

    test('it can be promoted although the first site was lost during a new copy', async () => {
      const leader = (await leaderOf(b))!;
      const top = join((await clientOf(b, leader)).folder, 'mount');
      // A base backup begins with a checkpoint.
      const checkpointer = Number(
        await askMember(a, "select pid from pg_stat_activity where backend_type = 'checkpointer'"),
      );
      const rows = await askMember(a, 'select count(*) from t');
      signal([checkpointer], 'SIGSTOP');
      const copying = b.start(['reinit', leader]);
      await expect.poll(async () => (await readdir(top)).join(), WAIT).toContain('member.aside-');
      await loseAll(a);
      signal([checkpointer], 'SIGKILL');
      await expect.poll(async () => (await b.cli('site', 'promote', '--force')).code, WAIT).toBe(0);
      expect(await copying.stop('SIGINT')).not.toMatchObject({ code: 0 });
      expect(await askMember(b, 'select count(*) from t')).toBe(rows);
      await a.must('up');
      await sites.whole(b);
      await b.must('site', 'switchover');
      await sites.whole(a);
    });

    test('a site has the same role after `down` and `up`, and can be detached', async () => {
      await b.must('down');
      await b.must('up');
      await sites.whole(a);
      await b.must('site', 'detach', '--yes');
      await askMember(b, 'create table only_in_b ()');
      await b.waitHealthy();
    });
  },
);
