/**
 * In a cluster of more than five hosts, only five (the control hosts) vote in the consensus. The
 * other hosts can run members too, and one of them replaces a control host that is removed.
 */
import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { agentDir } from '../src/system/home.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { Writer } from './support/writer.ts';

const WAIT = { timeout: 60_000, interval: 200 };

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.open();
  const port = (above: number): number => cluster.firstPort + above;
  const hosts = [1, 2, 3, 4, 5, 6].map((i) => `h${i}: { address: 127.0.0.1, port: ${port(i)} }`);
  await cluster.up(`
cluster: test
engine: { kind: postgres, version: ${EMBEDDED_18} }
hosts: { ${hosts.join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    settings: { shared_buffers: 32MB }
    members:
      n1: { host: h6, role: primary, port: ${port(21)} }
      n2: { host: h5, port: ${port(22)} }
      n3: { host: h4, role: logger, port: ${port(23)} }
`);
});
afterAll(() => cluster?.destroy());

const voters = async (): Promise<string[]> =>
  (await cluster.call('GET /v1/status', {})).agents
    .filter(({ voter, state }) => voter && state !== 'unreachable')
    .map(({ host }) => host)
    .sort();

test('five hosts vote, and a primary on a sixth host can fail over', async () => {
  expect(await voters()).toEqual(['h1', 'h2', 'h3', 'h4', 'h5']);
  expect(await askMember(cluster, 'create table t (a int); select 1', 'n1')).toBe('1');
  await cluster.killAgent('h6');
  await cluster.must('up');
  await cluster.kill('n1');
  await expect.poll(async () => (await cluster.group()).primary, WAIT).toBe('n2');
  await cluster.waitHealthy({ members: 3 });
  await cluster.must('switchover', '--to', 'n1');
  expect(await askMember(cluster, 'insert into t values (1); select count(*) from t', 'n1')).toBe(
    '1',
  );
});

test('the Raft state of a non-voting host has no unencrypted private key', async () => {
  const state = join(agentDir(cluster.home, 'test', 'h6'), 'raft');
  execFileSync('sh', ['-c', 'grep -rq SCRAM "$1" || grep -rq superuser "$1"', 'sh', state]);
  execFileSync('sh', ['-c', '! grep -rq "PRIVATE KEY" "$1"', 'sh', state]);
});

test('when a control host is removed, the sixth host becomes a control host', async () => {
  await cluster.must('host', 'remove', 'h1');
  await expect.poll(voters, WAIT).toEqual(['h2', 'h3', 'h4', 'h5', 'h6']);
  // As a control host, h6 can now sign certificates.
  await cluster.must('rotate', 'certificates');
  await cluster.waitHealthy({ members: 3 });
});

test('when zones are named, a vote leaves the zone with the majority, and commits go on', async () => {
  const file = join(cluster.folder, 'work', 'manifest.yaml');
  const seventh = `hosts: { h7: { address: 127.0.0.1, port: ${cluster.firstPort + 7} }, `;
  await cluster.up((await readFile(file, 'utf8')).replace(/hosts: {\s*/, seventh));
  const { term } = await cluster.group();
  const zones: Record<string, string> = { h2: 'b', h3: 'b', h4: 'a', h5: 'a', h6: 'a', h7: 'c' };
  const targets = await targetsIn(cluster);
  const writer = await Writer.start({ targets: () => targets, pauseMs: 20, answerMs: 30_000 });
  onTestFinished(() => writer.stop());
  const { agents } = await cluster.up(
    (await readFile(file, 'utf8')).replaceAll(
      /(h\d): { address/g,
      (_, host: string) => `${host}: { zone: ${zones[host]}, address`,
    ),
  );
  expect(agents.flatMap(({ voter, zone }) => (voter ? zone : [])).sort()).toEqual([
    'a',
    'a',
    'b',
    'b',
    'c',
  ]);
  // The former control host still runs its member, and hears of decisions.
  await cluster.must('set', 'work_mem=9MB');
  await writer.stop();
  expect(writer.errors).toEqual([]);
  expect(await cluster.group()).toMatchObject({ state: 'healthy', term });
  const { stdout } = await cluster.cli('up');
  expect(stdout).toMatch(/Zones: at risk[^]*zone b .*: the hosts share a machine/);
  await cluster.must('host', 'add', 'h8', '127.0.0.8', '--zone', 'd');
  expect((await cluster.cli('host', 'ls')).stdout).toMatch(/^h8 .* d +not joined/m);
});
