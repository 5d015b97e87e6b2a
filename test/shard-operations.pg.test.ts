/** Operations on a sharded cluster under load. The tests run in order on the same cluster. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { DatanodeLoad } from '../src/control/shards/load.ts';
import type { Verified } from '../src/control/shards/verify/verify.ts';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { TestCluster } from './support/cluster.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { shopAt, underLoad, upWithBank } from './support/sharded-bank.ts';
import { ACCOUNTS, audit, connect, runAt } from './support/transfers.ts';
import { logFile } from '../src/members/router/process.ts';
import { routersDir } from '../src/members/router/runner.ts';

let cluster: TestCluster;
let uris: string[];
const run = (...statements: string[]): Promise<unknown[][]> => runAt(uris[0]!, ...statements);
const inShop = (...statements: string[]): Promise<unknown[][]> =>
  runAt(shopAt(uris[0]!), ...statements);

describeEngines([EMBEDDED_18], (engine, version) => {
  const isCitus = engine === 'citus';
  beforeAll(async () => {
    cluster = await TestCluster.open();
    uris = await upWithBank(cluster, { engine, version, datanodes: 1, coordinators: 1 });
  });
  afterAll(() => cluster?.destroy());

  test('a second coordinator is added without disturbing the first, and `uri` and `sql` use coordinators', async () => {
    const client = await connect(uris[0]!);
    await cluster.must('add', 'coordinator', '--port', String(cluster.firstPort + 1));
    await client.query('select from accounts');
    await client.end();
    uris.push(await cluster.uri('--endpoint', 'co2'));
    expect(uris.map((uri) => Number(new URL(uri).port) - cluster.firstPort)).toEqual([0, 1]);
    expect(await cluster.must('sql', '-c', 'select count(*) from accounts')).toMatchObject({
      results: [{ rows: [[String(ACCOUNTS)]] }],
    });
  });

  test('the first coordinator has not been restarted since the cluster was created', async () => {
    const log = logFile(join(routersDir(cluster.home, 'test', 'h1'), 'gtm.co1'));
    expect((await readFile(log, 'utf8')).match(/worker \d+ has started/g)).toHaveLength(1);
  });

  test('a coordinator is restarted alone, and its log shows that', async () => {
    const client = await connect(uris[0]!);
    await cluster.must('restart', 'co2');
    await client.query('select from accounts');
    await client.end();
    await runAt(uris[1]!, 'select from accounts');
    const { stdout } = await cluster.cli('logs', 'gtm/co2');
    expect(stdout.match(/worker \d+ has started/g)).toHaveLength(2);
  });

  test('removing the last datanode is refused', async () => {
    expect(await cluster.cli('remove', 'dn1')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('dn1 is the last datanode'),
    });
  });

  test('a new datanode gets all roles, including those created while it is being added', async () => {
    let [roles, going] = [0, true];
    const defining = async (): Promise<void> => {
      for (; going; await sleep(50)) await run(`create role r${(roles += 1)}`);
    };
    await Promise.all([defining(), cluster.must('add', 'datanode').finally(() => (going = false))]);
    expect(
      await run(
        "execute direct on (dn1, dn2) 'select count(*)::int from pg_roles where rolname ~ $$^r$$'",
      ),
    ).toEqual([[roles], [roles]]);
  });

  test('rebalance moves the tables of all databases under load, and status shows their rows', async () => {
    await underLoad(uris, () => cluster.must('rebalance'));
    expect(
      await inShop("select count(*) > 10 from items group by current_setting('port')"),
    ).toEqual([[true], [true]]);
    expect(await cluster.must('rebalance')).toMatchObject({ moves: [] });
    const { datanodes } = await cluster.must<{ datanodes: DatanodeLoad[] }>('status');
    expect(datanodes.map(({ name, rows }) => [name, rows! > ACCOUNTS / 3])).toEqual([
      ['dn1', true],
      ['dn2', true],
    ]);
  });

  testVerify(isCitus);

  test('a backup under load is restored to the same moment on all nodes', async () => {
    const repository = join(cluster.folder, 'backups');
    let before: number[] = [];
    await underLoad(uris, (load) => {
      before = [...load.acknowledged];
      return cluster.call('POST /v1/backup', { repository });
    });
    const copy = await TestCluster.open();
    onTestFinished(() => copy.destroy());
    await copy.must('restore', '--from', repository, '--as', 'test');
    await audit(await copy.uri(), before);
  });
});

/** Runs statements in the database `shop` on one server, as earlier releases could by mistake. */
async function behindTheBack(member: string, ...statements: string[]): Promise<unknown[][]> {
  const uri = await cluster.uri('--member', member, '--db', 'shop');
  return runAt(uri, 'set session_replication_role = replica', ...statements);
}

async function verify(...options: string[]): Promise<Verified & { code: unknown; all: string[] }> {
  const { code, json, stderr } = await cluster.cli('verify', '--db', 'shop', '--json', ...options);
  expect(json, stderr).toHaveProperty('faults');
  const all = (json as Verified).faults.map(
    ({ table, kind, node, rows, repaired }) =>
      `${table} ${kind} ${node} ${rows}${repaired ? ' repaired' : ''}`,
  );
  return { ...(json as Verified), code, all };
}

function testVerify(isCitus: boolean): void {
  test('verify raises no false alarm while clients write', async () => {
    await run('create table beats (id int) distribute by replication');
    const client = await connect(uris[1]!);
    let going = true;
    const beating = async (): Promise<void> => {
      while (going) await client.query('insert into beats values (1)');
    };
    let result: unknown;
    await underLoad(uris, () =>
      Promise.all([
        beating().finally(() => client.end()),
        cluster
          .must('verify')
          .then((verified) => (result = verified))
          .finally(() => (going = false)),
      ]),
    );
    expect(result).toEqual({ sound: true, tables: isCitus ? 2 : 5, faults: [], saved: [] });
    await run('drop table beats');
  });

  test.runIf(isCitus)(
    'verify compares the placements of reference tables (only with Citus)',
    async () => {
      const [[shard] = []] = await inShop(
        'create table kinds (id int) distribute by replication',
        "select shard_name(logicalrelid, shardid) from pg_dist_shard where logicalrelid = 'kinds'::regclass",
      );
      await behindTheBack(
        'dn2a',
        'set citus.enable_manual_changes_to_shards = on',
        `insert into ${String(shard)} values (1)`,
      );
      expect(await verify()).toMatchObject({ code: 1, all: ['public.kinds copy dn2 1'] });
      expect(await cluster.cli('verify', '--repair')).toMatchObject({ code: 2 });
      await inShop('drop table kinds');
    },
  );

  test.skipIf(isCitus)(
    'verify repairs copies and misplaced rows, and reports the rest (only with the default engine)',
    async () => {
      await inShop(
        'create table kinds (id int primary key, name text) distribute by replication',
        'create table sorts (kind int references kinds) distribute by replication',
        'create table orders (id int primary key) distribute by modulo (id)',
        'create table parts (id int references orders) distribute by modulo (id)',
        'create table twice (id int primary key) distribute by modulo (id)',
        'create table words (word text) distribute by hash (word)',
        'create table narrow (id int) to node (dn1)',
        "create collation blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "insert into kinds values (1, 'same'), (2, 'first')",
        'insert into twice values (1)',
        "insert into words values ('a'), ('A'), ('b'), ('B'), ('c'), ('C'), (null), (null)",
      );
      // Of the spellings that share a datanode, one stays, as it would under the index.
      const index = [
        'delete from words a using words b where lower(a.word) = lower(b.word) and a.ctid < b.ctid',
        'create unique index loose on words (word collate blind)',
      ];
      await behindTheBack(
        'g1',
        ...index,
        'insert into narrow values (1), (2)',
        // An upgrade exempts the indexes that it finds.
        "insert into pgxc_exempt select indrelid, 1, indcollation[0], indclass[0] from pg_index where indexrelid = 'loose'::regclass",
      );
      await behindTheBack(
        'dn1a',
        ...index,
        "insert into kinds values (3, 'only first'); insert into sorts values (3)",
        'insert into orders values (1); insert into parts values (1); insert into twice values (1)',
      );
      await behindTheBack(
        'dn2a',
        ...index,
        'update kinds set name = \'ä, "b"\' where id = 2; insert into kinds values (4, null)',
        'insert into sorts values (4), (4); insert into narrow values (3)',
      );
      const [[duplicates] = []] = await inShop(
        'select (count(word) - count(distinct lower(word)))::int from words',
      );
      const left = [
        'public.narrow stray gtm 2',
        'public.narrow stray dn2 1',
        'public.twice misplaced dn1 1',
        `public.words duplicate null ${Number(duplicates)}`,
      ];
      const repaired = await verify('--repair');
      expect(repaired.all.toSorted()).toEqual(
        [
          ...left,
          'public.kinds copy dn2 3 repaired',
          'public.sorts copy dn2 2 repaired',
          'public.orders misplaced dn1 1 repaired',
          'public.parts misplaced dn1 1 repaired',
        ].toSorted(),
      );
      expect(repaired.faults.flatMap(({ refusal }) => refusal ?? [])).toEqual([
        expect.stringContaining('Key (id)=(1) already exists'),
      ]);
      const lines = (await readFile(repaired.saved[0]!.file, 'utf8')).trim().split('\n');
      expect(lines.map((line) => (JSON.parse(line) as { row: string }).row).toSorted()).toEqual([
        '(2,"ä, ""b""")',
        '(4)',
        '(4)',
        '(4,)',
      ]);
      expect(await verify()).toMatchObject({ code: 1, all: left, saved: [] });
      expect(await behindTheBack('dn2a', 'select name from kinds order by id')).toEqual([
        ['same'],
        ['first'],
        ['only first'],
      ]);
      expect(await inShop('select id from orders join parts using (id) where id = 1')).toEqual([
        [1],
      ]);
      await expect(inShop('insert into parts values (2)')).rejects.toMatchObject({ code: '23503' });
      await inShop('drop table kinds, sorts, orders, parts, twice, words, narrow');
    },
  );
}
