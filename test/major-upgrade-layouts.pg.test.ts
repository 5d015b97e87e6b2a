/** `pgorbit upgrade --major` on a shared volume, and with two groups. */
import { readFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import type { TestCluster } from './support/cluster.ts';
import { UPGRADE } from './support/major-upgrade.ts';
import { sharedManifest } from './support/manifest.ts';
import {
  expectWhole,
  fill,
  manifestFile,
  openCluster,
  settings,
  upgradeUnderWrites,
} from './support/sample-cluster.ts';

let cluster: TestCluster;

const others = needingBuilds('other clusters', 15, 18);

describe.skipIf(others.skip)(`${others.name}`, () => {
  const open = async (): Promise<TestCluster> => {
    const opened = (cluster = await openCluster());
    onTestFinished(() => opened.destroy());
    return opened;
  };

  test('a shared volume', { timeout: 400_000 }, async () => {
    const { firstPort, volume } = await open();
    await fill(sharedManifest({ version: 15, firstPort, volume, size: '2GB', hosts: 1, settings }));
    await upgradeUnderWrites();
    await expectWhole(18);
    await cluster.must('add', 'replica');
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(15);
  });

  test('two groups, of which the second fails at first', { timeout: 400_000 }, async () => {
    const { firstPort } = await open();
    await cluster.up(`cluster: test
engine: { version: 15 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  a: { storage: local, members: { a1: { host: h1, role: primary, port: ${firstPort + 20} } } }
  b: { storage: local, members: { b1: { host: h1, role: primary, port: ${firstPort + 21} } } }
`);
    const majors = async () => (await cluster.waitHealthy()).groups.map(({ major }) => major);
    await cluster.must('sql', '--group', 'b', '-c', 'create extension adminpack');
    expect((await cluster.cli(...UPGRADE)).stderr).toContain('adminpack');
    expect(await majors()).toEqual([18, 15]);
    await cluster.must('down');
    await cluster.must('up');
    expect(await majors()).toEqual([18, 15]);
    await cluster.must('sql', '--group', 'b', '-c', 'drop extension adminpack');
    expect(await cluster.must(...UPGRADE)).toMatchObject({ groups: [{ group: 'b' }] });
    expect(await majors()).toEqual([18, 18]);
    expect(readFileSync(manifestFile(), 'utf8')).toContain('version: 18');
  });
});
