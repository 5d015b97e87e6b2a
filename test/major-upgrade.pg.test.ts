/** `pgorbit upgrade --major` and its rollback in a quorum group. */
import { existsSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import type { TestCluster } from './support/cluster.ts';
import { NEW_BIN, UPGRADE } from './support/major-upgrade.ts';
import { quorumManifest } from './support/manifest.ts';
import {
  ask,
  expectRefusal,
  expectWhole,
  fill,
  manifestFile,
  openCluster,
  settings,
  upgradeUnderWrites,
} from './support/sample-cluster.ts';

let cluster: TestCluster;

const quorum = needingBuilds('a quorum group with a router', 15, 18);

describe.skipIf(quorum.skip)(`${quorum.name}`, () => {
  beforeAll(async () => {
    cluster = await openCluster();
    const { firstPort } = cluster;
    await fill(quorumManifest({ version: 15, firstPort, settings }));
  });
  afterAll(() => cluster?.destroy());

  test('starts the old primary again if pg_upgrade fails in the pause', async () => {
    // pg_upgrade's check does not notice that a view uses a column that the new version lacks, and
    // the schema of a database that uses pgorbit's views is not tried beforehand.
    await ask(
      'create view public.gone as select buffers_backend from pg_stat_bgwriter, pgorbit.members',
    );
    await expectRefusal([...UPGRADE, '--rehearse'], 'buffers_backend');
    const { code, stderr } = await cluster.cli(...UPGRADE);
    expect([code, stderr]).toEqual([
      expect.any(Number),
      expect.stringContaining('nothing was upgraded'),
    ]);
    await expectWhole(15);
    await ask('drop view public.gone');
  });

  test('is rolled back without a question if nothing was written', async () => {
    await cluster.must(...UPGRADE);
    await expectWhole(18);
    await cluster.must('upgrade', '--rollback');
    await expectWhole(15);
    expect(readFileSync(manifestFile(), 'utf8')).toContain('version: 15 }');
    expect(await cluster.must('upgrade', '--rollback')).toMatchObject({ groups: [] });
  });

  test('is upgraded under writes, and its manifest too', async () => {
    await upgradeUnderWrites();
    await expectWhole(18);
    expect(await ask('show synchronous_standby_names')).toMatch(/^ANY 1 /);
    expect(readFileSync(manifestFile(), 'utf8')).toContain(`version: 18, bin: ${NEW_BIN} }`);
  });

  test('refuses to roll the later writes back', async () => {
    const { code, stderr } = await cluster.cli('upgrade', '--rollback');
    expect([code, stderr]).toEqual([3, expect.stringContaining('--accept-loss')]);
    expect((await cluster.group()).major).toBe(18);
  });

  test('has nothing to do the second time, and fails over on the new version', async () => {
    expect(await cluster.must(...UPGRADE)).toMatchObject({ groups: [] });
    expect(await cluster.must('up', manifestFile())).toMatchObject({ changes: [] });
    const { name } = await cluster.primary();
    await cluster.kill(name);
    await cluster.waitHealthy();
    expect((await cluster.primary()).name).not.toBe(name);
    // A failover empties unlogged tables.
    await ask('insert into shop.cache select generate_series(1, 500)');
    await expectWhole(18);
  });

  test('is rolled back after that failover, and discards the kept data', async () => {
    await ask('create table later ()');
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(15);
    expect(await ask("select to_regclass('later')")).toBeNull();
    const paths = (await cluster.group()).members.flatMap(({ keptData = [] }) =>
      keptData.map(({ path }) => path!),
    );
    expect(paths.filter(existsSync).length).toBeGreaterThan(1);
    await cluster.must('upgrade', '--discard', '--yes');
    expect(paths.filter(existsSync)).toEqual([]);
  });
});
