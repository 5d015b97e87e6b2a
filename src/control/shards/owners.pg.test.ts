/** Moves, checks and repairs tables that have their owner's code wherever PostgreSQL evaluates some. */
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { Control } from '../../common/control.ts';
import { moveTables } from '../../common/shards/move-tables.ts';
import type { ShardServers } from '../../common/shards/servers.ts';
import type { Gtm } from '../../decide/cluster/shards.ts';
import { SqlSession } from '../../engine/sql.ts';
import { TestShards } from '../../sharding/testing/test-shards.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { inspect } from './verify/inspect.ts';
import { repair } from './verify/repair.ts';
import { Sessions } from './verify/sessions.ts';
import { storedTables } from './verify/tables.ts';

const SCHEMA = String.raw`
create function trip(place text) returns int immutable language plpgsql as $$ begin
  begin perform set_config('role', 'none', true), set_config('session_authorization', null, true);
  exception when insufficient_privilege then null; end;
  raise log 'tripped % as %', place, current_user;
  return 0;
end $$;
create function unqualified(n int) returns int immutable language plpgsql as $$ begin return n + trip('check'); end $$;
create domain checked as int check (value >= public.trip('domain'));
create table kinds (id int primary key, list checked[]) distribute by replication to node (dn1);
create table orders (id int primary key check (unqualified(id) > 0), kind int references kinds, n checked, note text, code char(3),
  price float8, doc json, serial int generated always as identity, twice int generated always as (id * 2 + trip('generated')) stored
) distribute by modulo (id) to node (dn1);
create index on orders ((id + trip('index'))) where id > trip('predicate');
create statistics spread on (id + trip('statistics')) from orders;
create table lines (id int references orders, n int) partition by list ((n + trip('partition'))) distribute by modulo (id) to node (dn1);
create table first_lines partition of lines for values in (1);
insert into kinds values (1, '{1,null}');
insert into orders select i, 1, i, (array['', null, E'a,"\\\n\t(店)'])[i % 3 + 1], 'x', i / 7.0, '{"a":  1}' from generate_series(1, 12) i;
insert into lines select i, 1 from generate_series(1, 12) i;
alter table orders add check (id > 5 and '{1}'::checked[] is not null) not valid;
alter table kinds enable row level security, force row level security;
revoke delete, references on orders from app`;

const ALL =
  'select array(select o::text from orders o order by id), array(select l::text from lines l order by id)';
const progress = { step() {}, detail() {} };
const mover = { signal: new AbortController().signal, timeoutMs: 120_000, progress };

describe.each([15, 18])('PostgreSQL %i', (version) => {
  let shards: TestShards;
  let app: Client;
  let admin: Client;

  const asAgent = (port: number, firesTriggers: boolean) => (database: string) =>
    new SqlSession({
      host: '127.0.0.1',
      port,
      user: 'pgorbit_agent',
      password: 'secret',
      database,
      firesTriggers,
      connectTimeoutMs: 60_000,
    });
  const servers: ShardServers = {
    primary: (node) => asAgent(shards.servers.get(node)!.port, false),
    coordinator: () => asAgent(shards.port, true),
  };
  const move = (table: string, ...to: string[]) =>
    moveTables(mover, servers, 'gtm', [
      { database: 'postgres', table: `public.${table}`, from: [], to },
    ]);
  const rows = async () => (await app.query({ text: ALL, rowMode: 'array' })).rows;
  const tripped = (log: string, role: string) =>
    [...new Set(log.match(new RegExp(`(?<=tripped )\\w+(?= as (${role}))`, 'g')))].sort();

  beforeAll(async () => {
    shards = await TestShards.start(version, { datanodes: ['dn1', 'dn2'] });
    admin = await shards.connect();
    const login = `login password '${formatVerifier(makeVerifier('secret'))}'`;
    await admin.query(
      `create role app ${login}; create role pgorbit_agent superuser ${login}; grant all on schema public to public`,
    );
    app = await shards.connect({ user: 'app' });
    await app.query(SCHEMA);
  });
  async function expectNoTrace() {
    for (const server of shards.servers.values()) {
      expect(
        await server.value("select count(*) from pg_class where relname ~ '^pgxc_[0-9a-f]{16}_'"),
      ).toBe('0');
      expect(tripped(server.log, 'pgorbit_agent|postgres')).toEqual([]);
    }
  }
  afterEach(expectNoTrace);
  afterAll(() => shards?.stop());

  test('a move runs the code as its owner, with its search path, and keeps every value', async () => {
    const before = await rows();
    const target = shards.servers.get('dn2')!;
    const { length } = target.log;
    await move('orders', 'dn1', 'dn2');
    expect(tripped(target.log.slice(length), 'app')).toEqual([
      'check',
      'domain',
      'generated',
      'index',
      'partition',
      'predicate',
      'statistics',
    ]);
    expect(await rows()).toEqual(before);
    expect(
      await target.value("select has_table_privilege('app', 'orders', 'delete, references')::int"),
    ).toBe('0');
  });

  test('so do a check and a repair', async () => {
    const [before, second] = [await rows(), shards.servers.get('dn2')!];
    const direct = await shards.connect({ port: second.port });
    await direct.query(
      'insert into kinds values (2); insert into orders values (14, 1); insert into lines values (14, 1)',
    );
    const gtm = { name: 'gtm', sharding: { datanodes: ['dn1', 'dn2'] } } as Gtm;
    const sessions = new Sessions(
      { ...mover, cwd: second.dir } as unknown as Control,
      servers,
      gtm,
      'postgres',
    );
    onTestFinished(() => sessions.close());
    const tables = await storedTables(sessions.catalog, gtm);
    const faults = async () => {
      const found = [];
      for (const table of tables) found.push(...(await inspect(sessions, table)));
      return found.map(({ kind }) => kind);
    };
    expect(await faults()).toEqual(['misplaced', 'copy', 'misplaced']);
    expect(await repair(sessions, tables)).toMatchObject({ saved: { rows: 1 }, refusal: null });
    expect(await faults()).toEqual([]);
    expect((await rows())[0]![1]).toEqual([...before[0]![1], '(14,1)']);
  });

  test.each([
    ['own_function', "trip('inherited') = 0"],
    ['own_query', "query_to_xml('select public.trip(''query'')', true, true, '') is not null"],
  ])(
    "a superuser's partition of %s is not moved until it has another owner",
    async (name, check) => {
      await app.query(
        `create table ${name} (id int check (${check})) partition by list (id) distribute by modulo (id) to node (dn1)`,
      );
      await admin.query(`create table ${name}_all partition of ${name} default`);
      await expect(move(name, 'dn2')).rejects.toThrow('could run code of role app');
      await admin.query(`alter table ${name}_all owner to app`);
      await move(name, 'dn2');
    },
  );

  test("a superuser's foreign key to such a table leaves the move to a person", async () => {
    await admin.query('create table audit (id int references orders) distribute by modulo (id)');
    await expect(move('orders', 'dn2')).rejects.toThrow('could run code of role app');
  });
});
