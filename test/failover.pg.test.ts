/** Whatever process dies, no acknowledged commit is lost, and the cluster recovers. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { identify, isAlive, sendSignal, withDescendants } from '../src/system/proc.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { signal } from './support/host.ts';
import { mustRun } from './support/program.ts';
import { SCENES, sceneManifest, whyNotHere, type Scene } from './support/scenes.ts';
import type { Target } from './support/connect.ts';
import { Writer } from './support/writer.ts';
import { EVERYTHING } from './support/versions.ts';

const WRITABLE_MS = 60_000;

/** Creates a cluster for the tests of a scene: a version of PostgreSQL and a kind of volume. */
function play(
  scene: Scene,
  failover: 'automatic' | 'manual',
  tests: (cluster: () => TestCluster, targets: () => Target[]) => void,
): () => Promise<void> {
  return async () => {
    let cluster: TestCluster;
    let targets: Target[] = [];
    beforeAll(async () => {
      cluster = await TestCluster.open();
      // Only the tests of automatic failover kill agents.
      const hosts = failover === 'automatic' ? 3 : 1;
      await cluster.up(sceneManifest(cluster, scene, { failover, hosts }));
      targets = await targetsIn(cluster);
    });
    afterAll(() => cluster?.destroy());
    tests(
      () => cluster,
      () => targets,
    );
  };
}

/**
 * Writes while `event` runs, and until writes are acknowledged after it (on a new connection if the
 * event closes the old ones). Then verifies that no acknowledged write is missing.
 */
async function underWriter(
  targets: () => Target[],
  event: () => Promise<void>,
  options: { cuts: boolean } = { cuts: true },
): Promise<void> {
  // Where no error is allowed, a slow commit must not become one.
  const writer = await Writer.start({
    targets,
    sessions: 2,
    ...(!options.cuts && { answerMs: WRITABLE_MS }),
  });
  try {
    await expect
      .poll(() => writer.acknowledgements.count, { timeout: WRITABLE_MS })
      .toBeGreaterThan(100);
    const before = performance.now();
    await event();
    if (options.cuts) await writer.acknowledgedAfter(before, WRITABLE_MS);
    else {
      const { count } = writer.acknowledgements;
      await expect
        .poll(() => writer.acknowledgements.count, { timeout: WRITABLE_MS })
        .toBeGreaterThan(count + 100);
      expect(writer.errors).toEqual([]);
    }
  } finally {
    await writer.stop();
  }
  expect(await writer.verify()).toMatchObject({ missing: [] });
}

async function killAndComeBack(
  cluster: TestCluster,
  targets: () => Target[],
  kill: (primary: string) => Promise<void>,
): Promise<string> {
  const before = await cluster.group();
  const old = before.primary ?? '';
  await underWriter(targets, () => kill(old));
  const status = await cluster.waitHealthy({ members: 3 });
  const group = status.groups[0];
  expect(group?.primary).not.toBe(old);
  expect(group?.term).toBeGreaterThan(before.term);
  expect(group?.members.find((one) => one.name === old)).toMatchObject({
    role: 'replica',
    state: 'streaming',
  });
  // Every member must have all rows, which shows that none has diverged.
  const count = await askMember(cluster, 'select count(*) from writer_log');
  for (const { name } of group?.members ?? []) {
    await expect
      .poll(() => askMember(cluster, 'select count(*) from writer_log', name).catch(String))
      .toBe(count);
  }
  return old;
}

for (const scene of EVERYTHING ? [SCENES.btrfs, SCENES.xfs] : [SCENES.btrfs]) {
  const reason = await whyNotHere(scene);
  describe.skipIf(reason !== null)(
    `${scene.what}${reason === null ? '' : ` (skipped: ${reason})`}`,
    play(scene, 'automatic', (cluster, targets) => {
      for (const round of EVERYTHING ? [1, 2] : [1]) {
        test(`kill -9 of the primary's postmaster under a writer, round ${round}`, async () => {
          await killAndComeBack(
            cluster(),
            targets,
            async (primary) => void (await cluster().kill(primary)),
          );
          expect((await cluster().events()).map((event) => event.kind)).toEqual(
            expect.arrayContaining(['primary-lost', 'promoted']),
          );
          const { live } = await cluster().call('GET /v1/live', {});
          const { term, primary } = await cluster().group();
          expect(live.changes['main']?.latest.at(-1)).toMatchObject({
            kind: 'failover',
            term,
            to: primary,
          });
        });
      }

      test('kill -9 of every process of the primary', async () => {
        await killAndComeBack(cluster(), targets, async (primary) => {
          const { pid } = await cluster().member(primary);
          const family = withDescendants([pid!]);
          expect(family.length).toBeGreaterThan(5);
          for (const one of family) sendSignal(one, 'SIGKILL');
        });
      });

      if (scene.driver === 'btrfs') {
        test('kill -9 of agents: PostgreSQL continues, `up` restarts them, and a failover works afterwards', async () => {
          const { home, name } = cluster();
          const pids = await cluster().pids();
          const { agents, groups } = await cluster().status();
          const leader = agents.find((agent) => agent.state === 'leader')?.host ?? '';
          const other = agents.find((agent) => agent.state === 'follower')?.host ?? '';
          await underWriter(
            targets,
            async () => {
              await cluster().killAgent(leader);
              await cluster().killAgent(other);
            },
            { cuts: false },
          );
          for (const pid of Object.values(pids)) expect(identify(pid)).not.toBeNull();
          const down = await cluster().cli('status');
          expect(down.code).toBe(0);
          expect(down.stdout).toMatch(/degraded|none leads/);
          expect(down.stdout).toContain('pgorbit up');
          const left = groups[0]!.members.find(({ host }) => host !== leader && host !== other)!;
          expect(await cluster().must('logs', left.name)).toMatchObject({
            member: left.name,
            text: expect.stringContaining('LOG:'),
          });
          await cluster().must('up');
          expect(await cluster().pids(), 'adopted, not restarted').toEqual(pids);
          for (const host of [leader, other])
            expect(
              await readFile(join(agentDir(home, name, host), 'agent.log'), 'utf8'),
            ).not.toContain('"level":"fatal"');
          await killAndComeBack(
            cluster(),
            targets,
            async (primary) => void (await cluster().kill(primary)),
          );
        });

        // Depending on which report comes first, there is a failover or the primary is restarted.
        // In both cases nothing may be lost.
        test('if the primary is killed while no agent runs, the group has exactly one primary after `up`', async () => {
          const before = await cluster().group();
          for (const host of ['h1', 'h2', 'h3']) await cluster().killAgent(host);
          const pid = before.members.find((one) => one.name === before.primary)!.pid!;
          await underWriter(targets, async () => {
            for (const one of withDescendants([pid])) sendSignal(one, 'SIGKILL');
            await cluster().must('up');
          });
          await cluster().waitHealthy({ members: 3 });
          expect(
            (await cluster().group()).members.filter((one) => one.role === 'primary'),
          ).toHaveLength(1);
        });

        test('a primary that somebody has shut down is restarted without a failover', async () => {
          const before = await cluster().group();
          const primary = await cluster().primary();
          const id = identify(primary.pid!);
          await underWriter(targets, async () => {
            // The signal that `pg_ctl stop -m fast` sends.
            sendSignal(primary.pid!, 'SIGINT');
            while (id !== null && isAlive(id)) await sleep(5);
          });
          await cluster().waitHealthy({ members: 3 });
          expect(await cluster().group()).toMatchObject({
            primary: before.primary,
            term: before.term,
          });
        });

        test('a primary that is stopped for less than stall_timeout remains the primary', async () => {
          const { primary, term } = await cluster().group();
          const pids = await cluster().pids();
          await underWriter(targets, async () => {
            const family = withDescendants([pids[primary!]!]);
            signal(family, 'SIGSTOP');
            await sleep(4000);
            signal(family, 'SIGCONT');
          });
          await cluster().waitHealthy({ members: 3 });
          expect(await cluster().group()).toMatchObject({ primary, term });
          expect(await cluster().pids()).toEqual(pids);
        });

        test('a primary that stays stopped is replaced, and never runs again', async () => {
          await killAndComeBack(cluster(), targets, async (primary) => {
            const pid = (await cluster().member(primary)).pid!;
            const family = withDescendants([pid]).flatMap((one) => identify(one) ?? []);
            signal(withDescendants([pid]), 'SIGSTOP');
            await expect
              .poll(async () => (await cluster().group()).primary ?? primary)
              .not.toBe(primary);
            expect(family.filter(isAlive)).toEqual([]);
          });
        });

        test('a replica that is killed recovers, and the primary continues', async () => {
          const before = await cluster().group();
          const replica = before.members.find((one) => one.name !== before.primary)?.name ?? '';
          await underWriter(targets, async () => void (await cluster().kill(replica)), {
            cuts: false,
          });
          await cluster().waitHealthy({ members: 3 });
          expect(await cluster().group()).toMatchObject({
            primary: before.primary,
            term: before.term,
          });
          expect((await cluster().pids())[before.primary ?? '']).toBe(
            before.members.find((one) => one.name === before.primary)?.pid,
          );
        });
      }
    }),
  );
}

const manual = await whyNotHere(SCENES.folder);
describe.skipIf(manual !== null)(
  `failover: manual, ${SCENES.folder.what}${manual === null ? '' : ` (skipped: ${manual})`}`,
  play(SCENES.folder, 'manual', (cluster, targets) => {
    test('a dead primary is restarted', async () => {
      const before = await cluster().group();
      await underWriter(targets, async () => void (await cluster().kill(before.primary ?? '')));
      await cluster().waitHealthy({ members: 3 });
      expect(await cluster().group()).toMatchObject({ primary: before.primary, term: before.term });
    });

    test('promote requires --force', async () => {
      const refused = await cluster().cli('promote', 'n2');
      expect(refused.code).toBe(3);
      expect(refused.stderr).toContain('switchover --to n2');
      expect(await cluster().group()).toMatchObject({ primary: 'n1', term: 1 });
    });

    test('promote --force replaces a primary that cannot start', async () => {
      const dataDir = join(cluster().volume, 'test', 'main', 'n1', 'data');
      const config = join(dataDir, 'postgresql.conf');
      await underWriter(targets, async () => {
        // This setting prevents the server from starting again.
        await mustRun('sh', ['-c', 'echo "no_such_setting_at_all = 1" >> "$0"', config]);
        await cluster().kill('n1');
        await expect
          .poll(async () => (await cluster().member('n1')).error?.message ?? '')
          .not.toBe('');
        await cluster().must('promote', 'n2', '--force');
      });
      const status = await cluster().waitHealthy({ members: 3 });
      expect(await readFile(config, 'utf8')).not.toContain('no_such_setting_at_all');
      expect(status.groups[0]).toMatchObject({ primary: 'n2', term: 2 });
      expect(status.groups[0]?.members.find((one) => one.name === 'n1')).toMatchObject({
        role: 'replica',
        state: 'streaming',
      });
    });
  }),
);
