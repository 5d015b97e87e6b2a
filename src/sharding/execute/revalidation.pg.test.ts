/** A statement that waits while DDL gives its names another meaning runs with the new one. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { buildRelease, missingRelease } from '../../../test/support/releases.ts';
import { loadParser } from '../../router/sql/statement.ts';
import { RawSession } from '../../router/testing/raw-session.ts';
import { failure } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { message } from '../../wire/buffer.ts';
import { copyDone, query } from '../../wire/frontend.ts';
import { PATIENCE_MS } from '../catalog/contact.ts';
import { CHANNEL } from '../catalog/definitions.sql.ts';
import { GTM } from '../nodes.ts';
import { startRelease } from '../testing/releases.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';
import { TestShards } from '../testing/test-shards.ts';

const TABLE = `create table t (id int, k int, v text) distribute by hash (id);
  insert into t select i, i + 100 from generate_series(1, 9) i`;
const copied = (distribution: string, name = 'n'): string =>
  `create table ${name} (like t) distribute by ${distribution}; insert into ${name} table t`;

const CHANGES = {
  'a swap by renames': `${copied('hash (k)')}; alter table t rename to old; alter table n rename to t`,
  'a swap of schemas': `drop schema if exists a, b cascade; create schema a; create schema b;
    ${copied('hash (k)', 'a.t')}; alter table t set schema b; alter table a.t set schema public`,
  'DROP and CREATE': `drop table t; create table t (id int, k int, v text) distribute by replication;
    insert into t select i, i + 100 from generate_series(1, 9) i`,
  'a move of the new table': `drop table t; ${TABLE}; alter table t distribute by modulo (k)`,
  'columns that exchange their names': `update t set k = k - 100;
    alter table t rename id to x; alter table t rename k to id; alter table t rename x to k`,
};

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;
  let port: number | undefined;
  const elsewhere = async () =>
    cluster.session({ port: (port ??= await cluster.shards.addCoordinator({})) });
  const untilWaiting = async (count: number): Promise<void> => {
    const servers = [...cluster.shards.servers.values()];
    const waiting = async (): Promise<number> => {
      const sql = 'select count(*) from pg_locks where not granted';
      const counts = await Promise.all(servers.map((one) => one.value(sql)));
      return counts.reduce((sum, one) => sum + Number(one), 0);
    };
    await expect.poll(waiting).toBeGreaterThanOrEqual(count);
  };

  it.each(Object.entries(CHANGES))('%s', async (_, change) => {
    await run(TABLE);
    const statements = [
      'insert into t (id, k) values (20, 21), (22, 23), (24, 25), (26, 27)',
      'insert into t (id, k) values (28, 29)',
      ...[1, 2, 3, 4].map((id) => `update t set v = 'new' where id = ${id} returning id`),
    ];
    const sessions = [];
    while (sessions.length < statements.length) sessions.push(await elsewhere());
    for (const session of sessions) await run('table t', session);
    await run(`begin; ${change}`);
    const answers = sessions.map((session, i) => run(statements[i]!, session));
    await untilWaiting(statements.length);
    await run('commit');
    expect((await Promise.all(answers)).flat()).toEqual(['1', '2', '3', '4']);
    for (const id of [20, 22, 24, 26, 28])
      for (const condition of [`id = ${id}`, `k = ${id + 1}`])
        expect(await run(`select count(*) from t where ${condition}`), condition).toEqual(['1']);
    expect(await run('select count(*), count(v) from t')).toEqual(['14|4']);
  });

  it('a former plan leaves nothing among the new definitions', async () => {
    await run(
      "create type mood as enum ('glad'); create table m (id int, e mood) distribute by replication",
    );
    const session = await elsewhere();
    const insert = (id: number) =>
      session.query({
        name: 'put',
        text: 'insert into m (id, e) values ($1, $2)',
        values: [id, 'glad'],
      });
    await insert(1);
    // The types of its parameters are then inferred again, which waits on the gtm.
    await run('create table other (id int)');
    await run('begin; alter table m add extra int default 7');
    const waiting = insert(2);
    await untilWaiting(1);
    await run('commit');
    await waiting;
    await insert(3);
    expect(await run('select sum(extra) from m')).toEqual(['21']);
  });

  it.each([
    ['select count(*) from gate, t', ['9']],
    ['select one from gate, t', Array<string>(9).fill('1')],
    ['with g as (table gate) update t set k = k + 1', []],
    ['begin; with g as (table gate) update t set k = k + 1; commit', []],
  ])('DDL that overtakes it on one datanode causes no deadlock: %s', async (sql, rows) => {
    await run(`${TABLE}; create table gate distribute by replication as select 1 as one`);
    const datanode = await cluster.shards.servers.get('dn2')!.connect();
    onTestFinished(() => datanode.end());
    await datanode.query('begin; lock gate');
    const answer = run(sql, await elsewhere());
    await untilWaiting(1);
    const migration = run('alter table t add z int');
    await untilWaiting(2);
    await datanode.query('commit');
    expect(await Promise.all([answer, migration])).toEqual([rows, []]);
    expect(await run('select min(k) from t')).toEqual([rows.length > 0 ? '101' : '102']);
  });

  it.each([
    "alter table d alter n set default nextval('s')",
    'alter table d alter n set not null, alter n add generated by default as identity (start 100)',
    "alter table d drop n; alter table d add n int default nextval('s')",
  ])('a default from a sequence: %s', async (change) => {
    await run('create sequence s start 100; create table d (id int primary key, n int)');
    const statements = ['(1), (2), (3)', '(4)', '(5)', '(6)'];
    const sessions = [];
    while (sessions.length < statements.length) sessions.push(await elsewhere());
    await run(`begin; ${change}`);
    const answers = sessions.map((one, i) =>
      run(`insert into d (id) values ${statements[i]}`, one),
    );
    await untilWaiting(statements.length);
    await run('commit');
    await Promise.all(answers);
    await run('insert into d (id) values (7)');
    expect(await run('select count(distinct n), min(n) >= 100 from d')).toEqual(['7|t']);
  });

  it('a default of the distribution column', async () => {
    await run('create table keyed (id int, n int) distribute by modulo (id)');
    const other = await elsewhere();
    await run('begin; alter table keyed alter id set default 1');
    const inserted = run('insert into keyed (n) values (5)', other);
    await untilWaiting(1);
    await run('commit');
    await inserted;
    expect(await run('select n from keyed where id = 1')).toEqual(['5']);
  });

  it('columns in another order', async () => {
    await run('create table swapped (id int, a int, b int)');
    const other = await elsewhere();
    await run('begin; drop table swapped; create table swapped (id int, b int, a int)');
    const inserted = run('insert into swapped values (1, 2, 3), (4, 2, 3), (7, 2, 3)', other);
    await untilWaiting(1);
    await run('commit');
    await inserted;
    expect(await run('select distinct a, b from swapped')).toEqual(['3|2']);
  });

  it('a renamed schema', async () => {
    await run(`create schema live; create schema next; create table live.s (id int, k int);
      create table next.s (id int, k int) distribute by hash (k);
      insert into next.s select i, i + 100 from generate_series(1, 9) i`);
    await run('begin; alter schema live rename to past; alter schema next rename to live; commit');
    const guards = "select count(*) from pgxc_guards('{live.s}')";
    expect(await cluster.onDatanodes(guards)).toEqual(['1', '1', '1']);
    expect(await run('select k from live.s where id = 4', await elsewhere())).toEqual(['104']);
    await run('drop schema live, past cascade');
  });

  const SWAP = CHANGES['a swap by renames'];
  const [ONE, TWO] = ['(20, 21)', '(20, 21), (22, 23)'];
  it.each([
    ['as its first statement', 'begin', SWAP, ONE, undefined],
    ['on the gtm', 'begin; insert into log values (1)', SWAP, TWO, undefined],
    [
      'and keeps its route',
      'begin; insert into log values (1)',
      'alter table t add x int',
      ONE,
      undefined,
    ],
    ['and loses its route', 'begin; insert into log values (1)', SWAP, ONE, '40001'],
    [
      'and needs the gtm',
      'begin; insert into log values (1)',
      "alter table t alter v set default nextval('s')",
      ONE,
      '40001',
    ],
  ])('a transaction block waits %s', async (_, begin, change, rows, code) => {
    await run(`${TABLE}; create table log (id int); create sequence s`);
    const other = await elsewhere();
    await run(begin, other);
    await run(`begin; ${change}`);
    const answer = failure(run(`insert into t values ${rows}`, other));
    await untilWaiting(1);
    await run('commit');
    expect(await answer).toBe(code);
    await run('commit', other);
    expect(await run('select id from t where k = 21')).toEqual(code ? [] : ['20']);
  });

  it.each([
    [
      'the gtm',
      'select 1 as id',
      'select count(*) from pg_catalog.pgxc_group right join v on true',
    ],
    ['one datanode', 'select id from n', 'select count(*) from gate, v'],
    ['all datanodes', 'select id from t where id < 3 limit 2', 'select count(*) from gate, v'],
  ])('a view that is replaced behind a query for %s', async (where, view, sql) => {
    await run(`${TABLE}; ${copied('replication')}; create view v as ${view};
      create table gate (id int) distribute by replication; insert into gate values (1)`);
    const other = await elsewhere();
    const nodes = where === 'the gtm' ? [GTM] : ['dn1', 'dn2', 'dn3'];
    const holders = await Promise.all(
      nodes.map((node) => cluster.shards.servers.get(node)!.connect()),
    );
    for (const one of holders)
      await one.query(`begin; lock ${nodes[0] === GTM ? 'pgxc_group' : 'gate'}`);
    const count = run(sql, other);
    await untilWaiting(1);
    await run('create or replace view v as select id from t');
    for (const one of holders) await one.end();
    expect(await count).toEqual(['9']);
  });

  it('a coordinator that connects during the commit', async () => {
    await run(`${TABLE}; create sequence s start 100`);
    const holder = await cluster.shards.servers.get(GTM)!.connect();
    await holder.query('begin; lock pgxc_transaction in exclusive mode');
    const changed = run("alter table t alter k set default nextval('s')");
    await untilWaiting(1);
    const late = await cluster.session({
      port: await cluster.shards.addCoordinator({ isEventual: true }),
    });
    const inserted = run('insert into t (id) values (20)', late);
    await untilWaiting(2);
    await Promise.all([holder.end(), changed, inserted]);
    expect(await run("select count(*), nextval('s') from t where id = 20")).toEqual(['1|101']);
  });

  it.each([
    ["alter v set default nextval('s')", '13|4'],
    ['distribute by hash (id)', '13|0'],
  ])('COPY behind ALTER TABLE %s', async (change, counts) => {
    await run(`${TABLE}; create sequence s start 100`);
    const other = await RawSession.open(cluster.shards.port, { password: 'secret' });
    onTestFinished(() => other.end());
    await run(`begin; alter table t ${change}`);
    other.send(query('copy t (id) from stdin'));
    await untilWaiting(1);
    await run('commit');
    await other.read(1, 'G');
    other.send(message('d', Buffer.from('20\n21\n22\n23\n')), copyDone());
    expect(await other.read()).toBe('COPY_4 [I]');
    expect(await run('select count(*), count(distinct v) from t')).toEqual([counts]);
  });

  it.each(['a swap by renames', 'DROP and CREATE'] as const)(
    'DISTRIBUTE BY behind %s',
    async (change) => {
      await run(TABLE);
      await run(`begin; ${CHANGES[change]}`);
      const moved = run('alter table t distribute by modulo (k)', await elsewhere());
      await untilWaiting(1);
      await run('commit');
      await moved;
      expect(
        await run("select pcrelid::regclass from pgxc_class where pclocatortype = 'M'"),
      ).toEqual(['t']);
      expect(await run('select id from t where k = 104')).toEqual(['4']);
    },
  );

  it('FOR UPDATE with a subquery of its table locks only the rows that it returns', async () => {
    await run(`create table tree (id int primary key, root int);
      insert into tree values (1, 1), (2, 1), (3, 1), (4, 4), (5, 4), (6, null)`);
    const locking = (ids: string): string =>
      `select id from tree where (root in (select root from tree where id in (${ids}))) order by id for update`;
    const other = await elsewhere();
    expect(await run(locking('6, 7'))).toEqual([]);
    expect(await run(locking('2, 5'))).toEqual(['1', '2', '3', '4', '5']);
    await run(`create table words (id int primary key, w varchar(9));
      insert into words values (1, 'a"b'), (2, 'a"b'), (3, 'NULL'), (4, null), (5, 'NULL'), (6, '')`);
    const same =
      'select id from words where w in (select w from words where id = $1) order by id for share';
    for (const [id, ids] of [
      [1, '1,2'],
      [3, '3,5'],
      [4, ''],
      [6, '6'],
    ])
      expect((await run(same, other, [id])).join()).toBe(ids);
    expect(await run(`begin; ${locking('2')}`)).toEqual(['1', '2', '3']);
    const free = 'select id from tree order by id for update skip locked';
    expect(await run(free, other)).toEqual(['4', '5', '6']);
    const waiting = run(`begin; ${locking('1')}`, other);
    await untilWaiting(1);
    // As in PostgreSQL, the waiting statement drops a row that has left, and misses a new one.
    await run('update tree set root = 3 where id = 3; insert into tree values (7, 1); commit');
    expect(await waiting).toEqual(['1', '2']);
    await run('commit', other);
  });

  it('a replaced view', async () => {
    await run(`${TABLE}; ${copied('replication')}; create view v as select id from n`);
    const other = await elsewhere();
    expect(await run('select count(*) from v', other)).toEqual(['9']);
    await run('begin; create or replace view v as select id from t');
    const count = run('select count(*) from v', other);
    await untilWaiting(1);
    await run('commit');
    expect(await count).toEqual(['9']);
    await run('begin; drop view v; rollback');
    expect(await run('select count(*) from v', other)).toEqual(['9']);
  });

  it('a coordinator that does not hear the gtm goes on, but not with former definitions', async () => {
    await run(`${TABLE}; ${copied('replication')}; create view v as select id from n;
      create sequence s start 100; select nextval('s')`);
    const gtm = cluster.shards.servers.get(GTM)!;
    const own = await cluster.shards.addCoordinator({});
    const [reader, writer] = [
      await cluster.session({ port: own }),
      await cluster.session({ port: own }),
    ];
    for (const one of [reader, writer]) await run('table t', one);
    const pid = Number(
      await gtm.value(`select pid from pg_stat_activity
        where application_name like 'pgorbit definitions%' order by backend_start desc limit 1`),
    );
    process.kill(pid, 'SIGSTOP');
    let answers: Promise<string[][]>;
    try {
      await sleep(PATIENCE_MS);
      expect(await run('select count(*) from v', reader)).toEqual(['9']);
      await run('insert into t (id) values (20)', writer);
      await run(`create or replace view v as select id from t where id < 20;
        alter table t alter k set default nextval('s')`);
      answers = Promise.all([
        run('select count(*) from v', reader),
        run('insert into t (id) values (21) returning k', writer),
      ]);
      // They get the chance to answer too early.
      await Promise.race([answers, sleep(500)]);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    expect(await answers).toEqual([['9'], ['101']]);
    expect(await cluster.onDatanodes('select count(*) from pgxc_defined')).toEqual(['1', '1', '1']);
  });

  it('a coordinator whose connection has ended unnoticed uses no former definitions', async () => {
    await run(`${TABLE}; ${copied('replication')}; create view v as select id from n`);
    const gtm = cluster.shards.servers.get(GTM)!;
    const connecting = vi.spyOn(Backend.prototype, 'run');
    onTestFinished(() => connecting.mockRestore());
    const reader = await cluster.session({ port: await cluster.shards.addCoordinator({}) });
    await run('table v', reader);
    const at = connecting.mock.calls.findIndex(([sql]) => sql.startsWith(`listen ${CHANNEL}`));
    const control = connecting.mock.contexts[at] as Backend;
    await run('begin; create or replace view v as select id from t where id < 3');
    // It has just had an answer, and hears nothing more, as in a partition.
    await sleep(PATIENCE_MS / 4);
    await run('select id from t where id = 1', reader);
    control.pause();
    let answer: Promise<string[]>;
    try {
      await gtm.value(`select pg_terminate_backend(${control.connection.pid})`);
      await gtm.until(
        `select count(*) from pg_stat_activity where pid = ${control.connection.pid}`,
        '0',
      );
      await run('commit');
      answer = run('select count(*) from v', reader);
      await Promise.race([answer, sleep(300)]);
    } finally {
      control.resume();
    }
    expect(await answer).toEqual(await run('select count(*) from t where id < 3'));
  });

  it('only coordinators note DDL on a datanode, also on one that publishes all tables', async () => {
    const dn1 = await cluster.shards.servers.get('dn1')!.connect();
    onTestFinished(async () => {
      await dn1.query('drop publication everything');
      await dn1.end();
    });
    await dn1.query('create publication everything for all tables');
    await run('create table a (id int)');
    await run('create table b (id int)');
    for (const start of ['', '/* pgorbit defined */'])
      await expect(dn1.query(`${start} select pgxc_note_definitions('NaN')`)).rejects.toMatchObject(
        { code: '42501' },
      );
    expect(await cluster.onDatanodes('select count(*) from pgxc_defined')).toEqual(['1', '1', '1']);
  });

  it('a table that is routed like the former one needs no guard', async () => {
    await run('create table fresh (id int primary key)');
    await run('begin; drop table fresh; create table fresh (id int primary key, v text); commit');
    await run("alter table fresh alter v set default 'x', add at timestamptz default now()");
    await run(
      'create schema c; create table c.own (id int, n serial, m int generated always as identity)',
    );
    await run('alter table c.own rename n to x; alter table c.own rename m to y');
    await run('alter schema c rename to d');
    await run("create sequence s; alter table fresh alter id set default nextval('s')");
    expect(await cluster.onDatanodes("select count(*) from pgxc_guards('{fresh,d.own}')")).toEqual([
      '0',
      '0',
      '0',
    ]);
  });
});

const EARLIER = 'b3f195a2';
const missing = missingRelease(EARLIER);

it.skipIf(missing)(
  `coordinators of two releases follow each other's DDL${missing ? ` (${missing})` : ''}`,
  async () => {
    await loadParser();
    const [earlier, current] = [
      await startRelease(await buildRelease(EARLIER), 18),
      new TestShards(),
    ];
    onTestFinished(async () => {
      current.servers.clear();
      await current.stop();
      await earlier.stop();
    });
    for (const [node, server] of earlier.servers) current.servers.set(node, server);
    current.port = await current.addCoordinator({});
    const clients = [await earlier.connect(), await current.connect()];
    const waiting = (): Promise<string[]> =>
      Promise.all(
        [...earlier.servers.values()].map((one) =>
          one.value('select count(*) from pg_locks where not granted'),
        ),
      );
    for (const [migrator, writer] of [clients, clients.toReversed()]) {
      await migrator!.query(`drop table if exists t, old; ${TABLE}`);
      await migrator!.query(`begin; ${CHANGES['a swap by renames']}`);
      const inserted = writer!.query('insert into t values (28, 29)');
      await expect.poll(waiting).toContain('1');
      await Promise.all([migrator!.query('commit'), inserted]);
      expect((await writer!.query('select id from t where k = 29')).rows).toEqual([{ id: 28 }]);
    }
  },
);
