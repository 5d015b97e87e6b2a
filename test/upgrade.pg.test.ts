/** A running cluster moves to a later minor release of PostgreSQL. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { makeInstallation, type Installation } from './support/installation.ts';
import { quorumManifest } from './support/manifest.ts';
import { Writer } from './support/writer.ts';

let cluster: TestCluster;
let postgres: Installation;

beforeAll(async () => {
  cluster = await TestCluster.open();
  postgres = await makeInstallation(join(cluster.folder, 'postgres'), cluster.home);
  await cluster.up(
    quorumManifest({
      firstPort: cluster.firstPort,
      version: 18,
      bin: postgres.bin,
      settings: { shared_buffers: '32MB' },
    }),
  );
});
afterAll(() => cluster?.destroy());

const releases = async (): Promise<unknown[]> =>
  (await cluster.group()).members.map(({ release }) => release);

test('status and doctor say that a later minor release is installed, and a restarted agent keeps its servers', async () => {
  const { former, present } = postgres;
  const before = { runs: former, installed: former };
  expect(await releases()).toEqual([before, before, null]);
  expect(await cluster.must('upgrade')).toMatchObject({ members: [], releases: [former] });

  await postgres.update();
  const pids = await cluster.pids();
  const after = { runs: former, installed: present };
  await expect.poll(releases).toEqual([after, after, null]);
  const sentence = `n1, n2 run PostgreSQL ${former}, and ${present} is installed`;
  expect((await cluster.cli('status')).stdout).toContain(sentence);
  expect((await cluster.cli('doctor')).stdout).toContain(sentence);

  await cluster.killAgent('h2');
  await cluster.must('agent', '--background');
  await cluster.waitHealthy();
  expect(await releases()).toEqual([after, after, null]);
  expect(await cluster.pids()).toEqual(pids);
});

test('upgrade refuses another major version, and a release that is not installed', async () => {
  const major = await cluster.cli('upgrade', '19');
  expect(major).toMatchObject({ code: 3 });
  expect(major.stderr).toContain('another major version');
  const missing = await cluster.cli('upgrade', '18.99');
  expect(missing).toMatchObject({ code: 1 });
  expect(missing.stderr).toContain(`host h1 has ${postgres.present}`);
});

test('upgrade restarts the replica first, and clients notice only a switchover', async () => {
  const { former, present } = postgres;
  const targets = await targetsIn(cluster);
  const writer = await Writer.start({ targets: () => targets, pauseMs: 10 });
  try {
    await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(100);
    const before = performance.now();
    expect(await cluster.must('upgrade', present)).toMatchObject({
      members: [
        { member: 'n1', from: former, to: present },
        { member: 'n2', from: former, to: present },
      ],
      releases: [present],
    });
    await writer.acknowledgedAfter(before, 60_000);
  } finally {
    await writer.stop();
  }
  expect(await writer.verify()).toMatchObject({ missing: [] });
  expect(await cluster.group()).toMatchObject({ primary: 'n2', term: 2, state: 'healthy' });
  expect(await askMember(cluster, 'show server_version', 'n1')).toBe(present);
  const restarted = (await cluster.events()).filter(({ kind }) => kind === 'restart');
  expect(restarted.map(({ member }) => member)).toEqual(['n2']);
  expect((await cluster.cli('status')).stdout).not.toContain('is installed');
});
