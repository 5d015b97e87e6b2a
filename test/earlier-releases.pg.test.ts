/** Clusters and backups of earlier releases, which this release takes over while clients write. */
import { spawn } from 'node:child_process';
import { readdir, rename, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { RELEASE } from '../src/contract/release.ts';
import type { Unit } from '../src/control/machine/service.ts';
import { childrenOf, commandOf, parentOf } from '../src/system/proc.ts';
import { LONG_NOTE, longTest, WITH_LONG } from '../src/system/testing/long-tests.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { BIN, ROOT } from './support/built.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { runEveryCommand } from './support/every-command.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { quorumManifest, shardedManifest, sharedManifest } from './support/manifest.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';
import { EMBEDDED_18 as version } from './support/scenes.ts';
import { audit, BANK, runAt } from './support/transfers.ts';
import { agentOn, createVisits, machineWith, undisturbed, visitsAt } from './support/upgrading.ts';
import { Writer } from './support/writer.ts';

const RELEASES = [
  { commit: '3e194bf2', release: '0.6.0', hasRouter: true, canGoBack: true },
  { commit: '1d956de4', release: '0.5.0', hasRouter: true, canGoBack: true },
  { commit: 'b3f195a2', release: '0.4.0', hasRouter: true, canGoBack: true },
  { commit: '766d79d2', release: '0.3.0', hasRouter: true, canGoBack: true },
  { commit: '6e4bce50', release: '0.2.0', hasRouter: true, canGoBack: true },
  { commit: 'e0737a87', release: '0.1.0', hasRouter: true, canGoBack: true },
  { commit: '546ee18', release: '0.1.0', hasRouter: false, canGoBack: false },
];

/** Earlier releases can't compress with a Node that has a libzstd of its own. */
const SHARED_NODE = process.env['PGORBIT_SHARED_NODE'];
const noNetwork = await whyNoNetworkVolumes();

const releasesOf = async (cluster: TestCluster) =>
  (await cluster.status()).agents.map(({ release }) => release);

const replace = (cluster: TestCluster, host: string) =>
  cluster.must('agent', '--background', '--host', host);

/** Restores the oldest backup as another cluster, and returns the URI of that one. */
async function restore(cluster: TestCluster, ...options: string[]): Promise<string> {
  await cluster.must('restore', '--as', 'restored', ...options);
  return cluster.uri('--cluster', 'restored');
}

/** Makes a token and a browser's session. Returns a function that asks the console for their roles. */
async function logIn(cluster: TestCluster): Promise<() => Promise<unknown[]>> {
  const { token } = await cluster.must<{ token: string }>('console', 'token', 'script');
  const { url } = await cluster.must<{ url: string }>('console', '--no-open');
  const opened = await fetch(url, { redirect: 'manual' });
  const cookie = opened.headers.get('set-cookie')!.split(';')[0]!;
  const roleOf = (headers: Record<string, string>): Promise<unknown> =>
    fetch(new URL('/api/session', url), { headers })
      .then((answer) => answer.json() as Promise<{ role?: string }>)
      .then(({ role }) => role, String);
  return () => Promise.all([roleOf({ authorization: `Bearer ${token}` }), roleOf({ cookie })]);
}

/** Waits for a scheduled backup that is not `former`, and returns its label. */
async function nextBackup(cluster: TestCluster, former?: string): Promise<string> {
  const last = async () => (await cluster.group()).backups?.last?.label;
  await expect.poll(async () => (await last()) ?? former, { timeout: 180_000 }).not.toBe(former);
  return (await last())!;
}

/** Runs the agent's unit as systemd does, until the test ends. Returns the parent of the agent. */
async function runUnit(machine: TestCluster): Promise<number> {
  const { units } = await machine.must<{ units: Unit[] }>('agent', 'install-service', '--print');
  const line = /^ExecStart=(.*)$/m.exec(units[0]!.text)![1]!;
  // systemd's escapes become the shell's.
  const escaped = line.replaceAll('$$', '\\$').replaceAll('%%', '%');
  // The unit's Node is a link, so that a test can replace it.
  const node = join(machine.folder, 'node');
  await symlink(process.execPath, node);
  const command = escaped.replace(process.execPath, node);
  // From 0.4.0 on, the output goes to the journal.
  const log = /^StandardOutput=append:(.*)$/m.exec(units[0]!.text)?.[1] ?? '/dev/null';
  const loop = `while :; do ${command} >>${log} 2>&1; sleep 1; done`;
  const manager = spawn('sh', ['-c', loop], { stdio: 'ignore' });
  onTestFinished(() => void manager.kill('SIGKILL'));
  return manager.pid!;
}

for (const { commit, release, hasRouter, canGoBack } of RELEASES) {
  const isLatest = commit === RELEASES[0]!.commit;
  const skipped = missingRelease(commit);
  const note = skipped === null ? '' : ` (${skipped})`;

  describe.skipIf(skipped !== null || !(isLatest || WITH_LONG))(
    `the upgrade from ${commit}${note}${isLatest ? '' : LONG_NOTE}`,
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
        expect(await releasesOf(cluster)).toEqual([release, release, release]);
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

      if (release === '0.6.0')
        test('a group without `commit` gets quorum commit under a writer, and keeps it on the way back', async () => {
          const cluster = await machineWith(old);
          const manifest = quorumManifest({ version, firstPort: cluster.firstPort }).replace(
            '    commit: quorum\n',
            '',
          );
          await cluster.up(manifest);
          const uri = await cluster.uri('--member', 'n1');
          await createVisits(uri);
          const names = async () => (await runAt(uri, 'show synchronous_standby_names'))[0]![0];
          expect(await names()).toBe('');
          await install(cluster, ROOT);
          await undisturbed(cluster, [uri], async () => {
            await replace(cluster, 'h1');
            await replace(cluster, 'h2');
            expect(await names()).toBe('');
            await replace(cluster, 'h3');
            await expect.poll(names).toBe('ANY 1 ("n2@1", "n3@1")');
            await cluster.up(manifest);
          });
          await cluster.must('down');
          await install(cluster, old);
          await cluster.must('up');
          expect(await names()).toMatch(/^ANY 1 /);
        });

      if (release === '0.2.0')
        longTest(
          'a cluster named `builds` enforces its rules on request, and its branch gets an operator',
          async () => {
            const cluster = await machineWith(old);
            const manifest = `cluster: builds
engine: { version: ${version} }
hosts: { h1: 127.0.39.11, h2: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    router: { hosts: [h1] }
    pg_hba: [host all postgres all scram-sha-256, host all all all reject]
    members: { n1: { host: h1, role: primary } }
`;
            await cluster.up(manifest);
            const uri = await cluster.uri('--member', 'n1');
            await createVisits(uri);
            await runAt(uri, "create role app login password 'secret'");
            await cluster.must('branch', 'create', 'try');
            const asApp = uri.replace(/\/\/.*@/, '//app:secret@');
            // While it is connected, the agents do not enforce the rules by themselves.
            const direct = await connectTo(targetsOf(asApp)[0]!);
            const enforcing = join(cluster.folder, 'enforcing.yaml');
            await writeFile(enforcing, `enforce_pg_hba: true\n${manifest}`);

            await install(cluster, ROOT);
            await replace(cluster, 'h1');
            expect((await cluster.cli('up', enforcing, '--dry-run')).stderr).toContain(
              `h2 runs ${release}`,
            );
            expect((await cluster.cli('up')).stderr).toContain('`enforce_pg_hba: true`');
            expect((await cluster.cli('status')).stdout).toContain('`enforce_pg_hba: true`');
            await runAt(asApp, 'select');
            await cluster.must('up', enforcing);
            drop(direct);
            await expect(runAt(asApp, 'select')).rejects.toThrow('pg_hba.conf rejects');
            expect(await cluster.status()).not.toHaveProperty('unenforcedHba');

            const login = ['branch', 'uri', 'try', '--user', 'pgorbit_operator'];
            await runAt(
              (await cluster.must<{ uri: string }>(...login)).uri,
              'alter table visits add note text',
            );
          },
        );

      if (release !== '0.1.0')
        longTest(
          `scheduled and encrypted backups (${SHARED_NODE ? 'compressed' : 'compression needs PGORBIT_SHARED_NODE'}), a branch, logins and a ${noNetwork === null ? 'network volume' : `local volume (${noNetwork})`} are taken over, and back`,
          async () => {
            const cluster = await machineWith(old);
            cluster.node = SHARED_NODE ?? cluster.node;
            const { firstPort, volume, folder } = cluster;
            const [repository, key] = [join(folder, 'backups'), join(folder, 'backup.key')];
            const manifest = (full: string): string =>
              sharedManifest({
                version,
                firstPort,
                volume,
                replicas: 1,
                hosts: 3,
                settings: { shared_buffers: '16MB' },
                ...(noNetwork === null && { storedOn: 'h3', size: '1GB' }),
              }).replace(
                '    members:',
                `    backup: { to: ${repository}, full: "${full}", compression: ${SHARED_NODE ? 'zstd' : 'none'}, key_file: ${key} }\n    members:`,
              );
            const rarely = manifest('0 0 29 2 *');
            await cluster.must('backup', 'keygen', key);
            await cluster.up(rarely);
            const first = await nextBackup(cluster);
            const uri = await cluster.uri('--member', 'n1');
            await createVisits(uri);
            await cluster.must('branch', 'create', 'try');
            const branch = (await cluster.must<{ uri: string }>('branch', 'uri', 'try')).uri;
            await runAt(branch, 'insert into visits values (7)');
            const roles = await logIn(cluster);
            const expectKept = async (): Promise<void> => {
              await expect.poll(() => visitsAt(branch).catch(String)).toEqual([7]);
              await expect.poll(roles).toEqual(['viewer', 'operator']);
            };

            await install(cluster, ROOT);
            await undisturbed(cluster, [uri], () => cluster.must('up'));
            expect(await releasesOf(cluster)).toEqual([RELEASE, RELEASE, RELEASE]);
            await expectKept();
            const visits = await visitsAt(uri);
            const hasVisits = ['-c', `select count(*) = ${visits.length} from visits`];
            await cluster.up(manifest('every 5s'));
            const second = await nextBackup(cluster, first);
            await cluster.up(rarely);
            await cluster.must('backup', 'verify', first, '--restore', ...hasVisits);

            await cluster.must('down');
            await install(cluster, old);
            await cluster.must('up');
            expect(await releasesOf(cluster)).toEqual([release, release, release]);
            expect(await visitsAt(uri)).toEqual(visits);
            await expectKept();
            await cluster.must('backup', 'verify', second, '--restore', ...hasVisits);
          },
        );

      longTest(
        `with mixed agents, a failover works${release === '0.1.0' ? ', and every command works or refuses' : ''}`,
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

          // Beside later agents, the commands would really be carried out, and take the group apart.
          if (release === '0.1.0') await runEveryCommand(cluster);
          expect(await releasesOf(cluster)).toEqual([release, RELEASE, release]);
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
          for (const next of canGoBack ? [old, ROOT] : [ROOT]) {
            await cluster.must('down');
            await install(cluster, next);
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

          const node = join(there.folder, 'node');
          await rename(node, `${node}.kept`);
          await writeFile(node, '#!/bin/sh\necho v20.19.0\n', { mode: 0o755 });
          expect(await there.cli('up')).toMatchObject({
            code: 3,
            stderr: expect.stringContaining('which is not Node 26.4 or later'),
          });
          await rename(`${node}.kept`, node);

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
            // A coordinator of 0.1.0 can't pass its port on.
            const restart =
              release === '0.1.0' ? /ECONNREFUSED|ECONNRESET|Connection terminated/ : undefined;
            await undisturbed(cluster, [uri], () => cluster.must('up'), restart);
            expect(await releasesOf(cluster)).toEqual([RELEASE, RELEASE]);
            const earlier = `execute direct on (dn1) 'select count(*)::int from pg_proc where proname = ''pgxc_read_all'''`;
            await expect
              .poll(() => runAt(uri, earlier), { timeout: 240_000, interval: 1_000 })
              .toEqual([[0]]);
            await cluster.must('down');
            await audit(await restore(cluster, '--from', repository), []);
          },
        );
    },
  );
}
