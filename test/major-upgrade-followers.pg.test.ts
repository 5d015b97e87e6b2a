/** How replicas, loggers and standbys get to the new system in a major upgrade. */
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { askMember } from './support/ask.ts';
import { UPGRADE } from './support/major-upgrade.ts';
import {
  expectWhole,
  LONG,
  membersWith,
  open,
  quorum,
  sampleAt,
  standby,
} from './support/upgraded-followers.ts';

const suite = needingBuilds('the other members in a major upgrade', 15, 18);

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  test('reuse their files, also after an absence, and follow a rollback', LONG, async () => {
    const cluster = await open(
      (one) =>
        quorum(one).replace(
          'hosts: {',
          `hosts: { far: { address: 127.0.0.1, port: ${one.firstPort + 3} },`,
        ) +
        standby(one, 1, `host: h3, source: logger, path: ${join(one.volume, 's1')}`) +
        standby(one, 2, 'host: far, source: replica') +
        standby(one, 3, 'host: h2'),
    );
    const dump = await sampleAt(await cluster.uri());
    await expectWhole(cluster, 15, dump);
    const upgrading = cluster.start(UPGRADE);
    onTestFinished(() => void upgrading.stop());
    // If the command has ended too early, the failure shows its output.
    const step = () =>
      Promise.race([upgrading.ended, cluster.group().then(({ restore }) => restore?.step)]);
    // s3 misses the end of the old WAL. The server of s2 replays it, but outlives its agent.
    await expect.poll(step, { timeout: 200_000 }).toBe('prepare');
    await askMember(cluster, 'select pg_wal_replay_pause()', 's3');
    await expect.poll(step, { timeout: 200_000 }).toBe('stop');
    await cluster.killAgent('far');
    const version = () => askMember(cluster, 'show server_version', 'n2');
    await expect.poll(version, { timeout: 200_000 }).toMatch(/^18\./);
    await askMember(cluster, 'create table later as select generate_series(1, 1000)');
    await cluster.must('agent', '--background', '--host', 'far');
    await upgrading.ended;
    await expectWhole(cluster, 18, dump);
    expect(await membersWith(cluster, 'files-reused')).toEqual(['n2', 's1', 's2']);
    expect(await membersWith(cluster, 'reuse-impossible')).toEqual(['s3']);
    expect(await membersWith(cluster, 'upgrade-unreplicated')).toEqual([]);
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(cluster, 15, dump);
  });
});
