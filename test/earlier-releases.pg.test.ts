/** Clusters and backups of earlier releases, which this release takes over while clients write. */
import { spawn } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { RELEASE } from '../src/contract/release.ts';
import type { Unit } from '../src/control/machine/service.ts';
import { childrenOf, commandOf, parentOf } from '../src/system/proc.ts';
import { EVERYTHING, longTest, ONLY_WITH_ALL } from '../src/system/testing/long-tests.ts';
import { BIN, ROOT } from './support/built.ts';
import type { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { runEveryCommand } from './support/every-command.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { quorumManifest, shardedManifest, sharedManifest } from './support/manifest.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';
import { EMBEDDED_18 as version } from './support/scenes.ts';
import { audit, BANK, runAt } from './support/transfers.ts';
import { agentOn, createVisits, machineWith, undisturbed, visitsAt } from './support/upgrading.ts';
import { Writer } from './support/writer.ts';

const RELEASES = [
  { commit: 'e0737a87', isLatest: true, hasRouter: true },
  { commit: '546ee18', isLatest: false, hasRouter: false },
];

const releasesOf = async (cluster: TestCluster) =>
  (await cluster.status()).agents.map(({ release }) => release);

const replace = (cluster: TestCluster, host: string) =>
  cluster.must('agent', '--background', '--host', host);

/** Restores the oldest backup as another cluster, and returns the URI of that one. */
async function restore(cluster: TestCluster, ...options: string[]): Promise<string> {
  await cluster.must('restore', '--as', 'restored', ...options);
  return cluster.uri('--cluster', 'restored');
}

/** Runs the agent's unit as systemd does, until the test ends. Returns the parent of the agent. */
async function runUnit(machine: TestCluster): Promise<number> {
  const { units } = await machine.must<{ units: Unit[] }>('agent', 'install-service', '--print');
  const command = /^ExecStart=(.*)$/m.exec(units[0]!.text)![1];
  const log = /^StandardOutput=append:(.*)$/m.exec(units[0]!.text)![1];
  const loop = `while :; do ${command} >>${log} 2>&1; sleep 1; done`;
  const manager = spawn('sh', ['-c', loop], { stdio: 'ignore' });
  onTestFinished(() => void manager.kill('SIGKILL'));
  return manager.pid!;
}

for (const { commit, isLatest, hasRouter } of RELEASES) {
  const skipped = isLatest || EVERYTHING ? missingRelease(commit) : ONLY_WITH_ALL;
  const note = skipped === null ? '' : ` (${skipped})`;

  describe.skipIf(skipped !== null)(
    `the upgrade from ${commit}${note}`,
    { timeout: 600_000 },
    () => {
      let old: string;
      beforeAll(async () => {
        old = await buildRelease(commit);
      }, 600_000);

      async function quorumGroup(): Promise<{ cluster: TestCluster; repository: string }> {
        const cluster = await machineWith(old);
        const { firstPort: port, folder } = cluster;
        const repository = join(folder, 'backups');
        const router = `\n    router: { rw: ${port + 35}, ro: ${port + 36}, split: ${port + 37} }`;
        const archive = `{ to: ${repository} }${hasRouter ? router : ''}`;
        await cluster.up(quorumManifest({ version, firstPort: port, archive }));
        await createVisits(await cluster.uri('--member', 'n1'));
        return { cluster, repository };
      }

      test('a quorum group keeps running, and its backup restores with all WAL', async () => {
        const { cluster, repository } = await quorumGroup();
        const uris = [await cluster.uri('--member', 'n1'), await cluster.uri()];
        await cluster.must('backup');
        await install(cluster, ROOT);
        expect((await cluster.cli('up', '--dry-run')).stderr).toContain('h3 would be replaced');
        expect(await releasesOf(cluster)).toEqual(['0.1.0', '0.1.0', '0.1.0']);
        await undisturbed(cluster, uris, async () => {
          const { code, stdout, stderr } = await cluster.cli('up');
          expect({ code, said: stdout + stderr }).toEqual({
            code: 0,
            said: expect.not.stringMatching(/warning|undefined/i),
          });
        });
        expect(await releasesOf(cluster)).toEqual([RELEASE, RELEASE, RELEASE]);
        const { archive, routers } = await cluster.group();
        const workers = routers.flatMap(({ pid }) => childrenOf(pid!));
        for (const pid of [(await cluster.member('n3')).pid!, archive!.pid!, ...workers])
          await expect
            .poll(() => commandOf(pid).join(' ') || 'ended')
            .toMatch(new RegExp(`/programs/${RELEASE}-|^ended$`));

        const visits = await visitsAt(uris[0]!);
        await cluster.must('down');
        const restored = await restore(cluster, '--from', repository, '--to', 'latest');
        expect(await visitsAt(restored)).toEqual(visits);
      });

      longTest(
        'with mixed agents, a failover works, and every command works or refuses',
        async () => {
          const { cluster } = await quorumGroup();
          const members = await Promise.all(
            ['n1', 'n2'].map((name) => cluster.uri('--member', name)),
          );
          await install(cluster, ROOT);
          await undisturbed(cluster, [members[0]!], () => replace(cluster, 'h2'));
          const writer = await Writer.start({
            targets: () => members.flatMap(targetsOf),
            pauseMs: 20,
          });
          try {
            await writer.acknowledgedAfter(0, 60_000);
            await cluster.kill('n1');
            await writer.acknowledgedAfter(performance.now(), 60_000);
            expect((await cluster.waitHealthy()).groups[0]!.primary).toBe('n2');
          } finally {
            await writer.stop();
          }
          expect((await writer.verify()).missing).toEqual([]);

          await runEveryCommand(cluster);
          expect(await releasesOf(cluster)).toEqual(['0.1.0', RELEASE, '0.1.0']);
          await cluster.must('sql', '-c', 'insert into visits values (1)');
          await cluster.must('destroy', '--yes');
          expect(describeLeftovers(await cluster.leftovers())).toBe('');
        },
      );

      longTest(
        'an interrupted upgrade on shared storage continues, and can be taken back',
        async () => {
          const cluster = await machineWith(old);
          const { firstPort, volume, folder } = cluster;
          await cluster.up(sharedManifest({ version, firstPort, volume, replicas: 1 }));
          const uri = await cluster.uri('--member', 'n1');
          await createVisits(uri);
          await runAt(uri, 'insert into visits values (1)');
          await cluster.must('backup', '--to', join(folder, 'backups'));
          await install(cluster, ROOT);
          await undisturbed(cluster, [uri], async () => {
            const first = cluster.start(['up']);
            await expect.poll(async () => (await agentOn(cluster, 'h1'))?.release).toBe(RELEASE);
            await first.stop('SIGKILL');
            await cluster.must('up');
          });
          expect(await releasesOf(cluster)).toEqual([RELEASE, RELEASE]);

          const visits = await visitsAt(uri);
          // The last round upgrades a stopped cluster.
          for (const release of isLatest ? [old, ROOT] : [ROOT]) {
            await cluster.must('down');
            await install(cluster, release);
            await cluster.must('up');
            expect(await visitsAt(uri)).toEqual(visits);
          }
          await cluster.must('down');
          expect(await visitsAt(await restore(cluster, '--from', join(folder, 'backups')))).toEqual(
            [1],
          );
        },
      );

      longTest(
        'a machine that has joined upgrades its agent, which stays in its unit',
        async () => {
          const [here, there] = [await machineWith(old), await machineWith(old)];
          const { firstPort } = here;
          await here.up(`cluster: test
engine: { kind: postgres, version: ${version} }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    members: { n1: { host: h1, role: primary, port: ${firstPort + 20} } }
`);
          const uri = await here.uri();
          await createVisits(uri);
          const host = ['host', 'add', 'h2', '127.0.0.2', '--port', String(firstPort + 1)];
          await there.must('agent', '--join', (await here.must<{ token: string }>(...host)).token);
          const unit = await runUnit(there);
          await expect
            .poll(async () => (await here.status()).agents.filter(({ voter }) => voter))
            .toHaveLength(2);
          await expect.poll(async () => parentOf((await agentOn(there, 'h2'))!.pid)).toBe(unit);
          await here.must('up');

          there.bin = BIN;
          const elsewhere = await there.cli('up');
          expect(elsewhere.stderr).toContain('the systemd unit of h2 would start');
          expect(elsewhere.code).toBe(3);
          for (const machine of [here, there]) await install(machine, ROOT);
          await undisturbed(here, [uri], async () => {
            await here.must('up');
            expect(await there.must('up')).toMatchObject({
              agents: [{ cluster: 'test', host: 'h2' }],
            });
          });
          expect(await releasesOf(here)).toEqual([RELEASE, RELEASE]);
          expect(parentOf((await agentOn(there, 'h2'))!.pid)).toBe(unit);
          expect(await readdir(there.home)).not.toContain('demo');
        },
      );

      if (hasRouter)
        longTest(
          'a sharded cluster on two hosts keeps running, and its backup restores',
          async () => {
            const cluster = await machineWith(old);
            const repository = join(cluster.folder, 'backups');
            await cluster.up(shardedManifest({ version, firstPort: cluster.firstPort }));
            const uri = await cluster.uri();
            await runAt(uri, ...BANK);
            await createVisits(uri);
            await cluster.must('backup', '--to', repository);
            await install(cluster, ROOT);
            // A coordinator of this release can't pass its port on.
            const restart = /ECONNREFUSED|ECONNRESET|Connection terminated/;
            await undisturbed(cluster, [uri], () => cluster.must('up'), restart);
            expect(await releasesOf(cluster)).toEqual([RELEASE, RELEASE]);
            await cluster.must('down');
            await audit(await restore(cluster, '--from', repository), []);
          },
        );
    },
  );
}
