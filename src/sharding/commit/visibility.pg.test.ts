/**
 * Tests that a commit becomes visible at one moment, and that a statement has one snapshot. Most
 * tests hold a commit or a statement in the middle, with a lock or by stopping a server process.
 */
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { cancel, failure, value } from '../../router/testing/test-router.ts';
import { sleep } from '../../system/lifecycle.ts';
import { SEED, seeded } from '../../system/testing/random.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { TestShards } from '../testing/test-shards.ts';
import { gidOf } from './decisions.ts';
import { GTM } from '../nodes.ts';

/** With MODULO, the keys 0, 1 and 2 are on dn1, dn2 and dn3. */
const TABLES = `
create table t (id int primary key, n int) distribute by modulo (id);
create table u (id int primary key, ref int) distribute by modulo (id);
create table r (id int primary key, n int) distribute by replication`;
const ROWS = `
delete from t; delete from u; delete from r;
insert into t values (0, 0), (1, 0), (2, 0);
insert into r values (0, 0)`;
const NAP = `create function nap(id int) returns bool immutable language plpgsql
  as 'begin if id = 0 then perform pg_sleep(0.4); end if; return true; end'`;

/** Gives a statement the chance to answer too early. A correct result does not depend on the time. */
const chanceFor = (work: Promise<unknown>) => Promise.race([failure(work), sleep(120)]);

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  let shards: TestShards;
  let admin: Client;
  const ports = { same: 0, other: 0, eventual: 0 };
  const sessions: Client[] = [];
  const stopped: number[] = [];

  const session = async (through: keyof typeof ports = 'same') => {
    sessions.push(await shards.connect({ port: ports[through] }));
    return sessions.at(-1)!;
  };
  const on = (node: string, sql: string) => shards.servers.get(node)!.value(sql);
  const direct = async (node: string) => {
    sessions.push(await shards.servers.get(node)!.connect());
    return sessions.at(-1)!;
  };
  const untilActive = async (node: string, condition: string) => {
    const sql = `select exists (select from pg_stat_activity where ${condition})`;
    await expect.poll(() => on(node, sql)).toBe('true');
  };
  const processOnDn2 = async (client: Client) => {
    const pid = Number(await value(client, 'select pg_backend_pid()'));
    await client.query('select from t where id = 1');
    return Number(
      await on('dn2', `select pid from pg_locks where locktype = 'advisory' and objid = ${pid}`),
    );
  };
  const resume = () => {
    for (const pid of stopped.splice(0)) process.kill(pid, 'SIGCONT');
  };

  /** Commits the open transaction of `writer` on all nodes but dn2, which waits for resume(). */
  const commitHalf = async (writer: Client) => {
    const pid = await processOnDn2(writer);
    const gtm = await direct(GTM);
    await gtm.query('begin; lock pgxc_transaction in share mode');
    const committed = writer.query('commit');
    await untilActive(GTM, "wait_event_type = 'Lock' and query like '%pgxc_commit%'");
    stopped.push(pid);
    process.kill(pid, 'SIGSTOP');
    await gtm.query('commit');
    await expect.poll(() => on('dn1', 'select count(*) from pg_prepared_xacts')).toBe('0');
    return async (early: Promise<unknown>) => {
      await chanceFor(early);
      resume();
      await committed;
    };
  };

  beforeAll(async () => {
    shards = await TestShards.start(version, { isShared: true });
    ports.same = shards.port;
    ports.other = await shards.addCoordinator({ isShared: true });
    ports.eventual = await shards.addCoordinator({ isShared: true, isEventual: true });
    admin = await shards.connect();
    await admin.query(`${TABLES}; ${NAP}`);
  });
  afterAll(() => shards?.stop());
  beforeEach(() => admin.query(ROWS));
  afterEach(async () => {
    resume();
    await Promise.all(sessions.splice(0).map((one) => one.end()));
  });

  it.each(['same', 'other'] as const)(
    'shows all of a commit once a row has shown it, through the %s coordinator',
    async (through) => {
      const writer = await session();
      const statements = {
        'select n from t where id = 1': 1,
        'select n from t where id = 01 for share': 1,
        'select sum(n)::int from t': 2,
        'delete from u where id = 1 returning ref': 7,
        'update u set ref = ref where ref = 8 returning id': 4,
      };
      const readers = await Promise.all(Object.keys(statements).map(() => session(through)));
      for (const reader of readers) await reader.query('table t');
      await writer.query(`begin; update t set n = 1 where id = 0; update t set n = 1 where id = 1;
        insert into u values (1, 7); insert into u values (4, 8)`);
      const finish = await commitHalf(writer);
      expect(await value(readers[0]!, 'select n from t where id = 0')).toBe(1);
      // A commit that is stuck on one datanode keeps nobody from using the others.
      await readers[0]!.query('update t set n = 0 where id = 2');
      const answers = Promise.all(Object.keys(statements).map((sql, i) => value(readers[i]!, sql)));
      await finish(answers);
      expect(await answers).toEqual(Object.values(statements));
    },
  );

  it.each([
    ['an advisory lock', 'select pg_advisory_xact_lock(1)', 'same', 'other'],
    ['an advisory lock', 'select pg_advisory_xact_lock(1)', 'eventual', 'eventual'],
    ['a row lock', 'select from t where id = 0 for update', 'eventual', 'eventual'],
    ['a row lock', 'select from r for update', 'same', 'eventual'],
    ['a table lock', 'lock u', 'same', 'other'],
  ] as const)('shows a commit to the next holder of %s (%s; %s, %s)', async (_, lock, a, b) => {
    const [writer, reader] = [await session(a), await session(b)];
    // Only dn2 is written. The lock alone makes this a commit in two phases.
    await writer.query(`begin; ${lock}; update t set n = 1 where id = 1`);
    const seen = reader
      .query(`begin; ${lock}`)
      .then(() => value(reader, 'select n from t where id = 1'));
    const finish = await commitHalf(writer);
    await finish(seen);
    expect(await seen).toBe(1);
  });

  it('commits in two phases only while the session holds an advisory lock', async () => {
    const writer = await session('eventual');
    const decisions = () => on(GTM, 'select count(*) from pgxc_transaction');
    const before = Number(await decisions());
    await writer.query('select pg_advisory_lock(1)');
    await writer.query('update t set n = 1 where id = 1');
    await writer.query('select pg_advisory_unlock(1)');
    await writer.query('update t set n = 2 where id = 1');
    expect(Number(await decisions())).toBe(before + 1);
  });

  it.each([
    ['note()', "language plpgsql as 'begin insert into spatial values (1); return 0; end'", 1],
    ['new_object(oid default 0)', "language internal as 'be_lo_create'", 1],
    ['nothing()', "language plpgsql as 'begin return 0; end'", 0],
  ])('commits in two phases if %s has written on the gtm', async (signature, body, decisions) => {
    // Like a table of an extension, it is unknown to the map.
    await on(GTM, 'create table if not exists spatial (n int)');
    await admin.query(`create function ${signature} returns oid ${body}`);
    const writer = await session();
    const count = async () => Number(await on(GTM, 'select count(*) from pgxc_transaction'));
    const before = await count();
    await writer.query(
      `begin; select ${signature.replace(/\(.*/, '()')}; update t set n = 1 where id = 1; commit`,
    );
    expect((await count()) - before).toBe(decisions);
  });

  it('shows a commit to a session that has received its notification', async () => {
    const [writer, listener] = [await session(), await session('other')];
    await listener.query('listen news');
    const seen = new Promise((resolve) => listener.once('notification', resolve)).then(() =>
      value(listener, 'select sum(n)::int from t where id = 1'),
    );
    await writer.query('begin; update t set n = 1; notify news');
    const finish = await commitHalf(writer);
    await finish(seen);
    expect(await seen).toBe(1);
  });

  it('ends the lease of a busy coordinator before another one commits', async () => {
    const [writer, reader] = [await session(), await session('other')];
    const read = () => value(reader, 'select n from t where id = 1');
    const leases =
      "select count(*) from pg_locks where relation = 'pgxc_barrier'::regclass and mode = 'ShareLock'";
    let isShown = false;
    const last = (async () => {
      for (;;) {
        const mustSee = isShown;
        const n = await read();
        if (mustSee || n === 1) return n;
      }
    })();
    await writer.query('begin; update t set n = 1');
    await expect.poll(() => on(GTM, leases)).toBe('1');
    const finish = await commitHalf(writer);
    isShown = true;
    await finish(last);
    expect(await last).toBe(1);
  });

  it('waits for the rest of a commit whose coordinator has stopped, but not for an undecided one', async () => {
    const [reader, canceled] = [await session(), await session()];
    const [dn1, dn2] = [await direct('dn1'), await direct('dn2')];
    const gid = gidOf('stopped');
    for (const node of [dn1, dn2])
      await node.query(`begin; update t set n = 1; prepare transaction '${gid}'`);
    // The barrier would have ended a lease.
    const gtm = await direct(GTM);
    await gtm.query('begin; lock pgxc_barrier in row exclusive mode; commit');
    expect(await value(reader, 'select n from t where id = 1')).toBe(0);
    await gtm.query("select pgxc_commit('stopped')");
    await dn1.query(`commit prepared '${gid}'`);
    const seen = value(reader, 'select n from t where id = 1');
    let outcome: string | undefined;
    void failure(canceled.query('select n from t where id = 1')).then((code) => (outcome = code));
    try {
      await expect.poll(() => cancel(canceled).then(() => outcome)).toBe('57014');
    } finally {
      await dn2.query(`commit prepared '${gid}'`);
    }
    expect(await seen).toBe(1);
  });

  describe.each(['alone', 'in a block'])('a statement %s', (how) => {
    const begin = async () => {
      const client = await session('other');
      await client.query('set client_min_messages = error');
      if (how !== 'alone') await client.query('begin; insert into r values (9, 9)');
      return client;
    };

    it('changes all or none of the rows of a commit, although one datanode begins late', async () => {
      const [writer, deleter] = [await session(), await begin()];
      await writer.query('begin; insert into u values (0), (1), (2)');
      // On dn2, the DELETE queues behind a lock that waits for the writer.
      const locked = (await direct('dn2')).query('begin; lock u in share mode; commit');
      await untilActive('dn2', "wait_event = 'relation'");
      const deleted = deleter.query('delete from u returning id');
      await untilActive('dn1', "query like 'delete from u%' and state = 'idle in transaction'");
      await Promise.all([writer.query('commit'), locked]);
      expect((await deleted).rows).toHaveLength(3);
      expect(await value(deleter, 'select count(*)::int from r')).toBe(how === 'alone' ? 1 : 2);
    });

    it.each([
      'delete from t where not exists (select from u where u.ref = t.id and nap(u.id)) and id > 2',
      `with used as (update u set ref = ref where nap(id) returning ref)
       delete from t where id not in (select ref from used) and id > 2`,
      `with used as (update u set ref = ref where nap(id) returning ref)
       select from t where id not in (select ref from used) and id > 2`,
    ])('reads all tables at one moment: %s', async (sql) => {
      const [writer, cleaner] = [await session(), await begin()];
      await writer.query('insert into u values (0, 0)');
      const orphans = cleaner.query(sql);
      await untilActive('dn1', "wait_event = 'PgSleep'");
      await writer.query('insert into t values (5, 0); insert into u values (4, 5)');
      expect((await orphans).rowCount).toBe(0);
    });

    it('reads the rows of the gtm at the same moment as those of the datanodes', async () => {
      const [writer, cleaner] = [await session(), await begin()];
      await writer.query('insert into u values (0, 0)');
      const orphans = cleaner.query(`select from pg_largeobject_metadata where oid = 99
        and not exists (select from u where ref = 99 and nap(id) or not nap(id))`);
      await untilActive('dn1', "wait_event = 'PgSleep'");
      await writer.query('select lo_create(99); insert into u values (4, 99)');
      const { rowCount } = await orphans;
      await writer.query('select lo_unlink(99)');
      expect(rowCount).toBe(0);
    });

    it.each([
      ['a query', (sql: string) => [sql]],
      ['a cursor', (sql: string) => [`declare c cursor with hold for ${sql}`, 'fetch c']],
    ])('reads a large object at the same moment as the datanodes, in %s', async (_, statements) => {
      const [writer, reader] = [await session(), await begin()];
      await writer.query("select lo_from_bytea(98, '0'); insert into u values (0, 0), (1, 0)");
      const read = async (): Promise<unknown> => {
        const sql = `select max(ref)::text = encode(lo_get(98), 'escape') from u where nap(id)`;
        let last: unknown;
        for (const one of statements(sql)) last = (await reader.query(one)).rows[0];
        return last;
      };
      const isEqual = read();
      await untilActive('dn1', "wait_event = 'PgSleep'");
      await writer.query("select lo_put(98, 0, '1'); update u set ref = 1 where id = 1");
      const found = await isEqual;
      await writer.query('select lo_unlink(98)');
      expect(found).toEqual({ '?column?': true });
    });

    it('copies the data of the gtm beside those of the datanodes only from one snapshot', async () => {
      const sql = "copy (select id from t, pg_largeobject_metadata) to '/dev/null'";
      expect(await failure((await begin()).query(sql))).toBe(how === 'alone' ? undefined : '0A000');
    });

    it.each([
      'update t set n = n + 1 returning n',
      'update t set n = n + 1 where not exists (select from u where ref = t.n) returning n',
      'with one as (update t set n = n + 1 returning n) select n from one left join u on ref = n',
    ])('waits for a row lock, and lets its holder commit: %s', async (sql) => {
      const [holder, waiter] = [await session(), await begin()];
      const notices: unknown[] = [];
      waiter.on('notice', (notice) => notices.push(notice));
      await holder.query('begin; update t set n = 10');
      const updated = waiter.query(sql);
      await untilActive('dn2', "wait_event = 'transactionid'");
      await holder.query('commit');
      expect((await updated).rows).toEqual([{ n: 11 }, { n: 11 }, { n: 11 }]);
      expect(notices).toEqual([]);
      const level = "select current_setting('client_min_messages') from t where id = 1";
      expect(await value(waiter, level)).toBe('error');
    });
  });

  it("returns to the client's savepoint when a statement on several datanodes fails", async () => {
    const client = await session();
    await client.query('begin; update t set n = 1; savepoint one; update t set n = 2');
    expect(await failure(client.query('update t set n = 1 / (id - 1)'))).toBe('22012');
    await client.query('rollback to one; commit');
    expect(await value(client, 'select sum(n)::int from t')).toBe(3);
  });

  it.each([
    ['select now()', 0],
    ['set local work_mem = 999; select 1', 0],
    ['select n from t where id = 0', 0],
    ['lock u in share mode; set local work_mem = 999; show work_mem; select 1', 0],
    ['set local work_mem = 999; show work_mem; savepoint one', 3],
    ['/* first */ lock u in share mode', 3],
  ])('takes the snapshot of REPEATABLE READ where PostgreSQL does: %s', async (first, sum) => {
    const reader = await session('other');
    await reader.query('begin isolation level repeatable read');
    await reader.query(first);
    await admin.query('update t set n = 1');
    expect(await value(reader, 'select sum(n)::int from t')).toBe(sum);
    await admin.query('update t set n = 2');
    expect(await value(reader, 'select sum(n)::int from t')).toBe(sum);
  });

  it('includes the rows of the gtm in the snapshot of REPEATABLE READ', async () => {
    const reader = await session('other');
    await reader.query('begin isolation level repeatable read; select from t where id = 0');
    await admin.query('select lo_create(4711)');
    expect(await value(reader, 'select count(*)::int from pg_largeobject_metadata')).toBe(0);
  });

  it('refuses a change of settings that would take the snapshot between two locks', async () => {
    const sql = 'begin isolation level repeatable read; lock t; set local work_mem = 999; lock u';
    expect(await failure((await session()).query(sql))).toBe('0A000');
  });

  describe('a serializable transaction', () => {
    const BEGIN = 'begin isolation level serializable';
    const BY_DEFAULT = 'set default_transaction_isolation = serializable';
    const after = async (...statements: string[]) => {
      const client = await session();
      for (const sql of statements) await client.query(sql);
      return client;
    };
    const staysOnOneNode = async (client: Client) => {
      const level = "select current_setting('transaction_isolation') from t where id = $1";
      expect(await value(client, level, [1])).toBe('serializable');
      await expect(client.query('update t set n = 1 where id < $1', [9])).rejects.toMatchObject({
        code: '0A000',
        hint: expect.stringMatching(/REPEATABLE READ with explicit locks/) as unknown,
      });
      await client.query('rollback');
      expect(await value(admin, 'select sum(n)::int from t')).toBe(0);
    };

    it.each([
      [[BEGIN]],
      [['begin', 'set transaction isolation level serializable']],
      [['begin isolation level repeatable read, isolation level serializable']],
      [[BEGIN, 'select from t where id = 0', 'commit and chain']],
      [[BY_DEFAULT]],
      [[BY_DEFAULT, 'begin']],
      [['set session characteristics as transaction isolation level serializable']],
    ])('stays on one node after %j', async (statements) => {
      await staysOnOneNode(await after(...statements));
    });

    it('stays on one node with the default of a startup option', async () => {
      const options = '-c default_transaction_isolation=serializable';
      sessions.push(await shards.connect({ options }));
      await staysOnOneNode(sessions.at(-1)!);
    });

    it.each(['role ann', 'database postgres'])(
      'stays on one node with the default of %s, even if only the gtm has it',
      async (owner) => {
        await on(GTM, `alter ${owner} ${BY_DEFAULT}`);
        try {
          // A new coordinator has no connections from before the change.
          sessions.push(await shards.connect({ port: await shards.addCoordinator({}) }));
          await staysOnOneNode(sessions.at(-1)!);
        } finally {
          await on(GTM, `alter ${owner} reset default_transaction_isolation`);
        }
      },
    );

    it.each([
      'select sum(n) from t',
      'select from t a, t b where a.id = 0 and b.id = 1',
      'insert into u values (0, 0), (1, 0)',
      'insert into u select 1, n from t where id = 0',
      'update r set n = 1',
      'insert into r values (1, 1)',
      'copy t to stdout',
      'copy (table t) to stdout',
      'copy u from stdin',
      'truncate u',
      'create table v as table t',
      'declare c cursor with hold for table t',
      'prepare p as table t; execute p',
      "execute direct on (dn1, dn2) 'table t'; select",
    ])('is refused for %s', async (sql) => {
      for (const first of [BEGIN, BY_DEFAULT, `${BY_DEFAULT}; commit; begin`])
        await expect((await after(first)).query(sql)).rejects.toThrow(/on more than one node/);
    });

    it('is refused even if it only reads, as for pg_dump --serializable-deferrable', async () => {
      const client = await after(`${BEGIN}, read only, deferrable`, 'lock t in access share mode');
      expect(await failure(client.query('copy t to stdout'))).toBe('0A000');
    });

    it('keeps its node after a rollback to a savepoint', async () => {
      const client = await after(BEGIN, 'savepoint s', 'select from t where id = 1');
      for (let i = 0; i < 2; i += 1) {
        await client.query('rollback to s');
        expect(await failure(client.query('update t set n = 1 where id = 0'))).toBe('0A000');
      }
      await client.query('rollback to s; update t set n = 5 where id = 1; commit');
      expect(await value(admin, 'select sum(n)::int from t')).toBe(5);
    });

    it.each(['', 'create temp table notes as select 1'])(
      'finds a write skew within a datanode: %s',
      async (more) => {
        await admin.query('insert into t values (4, 0)');
        const [one, two] = [await after(BEGIN, more), await after(BEGIN, more)];
        await one.query('select from t where id = 1');
        await two.query('select from t where id = 4');
        await one.query('update t set n = 1 where id = 4');
        await two.query('update t set n = 1 where id = 1');
        await one.query('commit');
        expect(await failure(two.query('commit'))).toBe('40001');
        expect(await value(admin, 'select sum(n)::int from t')).toBe(1);
      },
    );

    it('can use sequences, catalogs, temporary tables, DDL and a copy beside its node', async () => {
      const client = await after(
        BY_DEFAULT,
        'create table v (id int primary key, k serial) distribute by modulo (id)',
        'begin',
        'table r',
        'alter table v add n int default 1; create index on v (k); analyze v; lock t',
        'create table w (id int) partition by list (id); create table w1 partition of w default',
        'create table x as table t with no data',
        'create temp table notes as select relname from pg_class',
        "insert into v (id) values (1), (4); select nextval('v_k_seq')",
        'update t set n = (select count(*) from r) where id = 1; table r',
        'commit',
        'drop table v, w, x',
      );
      expect(await value(client, 'select n from t where id = 1')).toBe(1);
      await client.query('begin isolation level repeatable read; update t set n = 2; commit');
    });

    it.each([
      'table m',
      'savepoint s; select from m where i = 2; rollback to s',
      'do $$ begin perform from m; raise division_by_zero; exception when others then end $$',
    ])('cannot commit after it has also used a table on the gtm: %s', async (sql) => {
      await admin.query('create materialized view m as select 1 as i; create index on m (i)');
      try {
        // While another one is open, the gtm keeps the predicate locks of those that have committed.
        await after(BEGIN, 'select');
        const write = 'update t set n = n + 1 where id = 1';
        const client = await after(BEGIN, sql, 'commit', BEGIN, write, 'commit', BEGIN, sql, write);
        expect(await failure(client.query('commit'))).toBe('0A000');
        expect(await value(admin, 'select sum(n)::int from t')).toBe(1);
      } finally {
        await Promise.all(sessions.splice(0).map((one) => one.end()));
        await admin.query('drop materialized view m');
      }
    });
  });

  it('gives concurrent sessions of two coordinators the results of one server', async () => {
    const ROUNDS = 25;
    const wrong: string[] = [];
    const check = (isRight: boolean, what: string) => isRight || wrong.push(what);
    await admin.query(`insert into t values (3, 0);
      create table files (id int primary key); create table outbox (id int primary key, batch int)`);
    let ids = 0;
    const actions: ((client: Client, pick: (limit: number) => number) => Promise<unknown>)[] = [
      async (client) => {
        await client.query('begin; select pg_advisory_xact_lock(1)');
        const n = Number(await value(client, 'select n from t where id = 3'));
        await client.query(
          `update t set n = ${n + 1} where id = 3; update r set n = n + 1; commit`,
        );
      },
      (client) =>
        client.query('select pg_advisory_xact_lock(2); update t set n = n + 1 where id < 3'),
      async (client, pick) => {
        let newest = 0;
        for (let i = 0; i < 6; i += 1) {
          const n = Number(await value(client, 'select n from t where id = $1', [pick(3)]));
          check(n >= newest, 'a later read was older');
          newest = n;
        }
      },
      (client) => {
        const id = (ids += 1);
        return client.query(
          `insert into files values (${id}); insert into u values (${id + 1}, ${id})`,
        );
      },
      async (client) => {
        const sql = 'delete from files f where not exists (select from u where ref = f.id)';
        check((await client.query(sql)).rowCount === 0, 'a file in use was deleted');
      },
      (client) => {
        const id = (ids += 1);
        return client.query(
          `insert into outbox select ${id} * 6 + i, ${id} from generate_series(0, 5) i`,
        );
      },
      async (client) => {
        await client.query('begin; select pg_advisory_xact_lock(3)');
        const { rowCount } = await client.query('delete from outbox');
        check(rowCount! % 6 === 0, 'a part of a batch was deleted');
        await client.query('commit');
      },
    ];
    await Promise.all(
      [0, 1, 2, 3, 4, 5].map(async (i) => {
        const client = await session(i % 2 === 0 ? 'same' : 'other');
        const pick = seeded(SEED * 10 + i);
        for (let round = 0; round < ROUNDS; round += 1)
          await actions[pick(actions.length)]!(client, pick);
      }),
    );
    expect(wrong).toEqual([]);
    expect(await value(admin, 'select n from t where id = 3')).toBe(
      await value(admin, 'select n from r'),
    );
  });
});
