/** The tests of the search for mistakes, for one major version. */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fullBuild } from '../../../engine/testing/full-builds.ts';
import type { Mistake } from '../../../model/mistake.ts';
import { parseLsn, segmentName } from '../../../system/lsn.ts';
import { SEED } from '../../../system/testing/random.ts';
import { TestPostgres } from '../../../wal/testing/postgres.ts';
import { openRepository, type SystemFolder } from '../../repository.ts';
import { takeBackup, type TakeOptions } from '../../take.ts';
import { TestArchiving } from '../../testing/archiving.ts';
import { flip, QUIET, repositoryPath, sourceOf, takeOptions } from '../../testing/server.ts';
import { findMistake, findMistakes, listMistakes } from '../search.ts';
import { KINDS, Life } from './life.ts';
import { runOn } from './run.ts';

const short = ({ losses }: Mistake) =>
  losses
    .map(({ kind, name, rows, columns, unlogged }) =>
      [kind, name, rows, ...columns, unlogged && 'unlogged'].filter(Boolean).join(' '),
    )
    .join('; ');

const table = (name: string, rows = 1000) =>
  `create table ${name} as select generate_series(1, ${rows}) a, 0 b`;

export function searchSuite(version: number): void {
  const cleanup: (() => unknown)[] = [];
  let server: TestPostgres;
  let archiving: TestArchiving;
  let options: TakeOptions;
  let system: SystemFolder;
  const run = runOn(() => ({ host: '127.0.0.1', port: server.port, user: 'postgres' }));
  const life = new Life(SEED + version, run);
  const sql = (...statements: string[]) => run('postgres', ...statements);
  const backUp = async (more: Partial<TakeOptions> = {}) =>
    ({ system } = await takeBackup({ ...options, ...more }));
  const list = async (since: number, more = {}) => {
    await archiving.archived(server);
    return listMistakes(
      system,
      { since, rows: 1000, flushed: await server.flushed(), ...more },
      QUIET,
    );
  };
  const now = () => sql('select pg_sleep(0.002)').then(Date.now);
  const listed = async (since: number, more = {}) =>
    (await list(since, more)).mistakes.map(short).toReversed();

  beforeAll(async () => {
    server = await TestPostgres.create(version, {
      bin: version === 16 || version === 17 ? fullBuild(version)! : undefined,
      segmentMegabytes: 1,
      settings: {
        max_prepared_transactions: 5,
        max_wal_size: '1GB',
        allow_in_place_tablespaces: 'on',
        fsync: 'off',
        ...(version >= 17 && { summarize_wal: 'on' }),
      },
    });
    cleanup.push(() => server.destroy());
    const store = await openRepository(repositoryPath(cleanup), { make: true });
    archiving = new TestArchiving(store, () => sourceOf(server), [], version === 15 ? null : 1);
    cleanup.push(() => archiving.stop());
    await archiving.streaming();
    options = await takeOptions(server, cleanup, { store, bundling: { zstd: 1 } });
    await life.begin();
    await sql(
      ...['early', 'emptied', 'narrowed', 'rewritten', 'spared'].map((name) => table(name)),
    );
    await sql('begin', 'drop table spared', 'rollback');
    await sql(
      'begin',
      'drop table early; truncate emptied; alter table narrowed drop b; alter table rewritten alter a type int8',
      "prepare transaction 'early'",
    );
    await backUp(version === 15 ? { bundling: null } : {});
  });
  afterAll(async () => {
    for (const step of cleanup.toReversed()) await step();
  });

  test('finds what a transaction has dropped before the first backup, and commits after it', async () => {
    await sql("commit prepared 'early'", 'drop table spared');
    expect(await listed(0)).toEqual([
      'drop-table public.early; truncate public.emptied; drop-column public.narrowed b; alter-type public.rewritten a',
      'drop-table public.spared',
    ]);
  });

  test('lists the mistakes of a random life and nothing else, with each compression of pages', async () => {
    const since = await now();
    const methods = await sql("select enumvals from pg_settings where name = 'wal_compression'");
    for (const method of methods.split(',').filter((one) => one !== 'on')) {
      await sql(`alter database shop set wal_compression = ${method}`, 'checkpoint');
      for (const kind of life.shuffled(KINDS)) {
        for (let i = 0; i < 3; i++) await life.innocent();
        await Promise.all([life.err(kind), life.traffic()]);
      }
    }
    const { mistakes, warnings } = await list(since);
    expect(warnings).toEqual([]);
    expect(mistakes.toReversed()).toMatchObject(life.mistakes);
    for (const one of mistakes.slice(-3))
      expect(await findMistake(system, one.id, QUIET)).toEqual(one);
  });

  test('takes the names from a backup during which the catalogs were changed and rewritten', async () => {
    await sql(table('one'), 'create schema first');
    let isTaken = false;
    const taking = backUp(version >= 17 ? { incremental: { from: null } } : {}).finally(
      () => (isTaken = true),
    );
    let name = 'one';
    for (let i = 0; i < 2 || (!isTaken && i < 20); i++)
      await sql(
        `alter table ${name} rename to ${(name = `one${i}`)}`,
        'vacuum full pg_namespace, pg_class',
      );
    await taking;
    const since = await now();
    await sql(`alter table ${name} set schema first`, `truncate first.${name}`);
    await life.err('delete');
    const { mistakes } = await list(since);
    expect(mistakes).toMatchObject([life.mistakes.at(-1), { tables: [`first.${name}`] }]);
  });

  test('tells TRUNCATE from everything else that gives a table a new file', async () => {
    const since = await now();
    await sql(
      table('moving'),
      "create tablespace aside location ''",
      'alter table moving set tablespace aside',
      'create index by_a on moving (a); cluster moving using by_a',
      'alter table moving set unlogged',
      'alter table moving set logged',
      'alter table moving add c float default random()',
      'alter table moving add d int; alter table moving drop d',
      'create materialized view seen as select a, random() from moving; create unique index on seen (a)',
      'refresh materialized view concurrently seen',
      'refresh materialized view seen with no data',
      'drop materialized view seen; drop index by_a',
    );
    expect(await listed(since)).toEqual([]);
    await sql(
      'alter table moving alter b type int8; delete from moving',
      'alter table moving alter a type int8; truncate moving',
      'truncate moving; alter table moving set unlogged',
      'alter table moving rename c to e; alter table moving drop e, drop b',
      `alter table moving rename to old; ${table('moving')}; drop table old`,
    );
    expect(await listed(since)).toEqual([
      'alter-type public.moving b; delete public.moving 1000',
      'truncate public.moving; alter-type public.moving a',
      'truncate public.moving',
      'drop-column public.moving c b unlogged',
      'drop-table public.moving unlogged',
    ]);
  });

  test('counts rows by table: with partitions and subtransactions, without TOAST and repetitions', async () => {
    const since = await now();
    await sql(
      `create table whole (a int, b text) partition by range (a);
       create table low partition of whole for values from (1) to (1201);
       create table high partition of whole default; ${table('counter', 1)};
       alter table whole alter b set storage external;
       insert into whole select i, case i when 1 then repeat('x', 2100000) end from generate_series(1, 2400) i`,
      'delete from whole where a = 1',
      'do $$ begin for i in 1..1100 loop update counter set b = i; end loop; end $$',
      "update whole set b = 'x' where a between 701 and 1700",
      'do $$ begin for i in 2..1101 loop begin delete from low where a = i; perform 1 / (i % 11); exception when others then end; end loop; update counter set b = 0; end $$',
      'truncate high',
      'drop table low',
    );
    const all = [
      'update public.whole 1000',
      'delete public.low 1000; update public.counter 1',
      'truncate public.high',
      'drop-table public.low',
    ];
    expect(await listed(since)).toEqual(all);
    expect(await listed(since, { table: 'WHOLE' })).toEqual(all);
    expect(await listed(since, { table: 'public.high' })).toEqual([all[0], all[2]]);
    expect(await listed(since, { rows: 1001 })).toEqual(all.slice(2));
    expect(await listed(since, { rows: 1 })).toEqual([
      'delete public.low 1',
      'update public.counter 1',
      ...all,
    ]);
  });

  test('lists rewritten types and large objects, leaves tables out, and marks what was undone', async () => {
    await sql(
      `create table paid (amount numeric(9, 2), note varchar(9)); ${table('queue')}; ${table('audit')}`,
      "select lo_from_bytea(0, 'x') from generate_series(1, 4)",
    );
    const since = await now();
    await sql(
      'alter table paid alter note type text',
      'alter table paid alter amount type numeric(9, 0)',
      "alter table paid alter note type text using ''; insert into audit values (0, 0)",
      'select lo_unlink(min(oid)) from pg_largeobject_metadata',
      'select lo_unlink(oid) from pg_largeobject_metadata',
      'delete from queue',
    );
    const all = [
      'alter-type public.paid amount',
      'alter-type public.paid note',
      'unlink-large-objects pg_catalog.pg_largeobject 3',
      'delete public.queue 1000',
    ];
    expect(await listed(since)).toEqual(all);
    expect(await listed(since, { excluded: ['queue', 'pg_largeobject'] })).toEqual(all.slice(0, 2));
    expect(await listed(since, { table: 'audit', rows: 1 })).toEqual([]);
    const ids = (await list(since)).mistakes.map(({ id }) => id);
    const mark = (text: string) =>
      `select pg_logical_emit_message(true, 'pgorbit undo', '${text}')`;
    await sql('begin', mark(`fully ${ids[1]}`), 'rollback', mark(`unmerged ${ids[0]} ${ids[3]}`));
    await run('shop', mark(`fully ${ids[2]}`));
    await sql(`update audit set b = 1; ${mark(`fully ${ids[0]}`)}`);
    const { mistakes } = await list(since);
    expect(mistakes.map(({ undone }) => undone)).toEqual([
      undefined,
      'fully',
      undefined,
      undefined,
      'unmerged',
    ]);
    expect(mistakes[0]!.undoes).toEqual([ids[0]]);
    expect(mistakes[3]!.inserted).toMatchObject([{ name: 'public.audit' }]);
  });

  test('finds several transactions at once', async () => {
    await backUp();
    const since = await now();
    await sql(table('large', 100_000), 'create index on large (a)');
    await sql('drop table large', table('large', 50_000), 'drop table large');
    const { mistakes } = await list(since);
    const found = await findMistakes(
      system,
      mistakes.map(({ id }) => id.toLowerCase()),
      QUIET,
    );
    expect(found).toEqual(mistakes);
  });

  test('follows databases that are copied, moved and renamed, in another encoding', async () => {
    const since = await now();
    await sql("create database model template template0 encoding 'EUC_CN'");
    await run('model', 'create schema 店', table('店.订单'), 'vacuum full pg_namespace, pg_class');
    await run('model', 'begin', 'alter table 店.订单 rename to wrong', 'rollback');
    for (const strategy of ['wal_log', 'file_copy']) {
      await sql(
        `create database copied template model strategy ${strategy}`,
        'alter database copied set tablespace aside',
        `alter database copied rename to ${strategy}`,
      );
      await run(strategy, 'alter table 店.订单 drop b');
    }
    const tables = ['"店"."订单"'];
    expect((await list(since)).mistakes).toMatchObject([
      { database: 'file_copy', tables },
      { database: 'wal_log', tables },
    ]);
  });

  test('counts all rows of a transaction that was open during a backup, and none that a crash has undone', async () => {
    await sql(table('slow', 1500), table('safe'));
    const [slow, doomed] = [await server.connect(), await server.connect()];
    await slow.query('begin; delete from slow where a <= 900');
    await backUp();
    const since = await now();
    await doomed.query('begin; drop table safe');
    await slow.query('delete from slow; commit');
    await server.kill();
    await server.start();
    const later = await now();
    await sql('drop database wal_log', 'truncate safe');
    expect(await listed(since)).toEqual([
      'delete public.slow 1500',
      'drop-database wal_log',
      'truncate public.safe',
    ]);
    const dropped = (await list(later)).mistakes[1]!;
    expect(dropped.tables).toEqual(['"店"."订单"']);
    expect(parseLsn(dropped.before)).toBeLessThan(BigInt(`0x${dropped.id.slice(2)}`));
  });

  test('keeps only the newest of a long list', async () => {
    const since = await now();
    await sql(
      'do $$ begin for i in 1..1005 loop update counter set b = i; commit; end loop; end $$',
      'drop table counter',
    );
    const { mistakes, omitted } = await list(since, { rows: 1 });
    expect([mistakes.length, omitted, mistakes[0]!.kind]).toEqual([1000, 6, 'drop-table']);
  });

  test('names a gap and searches around it, and refuses damaged WAL and IDs that lead nowhere', async () => {
    const since = await now();
    await sql(
      'drop table safe',
      'select pg_switch_wal()',
      'drop table slow',
      'select pg_switch_wal()',
    );
    await backUp();
    await sql('drop table moving');
    const [last, lost] = (await list(since)).mistakes;
    const name = segmentName(1, parseLsn(lost!.before), 1 << 20);
    const file = system.path('wal', name);
    flip(file, 100);
    await expect(list(since)).rejects.toThrow(`${file} was changed`);
    renameSync(file, join(server.dir, name));
    const { mistakes, warnings } = await list(since);
    expect(mistakes.map(short)).toEqual(['drop-table public.moving', 'drop-table public.safe']);
    expect(warnings).toEqual([expect.stringContaining(`segment ${name} is missing`)]);
    await expect(findMistake(system, lost!.id, QUIET)).rejects.toThrow('the archive has a gap');
    await expect(findMistake(system, '1-28', QUIET)).rejects.toThrow('no backup is old enough');
    for (const id of [`${last!.id.slice(0, -1)}1`, `${last!.id}00`, `2${last!.id.slice(1)}`, 'x'])
      await expect(findMistake(system, id, QUIET)).rejects.toMatchObject({ code: 'usage' });
  });
}
