/** Redistributes tables between real servers, as a table owner who is not a superuser. */
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestShards } from '../testing/test-shards.ts';
import { within } from '../catalog/servers.ts';

let shards: TestShards;
let admin: Client;
let owner: Client;

async function run(client: Client, ...statements: string[]): Promise<unknown[]> {
  let rows: unknown[][] = [];
  for (const text of statements) ({ rows } = await client.query({ text, rowMode: 'array' }));
  return rows.flat();
}
const counts = (table: string): Promise<unknown[]> =>
  run(admin, `execute direct on (dn1, dn2, dn3) 'select count(*)::int from ${table}'`);

beforeAll(async () => {
  shards = await TestShards.start(18);
  admin = await shards.connect();
  await run(admin, 'create role bob', 'grant all on schema public to bob');
  owner = await shards.connect({ options: '-c role=bob' });
});
afterAll(() => shards?.stop());

test('ALTER TABLE IF EXISTS skips only a missing table', async () => {
  await run(owner, 'create table maybe (id int)', 'insert into maybe values (1)');
  await run(owner, 'alter table if exists nowhere.maybe distribute by replication');
  await run(owner, 'alter table if exists maybe distribute by replication');
  expect(await counts('maybe')).toEqual([1, 1, 1]);
});

test('a table can change from any distribution to any other', async () => {
  await run(
    owner,
    'create table t (id int, x float8, twice int generated always as (id * 2) stored)',
    'insert into t select i, i / 7.0 from generate_series(1, 90) i',
    'set extra_float_digits = -5',
  );
  const all = await run(admin, 'select * from t order by id');
  const methods = ['hash (id)', 'roundrobin', 'replication'];
  const nodes = ['dn1, dn2', 'dn3, dn2, dn1', 'dn3', 'dn2, dn3'];
  for (const [i, method] of [0, 0, 1, 1, 2, 2, 0, 2, 1, 0].entries()) {
    const to = nodes[i % nodes.length]!;
    await run(owner, `alter table t distribute by ${methods[method]} to node (${to})`);
    expect(await run(admin, 'select * from t order by id')).toEqual(all);
    expect(await run(admin, 'select twice from t where id = 7')).toEqual([14]);
    expect((await counts('t')).map((count) => count !== 0)).toEqual(
      ['dn1', 'dn2', 'dn3'].map((node) => to.includes(node)),
    );
  }
});

test('partitions and tables linked by foreign keys move together, and no trigger or policy interferes', async () => {
  await run(
    owner,
    'create table kinds (id int primary key) distribute by replication to node (dn1)',
    'create table orders (id int primary key, kind int references kinds) distribute by hash (id) to node (dn1)',
    'create table lines (id int references orders on delete cascade, n int) partition by list (n) distribute by hash (id) to node (dn1)',
    'create table other_lines partition of lines default',
    'insert into kinds values (1)',
    'insert into orders select i, 1 from generate_series(1, 40) i',
    'insert into lines select i, 1 from generate_series(1, 40) i',
    "create function fail() returns trigger language plpgsql as $$ begin raise 'fired'; end $$",
    'create trigger fail after insert or delete on lines for each row execute function fail()',
    'alter table orders enable row level security, force row level security',
    'alter table kinds enable row level security, force row level security',
    'alter table orders to node (dn3)',
    'alter table lines add node (dn2)',
  );
  expect(await counts('kinds')).toEqual([1, 1, 1]);
  expect(await counts('lines')).toEqual(await counts('orders'));
  expect(await run(admin, 'select count(*)::int from orders join lines using (id)')).toEqual([40]);
  expect(await run(owner, 'select id from orders where id = 1')).toEqual([]);
  await expect(run(admin, 'delete from orders where id = 1')).rejects.toThrow('fired');
});

test('statements blocked by a redistribution are routed again, and older snapshots are refused', async () => {
  await run(
    owner,
    'create table m (id int primary key, n int) to node (dn1)',
    'insert into m values (1, 0), (2, 0)',
  );
  const isolated = await shards.connect();
  await run(isolated, 'begin isolation level repeatable read', 'select from kinds');
  // This leaves broken HOT chains, which the open snapshot above keeps from being pruned.
  await run(owner, 'update m set n = 1');
  const statements = [
    { text: 'select n from m where id = 1' },
    { text: 'select n from m where id = $1', values: [1], name: 'prepared' },
    { text: 'update m set n = 1 where id = $1 returning n', values: [2] },
    { text: 'insert into m values (2, 1) on conflict (id) do update set n = 1 returning n' },
  ];
  const clients = await Promise.all(statements.map(() => shards.connect()));
  const ask = () =>
    Promise.all(statements.map(async (one, i) => (await clients[i]!.query({ ...one })).rows));
  const before = await ask();
  await run(owner, 'begin', 'alter table m to node (dn2)');
  const after = ask();
  const waiting = async (node: string): Promise<number> =>
    (await within(shards.sqlOf(node), (sql) => sql.query('select from pg_locks where not granted')))
      .length;
  await expect.poll(async () => (await waiting('dn1')) + (await waiting('gtm'))).toBe(4);
  await run(owner, 'commit');
  expect(await after).toEqual(before);
  expect(await ask()).toEqual(before);
  expect(await counts('m')).toEqual([0, 2, 0]);
  await expect(run(isolated, 'select n from m where id = 1')).rejects.toMatchObject({
    code: '40001',
  });
  expect(await run(isolated, 'rollback', 'select n from m where id = 1')).toEqual([1]);
});

test.each([
  ['a unique index', 'create unique index on post (title)'],
  [
    'a foreign key',
    'create table remark (id int primary key, post int references post on update cascade)',
  ],
  ['a request for the parent', 'alter table post distribute by replication'],
  ['a request for the child', 'alter table link distribute by replication'],
  ['an update of the key', 'update post set id = id + 0 where id = 2'],
])('tables that ON UPDATE CASCADE ties together are replicated after %s', async (_, change) => {
  await run(
    owner,
    'drop table if exists post, tag, link, vote, remark',
    'create table post (id int primary key, title text); create table tag (id int primary key)',
    `create table link (post int references post on update cascade, tag int references tag on update cascade, primary key (post, tag));
    create table vote (post int, tag int, foreign key (post, tag) references link on update cascade)`,
    'insert into post select i, i from generate_series(1, 9) i',
    'insert into tag values (1)',
    'insert into link select id, 1 from post',
    'insert into vote table link',
  );
  expect(await counts('vote')).not.toContain(9);
  await run(owner, change, 'update post set id = 10 where id = 1');
  for (const table of ['post', 'link', 'vote']) expect(await counts(table)).toEqual([9, 9, 9]);
  expect(await counts('vote where post = 10')).toEqual([1, 1, 1]);
});

test('a table with DISTRIBUTE BY is not taken along', async () => {
  await run(
    owner,
    'create table head (id int primary key, title text)',
    'create table tail (id int references head on update cascade) distribute by hash (id)',
  );
  await expect(run(owner, 'create unique index on head (title)')).rejects.toMatchObject({
    code: '0A000',
  });
});
