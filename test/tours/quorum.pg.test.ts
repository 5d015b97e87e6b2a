/** A tour of a quorum group with a router: daily work, maintenance, a failover and the console. */
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Client } from 'pg';
import { afterAll, expect } from 'vitest';
import { Receiver } from '../../src/agent/notify/testing/receiver.ts';
import { RELEASE } from '../../src/contract/release.ts';
import { findPsql } from '../../src/control/machine/machine.ts';
import { callbacksDir } from '../../src/system/home.ts';
import type { WalCheck, WalContents } from '../../src/wal/inspect.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { targetsOf, type Target } from '../support/connect.ts';
import { makeInstallation, type Installation } from '../support/installation.ts';
import { describeLeftovers, isNothing } from '../support/leftovers.ts';
import { quorumManifest } from '../support/manifest.ts';
import { queryAt } from '../support/old-servers.ts';
import { healthy, Tour, WAIT } from './tour.ts';
import { addressOf, blockedIn, outcomeOf, sessionAt } from '../support/locks.ts';

const tour = new Tour();
const { step } = tour;
const noPsql = (await findPsql(process.env)) === null ? 'psql is not installed' : null;

let cluster: TestCluster;
let postgres: Installation;
const receiver = new Receiver();
afterAll(() => receiver.close());

const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
const router = async (): Promise<Target> => ({
  ...(await targetsIn(cluster))[0]!,
  port: cluster.firstPort + 30,
});

/** Waits until the group is healthy. Either of n1 and n2 can be the primary. */
async function roles(): Promise<{ primary: string; replica: string; term: number }> {
  const { primary, term } = await healthy(cluster);
  return { primary: primary!, replica: primary === 'n1' ? 'n2' : 'n1', term };
}

step('`up` creates the cluster, and `status` and `uri` show it', async () => {
  cluster = await tour.open();
  const { firstPort, folder, home } = cluster;
  postgres = await makeInstallation(join(folder, 'postgres'), home);
  const ports = `rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32}`;
  const manifest = quorumManifest({ firstPort, version: 18, bin: postgres.bin }).replace(
    '    members:',
    `    router: { ${ports} }\n    members:`,
  );
  await cluster.up(`${manifest}notify: [{ url: '${(await receiver.listen()).origin}/hook' }]\n`);
  expect((await cluster.status()).groups).toMatchObject([
    { commit: 'quorum', members: ['n1', 'n2', 'n3'].map((name) => ({ name, voter: true })) },
  ]);
  expect(targetsOf(await cluster.uri())).toEqual([await router()]);
  await tour.startWriter(async () => [await router()]);
});

step('`sql` writes a row that reaches the replica', async () => {
  const { replica } = await roles();
  expect(
    await cluster.must('sql', '-c', "create table notes as select 'one' note", '-c', 'table notes'),
  ).toMatchObject({ results: [{}, { rows: [['one']] }] });
  await expect.poll(() => ask('table notes', replica), WAIT).toBe('one');
});

step(
  '`psql` reads that row',
  async () => {
    expect(await cluster.cli('psql', '-Atc', 'table notes')).toMatchObject({ stdout: 'one\n' });
  },
  noPsql,
);

step('`ca` lets a client of `uri --ca` verify the router, also as localhost', async () => {
  const file = join(cluster.folder, 'ca.crt');
  await writeFile(file, (await cluster.cli('ca')).stdout);
  const uri = await cluster.uri('--ca', file);
  expect(uri).toContain('sslmode=verify-full');
  const client = new Client(uri.replace('127.0.0.1', 'localhost'));
  await client.connect();
  expect((await client.query('table notes').finally(() => client.end())).rowCount).toBe(1);
});

step('`completion` has a script, and tells it the names of the members', async () => {
  expect((await cluster.cli('completion', 'bash')).stdout).toContain('complete -F');
  const env = { ...cluster.environment, PGORBIT_COMPLETE: 'pgorbit stop --timeout 2min ' };
  const complete = () => cluster.start(['completion', 'bash'], { env }).ended;
  await expect.poll(complete, WAIT).toMatchObject({ stdout: 'words\nn1\nn2\nn3\n', stderr: '' });
});

step('`version`, `engine ls`, `doctor` and `logs` describe what runs', async () => {
  expect(await cluster.must('version')).toMatchObject({ version: RELEASE });
  expect(await cluster.must('engine', 'ls')).toHaveProperty(
    'hosts.0.builds',
    expect.arrayContaining([expect.objectContaining({ bin: postgres.bin, used: true })]),
  );
  expect(await cluster.must('doctor')).toHaveProperty(
    'checks',
    expect.arrayContaining([expect.objectContaining({ state: 'ok' })]),
  );
  const { primary } = await roles();
  await ask("do $$ begin raise log 'a line of the tour'; end $$", primary);
  expect((await cluster.cli('logs')).stdout).toContain('a line of the tour');
});

step('`doctor` collects a report from all hosts, without secrets or queries', async () => {
  await expect(ask("select 'a canary'::int")).rejects.toThrow('a canary');
  await cluster.must('set', 'app.stripe=canary');
  const file = join(cluster.folder, 'report.json');
  expect(await cluster.must('doctor', '--report', file)).toMatchObject({ report: { missing: [] } });
  const text = await readFile(file, 'utf8');
  const [{ password }] = (await targetsIn(cluster)) as [Target];
  for (const secret of ['canary', 'a line of the tour', '/hook', 'PRIVATE KEY', password])
    expect(text).not.toContain(secret);
  const { hosts, status, events } = JSON.parse(text);
  expect(Object.keys(hosts)).toEqual(['h1', 'h2', 'h3']);
  expect(hosts.h1.logs['member main n1'].join()).toContain('ready to accept connections');
  expect([status.cluster, events.length > 0]).toEqual(['test', true]);
  const { report } = await cluster.call('GET /v1/host/report', {}, 'h3');
  expect(Object.keys(report.logs)).toEqual(Object.keys(hosts.h3.logs));
  expect(await cluster.cli('doctor', '--report', file)).toMatchObject({ code: 2 });
});

step('`set` changes a setting, and `reload` has it read again', async () => {
  await cluster.must('set', 'work_mem=5MB');
  expect((await cluster.cli('set')).stdout).toMatch(/^work_mem +5MB$/m);
  for (const name of ['n1', 'n2'])
    await expect.poll(() => ask('show work_mem', name), WAIT).toBe('5MB');
  const loaded = () => ask('select pg_conf_load_time()::text', 'n2');
  const before = await loaded();
  await cluster.must('reload', 'n2');
  await expect.poll(loaded, WAIT).not.toBe(before);
});

step('`top` shows who blocks whom, and `top cancel` and `top end` signal them', async () => {
  const uri = await cluster.uri();
  const [holder, waiter] = [await sessionAt(uri, 'begin', 'lock notes'), await sessionAt(uri)];
  const outcome = outcomeOf(waiter, 'table notes');
  await expect
    .poll(async () => (await cluster.group()).reasons, WAIT)
    .toMatchObject([{ code: 'lock-waits', parameters: { state: 'idle in transaction' } }]);
  const tree = await blockedIn(cluster, 1);
  expect(tree.map(({ client }) => client)).toEqual([holder, waiter].map(addressOf));
  await cluster.must('top', 'cancel', tree[1]!.id);
  expect(await outcome).toContain('canceling statement');
  await cluster.must('top', 'end', tree[0]!.id);
  expect(await outcomeOf(waiter, 'table notes')).toBe('done');
});

step('`password` replaces the password, also at the router', async () => {
  const old = await router();
  await cluster.start(['password'], { input: 'a new one\n' }).ended;
  await expect
    .poll(() => queryAt({ ...old, password: 'a new one' }, 'table notes'), WAIT)
    .toHaveLength(1);
  await expect
    .poll(() => queryAt(old, 'select').catch(String), WAIT)
    .toContain('password authentication failed');
});

step('`notify test` reaches the receiver from each host, and `status` lists a slot', async () => {
  await cluster.must('notify', 'test');
  expect(receiver.alerts('/hook')).toEqual(
    expect.arrayContaining(['h1', 'h2', 'h3'].map((host) => `event test ${host}`)),
  );
  await ask("select pg_create_physical_replication_slot('feed', true)");
  await expect.poll(() => cluster.group(), WAIT).toHaveProperty('slots.0.name', 'feed');
  expect((await cluster.cli('status')).stdout).toMatch(/feed +n\d +physical +inactive .* no\n/);
  await ask("select pg_drop_replication_slot('feed')");
});

step('`switchover` makes the replica the primary', async () => {
  const { replica, term } = await roles();
  await cluster.must('switchover', replica);
  expect(await roles()).toMatchObject({ primary: replica, term: term + 1 });
  expect(await cluster.must('operations')).toHaveProperty(
    'operations.0',
    expect.objectContaining({
      kind: 'switchover',
      state: 'done',
      by: expect.stringContaining('@'),
    }),
  );
});

step(
  'the replica takes over from a lost host, which `agent --background` brings back',
  async () => {
    const { primary, replica } = await roles();
    const [folder, calls] = [callbacksDir(cluster.home, 'test'), join(cluster.folder, 'calls')];
    await mkdir(folder, { recursive: true, mode: 0o755 });
    const program = `#!/bin/sh\necho "$* $PGORBIT_MEMBER" >>${calls}\n`;
    await writeFile(join(folder, 'on_role_change'), program, { mode: 0o755 });
    await cluster.killWithAgent(primary);
    await expect.poll(() => ask('select pg_is_in_recovery()', replica), WAIT).toBe('false');
    await cluster.must('agent', '--background');
    expect(await roles()).toMatchObject({ primary: replica });
    await expect.poll(() => receiver.alerts('/hook'), WAIT).toContain(`event failover ${replica}`);
    await expect
      .poll(() => readFile(calls, 'utf8'), WAIT)
      .toContain(`on_role_change primary test ${replica}\n`);
  },
);

step("`events` tells of both, and `wal ls` and `wal verify` read the logger's WAL", async () => {
  const events = await cluster.must<{ kind: string; member?: string }[]>('events');
  const promotions = events.filter(({ kind }) => kind === 'promoted');
  expect(new Set(promotions.map(({ member }) => member))).toEqual(new Set(['n1', 'n2']));
  const { timeline } = await cluster.primary();
  await expect.poll(() => cluster.member('n3'), WAIT).toMatchObject({ timeline });
  const { timelines } = await cluster.must<WalContents>('wal', 'ls', '--member', 'n3');
  expect(timelines.at(-1)).toMatchObject({ timeline });
  const check = await cluster.must<WalCheck>('wal', 'verify', '--member', 'n3');
  expect(check).toMatchObject({ timeline, gaps: [], damaged: [] });
  expect(check.records).toBeGreaterThan(0);
});

step('`restart` gives the replica a new process', async () => {
  const { replica } = await roles();
  const started = () => ask('select pg_postmaster_start_time()::text', replica);
  const before = await started();
  await cluster.must('restart', replica);
  expect(await started()).not.toBe(before);
});

step('`stop` keeps the replica down until `start`', async () => {
  const { replica } = await roles();
  await cluster.must('stop', replica);
  expect(await cluster.member(replica)).toMatchObject({ state: 'stopped', pid: null });
  await ask("update notes set note = 'two'");
  await expect(ask('select', replica)).rejects.toThrow('ECONNREFUSED');
  await cluster.must('start', replica);
  await expect.poll(() => ask('table notes', replica), WAIT).toBe('two');
});

step('`pause` keeps a crashed primary from being replaced until `resume`', async () => {
  const { primary, replica, term } = await roles();
  await cluster.must('pause');
  await cluster.kill(primary);
  await expect.poll(() => cluster.member(primary), WAIT).toMatchObject({ state: 'stopped' });
  expect(await cluster.status()).toMatchObject({
    paused: { unconfirmed: [] },
    groups: [{ primary, term }],
  });
  await cluster.must('resume');
  expect(await roles()).toMatchObject({ primary: replica });
});

step("`reinit` replaces the replica's data", async () => {
  const { replica } = await roles();
  const stray = join(`${await ask('show data_directory', replica)}`, 'stray');
  await ask(`copy (select 1) to '${stray}'`, replica);
  expect(existsSync(stray)).toBe(true);
  await cluster.must('reinit', replica);
  expect(existsSync(stray)).toBe(false);
  expect(await ask('table notes', replica)).toBe('two');
});

step('`upgrade` moves both servers to a later minor release', async () => {
  const versions = () => Promise.all(['n1', 'n2'].map((name) => ask('show server_version', name)));
  const { former, present } = postgres;
  await roles();
  expect(await versions()).toEqual([former, former]);
  await postgres.update();
  await expect
    .poll(async () => (await cluster.group()).members.map(({ release }) => release), WAIT)
    .toMatchObject([{ installed: present }, { installed: present }, null]);
  await cluster.must('upgrade');
  await roles();
  expect(await versions()).toEqual([present, present]);
});

/** The role that the console grants, or the status of its refusal. */
async function roleAt(url: string, headers: Record<string, string>): Promise<string | number> {
  const answer = await fetch(new URL('/api/session', url), {
    headers: { ...headers, connection: 'close' },
  });
  return answer.ok ? ((await answer.json()) as { role: string }).role : answer.status;
}

step('`console` logs a browser in until `console logout`', async () => {
  const { url } = await cluster.must<{ url: string }>('console');
  const opened = await fetch(url, { redirect: 'manual', headers: { connection: 'close' } });
  const cookie = opened.headers.get('set-cookie')!.split(';')[0]!;
  expect(await roleAt(url, { cookie })).toBe('operator');
  await cluster.must('console', 'logout');
  expect(await roleAt(url, { cookie })).toBe(401);
});

step(
  '`console token` is listed by `console tokens`, and valid until `console revoke`',
  async () => {
    const made = await cluster.must<{ token: string; urls: string[] }>(
      'console',
      'token',
      'script',
    );
    const role = () => roleAt(made.urls[0]!, { authorization: `Bearer ${made.token}` });
    await expect.poll(role, WAIT).toBe('viewer');
    expect(await cluster.must('console', 'tokens')).toMatchObject({ tokens: [{ name: 'script' }] });
    await cluster.must('console', 'revoke', 'script');
    expect(await role()).toBe(401);
  },
);

step('`agent install-service` writes a unit for each agent', async () => {
  const folder = join(cluster.folder, 'units');
  const { units } = await cluster.must<{ units: { name: string }[] }>(
    'agent',
    'install-service',
    '--folder',
    folder,
  );
  expect(await Promise.all(units.map(({ name }) => readFile(join(folder, name), 'utf8')))).toEqual(
    ['h1', 'h2', 'h3'].map((host) => expect.stringMatching(`ExecStart=.*--host.*${host}`)),
  );
});

step('`top enable` prepares pg_stat_statements for the next restart', async () => {
  expect(await cluster.must('top', 'enable', '--no-restart')).toMatchObject({
    pending: [{ group: 'main' }],
  });
});

step('`down` stops everything, and `up` starts it again', async () => {
  const { primary } = await roles();
  await cluster.must('down');
  expect(await cluster.leftovers()).toMatchObject({ agents: [], postmasters: [] });
  await cluster.must('up');
  expect(await roles()).toMatchObject({ primary });
});

step('`top` lists statements since that restart', async () => {
  await ask('table notes');
  await expect
    .poll(() => cluster.must('top'), WAIT)
    .toHaveProperty(
      'statements',
      expect.arrayContaining([expect.objectContaining({ query: 'table notes' })]),
    );
});

step('`destroy` leaves nothing', async () => {
  await tour.stopWriter();
  expect(await cluster.must('destroy', '--yes')).toMatchObject({ kept: [] });
  const left = await cluster.leftovers();
  expect(isNothing(left) || describeLeftovers(left)).toBe(true);
  expect(existsSync(join(cluster.home, 'test'))).toBe(false);
});
