/** What a cluster on a shared volume does when its source misbehaves, and what a finish refuses. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { postgresOsUser } from '../src/system/os-user.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { adoptedManifest, DebianServer, needing, OLD_BIN, queryAt } from './support/old-servers.ts';
import { mustRun } from './support/program.ts';

const WAIT = { timeout: 180_000, interval: 200 };
const SLOT = 'pgorbit_adopt_test';
const { name, skip } = needing('an adoption with obstacles', 'pg_createcluster');

describe.skipIf(skip)(`${name}`, { timeout: 600_000 }, () => {
  let cluster: TestCluster;
  let old: DebianServer;
  let manifest: string;
  let rows = 0;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    old = await DebianServer.create(cluster, ['max_prepared_transactions=2', 'wal_level=logical']);
    await old.query('create table t (n int)');
    const { volume, firstPort } = cluster;
    const text = sharedManifest({ version: 15, volume, firstPort, replicas: 1, hosts: 1 });
    manifest = await adoptedManifest(cluster, text);
  });
  afterAll(() => cluster?.destroy());

  const write = async (): Promise<unknown> => old.query(`insert into t values (${(rows += 1)})`);
  const status = () => cluster.call('GET /v1/status', {});
  async function sourceIs(state: string): Promise<void> {
    await expect.poll(async () => (await status()).adoption?.state, WAIT).toBe(state);
  }
  /** Waits until all members have the newest row. */
  async function follows(): Promise<void> {
    await write();
    for (const { port } of (await cluster.group()).members)
      await expect
        .poll(
          () => queryAt({ ...old.target, port }, 'select max(n) from t').catch(() => null),
          WAIT,
        )
        .toEqual([{ max: rows }]);
    await cluster.waitHealthy({ timeoutMs: WAIT.timeout });
  }
  async function refused(why: RegExp, ...args: string[]): Promise<void> {
    const { code, stderr } = await cluster.cli(...args);
    expect(stderr).toMatch(why);
    expect(code).not.toBe(0);
    expect(await status()).toMatchObject({
      adoption: { phase: 'following' },
      groups: [{ primary: null }],
    });
  }
  const finishRefused = (why: RegExp, stop: string): Promise<void> =>
    refused(why, 'adopt', '--finish', '--stop-command', stop);
  /** Asks the agents directly, which can't read the source's pg_control. */
  const agentsRefuse = (why: RegExp, claims = {}): Promise<void> =>
    expect(cluster.call('POST /v1/adoption/finish', claims)).rejects.toThrow(why);

  test("a slot of somebody else's is refused, and left alone", async () => {
    await old.query(`select pg_create_physical_replication_slot('${SLOT}')`);
    const { code, stderr } = await cluster.cli('adopt', old.uri, manifest);
    expect([code, stderr]).toEqual([3, expect.stringContaining('belongs to no cluster')]);
    expect(await old.slots()).toEqual([SLOT]);
    await old.query(`select pg_drop_replication_slot('${SLOT}')`);
  });

  test('destroy prints the statement if the source is away', async () => {
    await cluster.must('adopt', old.uri, manifest);
    await old.control('stop -m fast');
    const { kept } = await cluster.must<{ kept: string[] }>('destroy', '--yes');
    await old.control('start');
    await old.query(/SELECT .*;/.exec(kept.join())![0]);
    expect(await old.slots()).toEqual([]);
  });

  test('a standby can be added', async () => {
    await cluster.must('adopt', old.uri, manifest);
    await cluster.must('add', 'standby', '--name', 's1');
    expect((await cluster.member('s1')).state).toBe('streaming');
  });

  test('commands that need a primary are refused', async () => {
    for (const command of [
      'switchover',
      'promote n2 --force',
      'promote s1 --as other',
      'password --generate',
      'rotate credentials',
      'branch create b',
      `backup --to ${join(cluster.folder, 'backups')}`,
    ])
      await refused(/adopt --finish/, ...command.split(' '));
    const other = '  other: { storage: local, members: { o1: { host: h1, role: primary } } }\n';
    const file = join(cluster.folder, 'work', 'two.yaml');
    await writeFile(file, `${(await readFile(manifest, 'utf8')).trimEnd()}\n${other}`);
    await refused(/adopt --finish/, 'up', file);
  });

  test('the cluster follows after a restart of the source, and after the loss of its slot', async () => {
    await old.control('restart -m fast');
    await follows();
    await cluster.must('down');
    await old.query(`select pg_drop_replication_slot('${SLOT}')`);
    for (let i = 0; i < 3; i += 1)
      for (const step of [
        write,
        () => old.query('select pg_switch_wal()'),
        () => old.query('checkpoint'),
      ])
        await step();
    await cluster.must('adopt', old.uri);
    await follows();
    expect(await old.slots()).toEqual([SLOT]);
  });

  test('prepared transactions, logical slots and unlogged rows are refused before the stop', async () => {
    const stop = old.command('stop -m fast');
    await old.query("begin; insert into t values (0); prepare transaction 'half'");
    await finishRefused(/prepared transactions: "half"/, stop);
    await old.query("rollback prepared 'half'");
    await old.query("select pg_create_logical_replication_slot('feed', 'pgoutput')");
    await finishRefused(/would stay behind: feed\n/, stop);
    await refused(
      /exit status 7/,
      'adopt',
      '--finish',
      '--discard-slots',
      '--stop-command',
      'exit 7',
    );
    await old.control('stop -m fast');
    await refused(/would stay behind: feed\n/, 'adopt', '--finish');
    await old.control('start');
    await follows();
    await old.query("select pg_drop_replication_slot('feed')");
    await old.query(`create unlogged table "Cache" as select 1; create unlogged table empty (a serial, b serial);
      select nextval('empty_a_seq'); alter table "Cache" owner to pg_monitor, enable row level security, force row level security`);
    await finishRefused(
      /have contents: postgres.public."Cache", postgres.public.empty_a_seq\n/,
      stop,
    );
    await old.query('drop table "Cache", empty');
  });

  test('a stop command that fails, or leaves the source running, is refused', async () => {
    await finishRefused(/exit status 7/, 'exit 7');
    await finishRefused(/is running/, old.command('restart -m fast'));
    await follows();
  });

  test('an immediate stop is refused', async () => {
    await finishRefused(/not shut down cleanly/, old.command('stop -m immediate'));
    await agentsRefuse(/without a shutdown checkpoint/);
    await old.control('start');
    await follows();
  });

  test('the checkpoint of an earlier stop is refused', async () => {
    const rules = old.rulesFile;
    const before = await readFile(rules, 'utf8');
    await old.control('stop -m fast');
    await sourceIs('stopped');
    await writeFile(rules, `host replication all all reject\n${before}`);
    await old.control('start');
    await write();
    await cluster.call('GET /v1/adoption/source', {});
    await old.control('stop -m fast');
    await refused(/that of an earlier stop/, 'adopt', '--finish');
    // A new agent has not seen the source run.
    await cluster.killAgent('h1');
    await cluster.must('agent', '--background');
    await sourceIs('stopped');
    await agentsRefuse(/out of sight/);
    await refused(/but the last one received is at/, 'adopt', '--finish');
    await writeFile(rules, before);
    await old.control('start');
    await follows();
  });

  test('a stop after which another server has been promoted is refused', async () => {
    const dir = join(old.dataDir, '../other');
    const port = old.target.port - 1;
    const user = { ...(await postgresOsUser()) };
    await mustRun(join(OLD_BIN, 'pg_basebackup'), ['-d', old.uri, '-D', dir, '-c', 'fast'], user);
    await writeFile(join(dir, 'postgresql.conf'), `port = ${port}\nunix_socket_directories = ''\n`);
    await writeFile(join(dir, 'pg_hba.conf'), 'host all all 127.0.0.1/32 scram-sha-256\n');
    const control = (action: string): Promise<unknown> =>
      mustRun(join(OLD_BIN, 'pg_ctl'), [action, '-D', dir, '-l', `${dir}.log`], user);
    await control('start');
    const finish = ['adopt', '--finish', '--stop-command', old.command('stop -m fast')];
    await refused(/has been promoted in place of/, ...finish, '--standby', `127.0.0.1:${port}`);
    await control('stop');
    await old.control('start');
    await follows();
  });

  test('without a stop command, the finish waits for the stop', async () => {
    const finish = cluster.start(['adopt', '--finish']);
    let said = '';
    finish.child.stderr!.on('data', (text: string) => (said += text));
    await expect.poll(() => said, WAIT).toContain('stop the old server now');
    await write();
    await old.control('stop -m fast');
    const { code, stdout, stderr } = await finish.ended;
    expect(code, stderr).toBe(0);
    expect(stdout).toContain(`pg_drop_replication_slot('${SLOT}')`);
    await cluster.must('switchover');
    const { port } = await cluster.primary();
    expect(await queryAt({ ...old.target, port }, 'select count(*)::int from t')).toEqual([
      { count: rows },
    ]);
    expect((await cluster.cli('adopt', '--abandon')).stderr).toContain('is not adopting');
  });
});
