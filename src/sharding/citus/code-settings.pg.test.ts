/** With Citus, stored code runs on the datanodes with the settings that it has on the gtm, or is refused. */
import type { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { failure, value } from '../../router/testing/test-router.ts';
import { findCitus, NO_CITUS } from '../testing/find-citus.ts';
import { TestShards } from '../testing/test-shards.ts';

const citus = await findCitus();

const SCHEMA = `
create table dist (tenant int, id int, primary key (tenant, id)) distribute by hash (tenant);
create table plans (tenant int) distribute by replication;
insert into dist values (5, 1), (5, 2), (7, 3);
insert into plans values (5), (7);
create table inbox (tenant int, seen text);
create view letters as table inbox;
create view documents with (security_invoker) as table dist;
create role app login;
grant all on dist, plans, inbox, letters, documents to app;
${['dist', 'plans']
  .map(
    (table) => `alter table ${table} enable row level security;
create policy own on ${table} using (tenant = nullif(current_setting('app.tenant', true), '')::int)`,
  )
  .join(';\n')};
create function login(t int) returns text language sql as $$ select set_config('app.tenant', t::text, false) $$;
create function seen() returns text language sql as $$ select string_agg(id::text, ' ' order by id) from dist $$`;

const SEEN = "(select string_agg(id::text, ' ' order by id) from dist)";
const CONFIG = "perform set_config('app.tenant', t::text, true)";
const LOCAL = 'set local app.tenant = 7';
const HOUR = 'select max(extract(hour from to_timestamp(id * 0)))::text from dist';

describe.skipIf(!citus)(`with Citus${citus ? '' : ` (${NO_CITUS})`}`, () => {
  let shards: TestShards;
  let owner: Client;

  beforeAll(async () => {
    shards = await TestShards.start(citus!.major, {
      engine: 'citus',
      datanodes: ['dn1', 'dn2'],
      settings: { 'citus.shard_count': 4 },
    });
    owner = await shards.connect();
    for (const sql of SCHEMA.split(';\n')) await owner.query(sql);
  });
  afterAll(() => shards?.stop());

  async function session(...statements: string[]): Promise<Client> {
    const one = await shards.connect();
    onTestFinished(() => one.end());
    for (const sql of ['set role app', 'set app.tenant = 5', ...statements]) await one.query(sql);
    return one;
  }
  const define = (code: string, clauses = ''): Promise<unknown> =>
    owner.query(`create or replace function f(t int) returns text language plpgsql ${clauses}
      as $$ declare x text; begin ${code}; end $$`);

  it.each([
    [`${LOCAL}; return ${SEEN}`, '3'],
    [`execute format('SET LOCAL app.tenant = %L', t); return seen()`, '3'],
    [`execute 'set local app.tenant = ' || t; return ${SEEN}`, '3'],
    [`x = seen(); if t > 0 then ${LOCAL}; end if; return x || ', ' || seen()`, '1 2, 3'],
    [`${LOCAL}; return seen(); exception when division_by_zero then return null`, '3'],
    [`${LOCAL}; x = seen(); perform set_config('app.tenant', '5', true); return x`, '3'],
    [
      `${LOCAL}; with d as (delete from dist returning id) select max(id) into x from d; return x`,
      '3',
    ],
    [`set local time zone 'Asia/Tokyo'; return (${HOUR})`, '9'],
    [`x = seen(); ${CONFIG}; return x`, '1 2'],
    [`${CONFIG}; return (select max(tenant) from plans)`, '7'],
    [`perform set_config('work_mem', '8MB', true); update dist set id = id; return seen()`, '1 2'],
    [`${CONFIG}; return (select count(*) from letters where tenant < 0)`, '0'],
    [`${CONFIG}; execute 'select count(*) from inbox where tenant < 0' into x; return x`, '0'],
    [
      `declare c cursor for select ${SEEN}; begin ${LOCAL}; open c; fetch c into x; close c; return x; end`,
      '3',
    ],
  ])('runs %s', async (code, expected) => {
    await define(code);
    for (const begin of ['begin', 'begin isolation level repeatable read']) {
      const one = await session(begin);
      expect(await value(one, 'select f(7)')).toBe(expected);
      const tenant = await value(one, 'show app.tenant');
      expect(await value(one, 'select count(*)::int from dist where id < 3')).toBe(
        tenant === '5' ? 2 : 0,
      );
      await one.query('rollback');
    }
    if (code.includes('delete')) return;
    const one = await session();
    expect(await value(one, 'select f(7)')).toBe(expected);
    expect(await value(one, `select ${SEEN}`)).toBe('1 2');
  });

  it.each([
    `${CONFIG}; delete from dist`,
    `${CONFIG}; delete from plans`,
    `${CONFIG}; execute format('delete from %I', 'dist')`,
    `perform set_config('app.' || 'tenant', '7', true); return seen()`,
    'perform login(t); return seen()',
    `${CONFIG}; delete from public.documents`,
    `declare c cursor for select id from dist; begin ${CONFIG}; open c; fetch c into x; return x; end`,
    'set app.tenant = 7; return seen()',
    'reset app.tenant; return seen()',
    `x = 'set local app.tenant = 7'; execute x; return seen()`,
    `execute 'set local app.tenant = 7; delete from dist'`,
    `for i in 1..2 loop x = seen(); ${CONFIG}; end loop; return x`,
    `begin ${LOCAL}; exception when others then null; end; return seen()`,
  ])('refuses %s', async (code) => {
    await define(code);
    expect(await failure((await session()).query('select f(7)'))).toBe('0A000');
    expect(await value(owner, 'select seen()')).toBe('1 2 3');
  });

  it.each([
    `execute 'update dist' || ' set ' || 'id' || ' = 0 where false'`,
    `x = 'update dist '; x = x || format('set %I = 0 where false', 'id'); execute x`,
    `raise notice 'Set % to %', t, t`,
    `if t is null then raise 'Set app.tenant to a value first'; end if`,
  ])('takes no other text for SET: %s', async (code) => {
    await define(`${code}; return seen()`);
    const one = await session();
    expect(await value(one, 'select f(7)')).toBe(await value(one, 'select seen()'));
  });

  it('looks at the order of the calls in a statement', async () => {
    await define(`x = seen(); ${CONFIG}; return x`);
    const one = await session();
    for (const sql of ['select login(7), seen()', 'select f(i) from generate_series(7, 8) i'])
      expect(await failure(one.query(sql))).toBe('0A000');
    await one.query('select login(7)');
    expect(await value(one, 'select seen()')).toBe('3');
  });

  it('follows DO and triggers', async () => {
    const one = await session('reset app.tenant');
    await one.query(`do $$ begin ${LOCAL}; insert into inbox values (0, seen()); end $$`);
    const trigger = (change: string): Promise<unknown> =>
      owner.query(`create or replace function look() returns trigger language plpgsql
        as $$ begin ${change}; new.seen = seen(); return new; end $$;
        create or replace trigger look before insert on inbox for each row execute function look()`);
    await trigger("execute format('set local app.tenant = %L', new.tenant)");
    await one.query('insert into inbox values (5), (7)');
    expect(await value(one, 'select array_agg(seen order by tenant) from inbox')).toEqual([
      '3',
      '1 2',
      '3',
    ]);
    await trigger('perform login(new.tenant)');
    expect(await failure(one.query('insert into inbox values (7)'))).toBe('0A000');
  });

  it("refuses a function's own value, unless the session has it too", async () => {
    await define(`return (${HOUR})`, "set timezone = 'Asia/Tokyo'");
    const one = await session("set timezone = 'UTC'");
    expect(await failure(one.query('select f(7)'))).toBe('0A000');
    await one.query("set timezone = 'Asia/Tokyo'");
    expect(await value(one, 'select f(7)')).toBe('9');
    await define('return seen()', 'security definer set search_path = public');
    expect(await value(one, 'select f(7)')).toBe('1 2 3');
  });

  it("refuses code that commits if the datanodes would lack the session's settings", async () => {
    const code = "do $$ begin commit; raise 'saw %', (select count(*) from dist); end $$";
    const one = await session();
    expect(await failure(one.query(code))).toBe('0A000');
    await one.query("reset app.tenant; set datestyle = 'iso, mdy'; set app.unread = 1");
    await expect(one.query(code)).rejects.toThrow('saw 0');
  });

  it('says how to distribute a table that forces row security', async () => {
    const one = await session();
    await owner.query(`create table forced as select 5 as tenant union select 7;
      alter table forced owner to app, enable row level security, force row level security;
      create policy own on forced using (tenant = 5); grant create on schema public to app`);
    const distribute = 'alter table forced distribute by hash (tenant)';
    await expect(one.query(distribute)).rejects.toMatchObject({
      hint: expect.stringContaining('NO FORCE ROW LEVEL SECURITY'),
    });
    const force = (word: string): string => `alter table forced ${word} force row level security`;
    for (const sql of ['begin', force('no'), distribute, force(''), 'commit']) await one.query(sql);
    const count = 'select count(*)::int from forced';
    expect([await value(one, count), await value(owner, count)]).toEqual([1, 2]);
  });

  it('gives a deferred trigger the settings at the commit', async () => {
    await owner.query(`create table later (id int); grant all on later to app;
      create function tell() returns trigger language plpgsql as $$ begin raise 'saw %', seen(); end $$;
      create constraint trigger tell after insert on later initially deferred for each row execute function tell()`);
    const one = await session('begin', 'insert into later values (1)', LOCAL);
    await expect(one.query('commit')).rejects.toThrow('saw 3');
  });

  it('refuses SET LOCAL in SQL, whose whole body Citus would pass on', async () => {
    await owner.query(
      `create function plain() returns text language sql as '${LOCAL}; select seen()'`,
    );
    expect(await failure((await session()).query('select plain()'))).toBe('0A000');
  });

  it('follows a procedure with parameters', async () => {
    await owner.query(`create procedure peek(t int, inout x text) language plpgsql
      as $$ begin execute format('set local app.tenant = %L', t); x = seen(); end $$`);
    const one = await session('reset app.tenant');
    expect(await value(one, 'call peek($1, null)', [7])).toBe('3');
    expect(await value(one, 'call peek($1, null)', [5])).toBe('1 2');
  });

  it('keeps a setting after RELEASE', async () => {
    const one = await session('begin', 'savepoint s', LOCAL, 'select 1', 'release s');
    expect(await value(one, 'select max(id) from dist where tenant = 7')).toBe(3);
  });
});
