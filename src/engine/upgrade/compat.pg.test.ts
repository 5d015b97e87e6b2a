import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { CONFINED } from '../confined.ts';
import { findStaleValues } from './compat.ts';
import { DROP_COLUMN_VERSIONS } from './catalogs.ts';

let server: TestPostgres;
beforeAll(
  async () => void (server = await TestPostgres.create(18, { settings: { fsync: 'off' } })),
);
afterAll(() => server.destroy());

async function run(text: string): Promise<unknown> {
  const client = await server.connect();
  return client.query(text).finally(() => client.end());
}

test('values whose type has lost its version are found, and their repair makes them readable', async () => {
  const find = (): ReturnType<typeof findStaleValues> =>
    findStaleValues((name) => server.session(name));
  await run(`create type pair as (a int, b text); create domain checked as pair;
    create table t (one pair primary key, "Many" checked[], unused pair, n int);
    insert into t values ((1, 'x'), array[(2, 'y')::checked], null, 3);
    create materialized view m as select one from t;
    create materialized view empty as select one from t with no data`);
  expect(await find()).toEqual([]);

  await run(DROP_COLUMN_VERSIONS);
  await expect(run('table t')).rejects.toMatchObject({ code: '22P07' });
  const found = await find();
  expect(found.map(({ name }) => name)).toEqual([
    'public.m.one',
    'public.t."Many"',
    'public.t.one',
  ]);

  for (const { repair } of found.toReversed())
    await run(`set composite_type_mismatch = disabled; ${repair}`);
  expect(await find()).toEqual([]);
  expect(await server.value("select concat(t, m) from t, m where t.one = (1, 'x')::pair")).toBe(
    '("(1,x)","{""(2,y)""}",,3)("(1,x)")',
  );
});

test("an owner's functions run only as that owner, from whom no policy or privilege hides a value", async () => {
  await run(`create role app; create schema closed; create sequence runs; grant usage on runs to app;
    create function who() returns int immutable language plpgsql as 'begin return 0; end';
    create type closed.address as (town text); create table closed.homes (id int, home closed.address);
    insert into closed.homes values (1, row('x')); create index on closed.homes (id) where id > who();
    alter table closed.homes owner to app, enable row level security, force row level security;
    revoke all on closed.homes from app; revoke temporary on database postgres from public;
    create or replace function who() returns int immutable language plpgsql as $$ begin
      if current_user <> 'app' then raise 'runs as %', current_user; end if;
      begin perform set_config('role', 'none', true); raise 'can leave its role';
      exception when insufficient_privilege then end;
      return nextval('public.runs');
    end $$; ${DROP_COLUMN_VERSIONS}`);
  expect(await findStaleValues((name) => server.session(name))).toMatchObject([
    { name: 'closed.homes.home' },
  ]);
  expect(await server.value('select is_called from runs')).toBe('true');
});

test('a confined statement cannot leave a routine behind for the superuser', async () => {
  await expect(
    run(`create role author; grant temporary on database postgres to author; ${CONFINED}; set pgorbit.path = '';
      call pg_temp.confined('author', 'create function pg_temp.indexed(name) returns int return 0')`),
  ).rejects.toThrow('has created a temporary routine');
});
