/** Tests replicated tables, row locks and the time of a transaction. */
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { failure } from '../../router/testing/test-router.ts';
import { command, suiteVersions, VERSIONS } from '../../wal/testing/postgres.ts';
import { within } from '../catalog/servers.ts';
import { GTM } from '../nodes.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';

/** It refuses a row that it has changed already, as triggers for optimistic locking do. */
const STAMP = `create function stamp() returns trigger language plpgsql as $$ begin
  if tg_op = 'UPDATE' and new.token is distinct from old.token then raise 'stale'; end if;
  new.token := gen_random_uuid() || ' ' || now(); return new; end $$`;
const stamped = (table: string): string =>
  `create trigger stamp before insert or update on ${table} for each row execute function stamp()`;

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;

  describe('a replicated table', () => {
    beforeEach(async () => {
      await run(`create table r (id int primary key, email text unique, n float8 default 0, token text) distribute by replication;
        create table t (id int primary key, owner int references r on update cascade on delete cascade) distribute by modulo (id);
        insert into r values (1, 'a'), (2, 'b'), (3, 'c'); insert into t select i, 1 from generate_series(0, 5) i`);
    });

    it('has equal copies after triggers and volatile functions', async () => {
      await run(
        `${STAMP}; ${stamped('r')}; alter table r disable trigger user; alter table r enable trigger stamp`,
      );
      await run("set extra_float_digits = -5; set datestyle = 'sql, dmy'");
      for (const sql of [
        String.raw`insert into r values (4, E'"q\\,(x) \n'), (5, ''), (6, null)`,
        'insert into r select i from generate_series(10, 1100) i',
        'insert into r (id) select id + 1 from t on conflict (id) do update set n = random()',
        'update r set n = random() where random() < 0.5',
        'update r set n = (select count(*) from t where owner = r.id) / 7.0 where id < 9',
        'update r set id = id + 2000 where id <= 2',
        'with gone as (delete from r where id in (select id from r order by random() limit 3) and id between 10 and 1100 returning id) select count(*) from gone',
      ]) {
        await run(sql);
        expect(await cluster.versionsOf('r')).toBe(1);
      }
      await command(join(VERSIONS[15]!, 'psql'), [
        cluster.shards.uri,
        '-c',
        String.raw`\copy r (id) from program 'seq 3001 3005'`,
      ]);
      expect(await cluster.versionsOf('r')).toBe(1);
      expect(await run('select count(*), count(token), (select min(owner) from t) from r')).toEqual(
        ['1099|1099|2001'],
      );
    });

    it.each([
      ['delete', 'old', 'delete from r where id = 2'],
      ['update', 'new', 'update r set id = 9 where id = 2'],
    ])('has equal copies if a trigger may skip the %s of a cascade', async (event, row, sql) => {
      const skipping = (share: number): string =>
        `create or replace function skip() returns trigger language plpgsql as
          $$ begin if random() < ${share} then return null; end if; return ${row}; end $$`;
      await run(`create table c (id int primary key, r int references r on update cascade on delete cascade) distribute by replication;
        insert into c select generate_series(1, 60), 2; ${skipping(0.5)};
        create trigger skip before ${event} on c for each row execute function skip()`);
      expect(await failure(run(sql))).toMatch(/^(?:0A000|40001)$/);
      await run(`${skipping(0)}; ${sql}`);
      expect(await run('select count(*) from c where r = 2')).toEqual(['0']);
      expect(await cluster.versionsOf('c')).toBe(1);
    });

    it('has equal copies after changes of single rows, whatever their values', async () => {
      await run('update r set n = 1');
      for (const value of ["it's; $1 -- /*", String.raw`\' "(a,\\)"`, '', null, 'null', '雪\n']) {
        await run('insert into r values (9, $1, random())', undefined, [value]);
        await run('update r set token = $1, n = random() where id = 1', undefined, [value]);
        expect(await cluster.versionsOf('r')).toBe(1);
        await run('delete from r where id = 9');
      }
      await run('begin; update r set n = 7 where id = 2; rollback');
      await run('begin; savepoint s; update r set n = 8 where id = 2; rollback to s; commit');
      expect(await cluster.onDatanodes('select sum(n) from r where id > 1')).toEqual([
        '2',
        '2',
        '2',
      ]);
    });

    it('changes no copy if one of them lacks the row', async () => {
      await run('update r set n = 1');
      await within(cluster.shards.sqlOf('dn3'), (sql) =>
        sql.query('delete from public.r where id = 3'),
      );
      expect(await failure(run('update r set n = 5 where id = 3'))).toBe('40001');
      expect(await cluster.onDatanodes('select max(n) from r')).toEqual(['1', '1', '1']);
    });

    it('can be updated by the value that a trigger has stored', async () => {
      await run(`${STAMP}; ${stamped('r')}`);
      const [token] = await run('update r set n = 1 where id = $1 returning token', undefined, [1]);
      expect(
        await run('select count(*) from t join r on r.id = owner where token = $1', undefined, [
          token,
        ]),
      ).toEqual(['6']);
      expect(
        await run('update r set n = 2 where token = $1 returning n', undefined, [token]),
      ).toEqual(['2']);
    });

    it('has equal copies after foreign keys have fired triggers', async () => {
      await run(`create table child (id int primary key, owner int references r on delete set null on update cascade,
        token text, up int references child on delete cascade) distribute by replication; ${STAMP}; ${stamped('child')};
        insert into child values (1, 1, null, null), (2, 2, null, 1), (3, 2, null, 2)`);
      await run('update r set id = 7 where id = 2; delete from r where id = 1');
      expect(await cluster.versionsOf('child')).toBe(1);
      expect(await run('select owner, (select count(*) from t) from child order by id')).toEqual([
        '|0',
        '7|0',
        '7|0',
      ]);
      await run('delete from child where id < 3');
      expect(await cluster.onDatanodes('select count(*) from child')).toEqual(['0', '0', '0']);
    });

    it('checks the foreign keys of every datanode', async () => {
      await run(
        'create table u (id int, owner int references r) distribute by modulo (id); insert into u values (2, 2)',
      );
      expect(await failure(run('delete from r where id = 2'))).toBe('23503');
      expect(await cluster.onDatanodes('select count(*) from r')).toEqual(['3', '3', '3']);
    });

    it('has equal copies without a primary key, with partitions, and after a large change', async () => {
      await run(`create table bag (n float8, doc json, twice float8 generated always as (n * 2) stored) distribute by replication;
        insert into bag values (1, '{}'), (1, '{}'), (1, '{}'), (null, null);
        create table parts (id int, day int, pad text, primary key (id, day)) partition by list (day) distribute by replication;
        create table one partition of parts for values in (1); create table two (pad text, day int not null, id int not null);
        alter table parts attach partition two for values in (2); insert into parts select i, 1 from generate_series(1, 300) i`);
      await run(`update bag set n = random() where ctid in (select ctid from bag where n = 1 limit 2); delete from bag where n is null;
        update parts set day = 2 where id % 2 = 0; update parts set pad = repeat(md5(random()::text), 2000)`);
      expect(await cluster.versionsOf('bag')).toBe(1);
      expect(await cluster.versionsOf('parts')).toBe(1);
      expect(await run('select count(distinct n), (select count(pad) from two) from bag')).toEqual([
        '3|150',
      ]);
    });

    it('has equal copies after writers have waited for CREATE TRIGGER', async () => {
      const [one, many] = [await cluster.session(), await cluster.session()];
      await run(STAMP);
      await run('update r set n = 1 where id = 1', one);
      await run(`begin; ${stamped('r')}`);
      const updated = run('update r set n = 2 where id = 1', one);
      await cluster.untilBlocked();
      const inserted = failure(run('insert into r select generate_series(10, 1100)', many));
      await run('commit');
      await Promise.all([updated, inserted]);
      expect(await cluster.versionsOf('r')).toBe(1);
    });

    it('has equal copies with a deferred key, and with the literal now', async () => {
      await run(
        "create table p (id int primary key deferrable initially deferred, v text) distribute by replication; insert into p values (1, 'a'), (2, 'b')",
      );
      await run(
        "begin; update p set id = 2 where v = 'a'; update p set id = 1 where v = 'b'; commit",
      );
      await run("alter table p add at timestamptz default 'now'");
      expect([await cluster.versionsOf('p'), await run('select v from p order by id')]).toEqual([
        1,
        ['b', 'a'],
      ]);
    });

    it('lets foreign keys act on a change of partition as on an update', async () => {
      await run(`create table p (id int primary key) partition by list (id) distribute by replication;
        create table one partition of p for values in (1); create table rest partition of p default;
        create table c (id int, p int references p on update set null) distribute by modulo (id);
        insert into p values (1); insert into c values (1, 1)`);
      expect(await run('update p set id = 2; table c')).toEqual(['1|']);
    });

    it('is prepared by its first writer if an earlier release has created it', async () => {
      for (const node of [GTM, 'dn1', 'dn2', 'dn3'])
        await within(cluster.shards.sqlOf(node), (sql) =>
          sql.query(
            `set search_path = public; drop trigger if exists pgxc_change on r; ${STAMP}; ${stamped('r')}`,
          ),
        );
      await run('update r set n = 1');
      expect(await cluster.versionsOf('r')).toBe(1);
    });

    it('can be changed by a role that cannot read it', async () => {
      await run(
        'grant insert (id), update on r to reader; alter table r alter n drop default; set role reader',
      );
      await run('insert into r (id) values (9); update r set n = 5');
      expect(await cluster.onDatanodes('select sum(n) from r')).toEqual(['20', '20', '20']);
      await run('update r set n = random()');
      expect(await cluster.versionsOf('r')).toBe(1);
      await run(`reset role; ${STAMP}; ${stamped('r')}; set role reader`);
      await run('update r set n = 6');
      expect(await cluster.versionsOf('r')).toBe(1);
    });

    it('lets writers of other rows pass, and those of the same row wait', async () => {
      const [a, b] = [await cluster.session(), await cluster.session()];
      await run("begin; insert into r values (4, 'd'); select from r where id = 1 for update", a);
      await run(
        "insert into r values (5, 'e'); update r set n = 1 where id = 2; delete from r where id = 3",
        b,
      );
      const waiting = run('update r set n = n + 1 where id = 1', b);
      await cluster.untilBlocked();
      await run('update r set n = n + 1 where id = 1; commit', a);
      await waiting;
      expect(await cluster.onDatanodes('select n from r where id = 1')).toEqual(['2', '2', '2']);
    });

    it.each([
      [
        'a new reference on another datanode',
        'select from r where id = 2 for update',
        'insert into t values (8, 2)',
      ],
      [
        'a join on another datanode',
        'select from t join r on r.id = owner where t.id = 1 for update',
        'select from t join r on r.id = owner where t.id = 2 for update',
      ],
    ])('has row locks that hold back %s', async (_, locking, other) => {
      const [a, b] = [await cluster.session(), await cluster.session()];
      await run(`begin; ${locking}`, a);
      expect(await failure(run(`set lock_timeout = 50; begin; ${other}`, b))).toBe('55P03');
    });
  });

  describe('a queue', () => {
    const NEXT = "from jobs where state = 'new' order by rank limit";

    it.each([
      ['primary key', 'hash (id)'],
      ['', 'roundrobin'],
    ])('gives each worker the first free job (id int %s, %s)', async (key, method) => {
      await run(`create table jobs (id int ${key}, rank int, state text default 'new') distribute by ${method};
        insert into jobs select i, 100 - i from generate_series(1, 60) i`);
      const got = [];
      for (const sql of [
        `select id ${NEXT} 1 for update skip locked`,
        `select id ${NEXT} $1 for no key update skip locked`,
        `update jobs set state = 'taken' where id = (select id ${NEXT} 1 for update skip locked) returning id`,
        `with next as (select id ${NEXT} 1 for update skip locked) update jobs j set state = 'taken' from next where j.id = next.id returning j.id`,
        `with gone as (delete from jobs where id in (select id ${NEXT} 2 for update skip locked) returning id) select id from gone order by 1 desc`,
        `select id ${NEXT} 1 offset 1 for update skip locked`,
        `select id ${NEXT} 100 for update skip locked`,
        `select id ${NEXT} 1 for update skip locked`,
      ]) {
        const worker = await cluster.session();
        await run('begin', worker);
        const ids = await run(sql, worker, sql.includes('$1') ? [50] : []);
        got.push(ids.length > 3 ? `${ids[0]}..${ids.at(-1)}` : ids.join());
      }
      expect(got).toEqual(['60', '59..10', '9', '8', '7,6', '4', '3,2,1', '']);
    });

    it('waits without SKIP LOCKED, and then takes the next job that still matches', async () => {
      await run(
        "create table jobs (id int primary key, rank int, state text default 'new'); insert into jobs select i, i from generate_series(1, 9) i",
      );
      const [a, b] = [await cluster.session(), await cluster.session()];
      await run("begin; update jobs set state = 'done' where id = 1", a);
      const waiting = run(`begin; select id ${NEXT} 1 for update`, b);
      await cluster.untilBlocked();
      await run('commit', a);
      expect(await waiting).toEqual(['2']);
      expect(
        await run(
          'select count(*) from (select from jobs where id > 1 for update skip locked) free',
        ),
      ).toEqual(['7']);
      const correlated =
        'delete from jobs j where exists (select from jobs where rank = j.id for update skip locked)';
      expect(await failure(run(correlated))).toBe('0A000');
      const byPlace = `delete from jobs where ctid = (select ctid ${NEXT} 1 for update skip locked)`;
      expect(await failure(run(byPlace))).toBe('0A000');
    });
  });

  it('has one now() in the statements and defaults of a transaction', async () => {
    await run(`create table t (id int primary key, at timestamptz default now()) distribute by modulo (id);
      create table r (id int primary key, at timestamptz default current_timestamp) distribute by replication;
      create view fresh as select id from r where at = now(); insert into t values (20, null), (21, null), (22, null)`);
    await run('begin');
    for (const sql of [
      'insert into t values (0)',
      'insert into t values (1, now())',
      'insert into t values (2, default), (3, transaction_timestamp())',
      'insert into t select generate_series(4, 6)',
      'update t set at = default where id = 20',
      'update t set at = pg_catalog.now() where id > 20',
      'insert into r values (1)',
      'insert into r values (2, now())',
      'alter table t add since timestamptz default now()',
      'do $$ begin alter table t add seen timestamptz default now() check (seen <= now()); end $$',
    ])
      await run(sql);
    const [now] = await run('select now()');
    expect(await run('select at, since, seen from t union select at, at, at from r')).toEqual([
      `${now}|${now}|${now}`,
    ]);
    expect(await run('select count(*) from fresh')).toEqual(['2']);
    const { rows } = await cluster.client.query(
      'select now(), current_date::text, localtime(0) from t where id = $1 and at = now()',
      [2],
    );
    expect(rows.map(Object.keys)).toEqual([['now', 'current_date', 'localtime']]);
    await run('commit');
    await run('insert into t values (7)');
    expect(await run('select id from t where since > $1 and seen > $1', undefined, [now])).toEqual([
      '7',
    ]);
  });
});
