/** A tour of copies: clones on a shared volume, a standby, and a second site. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { VolumeStatus } from '../../src/model/api.ts';
import { which } from '../../src/volume/command.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { targetsOf } from '../support/connect.ts';
import { processesOf, signal } from '../support/host.ts';
import { sharedManifest } from '../support/manifest.ts';
import { queryAt } from '../support/old-servers.ts';
import { siteOf } from '../support/sites.ts';
import { healthy, Tour, WAIT } from './tour.ts';

const tour = new Tour();
const { step } = tour;
const noFilefrag = (await which('filefrag')) === null ? 'filefrag is not installed' : null;

let a: TestCluster;
let b: TestCluster;

const noteOn = (cluster: TestCluster, member?: string) => askMember(cluster, 'table notes', member);
const write = (cluster: TestCluster, note: string) =>
  askMember(cluster, `update notes set note = '${note}'`);
const bothSites = async () => [...(await targetsIn(a)), ...(await targetsIn(b))];
const volumes = async (command: string): Promise<VolumeStatus[]> =>
  (await a.must<{ volumes: VolumeStatus[] }>('volume', command)).volumes;

/** Expects that a row which is written in `primary` reaches a member. */
async function follows(primary: TestCluster, cluster: TestCluster, member: string): Promise<void> {
  await healthy(primary);
  await healthy(cluster);
  const note = crypto.randomUUID();
  await write(primary, note);
  await expect.poll(() => noteOn(cluster, member), WAIT).toBe(note);
}

/** Puts a file into a member's data, which a new copy of them lacks. */
async function mark(member: string): Promise<string> {
  const file = join((await askMember(a, 'show data_directory', member))!, 'mark');
  await askMember(a, `copy (select 1) to '${file}'`, member);
  expect(existsSync(file)).toBe(true);
  return file;
}

step('`scale` adds a replica on the volume that `volume ls` shows', async () => {
  a = await tour.open({ PGORBIT_CLUSTER: 'a' });
  const { volume, firstPort } = a;
  await a.up(sharedManifest({ cluster: 'a', version: 18, volume, firstPort, replicas: 0 }));
  await askMember(a, "create table notes as select '' note");
  await tour.startWriter(() => targetsIn(a));
  await a.must('scale', '--replicas', '1');
  await follows(a, a, 'n2');
  expect(await volumes('ls')).toMatchObject([{ name: 'main', path: volume }]);
});

step(
  '`volume du` measures both members',
  async () => {
    const { members } = (await volumes('du'))[0]!;
    expect(members.map(({ name }) => name)).toEqual(['n1', 'n2']);
    for (const { logical } of members) expect(logical).toBeGreaterThan(20_000_000);
  },
  noFilefrag,
);

step('`volume reclaim --reclone` replaces the replica, and `scale` removes it', async () => {
  const file = await mark('n2');
  await a.must('volume', 'reclaim', '--reclone');
  expect(existsSync(file)).toBe(false);
  await follows(a, a, 'n2');
  await a.must('scale', '--replicas', '0');
  expect((await healthy(a)).members).toMatchObject([{ name: 'n1' }]);
});

step('`add standby` makes a copy, and `standby reinit` another', async () => {
  await a.must('add', 'standby', '--name', 's1', '--port', String(a.firstPort + 25));
  await follows(a, a, 's1');
  const file = await mark('s1');
  await a.must('standby', 'reinit', 's1');
  expect(existsSync(file)).toBe(false);
  await follows(a, a, 's1');
});

step('`drill` writes to a promoted copy, and not to the standby', async () => {
  const note = await noteOn(a);
  const check = `delete from notes returning note = '${note}'`;
  expect(await a.must('drill', 's1', '-c', check)).toMatchObject({
    passed: true,
    point: { timeline: 2 },
  });
  expect(await noteOn(a, 's1')).toBe(note);
});

step('a second site follows the first', async () => {
  b = await tour.open({ PGORBIT_CLUSTER: 'b' });
  await b.cli('login', (await a.must<{ token: string }>('host', 'admin-token')).token);
  await b.up(`cluster: b
standby_of: a
hosts: { h1: { address: 127.0.0.1, port: ${b.firstPort} } }
groups:
  main:
    storage: local
    router: { rw: ${b.firstPort + 35}, ro: ${b.firstPort + 36}, split: ${b.firstPort + 37} }
    members: { n1: { role: primary, port: ${b.firstPort + 20} } }
`);
  await follows(a, b, 'n1');
  await tour.stopWriter();
  await tour.startWriter(bothSites);
});

step('it gets a new role by replication, and `password --user` tells it the password', async () => {
  await expect(b.must('add', 'database', 'blog')).rejects.toThrow('only follows');
  await a.must('add', 'database', 'blog');
  await follows(a, b, 'n1');
  const user = ['--user', 'blog'];
  const { password } = targetsOf(await a.uri(...user))[0]!;
  await expect(b.must('password', ...user, '--generate')).rejects.toThrow('standby site');
  await b.start(['password', ...user], { input: password }).ended;
  expect(targetsOf(await b.uri(...user, '--member', 'n1'))).toMatchObject([{ password }]);
});

step('`site switchover` makes it the primary site', async () => {
  await askMember(a, 'create unlogged table carts as select 1');
  expect(await b.cli('site', 'switchover')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('postgres.public.carts'),
  });
  await a.must('site', 'switchover', '--accept-loss');
  await follows(b, a, 'n1');
  expect(await siteOf(b)).toMatchObject({ role: 'primary', epoch: 2 });
});

step('it is lost, `site promote` takes over, and it returns as the standby site', async () => {
  // No commit waits for the other site, so only those that have arrived there must survive.
  const writer = await tour.stopWriter();
  await follows(b, a, 'n1');
  signal(await processesOf(b, 'h1'), 'SIGKILL');
  await a.must('site', 'promote', '--force');
  expect((await writer.verify()).missing).toEqual([]);
  await b.must('up');
  await expect.poll(() => siteOf(b), WAIT).toMatchObject({ role: 'standby', epoch: 3 });
  await follows(a, b, 'n1');
  await tour.startWriter(() => targetsIn(a));
});

step('after `site detach`, both sites accept writes of their own', async () => {
  expect(await a.must('site', 'detach', '--yes')).toMatchObject({ told: false });
  await b.must('site', 'detach', '--yes');
  await expect.poll(() => b.group(), WAIT).toMatchObject({ primary: 'n1', state: 'healthy' });
  await write(a, 'of a');
  await write(b, 'of b');
  expect([await noteOn(a), await noteOn(b)]).toEqual(['of a', 'of b']);
  await expect
    .poll(() => askMember(a, "select string_agg(slot_name, ' ') from pg_replication_slots"), WAIT)
    .toBe('pgorbit_s1');
  await b.must('destroy', '--yes');
});

step('`promote --as` makes the standby a cluster with all commits', async () => {
  const writer = await tour.stopWriter();
  await follows(a, a, 's1');
  await a.must('promote', 's1', '--as', 'dr');
  const targets = targetsOf(await a.uri('--cluster', 'dr'));
  const rows = await queryAt<{ id: string }>(targets[0]!, 'table writer_log');
  const { acknowledgements } = writer;
  const present = new Set(rows.map(({ id }) => Number(id)));
  expect(acknowledgements.missing(present, acknowledgements.count)).toEqual([]);
  expect((await healthy(a)).members).toMatchObject([{ name: 'n1' }]);
  await tour.startWriter(async () => targets);
});

step('`standby follow` makes the old primary its standby, and undoes its writes', async () => {
  const note = await noteOn(a);
  await write(a, 'diverged');
  await a.must('down');
  const dr = ['--cluster', 'dr'];
  const { standby } = await a.must<{ standby: string }>('standby', 'follow', 'a', ...dr);
  const [target] = targetsOf(await a.uri('--member', standby, ...dr));
  expect(await queryAt(target!, 'table notes')).toEqual([{ note }]);
  await a.must('sql', '-c', "update notes set note = 'of dr'", ...dr);
  await expect.poll(() => queryAt(target!, 'table notes'), WAIT).toEqual([{ note: 'of dr' }]);
  // Its folder is still on the volume of the old cluster.
  const started = () => queryAt(target!, 'select pg_postmaster_start_time()');
  const before = await started();
  await a.must('destroy', '--cluster', 'a', '--yes');
  expect(await started()).toEqual(before);
});
