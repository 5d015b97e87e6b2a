/** Nodes of a sharded cluster leave, return and fail. The tests run in order on the same cluster. */
import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { childrenOf } from '../src/system/proc.ts';
import { TestCluster } from './support/cluster.ts';
import { runProgram } from './support/program.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { shopAt, underLoad, upWithBank } from './support/sharded-bank.ts';
import { ACCOUNTS, audit, connect, runAt } from './support/transfers.ts';

const IS_ROOT = process.getuid?.() === 0;
/** For tests that need a small disk: a tmpfs, which only root can mount. */
const diskTest = (name: string, body: () => Promise<void>): void =>
  void test.skipIf(!IS_ROOT)(`${name} (needs root)`, body);

/** Creates a table whose shards are all on dn2. */
const NARROW_WITH_CITUS = [
  'create table narrow (id int, body text)',
  "update pg_dist_node set shouldhaveshards = (noderack = 'dn2')",
  "select create_distributed_table('narrow', 'id', colocate_with => 'none')",
  'update pg_dist_node set shouldhaveshards = (groupid <> 0)',
];

let cluster: TestCluster;
let uris: string[];
const run = (...statements: string[]): Promise<unknown[][]> => runAt(uris[0]!, ...statements);
const inShop = (...statements: string[]): Promise<unknown[][]> =>
  runAt(shopAt(uris[0]!), ...statements);
const manifest = (): Promise<string> =>
  readFile(join(cluster.folder, 'work', 'manifest.yaml'), 'utf8');

const newestChange = async () => (await cluster.call('GET /v1/change', {})).change;
const WAIT = { timeout: 90_000, interval: 100 };

/**
 * A vacuum of the catalogs removes pg_internal.init, and a full server that lacks this file refuses
 * connections instead of rows. So autovacuum is left nothing to do, and a login writes the file.
 */
async function writeInitFiles(member: string): Promise<void> {
  const uri = await cluster.uri('--member', member);
  const databases = [uri, shopAt(uri)];
  for (const database of databases) await runAt(database, 'analyze', 'vacuum');
  for (const database of databases) await runAt(database);
}

describeEngines([EMBEDDED_18], (engine, version) => {
  const isCitus = engine === 'citus';
  beforeAll(async () => {
    cluster = await TestCluster.open();
    uris = await upWithBank(cluster, { engine, version, datanodes: 2, coordinators: 2 });
  });
  afterAll(() => cluster?.destroy());

  test('the agents refuse a manifest that deletes a datanode without moving its rows', async () => {
    const edit = { kind: 'remove' as const, members: ['dn1'] };
    const {
      manifest: text,
      spec,
      revision,
    } = await cluster.call('POST /v1/change', { edit, dryRun: true });
    const { document } = await cluster.call('GET /v1/cluster', {});
    await expect(
      cluster.call('POST /v1/apply', {
        revision,
        document: { ...document!, manifest: text, spec },
      }),
    ).rejects.toThrow('still uses datanode dn1');
  });

  /** Starts `remove dn1`, and kills it while a transaction keeps the rows of `items` from moving. */
  async function killDuringDrain(): Promise<{ release: () => Promise<void> }> {
    const client = await connect(shopAt(uris[0]!));
    await client.query('begin');
    await client.query('delete from items');
    const removing = cluster.start(['remove', 'dn1']);
    await expect.poll(newestChange, WAIT).toMatchObject({ step: expect.stringContaining('items') });
    await expect.poll(manifest, WAIT).not.toContain('dn1a');
    await removing.stop('SIGKILL');
    return { release: () => client.end() };
  }

  test('a drain is cancelled by the former manifest', async () => {
    const former = await manifest();
    const { release } = await killDuringDrain();
    const { id } = (await newestChange())!;
    await cluster.up(former);
    await release();
    expect(await cluster.call('GET /v1/change', { id })).toMatchObject({
      change: { state: 'failed', error: { message: expect.stringContaining('`pgorbit up`') } },
    });
    await cluster.must('rebalance');
  });

  test('a datanode is drained and removed under load, although the command and the agent are killed', async () => {
    const folder = join(cluster.home, 'test', 'h1', 'members', 'dn1', 'dn1a');
    expect(existsSync(folder)).toBe(true);
    await underLoad(uris, async () => {
      const { release } = await killDuringDrain();
      for (const refused of [
        () => cluster.call('POST /v1/edit', { kind: 'scale', group: 'dn2', replicas: 1 }),
        () => cluster.call('POST /v1/lock', { holder: 'elsewhere', command: 'scale' }),
      ])
        await expect(refused()).rejects.toMatchObject({ code: 'locked' });
      await cluster.killAgent('h1');
      await cluster.must('agent', '--background');
      await release();
      await expect.poll(newestChange, WAIT).toMatchObject({ state: 'done' });
    });
    expect(existsSync(folder)).toBe(false);
    expect((await cluster.cli('events')).stdout).not.toContain('out of reach');
    expect(await inShop('create table later (id int)', 'select count(*)::int from items')).toEqual([
      [50],
    ]);
  });

  test('an edited manifest adds nodes, even if `up` is killed and repeated', async () => {
    const small = join(cluster.folder, 'small');
    await mkdir(small);
    if (IS_ROOT)
      expect(
        await runProgram('mount', ['-t', 'tmpfs', '-o', 'size=200m,mode=755', 'tmpfs', small]),
      ).toMatchObject({ code: 0 });
    const edited = `${(await manifest()).replace('[dn2]', '[dn2, dn1]').replace('co1:', 'co3: {}, co1:')}
  dn1:
    storage: local
    members: { dn1a: { role: primary, path: ${small}/dn1a } }
`;
    await writeFile(join(cluster.folder, 'work', 'manifest.yaml'), edited);
    const up = cluster.start(['up', 'manifest.yaml']);
    await expect
      .poll(async () => (await cluster.call('GET /v1/status', {})).groups)
      .toHaveLength(3);
    await up.stop('SIGKILL');
    await cluster.up(edited);
    expect(
      await runAt(
        await cluster.uri('--endpoint', 'co3'),
        "execute direct on (dn1) 'select count(*)::int from accounts'",
      ),
      // With Citus, a query on one node also returns the rows of the other nodes.
    ).toEqual([[isCitus ? ACCOUNTS : 0]]);
  });

  test('coordinators are added and removed without disturbing the others', async () => {
    await underLoad(uris, async () => {
      await cluster.must('add', 'coordinator');
      const uri = await cluster.uri('--endpoint', 'co4');
      await runAt(uri, 'select from accounts');
      await cluster.must('remove', 'co3', 'co4');
      await expect.poll(() => runAt(uri).catch(String)).toContain('ECONNREFUSED');
    });
    expect((await cluster.cli('remove', 'co1', 'co2')).stderr).toContain('the last coordinator');
  });

  test('a coordinator that was frozen during a rebalance answers correctly', async () => {
    const supervisor = (await cluster.group()).routers.find(({ name }) => name === 'co2')!;
    const [pid] = childrenOf(supervisor.pid!);
    const client = await connect(uris[1]!);
    await client.query('select from accounts');
    process.kill(pid!, 'SIGSTOP');
    // The frozen coordinator receives this statement before it learns that the table has moved.
    const answer = client.query('select count(*)::int from accounts');
    await cluster.must('rebalance', 'accounts').finally(() => process.kill(pid!, 'SIGCONT'));
    expect((await answer).rows).toEqual([{ count: ACCOUNTS }]);
    await client.end();
  });

  diskTest('a full datanode refuses rows, and leaves no partial transaction', async () => {
    const filler = join(cluster.folder, 'small', 'filler');
    onTestFinished(() => rm(filler, { force: true }));
    const rows = "select i, repeat('x', 1000) from generate_series(1, 2000) i";
    await run(
      'create table wide (id int, body text) distribute by hash (id)',
      ...(isCitus ? NARROW_WITH_CITUS : ['create table narrow (id int, body text) to node (dn2)']),
      `insert into narrow ${rows}`,
    );
    await writeInitFiles('dn1a');
    await expect(writeFile(filler, Buffer.alloc(200 * 2 ** 20))).rejects.toThrow('ENOSPC');
    await expect(run(`insert into wide ${rows}`)).rejects.toMatchObject({
      code: isCitus ? 'XX000' : '53100',
    });
    expect((await cluster.cli('rebalance', 'narrow')).stderr).toContain(
      isCitus ? 'not enough empty space' : 'No space left',
    );
    await rm(filler);
    await cluster.waitHealthy();
    const counts = 'select (select count(*)::int from wide), (select count(*)::int from narrow)';
    expect(await run(counts)).toEqual([[0, 2000]]);
    await cluster.must('rebalance');
    expect(await run(counts)).toEqual([[0, 2000]]);
  });

  test('while a datanode is down, only statements that need it fail', async () => {
    await cluster.up(
      (await manifest()).replace('    sharding:', '    router: { wait: 3s }\n    sharding:'),
    );
    await cluster.waitHealthy();
    const [[there] = [], [here] = []] = await run(
      "select min(id) from accounts group by current_setting('cluster_name') order by current_setting('cluster_name')",
    );
    const control = join(cluster.folder, 'small', 'dn1a', 'data', 'PG_VERSION');
    await chmod(control, 0);
    const state = async () => (await cluster.call('GET /v1/status', {})).groups.at(-1)!;
    process.kill((await state()).members[0]!.pid!, 'SIGKILL');
    await expect.poll(async () => (await state()).state).toBe('down');
    expect(await run(`select id from accounts where id = ${Number(here)}`)).toEqual([[here]]);
    // The coordinator learns that the datanode is down a little after the status shows it.
    await expect
      .poll(() => run(...Array<string>(20).fill('select id from branches')))
      .toEqual([[1]]);
    for (const sql of [
      `select from accounts where id = ${Number(there)}`,
      'select count(*) from accounts',
      'update accounts set balance = 7',
      'create table never (id int)',
    ])
      await expect(run(sql), sql).rejects.toMatchObject({
        code: '57P03',
        message: 'datanode "dn1" is not available',
      });
    for (const command of [
      ['remove', 'dn1'],
      ['backup', '--to', join(cluster.folder, 'backups')],
    ])
      expect((await cluster.cli(...command)).stderr).toContain(
        'dn1 is needed, but has no running primary',
      );
    await chmod(control, 0o600);
    await cluster.waitHealthy();
    await run('create table never (id int)');
    await audit(uris[0]!, []);
  });

  test('an edited manifest removes a datanode, unless a database cannot be examined', async () => {
    const edited = (await manifest()).replace('[dn2, dn1]', '[dn2]').replace(/^ {2}dn1:[^]*/m, '');
    await run('alter database shop allow_connections false');
    await expect(cluster.up(edited)).rejects.toThrow('the tables in database shop');
    await run('alter database shop allow_connections true');
    await underLoad(uris, () => cluster.up(edited));
    expect(existsSync(join(cluster.folder, 'small', 'dn1a'))).toBe(false);
  });

  diskTest(
    'a datanode that cannot be created blocks DDL statements until it is removed',
    async () => {
      const small = join(cluster.folder, 'small');
      // The disk has enough space, so `up` accepts it, but it cannot hold enough files.
      await runProgram('mount', ['-o', 'remount,nr_inodes=100', small]);
      const edited = `${(await manifest()).replace('[dn2', '[dn3, dn2')}
  dn3: { storage: local, members: { dn3a: { role: primary, path: ${small}/dn3a } } }
`;
      await writeFile(join(cluster.folder, 'work', 'manifest.yaml'), edited);
      expect(await cluster.cli('up', 'manifest.yaml', '--timeout', '15s')).toMatchObject({
        code: 4,
      });
      await underLoad(uris, () =>
        expect(run('create role late')).rejects.toMatchObject({
          code: isCitus ? '57P03' : '55000',
        }),
      );
      await cluster.must('remove', 'dn3');
      await run('create role late');
    },
  );
});
