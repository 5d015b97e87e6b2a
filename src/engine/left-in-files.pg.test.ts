import { expect, it, onTestFinished } from 'vitest';
import { suiteVersions, TestPostgres } from '../wal/testing/postgres.ts';
import { leftInFiles } from './left-in-files.ts';
import { inSession } from './sql.ts';
import { searchLosses } from './unlogged-contents.ts';

const { signal } = new AbortController();

it.each(suiteVersions(18))(
  'finds what has come after the search on PostgreSQL %i',
  async (major) => {
    const settings = { wal_level: 'logical', allow_in_place_tablespaces: 'on', autovacuum: 'off' };
    const server = await TestPostgres.create(major, { settings });
    onTestFinished(() => server.destroy());
    const run = (...statements: string[]): Promise<void> =>
      inSession(server.session(), async (sql) => {
        for (const one of ['set search_path = public', ...statements]) await sql.query(one);
      });
    await run(
      "create tablespace far location ''",
      `create unlogged table emptied (id int primary key, note text);
    alter table emptied alter note set storage external;
    insert into emptied select i, repeat('x', 9000) from generate_series(1, 500) i; delete from emptied;
    create unlogged table refilled as select 1 i; delete from refilled;
    create unlogged table pending (i int); create unlogged table unused (id serial);
    create unlogged table distant (i int) tablespace far; create unlogged sequence drawn;
    create unlogged table information_schema.own as select 1 i`,
      'create unlogged table queue as select 1 i; create unlogged sequence moved',
      'begin; select from queue for update; savepoint s; delete from queue; commit',
      'begin; insert into emptied values (0); rollback',
      "select pg_create_logical_replication_slot('early', 'pgoutput')",
    );
    const open = await server.connect();
    await open.query('begin; insert into pending values (1)');
    const search = await inSession(server.session(), (sql) =>
      searchLosses(sql, (name) => server.session(name), { timeoutMs: 10_000, tables: 'with-rows' }),
    );
    expect(search.found).toEqual([]);
    await open.query('commit');
    await open.end();
    await run(
      `insert into refilled values (2); insert into distant values (1); select nextval('drawn');
    select setval('moved', 5000, false);
    create unlogged table born (i int primary key); insert into born values (1);
    select from born for update`,
      "select pg_create_logical_replication_slot('late', 'pgoutput')",
      "select pg_create_physical_replication_slot('physical')",
    );
    const born = await server.value("select pg_relation_filepath('born')");
    await server.stop();
    const { unlogged, slots } = await leftInFiles(server.data, search, signal);
    expect(slots).toEqual(['late']);
    expect(unlogged.toSorted()).toEqual([
      ...['distant', 'drawn', 'moved', 'pending', 'refilled'].map(
        (name) => `postgres.public.${name}`,
      ),
      `with the file ${born}`,
    ]);
  },
);
