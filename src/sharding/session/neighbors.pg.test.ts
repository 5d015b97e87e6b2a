/** What one client does, with locks, long statements or by not reading, holds up no other. */
import type { Socket } from 'node:net';
import type { Client } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { failure } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { query } from '../../wire/frontend.ts';
import { GTM } from '../nodes.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';

const BUSY = `
create table busy (id serial primary key, n int check (n >= 0), owner text default 'ann');
insert into busy (n, owner) values (1, 'reader'), (2, 'ann');
create view summed as select sum(n) from busy;
create function counted() returns int8 return (select count(*) from busy);
alter table busy enable row level security;
create policy own on busy using (owner = current_user);
grant select on busy to reader`;

const socketOf = (client: Client): Socket =>
  (client as unknown as { connection: { stream: Socket } }).connection.stream;
const list = (length: number, item: (i: number) => string): string =>
  Array.from({ length }, (_, i) => item(i)).join(', ');

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;
  const onGtm = (sql: string): Promise<string> => cluster.shards.servers.get(GTM)!.value(sql);
  const untilWaiting = async (): Promise<void> => {
    await expect
      .poll(() => onGtm('select count(*) > 0 from pg_locks where not granted'))
      .toBe('true');
  };

  it('a locked table holds up no login and no DDL, and its users get all of its definition', async () => {
    await run(
      `${BUSY}; create table other (id int primary key); insert into other values (1), (2)`,
    );
    const holder = await cluster.session();
    await run('begin; lock busy', holder);
    const port = await cluster.shards.addCoordinator({});
    const fresh = await cluster.session({ port });
    await run('alter table other rename to renamed');
    await run("create type mood as enum ('a'); alter type mood add value 'b'", fresh);
    await run('alter table renamed add v int default 7');
    expect(await run('select * from renamed order by id', fresh)).toEqual(['1|7', '2|7']);
    expect(await run('table summed', holder)).toEqual(['3']);
    expect(await run('set local role reader; select n from busy', holder)).toEqual(['1']);
    await run("set lock_timeout = '10ms'", fresh);
    for (const sql of ['table summed', 'select counted()'])
      expect(await failure(run(sql, fresh)), sql).toBe('55P03');
    await run('reset lock_timeout', fresh);
    const summed = run('table summed', fresh);
    await untilWaiting();
    await run('commit', holder);
    expect(await summed).toEqual(['3']);
    await expect(run('select counted()', fresh)).rejects.toThrow('may use distributed tables');
  });

  it('sessions that take turns share a prepared statement only if it means the same', async () => {
    await run(`create table t (id int primary key, v text); insert into t values (1, 'a');
      create table public.other (like t); insert into other values (1, 'b')`);
    const port = await cluster.shards.addCoordinator({ connections: 2 });
    const open = (): Promise<Client[]> =>
      Promise.all([1, 2, 3, 4].map(() => cluster.session({ port })));
    const inTurns = async (sessions: Client[], name: string, textOf: (i: number) => string) => {
      const found = [];
      for (const [i, one] of [...sessions.entries(), ...sessions.entries()])
        found.push((await one.query({ name, text: textOf(i), values: [1] })).rows[0].v);
      return found;
    };
    const sessions = await open();
    const from = (table: string): string => `select v from ${table} where id = $1`;
    expect((await inTurns(sessions, 'differs', (i) => from(i % 2 ? 'other' : 't'))).join('')).toBe(
      'abababab',
    );
    expect((await inTurns(sessions, 'same', () => from('t'))).join('')).toBe('aaaaaaaa');
    const direct = `execute direct on (dn1, dn2, dn3) 'select custom_plans + generic_plans from pg_prepared_statements where name = ''same'''`;
    expect(Math.max(...(await run(direct, sessions[3])).map(Number))).toBeGreaterThan(2);
    expect(await run('select name from pg_prepared_statements', sessions[3])).toEqual([]);
    await run('alter table t alter v type text collate "C"');
    expect((await inTurns(await open(), 'same', () => from('t'))).join('')).toBe('aaaaaaaa');
    for (const [i, one] of sessions.entries())
      await run(`set datestyle = 'iso, ${i % 2 ? 'dmy' : 'mdy'}'`, one);
    const month = "select extract(month from date '01/02/2030') as v from t where id = $1";
    expect((await inTurns(sessions, 'month', () => month)).join('')).toBe('12121212');
  });

  it('sessions that take turns have the gtm reset only after they have used it', async () => {
    await run('create table t (id int); create sequence s');
    const port = await cluster.shards.addCoordinator({ connections: 2 });
    const sessions: Client[] = [];
    for (let i = 0; i < 4; i += 1)
      sessions.push(await cluster.session({ port, application_name: 'turns' }));
    const lastRequest = async (): Promise<string> => {
      for (const one of [...sessions, ...sessions]) await run('insert into t values (1)', one);
      const sql = "select max(query_start) from pg_stat_activity where application_name = 'turns'";
      return cluster.shards.servers.get('gtm')!.value(sql);
    };
    await lastRequest();
    expect(await lastRequest()).toBe(await lastRequest());
    await run("insert into t values (nextval('s'))", sessions[0]);
    for (const one of sessions.slice(1))
      await expect(run("select currval('s')", one)).rejects.toMatchObject({ code: '55000' });
  });

  it('a query that has waited for a new column returns it', async () => {
    await run('create table t (id int); insert into t values (1), (2)');
    const reader = await cluster.session();
    await run('begin; alter table t add v int default 7');
    const rows = run('select * from t order by id', reader);
    await untilWaiting();
    await run('commit');
    expect(await rows).toEqual(['1|7', '2|7']);
  });

  it('a rename reaches the definitions that have the name, in every coordinator', async () => {
    const other = await cluster.session({ port: await cluster.shards.addCoordinator({}) });
    await run(`create type "o'dd" as enum ('a'); create sequence numbers;
      create table t (id int default nextval('numbers'), m "o'dd" default 'a');
      create view v as select count(id), max(m) from t`);
    const renames = [
      'alter sequence numbers rename to counter',
      `alter type "o'dd" rename to mood`,
      'alter table t rename id to key',
      'alter table t rename to u',
    ];
    for (const [i, sql] of renames.entries()) {
      await run(sql);
      await run(`insert into ${i < 3 ? 't' : 'u'} default values`, other);
      expect(await run('table v', other), sql).toEqual([`${i + 1}|a`]);
    }
  });

  it('an open transaction that has moved a table holds up no other move', async () => {
    const other = await cluster.session({ port: await cluster.shards.addCoordinator({}) });
    for (const name of ['m1', 'm2'])
      await run(`create table ${name} (id int primary key) to node (dn1); alter table ${name} owner to keeper;
        insert into ${name} select generate_series(1, 9)`);
    await run(
      'begin; alter table m1 to node (dn2); alter table m1 rename to m3; set local role reader; select 1',
    );
    await run('alter table m2 to node (dn3)', other);
    await run('commit');
    for (const client of [cluster.client, other])
      expect(await run('select count(*) from m2, m3 where m2.id = 3', client)).toEqual(['9']);
    const guards =
      "select count(*) from pg_index where pg_get_expr(indpred, indrelid) ~ 'pgxc_guard'";
    expect(await cluster.onDatanodes(guards)).toEqual(['2', '1', '1']);
  });

  it('a move can be followed by deferred constraints, and be rolled back to a savepoint', async () => {
    await run(`create table p (id int primary key); create table c (id int primary key, p int);
      create table kept (id int); insert into p values (1); insert into kept values (1)`);
    await run(`begin; alter table c add foreign key (p) references p deferrable initially deferred;
      insert into c values (1, 1), (2, 2); insert into p values (2); delete from p where id = 2; insert into p values (2);
      savepoint s; alter table kept distribute by replication; rollback to s; insert into kept values (2); commit`);
    expect(await cluster.onDatanodes('select count(*) from p')).toEqual(['2', '2', '2']);
    expect(await run('select count(*) from kept')).toEqual(['2']);
  });

  it('foreign keys that replicate tables can be added side by side, as by pg_restore --jobs', async () => {
    const names = Array.from({ length: 9 }, (_, i) => `t${i}`);
    for (const name of names)
      await run(`create table ${name} (id serial primary key, other int check (other > 0));
        insert into ${name} (other) select generate_series(1, 50)`);
    const sessions = await Promise.all([0, 1, 2, 3].map(() => cluster.session()));
    for (const shift of [0, 1])
      await Promise.all(
        sessions.map((session, i) =>
          run(
            `alter table t${2 * i + shift + 1} add foreign key (other) references t${2 * i + shift}`,
            session,
          ),
        ),
      );
    const keys = "select count(*) from pg_constraint where contype = 'f'";
    expect(await cluster.onDatanodes(keys)).toEqual(['8', '8', '8']);
  });

  it('an INSERT with many rows is one statement on each datanode', async () => {
    await run(`create table t (id serial primary key, v text unique, at timestamptz, seen timestamptz default statement_timestamp());
      create table d (id serial primary key, v text, at timestamptz, seen timestamptz default statement_timestamp())`);
    const rows = list(3_000, (i) => `('v${i}', ${['now()', "'now'", 'current_timestamp'][i % 3]})`);
    for (const name of ['t', 'd'])
      for (const begin of ['', 'begin;']) {
        const ids = await run(`${begin} insert into ${name} (v, at) values ${rows} returning v`);
        expect(ids).toEqual(Array.from({ length: 3_000 }, (_, i) => `v${i}`));
        const counts = `select count(distinct id), count(distinct at), count(distinct seen) from ${name}`;
        expect(await run(counts)).toEqual(['3000|1|1']);
        await run(`commit; truncate ${name}`);
      }
    const twice = `insert into d (id) values ${list(6_000, (i) => `(${i % 5_999})`)} on conflict (id) do update set v = 'x'`;
    expect(await failure(run(twice))).toBe('21000');
    const values = Array.from({ length: 6_000 }, (_, i) => i);
    await run(`insert into d (id) values ${list(6_000, (i) => `($${i + 1})`)}`, undefined, values);
    const odd = list(6_000, (i) => `$${i + 1}`);
    const sum = await run(
      `select count(*) from d where id in (${odd})`,
      undefined,
      values.map((i) => 2 * i),
    );
    expect(sum).toEqual(['3000']);
    await run(
      `update d set v = n.v from (values ${list(6_000, (i) => `(${i}, 'n${i}')`)}) n(id, v) where n.id = d.id`,
    );
    expect(await run("select count(*) from d where v = 'n' || id")).toEqual(['6000']);
  });

  it('leaves notifications on the gtm while their listener does not read', async () => {
    const listener = await cluster.session();
    await run('listen unread', listener);
    let heard = 0;
    listener.on('notification', () => (heard += 1));
    socketOf(listener).pause();
    const send =
      "select count(pg_notify('unread', i || repeat('x', 7900))) from generate_series(1, 1000) i";
    for (let i = 0; i < 6; i += 1) await run(send);
    const isStuck = "select count(*) from pg_stat_activity where wait_event = 'ClientWrite'";
    await expect.poll(() => onGtm(isStuck)).toBe('1');
    socketOf(listener).resume();
    await expect.poll(() => heard).toBe(6_000);
  });

  it('ends a session that gets too many notifications during one statement', async () => {
    await run('create table t (id int); insert into t values (1)');
    const [listener, holder] = [await cluster.session(), await cluster.session()];
    await run('listen unread', listener);
    await run('begin; delete from t where id = 1', holder);
    const waiting = failure(run('delete from t where id = 1', listener));
    await cluster.untilBlocked();
    await run(
      "select count(pg_notify('unread', i || repeat('x', 7900))) from generate_series(1, 5000) i",
    );
    expect(await waiting).toBe('54000');
  });

  it('runs no further statements of a client that does not read their answers', async () => {
    await run('create sequence done');
    const socket = socketOf(await cluster.shards.connect());
    onTestFinished(() => void socket.destroy());
    socket.removeAllListeners('data').pause();
    const one = query("select nextval('done'), repeat('x', 30000)");
    socket.write(Buffer.concat(Array.from({ length: 2_000 }, () => one)));
    const done = async (): Promise<number> => Number(await onGtm('select last_value from done'));
    let before = 0;
    await expect.poll(async () => before === (before = await done()) && before > 100).toBe(true);
    expect(before).toBeLessThan(1_000);
    socket.resume();
    await expect.poll(done).toBe(2_000);
  });
});
