/** Backups that nobody has scheduled, and the health of a group that lacks one. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { isRoot } from '../src/system/paths/trust.ts';
import { smallDisk } from '../src/system/testing/fixtures.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { mustRun } from './support/program.ts';
import { kinds, listed, until } from './support/schedules.ts';

async function open(): Promise<TestCluster> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  return cluster;
}

const manifestOf = ({ firstPort }: TestCluster, groups: string): string => `cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
${groups}
`;

test.skipIf(!isRoot())(
  `the default schedule begins by itself once there is room${isRoot() ? '' : ' (needs root)'}`,
  async () => {
    const disk = smallDisk(64);
    const cluster = await open();
    const up = (more: string): Promise<unknown> =>
      cluster.up(
        manifestOf(
          cluster,
          `  main:
    storage: local
    backup: { to: ${join(disk, 'backups')}, compression: zstd, ${more} }
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }`,
        ),
      );
    await up('full: never');
    expect(await cluster.group()).toMatchObject({
      state: 'degraded',
      reason: expect.stringContaining('run `pgorbit backup`'),
      backups: { last: null, next: null },
    });
    await askMember(
      cluster,
      "create table t as select repeat('x', 1000) from generate_series(1, 50000)",
    );

    await up('rate: 4MB');
    const refused = await until(cluster, ({ errors }) => errors.length > 0);
    expect(refused).toMatchObject({
      state: 'degraded',
      reason: expect.stringMatching(/does not fit.*`keep`/),
    });
    expect(readdirSync(disk, { recursive: true }).join()).not.toContain('-full');

    await mustRun('mount', ['-o', 'remount,size=256m', disk]);
    await until(cluster, ({ running }) => running?.progress.includes('%') === true);
    // A backup by hand waits for the scheduled one.
    await cluster.must('backup');
    expect(await listed(cluster)).toMatchObject([{ kind: 'full' }, { kind: 'full' }]);
    const { backups } = await until(cluster, (_, { state }) => state === 'healthy');
    expect(backups.next).toEqual({ kind: 'full', at: expect.stringContaining('T02:30') });
  },
);

test('`up` does not wait for the first backup, but the removal of a datanode does', async () => {
  const cluster = await open();
  const port = (n: number): number => cluster.firstPort + 20 + n;
  await cluster.up(
    manifestOf(
      cluster,
      `  gtm:
    storage: local
    backup: { to: ${join(cluster.folder, 'backups')}, rate: 512kB }
    sharding: { datanodes: [dn1, dn2], coordinators: { co1: { host: h1, port: ${port(3)} } } }
    members: { g1: { role: primary, port: ${port(0)} } }
  dn1: { storage: local, members: { a1: { role: primary, port: ${port(1)} } } }
  dn2: { storage: local, members: { b1: { role: primary, port: ${port(2)} } } }`,
    ),
  );
  expect(await until(cluster, ({ running }) => running !== null)).toMatchObject({
    name: 'gtm',
    state: 'healthy',
    backups: { last: null, firstAttempt: true },
  });
  await cluster.must('remove', 'dn2', '--yes');
  const events = await kinds(cluster);
  expect(events).toContain('backup-done');
  expect(events).not.toContain('backup-failed');
  await until(cluster, (_, { state, restorable }) => state === 'healthy' && restorable === true);
});
