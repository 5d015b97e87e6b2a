import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type DatabaseSpec, type Declared, NOTHING_APPLIED } from '../../model/declared.ts';
import { installedVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { quoteIdent } from '../quote.ts';
import { inSession } from '../sql.ts';
import { readFacts } from './facts.ts';
import { driftOf, type Plan, planDeclared } from './plan.ts';

const declare = (database: Partial<DatabaseSpec> & { name: string }): Declared => {
  const spec = { extensions: [], read: [], write: [], ...database };
  const names = [spec.owner ?? [], spec.read, spec.write].flat();
  return { roles: names.map((name) => ({ name, settings: {} })), databases: [spec] };
};

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  beforeAll(async () => {
    server = await TestPostgres.create(version);
  });
  afterAll(() => server.destroy());

  const run = (database: string, text: string, role = 'none'): Promise<unknown> =>
    inSession(server.session(database), async (sql) => {
      const patient = { timeoutMs: 120_000 };
      await sql.query(`set role ${quoteIdent(role)}; set search_path = public`, [], patient);
      return sql.query(text, [], patient);
    });
  const plan = async (declared: Declared, before?: Declared): Promise<Plan> =>
    planDeclared({
      declared,
      applied: { ...NOTHING_APPLIED, ...before },
      nodes: [{ group: 'main', facts: await readFacts((name) => server.session(name), declared) }],
      stored: [],
      superuser: 'postgres',
      monitor: 'postgres',
    });
  /** Also expects that the statements leave nothing to do. */
  async function apply(declared: Declared, before?: Declared): Promise<string[]> {
    const { steps, obstacles } = await plan(declared, before);
    expect(obstacles).toEqual([]);
    for (const { database, sql } of steps) await run(database, sql);
    expect((await plan(declared, declared)).steps).toEqual([]);
    return driftOf(steps);
  }
  const obstacleTo = async (declared: Declared): Promise<string> =>
    (await plan(declared)).obstacles.map(({ message }) => message).join();

  it('covers present and future objects, and revokes only what it has granted', async () => {
    const [name, owner, reader] = ['商店 "\'\\'.padEnd(59, 'x'), 'O\'Neil "x"', '报表 $1'];
    const first = declare({ name, owner, extensions: ['earthdistance'] });
    await apply(first);
    const objects = (schema: string): string =>
      `create schema ${schema} create table t (id serial) create view v as table t`;
    await run(name, objects('"Old one"'), owner);
    const second = declare({ name, owner, read: [reader], write: ['jobs'] });
    expect(await apply(second, first)).toEqual([]);
    await run(name, objects('later'), owner);
    await run(name, 'create table t (id serial); create view v as table t', 'jobs');
    for (const schema of ['"Old one"', 'later', 'public']) {
      const insert = `insert into ${schema}.t default values`;
      for (const writer of ['jobs', owner]) await run(name, insert, writer);
      expect(await run(name, `select from ${schema}.v, ${schema}.t_id_seq`, reader)).toHaveLength(
        2,
      );
      for (const text of [
        insert,
        `select nextval('${schema}.t_id_seq')`,
        `create table ${schema}.u ()`,
      ])
        await expect(run(name, text, reader)).rejects.toThrow('permission denied');
    }

    await run(name, `create table by_hand (); grant select on by_hand to ${quoteIdent(reader)}`);
    expect((await apply(second, second)).join()).toContain('`read` on table public.by_hand');
    const third = declare({ name, owner, write: ['jobs'] });
    expect(await obstacleTo(third)).toContain('an earlier manifest has let');
    expect(await apply(third, second)).toEqual([]);
    await expect(run(name, 'table t', reader)).rejects.toThrow('permission denied');
    expect(await run(name, 'table by_hand', reader)).toEqual([]);
  });

  it('keeps the tables of undos private, and closes those that were opened', async () => {
    const declared = declare({ name: 'pay', owner: 'payer', read: ['auditor'], write: ['clerk'] });
    await apply(declared);
    const made = (table: string): string => `create table ${table} ();
      comment on table ${table} is 'The rows of public.t before 2026-01-02T03:04:05Z, from pgorbit undo 1-3000A28';`;
    await run('pay', made('closed_before_1_3000a28') + made('renamed'));
    expect((await plan(declared, declared)).steps).toEqual([]);
    // The owner's default privileges open these.
    await run('pay', made('opened_before_1_3000a28') + made('in_use'), 'payer');
    expect((await apply(declared, declared)).join()).toContain('opens public.opened_before');
    for (const role of ['auditor', 'clerk']) {
      await expect(run('pay', 'table opened_before_1_3000a28', role)).rejects.toThrow('denied');
      expect(await run('pay', 'table in_use', role)).toEqual([]);
    }
  });

  /** The tables in `public` and `Hr` on which the role has SELECT. */
  async function readable(database: string, role: string): Promise<string> {
    const rows = await run(
      database,
      `select relname from pg_class where relnamespace::regnamespace::text in ('public', '"Hr"')
        and has_table_privilege('${role}', oid, 'select') order by 1`,
    );
    return (rows as { relname: string }[]).map(({ relname }) => relname).join(' ');
  }

  it('closes the partitions and children of a table with row security, also future ones', async () => {
    const declared = declare({ name: 'rls', owner: 'keeper', read: ['viewer'] });
    await apply(declared);
    await run(
      'rls',
      `create table p (i int) partition by list (i);
      create table p1 partition of p for values in (1) partition by list (i);
      create table p11 partition of p1 default;
      create table base (); create table child () inherits (base); create table own () inherits (base);
      create table q (i int) partition by list (i); create table q1 partition of q default;
      alter table p enable row level security; alter table base enable row level security;
      alter table own enable row level security;
      create policy one on p using (i = 1)`,
      'keeper',
    );
    expect((await apply(declared, declared)).join()).toContain('opens public.child and 2 more');
    await run(
      'rls',
      'create table p2 partition of p default; insert into p values (1), (2); create table later ()',
      'keeper',
    );
    expect(await readable('rls', 'viewer')).toBe('base own p q q1');
    expect(await run('rls', 'table p', 'viewer')).toEqual([{ i: 1 }]);
    await apply(declared, declared);
    expect(await readable('rls', 'viewer')).toBe('base later own p q q1');
  });

  it('leaves out the tables of `read_except`, also if they are created again or renamed', async () => {
    const spec = { name: 'firm', owner: 'chief', read: ['analyst'], write: ['staff'] };
    const all = declare(spec);
    const some = declare({ ...spec, readExcept: ['keys', `Hr.O'x "y"`, 'p1'] });
    const change = (text: string): Promise<unknown> => run('firm', text, 'chief');
    await apply(all);
    await change(`create table keys (); create schema "Hr" create table "O'x ""y""" ();
      create table p (i int) partition by list (i); create table p2 partition of p default;
      create table p1 partition of p for values in (1) partition by list (i);
      create table p11 partition of p1 default`);
    expect(await apply(some, all)).toEqual([]);
    await change('drop table keys; create table keys (); alter table keys rename to moved');
    expect((await plan(some, some)).warnings.join()).toContain('has no table "keys"');
    await apply(some, some);
    expect(await readable('firm', 'analyst')).toBe('p2');
    const everything = `O'x "y" moved p p1 p11 p2`;
    expect(await readable('firm', 'staff')).toBe(everything);
    await apply(all, some);
    await change('create table z ()');
    expect(await readable('firm', 'analyst')).toBe(`${everything} z`);
  });

  it('finds grants on columns, by other grantors and for the new tables of one schema', async () => {
    const declared = declare({
      name: 'mt',
      owner: 'lord',
      read: ['guest'],
      write: ['wr'],
      readExcept: ['sec'],
    });
    const change = (text: string): Promise<unknown> => run('mt', text, 'lord');
    await apply(declared);
    await change(`create table sec (s text, gone text); grant select (s, gone) on sec to pgorbit_read_mt;
      alter table sec drop gone`);
    expect((await apply(declared, declared)).join()).toContain('opens public.sec');
    await expect(run('mt', 'select s from sec', 'guest')).rejects.toThrow('denied');

    await change(
      'alter default privileges in schema public grant select on tables to pgorbit_read_mt',
    );
    expect((await apply(declared, declared)).join()).toContain('opens all new tables');
    await change(
      'drop table sec; create table sec (s text); grant select on sec to wr with grant option',
    );
    expect(await readable('mt', 'guest')).toBe('');

    for (const privilege of ['select', 'select (s)']) {
      await run('mt', `grant ${privilege} on sec to pgorbit_read_mt`, 'wr');
      expect(await plan(declared, declared)).toMatchObject({
        steps: [],
        warnings: [expect.stringContaining('opens public.sec to `read` by a grant of role "wr"')],
      });
      await run('mt', `revoke ${privilege} on sec from pgorbit_read_mt`, 'wr');
      expect((await plan(declared, declared)).warnings).toEqual([]);
    }
  });

  it('sets and resets only the declared settings', async () => {
    await run('postgres', "create role tuned; alter role tuned set work_mem = '5MB'");
    const tuned = (settings: Record<string, string>): Declared => ({
      roles: [{ name: 'tuned', settings }],
      databases: [],
    });
    const search_path = '"$user",App, "a, b"';
    const first = tuned({ search_path, timezone: 'UTC', temp_tablespaces: '', 'my.x': "a='\\" });
    await apply(first);
    await apply(tuned({ search_path }), first);
    expect(
      await run('postgres', "select rolconfig, rolcanlogin from pg_roles where rolname = 'tuned'"),
    ).toEqual([
      { rolconfig: ['work_mem=5MB', 'search_path="$user", app, "a, b"'], rolcanlogin: false },
    ]);
  });

  it('takes nothing from an existing database, and refuses what would be unsafe', async () => {
    const name = 'old';
    await run(
      'postgres',
      'create role alice; create role boss superuser; create role solo noinherit',
    );
    await run('postgres', 'create database old owner alice');
    await run(name, 'create table t (); create function f() returns int return 1', 'alice');
    expect((await plan(declare({ name, owner: 'alice' }))).steps).toEqual([]);
    expect(await obstacleTo(declare({ name, owner: 'bob' }))).toContain('who would lose it');
    expect(await obstacleTo(declare({ name, read: ['boss'] }))).toContain('is a superuser');
    expect(await obstacleTo(declare({ name, extensions: ['pgstattuple'] }))).toContain(
      'such as "f"',
    );
    await apply(declare({ name, extensions: ['pg_trgm'] }));
    const solo = declare({ name, read: ['solo'] });
    if (version === 15) return expect(await obstacleTo(solo)).toContain('inherits no privileges');
    await apply(solo);
    expect(await run(name, 'table t', 'solo')).toEqual([]);
  });
});
