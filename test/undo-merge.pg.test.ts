/** `pgorbit undo --merge` on one cluster: its questions, several transactions, and the room for its copy. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Merged, Undone } from '../src/model/mistake.ts';
import { ask, cluster, ending, listed, make, undo, upPair } from './support/mistakes.ts';

beforeAll(() => upPair({ withBackup: true }));
afterAll(() => cluster?.destroy());

const rowsOf = (table: string) =>
  ask(`select string_agg(t::text, ' ' order by t::text) from ${table} t`);
const USERS = 'create table users (id serial primary key, login text)';
const LETTERS = 'create table letters (id serial primary key, owner int not null, body text)';
const KEY = 'alter table letters add foreign key (owner) references users';

test('it shows the counts, a conflict changes nothing, and the rest needs no second copy', async () => {
  const mistake = await make(
    `create table goods (id int primary key, price int, body text);
     insert into goods select n, n, (select string_agg(md5((n * i)::text), '') from generate_series(1, 300) i) from generate_series(1, 4) n`,
    "begin; update goods set price = 0, body = null; delete from goods where id = 4; prepare transaction 'p'",
    "commit prepared 'p'",
  );
  await ask('update goods set price = 7 where id = 1');
  expect(await cluster.cli('undo', mistake.id, '--merge')).toMatchObject(
    ending(3, /derived from[^]*--yes/),
  );
  const refused = await cluster.cli('undo', mistake.id, '--merge', '--yes');
  expect(refused).toMatchObject(ending(3, /1 in public.goods[^]*--skip-conflicts/));
  expect(refused.stdout).toContain('public.goods, 1 row: others have also changed price: (1)');
  expect(await ask('select sum(price) from goods')).toBe('7');
  expect(await listed('--table', 'goods')).toMatchObject([{}, { undone: 'unmerged' }]);
  expect((await cluster.cli('operations')).stdout).toMatch(/undo.*failed/);

  const counted = await cluster.cli('undo', mistake.id, '--merge', '--skip-conflicts');
  expect(counted).toMatchObject(ending(3, /public.goods +1 +3 +0 +1\n[^]*nothing was merged/));
  const merged = await cluster.must<Merged>(
    'undo',
    mistake.id,
    '--merge',
    '--skip-conflicts',
    '--yes',
  );
  expect(merged).toMatchObject({
    backup: null,
    merged: true,
    kept: [expect.stringContaining('goods_after_')],
  });
  expect(await rowsOf('(select id, price, length(body) from goods)')).toBe(
    '(1,7,9600) (2,2,9600) (3,3,9600) (4,4,9600)',
  );
  expect(await listed('--table', 'goods')).toMatchObject([
    { undoes: [mistake.id] },
    {},
    { undone: 'partly' },
  ]);
  expect(existsSync(join(cluster.home, '.undo'))).toBe(false);
});

test('a schema that was loaded over the data is undone by one command, with one restore', async () => {
  await make(
    `${USERS}; ${LETTERS}; ${KEY}; create table tags (name text); insert into tags values ('t'); create table old as select 7 n;
     insert into users (login) values ('a'), ('b'); insert into letters (owner, body) select id, login from users`,
    'drop table letters cascade',
    LETTERS,
    'drop table tags cascade',
    'create table tags (name text)',
    "insert into users (login) values ('between')",
    'drop table users cascade',
    USERS,
    KEY,
    'drop table old',
  );
  const ids = (await listed()).slice(0, 4).map(({ id }) => id);
  const { code, stdout, stderr } = await cluster.cli(
    'undo',
    ...ids.toReversed(),
    '--merge',
    '--yes',
  );
  expect(code, stderr).toBe(0);
  expect(stderr.match(/copy backup/g)).toHaveLength(1);
  expect(stdout).toMatch(/table public.old \(1 row\)[^]*public.users +3 /);
  await ask("insert into users (login) values ('new')");
  expect(await Promise.all(['users', 'letters', 'tags', 'old'].map(rowsOf))).toEqual([
    '(1,a) (2,b) (3,between) (4,new)',
    '(1,1,a) (2,2,b)',
    '(t)',
    '(7)',
  ]);
  expect((await listed()).slice(0, 4).map(({ undone }) => undone)).toEqual(Array(4).fill('fully'));
  expect(await cluster.cli('undo', ...ids, '--merge', '--yes')).toMatchObject(
    ending(2, 'merged already'),
  );
});

test('rows do not return to a parent that has been replaced, but to one that was updated', async () => {
  const updated = await make('delete from letters where id = 1');
  await ask("update users set login = 'A' where id = 1");
  expect(await undo(updated, '--merge')).toMatchObject({ merged: true });
  const replaced = await make('delete from letters');
  await ask("delete from users where id = 2; insert into users values (2, 'stranger')");
  const { merge } = await undo(replaced);
  expect((await cluster.cli('undo', replaced.id, '--sql')).stdout).toBe(`${merge}\n`);
  await expect(ask(merge!)).rejects.toThrow('would return to other rows of public.users');
  await undo(replaced, '--merge', '--skip-conflicts');
  expect(await rowsOf('letters')).toBe('(1,1,a)');
});

test('rows do not return to a parent that is replaced between the undo and the merge', async () => {
  const mistake = await make(
    `create table shops (id int primary key, code text unique, visits int); create table accounts (id int primary key, balance int);
     create table sales (id int primary key, shop int references shops, account int references accounts);
     insert into shops values (1, 'a', 0), (2, 'b', 0), (3, 'c', 0), (4, null, 0); insert into accounts select n, n from generate_series(1, 20) n;
     insert into sales select id, id, id from shops`,
    'delete from sales',
  );
  await ask("update shops set code = 'A', visits = 1 where id = 1");
  const { merge } = await undo(mistake);
  await ask(`update shops set visits = 1 where id in (2, 4); update accounts set balance = balance + 100;
    delete from shops where id = 3; insert into shops values (3, 'stranger', 0)`);
  await expect(ask(merge!)).rejects.toThrow('would return to other rows of public.shops');
  await undo(mistake, '--merge', '--skip-conflicts');
  expect(await rowsOf('sales')).toBe('(1,1,1) (2,2,2) (4,4,4)');
});

test('a mistake is merged a second time only after its merge has been undone', async () => {
  const mistake = await make(
    'create table rates (id int primary key, n int); insert into rates values (1, 5)',
    'update rates set n = 0',
  );
  const { privateTables } = await cluster.must<Merged>('undo', mistake.id, '--merge', '--yes');
  await ask(`drop table ${privateTables.join(', ')}`);
  expect(await cluster.cli('undo', mistake.id, '--merge', '--yes')).toMatchObject(
    ending(2, 'merged already'),
  );
  const [merge] = await listed('--table', 'rates');
  await undo(merge!, '--merge');
  expect(await rowsOf('rates')).toBe('(1,0)');
  expect((await listed('--table', 'rates')).map(({ undone }) => undone)).toEqual([
    undefined,
    'fully',
    undefined,
  ]);
  await undo(mistake, '--merge');
  expect(await rowsOf('rates')).toBe('(1,5)');
});

test('a changed type and large objects come back, also after a rewrite by others', async () => {
  const retyped = await make(
    'create table paid (id int primary key, amount numeric(9, 2)); insert into paid values (1, 1.49)',
    "select lo_from_bytea(n, 'content') from generate_series(901, 903) n",
    'alter table paid alter amount type int; select lo_unlink(n) from generate_series(901, 902) n',
  );
  await ask('vacuum full paid');
  expect(await cluster.must<Undone>('undo', retyped.id, '--merge', '--yes')).toMatchObject({
    restored: [{ kind: 'large objects', rows: 2 }],
  });
  expect(await rowsOf('paid')).toBe('(1,1.49)');
  expect(await ask("select convert_from(lo_get(902), 'UTF8')")).toBe('content');
});
