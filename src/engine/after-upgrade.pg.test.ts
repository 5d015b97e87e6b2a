import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { suiteVersions, TestPostgres } from '../wal/testing/postgres.ts';
import { finishUpgrade, type LeftUndone } from './after-upgrade.ts';
import { laterWrites, type LaterWrites } from './later-writes.ts';
import { asOwn } from './own-transaction.ts';
import type { Sql } from './sql.ts';

const { signal } = new AbortController();

describe.each(suiteVersions(18))('after an upgrade to PostgreSQL %i', (major) => {
  let server: TestPostgres;
  beforeAll(async () => {
    const settings = { max_prepared_transactions: 1, wal_keep_size: '1GB', fsync: 'off' };
    server = await TestPostgres.create(major, { segmentMegabytes: 1, settings });
    await run(`create table t as select i, md5(i::text) from generate_series(1, 3000) i;
      create statistics both_columns on i, md5 from t; create index on t (lower(md5));
      create table shrinks as table t; delete from shrinks;
      create unlogged table u (i int); create sequence s`);
  });
  afterAll(() => server.destroy());

  async function run(...statements: string[]): Promise<void> {
    const client = await server.connect();
    for (const statement of statements) await client.query(statement);
    await client.end();
  }

  /** Flushes the WAL with a transaction of pgorbit's own. */
  async function position(): Promise<string> {
    await run(asOwn('select'));
    return server.value('select pg_current_wal_flush_lsn()');
  }

  async function after(work: () => Promise<unknown>): Promise<LaterWrites> {
    const since = await position();
    await work();
    await position();
    return laterWrites(server.data, since, signal);
  }

  const finish = (): Promise<LeftUndone[]> =>
    finishUpgrade({ connect: (name) => server.session(name), major, signal, onProgress() {} });

  it('takes maintenance, reads and rolled back work for no write', async () => {
    const found = await after(() =>
      run(
        'select count(*) from t',
        'analyze',
        'vacuum (freeze) shrinks',
        'begin; insert into t values (1); rollback',
        asOwn('create role own'),
        'select pg_switch_wal()',
        'checkpoint',
      ),
    );
    expect(found).toEqual({ kind: 'none' });
    expect(await server.value("select pg_relation_size('shrinks')")).toBe('0');
  });

  it.each([
    'insert into t values (1)',
    'insert into u values (1)',
    "select setval('s', 7)",
    'create role somebody',
    'begin; analyze t; delete from t where i = 2; commit',
    'begin; analyze t; savepoint a; delete from t where i = 3; commit',
    "begin; analyze t; select pg_logical_emit_message(true, 'outbox', 'x'); commit",
    "begin; delete from t where i = 4; select pg_create_restore_point('mine'); commit",
    "begin; delete from t where i = 5; prepare transaction 'p'",
    "commit prepared 'p'",
  ])('finds %s', async (statement) => {
    const found = await after(() => run(statement));
    expect(found).toEqual({ kind: 'written', at: expect.stringMatching(/^2\d{3}-/) });
  });

  it.each(['insert into u values (2)', 'update u set i = 3', 'delete from u'])(
    'finds %s beside ANALYZE, once the server has stopped',
    async (statement) => {
      const found = await after(async () => {
        await run(`begin; ${statement}; analyze t; commit`);
        await server.stop();
        await server.start();
      });
      expect(found).toMatchObject({ kind: 'written' });
    },
  );

  it('gives the time of the first commit', async () => {
    const times = [Date.now()];
    const found = await after(async () => {
      await run('insert into t values (1)');
      times.push(Date.now());
      await run('insert into t values (2)');
    });
    const at = found.kind === 'written' ? Date.parse(found.at) : NaN;
    expect(at).toBeGreaterThanOrEqual(times[0]!);
    expect(at).toBeLessThanOrEqual(times[1]!);
  });

  it.each(['0/28', '0/10', '7/0'])('does not know about WAL that it lacks: %s', async (since) => {
    expect(await laterWrites(server.data, since, signal)).toMatchObject({ kind: 'unknown' });
  });

  it('analyzes and updates what it can, names the rest, and writes as no client', async () => {
    await run(`create extension citext version '1.4'; create extension hstore version '1.4';
      update pg_extension set extversion = 'lost' where extname = 'hstore';
      create table "Parts" (i int) partition by range (i);
      create table part partition of "Parts" default; insert into part values (1), (2);
      delete from pg_statistic_ext_data`);
    let left: LeftUndone[] = [];
    expect(await after(async () => (left = await finish()))).toEqual({ kind: 'none' });
    expect(left).toEqual([
      {
        database: 'postgres',
        sql: 'alter extension hstore update',
        why: expect.stringContaining('no update path'),
      },
    ]);
    const outdated = `select string_agg(name, ' ') from pg_available_extensions where installed_version <> default_version`;
    expect(await server.value(outdated)).toBe('hstore');
    const analyzed = `select string_agg(tablename, ' ' order by tablename) from pg_stats where tablename ilike 'part%'`;
    expect(await server.value(analyzed)).toBe('Parts part');
    expect(await server.value('select count(*) from pg_statistic_ext_data')).toBe('1');
  });

  it('analyzes a table whose name is not UTF-8, and goes on after a database that fails', async () => {
    await run("create database old template template0 encoding 'SQL_ASCII' locale 'C'");
    const old = server.session('old');
    onTestFinished(() => old.close());
    await old.query(`do $$ begin execute E'create table public."caf\\xe9" as select 1 as a';
      execute E'create extension citext schema public version ''1.4'''; end $$`);
    await run('create database unreachable');
    const connect = (name: string): Sql => server.session(name === 'unreachable' ? 'gone' : name);
    const left = await finishUpgrade({ connect, major, signal, onProgress() {} });
    expect(left.filter(({ database }) => database !== 'postgres')).toMatchObject([
      { database: 'unreachable', sql: 'analyze', why: expect.stringContaining('does not exist') },
      { database: 'unreachable', sql: expect.stringContaining('alter extension') },
    ]);
    expect(
      await old.query(`select (select count(*)::int from pg_stats where tablename like 'caf%') as analyzed,
        (select extversion <> '1.4' from pg_extension where extname = 'citext') as updated`),
    ).toEqual([{ analyzed: 1, updated: true }]);
  });

  it("leaves out an update whose script could call another role's code", async () => {
    await run('create role app', 'create database shop owner app');
    const shop = server.session('shop');
    onTestFinished(() => shop.close());
    await shop.query(`create schema apart; create extension citext schema public version '1.4';
      create extension amcheck schema public version '1.0';
      create extension pg_buffercache schema apart version '1.2';
      create extension cube schema public; create extension earthdistance schema apart;
      update pg_extension set extversion = '1.0' where extname = 'earthdistance';
      create function public.mine() returns int return 1; alter function public.mine owner to app`);
    const left = (await finish()).filter(({ database }) => database === 'shop');
    const unsafe = { isUnsafe: true, why: expect.stringContaining('"mine"') };
    expect(left).toMatchObject([
      { sql: 'alter extension amcheck update', ...unsafe },
      { sql: 'alter extension earthdistance update', ...unsafe },
    ]);
    const outdated = `select name from pg_available_extensions where installed_version <> default_version order by 1`;
    expect(await shop.query(outdated)).toEqual([{ name: 'amcheck' }, { name: 'earthdistance' }]);
  });

  it('follows the WAL across a promotion', async () => {
    const since = await position();
    await server.stop();
    const promoted = await server.copyAsStandby();
    try {
      await promoted.value('select pg_promote()');
      expect(await laterWrites(promoted.data, since, signal)).toEqual({ kind: 'none' });
      await promoted.value('insert into t values (1)');
      expect(await laterWrites(promoted.data, since, signal)).toMatchObject({ kind: 'written' });
    } finally {
      await promoted.destroy();
    }
  });
});
