/** A server of Debian's pg_createcluster moves into a quorum group, while a client writes. */
import { readFile, writeFile } from 'node:fs/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { type Target, targetsOf } from './support/connect.ts';
import { adoptedManifest, DebianServer, needing, queryAt } from './support/old-servers.ts';
import { Writer } from './support/writer.ts';

const WAIT = { timeout: 180_000, interval: 200 };
const { name, skip } = needing('adopting a server of Debian', 'pg_createcluster');

describe.skipIf(skip)(`${name}`, () => {
  let cluster: TestCluster;
  let old: DebianServer;
  let writer: Writer;
  let router: Target;
  let manifest: string;

  const prepend = async (line: string): Promise<void> =>
    writeFile(old.rulesFile, `${line}\n${await readFile(old.rulesFile, 'utf8')}`);

  beforeAll(async () => {
    cluster = await TestCluster.open();
    old = await DebianServer.create(cluster);
    manifest = await adoptedManifest(cluster);
    await old.query("create role report login password 'r'");
    // pgorbit's own accounts refuse a server that asks for no password.
    await prepend('local all all trust\nhost all,replication all 127.0.0.1/32 trust');
    router = { ...old.target, port: cluster.firstPort + 20 };
    writer = await Writer.start({ targets: () => [old.target, router], pauseMs: 20 });
  });
  afterAll(async () => {
    await writer?.stop();
    await cluster?.destroy();
  });

  test('the cluster follows with one slot, and accepts no writes', async () => {
    const ended = await cluster.cli('adopt', old.uri, manifest);
    expect(ended.code, ended.stderr).toBe(0);
    expect(ended.stdout).toContain('pgorbit adopt --finish');
    expect(ended.stdout + ended.stderr).not.toMatch(/old(:|%3A)secret/);
    const { adoption, groups } = await cluster.call('GET /v1/status', {});
    expect(adoption).toMatchObject({ phase: 'following', slot: 'pgorbit_adopt_test' });
    expect(groups[0]).toMatchObject({ primary: null, routers: [] });
    expect(await old.slots()).toEqual(['pgorbit_adopt_test']);
    expect(await old.query("select from pg_roles where rolname like 'pgorbit%'")).toEqual([]);
    for (const refused of [
      () => cluster.call('POST /v1/operate', { kind: 'switchover', group: 'main', to: null }),
      () => cluster.call('POST /v1/passwords', {}),
    ])
      await expect(refused()).rejects.toMatchObject({ hint: expect.stringContaining('--finish') });
    await expect(cluster.call('POST /v1/adoption/finish', {})).rejects.toThrow('is running');
  });

  test('the finish is refused until the cluster has the changed settings and rules', async () => {
    const rule = 'host all report 0.0.0.0/0 reject';
    await prepend(rule);
    await old.query("alter system set work_mem = '7MB'");
    await old.control('reload');
    await expect.poll(() => old.query('show work_mem'), WAIT).toEqual([{ work_mem: '7MB' }]);

    const finish = ['adopt', '--finish', '--stop-command', old.command('stop -m fast')];
    const { code, stderr } = await cluster.cli(...finish);
    expect(stderr).toContain('work_mem is "7MB" there');
    expect(stderr).toContain(`pg_hba.conf has gained: ${rule}`);
    expect(code).toBe(3);

    await cluster.must('adopt', old.uri, manifest);
  });

  test('the finish loses no commit, keeps the passwords, and forgets the account', async () => {
    const role = "select rolpassword, rolvaliduntil from pg_authid where rolname = 'postgres'";
    const before = await old.query(role);
    const { advice } = await cluster.must<{ advice: string[] }>(
      'adopt',
      '--finish',
      '--stop-command',
      old.command('stop -m fast'),
    );
    expect(advice.join()).toContain('15/old/start.conf');
    expect(advice.join()).toContain('a new password');
    const [admin] = targetsOf(await cluster.uri());
    expect(admin!.user).toBe('pgorbit_admin');
    expect(await queryAt(admin!, role)).toEqual(before);
    expect(JSON.stringify(await cluster.call('GET /v1/secrets', {}))).not.toContain('old:secret');
    // The voters are there from the promotion on, and are not added later.
    const kinds = (await cluster.events()).map(({ kind }) => kind);
    expect(kinds).not.toContain('voters-change');
    expect((await cluster.group()).members.map(({ voter }) => voter)).toEqual([true, true, true]);
  });

  test('the changed settings and rules apply', async () => {
    const senders = 'select usename, current_setting($$work_mem$$) as mem from pg_stat_replication';
    const sender = { usename: 'pgorbit_replication', mem: '7MB' };
    // The replica, too, has given up the source's account.
    await expect.poll(() => queryAt(router, senders), WAIT).toEqual([sender, sender]);
    await cluster.waitHealthy({ timeoutMs: WAIT.timeout });
    await expect(queryAt({ ...router, user: 'report', password: 'r' }, '')).rejects.toThrow(
      'rejects',
    );
  });

  test('a failover works afterwards', async () => {
    const { name: first } = await cluster.primary();
    await cluster.kill(first);
    await cluster.waitHealthy({ timeoutMs: 120_000 });
    // The router may have kept the client's connection.
    const { count } = writer.acknowledgements;
    await expect
      .poll(() => writer.acknowledgements.count, { timeout: 60_000 })
      .toBeGreaterThan(count);
    await writer.stop();
    expect((await cluster.primary()).name).not.toBe(first);
    expect(await writer.verify()).toMatchObject({ missing: [] });
  });
});
