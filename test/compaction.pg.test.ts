/** Gets the space of overwritten extents back on btrfs, by the command and before automatic reclones. */
import { afterAll, describe, expect, test } from 'vitest';
import type { VolumeStatus } from '../src/model/api.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { mustRun } from './support/program.ts';
import { makeTestVolume, type TestVolume, whyNoImages } from './support/volume.ts';

const MB = 1024 ** 2;
const whyNot = await whyNoImages();

describe.skipIf(whyNot !== null)(
  `a table of which half was overwritten${whyNot === null ? '' : ` (skipped: ${whyNot})`}`,
  () => {
    let volume: TestVolume;
    let cluster: TestCluster;
    afterAll(async () => {
      await cluster.destroy();
      await volume.destroy();
    });
    const up = (compact: boolean) =>
      cluster.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
volumes: { main: { path: ${volume.path}, compact: ${compact} } }
groups:
  main:
    volume: main
    wal: ${cluster.folder}/wal
    reclone_above: ${compact ? '25%' : 0}
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
      n2: { role: replica, port: ${cluster.firstPort + 21} }
`);
    const measure = async () => {
      await mustRun('btrfs', ['filesystem', 'sync', volume.path]);
      return (await cluster.must<{ volumes: VolumeStatus[] }>('volume', 'du')).volumes[0]!;
    };
    const compact = () => cluster.must<{ compacted: number }>('volume', 'reclaim', '--compact');
    const overwrite = async () => {
      await askMember(cluster, 'update t set n = n + 1 where id % 32 < 16');
      for (const name of ['n1', 'n2']) await askMember(cluster, 'checkpoint', name);
    };

    test('is named as waste, but is not rewritten while a branch holds it, or a replica is stopped', async () => {
      volume = await makeTestVolume({ fs: 'btrfs', size: 4096 * MB });
      cluster = await TestCluster.open({ volumes: [volume.path] });
      await up(false);
      // Each row has a page to itself. Autovacuum could overwrite the other half, too.
      await askMember(
        cluster,
        "create table t with (fillfactor = 10, autovacuum_enabled = false) as select id, 0 n, repeat('x', 500) from generate_series(1, 90000) id",
      );
      await askMember(cluster, 'vacuum freeze t');
      await askMember(cluster, 'checkpoint');
      // Otherwise the sizes of the extents, and so the waste, depend on when the pages were flushed.
      const file = await askMember(
        cluster,
        "select current_setting('data_directory') || '/' || pg_relation_filepath('t')",
      );
      await mustRun('btrfs', ['filesystem', 'defragment', '-f', '-t', '32M', file!]);
      await measure();
      await overwrite();
      await cluster.must('volume', 'reclaim', '--reclone');
      await expect.poll(async () => (await measure()).waste).toBeGreaterThan(300 * MB);
      expect((await cluster.cli('status')).stdout).toContain('reclaim --compact');
      await cluster.must('branch', 'create', 'side');
      expect(await compact()).toMatchObject({ compacted: 0 });
      expect((await cluster.cli('volume', 'reclaim', '--compact')).stdout).toContain(
        'What a branch',
      );
      await cluster.must('branch', 'rm', 'side');
      await cluster.must('stop', 'n2');
      await expect(compact()).rejects.toThrow("n2 can't be recloned");
      await cluster.must('start', 'n2');
    });

    test('takes little more than one copy after `reclaim --compact`', async () => {
      expect((await compact()).compacted).toBeGreaterThan(600 * MB);
      await expect.poll(async () => (await measure()).copies).toBeLessThan(1.2);
      for (const name of ['n1', 'n2'])
        expect(await askMember(cluster, 'select sum(n) from t', name)).toBe('45007');
    });

    test('gets one part rewritten before an automatic reclone', async () => {
      const before = (await cluster.events()).length;
      await overwrite();
      await up(true);
      const kinds = async () =>
        (await cluster.events())
          .slice(before)
          .map(({ kind }) => kind)
          .filter((kind) => /^(compacted|reclone)$/.test(kind));
      await expect
        .poll(kinds, { timeout: 300_000, interval: 2_000 })
        .toEqual(['compacted', 'reclone']);
    });
  },
);
