/** Agents of this release, while their installation is removed or replaced by another build. */
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { RELEASE } from '../src/contract/release.ts';
import { agentDir, memberDir } from '../src/system/home.ts';
import { childrenOf, commandOf } from '../src/system/proc.ts';
import { ROOT } from './support/built.ts';
import type { TestCluster } from './support/cluster.ts';
import { quorumManifest, shardedManifest } from './support/manifest.ts';
import { install, installationOf } from './support/releases.ts';
import { EMBEDDED_18 as version } from './support/scenes.ts';
import { audit, BANK, connect, runAt, Transfers } from './support/transfers.ts';
import { agentOn, createVisits, machineWith, undisturbed } from './support/upgrading.ts';

/** Installs this release again as another build, or with its agent as a later release. */
async function installNext(
  cluster: TestCluster,
  { release = RELEASE, build = 'next' } = {},
): Promise<void> {
  await install(cluster, ROOT);
  const dist = join(installationOf(cluster), 'dist');
  await writeFile(join(dist, 'BUILD'), build);
  const agent = join(dist, 'agent', 'main.js');
  const text = await readFile(agent, 'utf8');
  // The build may break a line anywhere, also in a string.
  const declaration = /\bRELEASE=\s*"[\d.\\\n]+"/;
  expect(text).toMatch(declaration);
  await writeFile(agent, text.replace(declaration, `RELEASE="${release}"`));
}

const programsOn = ({ home }: TestCluster, host: string): string =>
  join(agentDir(home, 'test', host), 'programs');

test('agents start their programs although the installation has been removed', async () => {
  const cluster = await machineWith(ROOT);
  const { firstPort: port, folder } = cluster;
  const archive = `{ to: ${folder}/backups }\n    router: { rw: ${port + 35}, ro: ${port + 36}, split: ${port + 37} }`;
  await cluster.up(quorumManifest({ version, firstPort: port, archive }));
  const uri = await cluster.uri();
  await rm(installationOf(cluster), { recursive: true });

  const before = await cluster.group();
  const tasks = childrenOf((await agentOn(cluster, 'h3'))!.pid).filter((pid) =>
    commandOf(pid).join(' ').includes('/tasks/'),
  );
  const workers = before.routers.flatMap(({ pid }) => childrenOf(pid!));
  for (const pid of [...tasks, ...workers, before.archive!.pid!]) process.kill(pid, 'SIGKILL');
  await cluster.kill('n3');
  await cluster.waitHealthy();
  await expect
    .poll(async () => (await cluster.group()).archive)
    .toSatisfy(({ pid, state }) => pid !== before.archive!.pid && state === 'streaming');
  expect(await runAt(uri, 'select 1')).toEqual([[1]]);
  expect((await cluster.call('POST /v1/backup', {})).backups).toHaveLength(1);
  expect(await cluster.call('POST /v1/renew', {}, 'h2')).toHaveProperty('validTo');

  // A logger whose program is lost nevertheless keeps its WAL.
  const [copy] = await readdir(programsOn(cluster, 'h3'));
  const logger = join(programsOn(cluster, 'h3'), copy!, 'logger');
  await rename(logger, `${logger}.lost`);
  await cluster.kill('n3');
  const log = join(memberDir(cluster.home, 'test', 'h3', 'main', 'n3'), 'log', 'postgresql.log');
  await expect
    .poll(async () => (await readFile(log, 'utf8')).split('Cannot find module').length)
    .toBeGreaterThan(5);
  expect((await cluster.member('n3')).error?.code).toBe('agent-failed');
  await rename(`${logger}.lost`, logger);
  await cluster.waitHealthy();
  await install(cluster, ROOT);
  expect((await cluster.events()).map(({ kind }) => kind)).not.toContain('member-reinitialize');
});

test('a coordinator is replaced between transactions, and nothing is downgraded', async () => {
  const cluster = await machineWith(ROOT);
  await cluster.up(shardedManifest({ version, firstPort: cluster.firstPort }));
  const uri = await cluster.uri();
  await runAt(uri, ...BANK);
  await createVisits(uri);
  const [idle, busy] = [await connect(uri), await connect(uri)];
  const ended = new Promise((resolve) => idle.once('error', resolve));
  await busy.query('begin; insert into visits values (1)');

  await installNext(cluster, { release: '99.0.0' });
  const load = new Transfers([uri], 100);
  try {
    await undisturbed(cluster, [uri], async () => {
      const upgraded = cluster.must('agent', '--background');
      expect(await Promise.race([ended, upgraded.then(() => ended)])).toMatchObject({
        code: '57P01',
      });
      await busy.query('commit');
      await upgraded;
      await load.progress();
    });
  } finally {
    await load.stop();
  }
  expect(load.wrong).toEqual([]);
  await audit(uri, load.acknowledged);
  expect(await runAt(uri, 'select id::int from visits where id = 1')).toEqual([[1]]);
  // On h1, the coordinator's supervisor still runs from the former copy.
  expect(await readdir(programsOn(cluster, 'h1'))).toHaveLength(2);
  await expect
    .poll(() => readdir(programsOn(cluster, 'h2')))
    .toEqual([expect.stringMatching(/^99\.0\.0-next-/)]);

  const agent = await agentOn(cluster, 'h1');
  await install(cluster, ROOT);
  const refused = await cluster.cli('up');
  expect(refused.stderr).toContain('runs pgorbit 99.0.0, which is newer');
  expect(refused.code).toBe(3);
  expect(await agentOn(cluster, 'h1')).toEqual(agent);
});

test('a logger is not replaced while commits need it, and an agent in the foreground is only named', async () => {
  const cluster = await machineWith(ROOT);
  await cluster.up(quorumManifest({ version, firstPort: cluster.firstPort }));
  const { pid } = await cluster.member('n3');
  await cluster.killWithAgent('n2');
  await expect.poll(async () => (await cluster.member('n2')).state).toBe('unknown');
  await installNext(cluster);
  const upgraded = cluster.must('agent', '--background', '--host', 'h3');
  await expect
    .poll(async () => (await agentOn(cluster, 'h3'))?.waitsFor)
    .toEqual(['n2 to acknowledge commits, so that the logger n3 can restart']);
  expect((await cluster.member('n3')).pid).toBe(pid);
  await cluster.must('agent', '--background', '--host', 'h2');
  await upgraded;
  expect((await cluster.waitHealthy()).groups[0]).toMatchObject({ term: 1, primary: 'n1' });
  expect((await cluster.member('n3')).pid).not.toBe(pid);

  await cluster.killAgent('h2');
  const { child } = cluster.start(['agent', '--host', 'h2']);
  await expect.poll(async () => (await agentOn(cluster, 'h2'))?.waitsFor).toEqual([]);
  await installNext(cluster, { build: 'third' });
  expect((await cluster.cli('up')).stderr).toContain(
    `h2 (process ${child.pid}) runs another build`,
  );
  expect((await agentOn(cluster, 'h2'))?.pid).toBe(child.pid);
  expect((await agentOn(cluster, 'h1'))?.build).toBe('third');
});
