/** The settings and rules of the source change while a cluster follows it. */
import { readFile, writeFile } from 'node:fs/promises';
import { afterAll, describe, expect, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { adoptedManifest, DebianServer, needing, queryAt } from './support/old-servers.ts';

const WAIT = { timeout: 180_000, interval: 200 };
const { name, skip } = needing('adopting a server that changes', 'pg_createcluster');

describe.skipIf(skip)(`${name}`, { timeout: 600_000 }, () => {
  let cluster: TestCluster;
  afterAll(() => cluster?.destroy());

  test('the finish is refused until the cluster has the changes', async () => {
    cluster = await TestCluster.open();
    const old = await DebianServer.create(cluster);
    const manifest = await adoptedManifest(cluster);
    await old.query("create role report login password 'r'");
    const prepend = async (line: string): Promise<void> =>
      writeFile(old.rulesFile, `${line}\n${await readFile(old.rulesFile, 'utf8')}`);
    // pgorbit's own accounts refuse a server that asks for no password.
    await prepend('local all all trust\nhost all,replication all 127.0.0.1/32 trust');
    await cluster.must('adopt', old.uri, manifest);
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
    await cluster.must(...finish);
    const router = { ...old.target, port: cluster.firstPort + 20 };
    const senders = 'select usename, current_setting($$work_mem$$) as mem from pg_stat_replication';
    const sender = { usename: 'pgorbit_replication', mem: '7MB' };
    // The replica, too, has given up the source's account.
    await expect.poll(() => queryAt(router, senders), WAIT).toEqual([sender, sender]);
    await cluster.waitHealthy({ timeoutMs: WAIT.timeout });
    await expect(queryAt({ ...router, user: 'report', password: 'r' }, '')).rejects.toThrow(
      'rejects',
    );
  });
});
