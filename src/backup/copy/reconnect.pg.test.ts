import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { inSession } from '../../engine/sql.ts';
import { TestPostgres, installedVersions } from '../../wal/testing/postgres.ts';
import { disconnect, reconnect } from './reconnect.ts';

const LINKS = `select
  (select json_agg(array[subname::text, subconninfo, subslotname::text, subenabled::text] order by subname) from pg_subscription) as subscriptions,
  (select json_object_agg(srvname, array(select unnest(srvoptions) order by 1) order by srvname) from pg_foreign_server) as servers,
  (select json_object_agg(srvname, umoptions order by srvname) from pg_user_mappings) as logins`;

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  const connect = (database: string) => server.session(database);
  const ask = (text: string, database = 'shop') =>
    inSession(connect(database), (sql) => sql.query(text, [], { timeoutMs: 60_000 }));
  const links = async () => (await ask(LINKS))[0]!;

  beforeAll(async () => {
    server = await TestPostgres.create(version, {
      settings: { max_logical_replication_workers: 0 },
    });
    await server.value("create database shop encoding 'LATIN1' locale 'C' template template0");
    await ask(`
      create foreign data wrapper libpq validator postgresql_fdw_validator;
      create foreign data wrapper other;
      create server far foreign data wrapper libpq options (host '/far', port '1');
      create server near foreign data wrapper libpq;
      create server web foreign data wrapper other options (url 'x,"y"');
      create user mapping for public server far options (password 'sécret''\\');
      create user mapping for public server web options (token 't');
      create subscription "s""1" connection 'host=/far password=é' publication p with (connect = false);
      create subscription s2 connection 'host=/far' publication p with (connect = false);
      alter subscription "s""1" enable`);
  });
  afterAll(() => server.destroy());

  it('removes all addresses and passwords, and puts them back, however often it is done', async () => {
    const before = await links();
    for (const _ of [1, 2])
      expect(await disconnect(connect)).toEqual({
        subscriptions: expect.arrayContaining(['shop.s"1', 'shop.s2']),
        servers: expect.arrayContaining(['shop.far', 'shop.near', 'shop.web']),
      });
    expect(JSON.stringify(await links())).not.toMatch(/\/far|cret|url|token|true/);
    expect(await reconnect(connect)).toEqual({
      subscriptions: ['shop.s"1', 'shop.s2'],
      servers: ['shop.far', 'shop.near', 'shop.web'],
      disabled: ['shop.s2'],
    });
    expect(await links()).toEqual(before);
    expect(await reconnect(connect)).toEqual({ subscriptions: [], servers: [], disabled: [] });
  });

  it('lets only superusers see or change what is stored', async () => {
    await disconnect(connect);
    await server.value('create role clerk in role pg_read_all_data, pg_write_all_data');
    await inSession(connect('postgres'), async (sql) => {
      expect(await sql.query('table pgorbit_former_links')).toHaveLength(5);
      await sql.query('set role clerk');
      expect(await sql.query('table pgorbit_former_links')).toEqual([]);
      await expect(
        sql.query("insert into pgorbit_former_links values (1, 1, true, '')"),
      ).rejects.toThrow('row-level security');
    });
    await reconnect(connect);
  });

  it("closes a database that can't be opened, so that its repair connects nothing", async () => {
    await server.value('create database broken');
    await ask(
      `create subscription b connection 'host=/far' publication p with (connect = false);
       alter subscription b enable`,
      'broken',
    );
    const before = await links();
    const collate = (name: string) =>
      server.value(`update pg_database set datcollate = ${name} where datname = 'broken'`);
    await collate("'xx_XX'");
    for (const _ of [1, 2])
      expect(await disconnect(connect)).toMatchObject({
        unreached: ['broken'],
        subscriptions: expect.arrayContaining(['broken.b']),
        servers: expect.arrayContaining(['shop.far']),
      });
    await collate("(select datcollate from pg_database where datname = 'postgres')");
    await expect(ask('select', 'broken')).rejects.toThrow('not currently accepting connections');
    expect(JSON.stringify(await links())).not.toMatch(/\/far|true/);
    expect(await reconnect(connect)).not.toHaveProperty('unreached');
    expect(await links()).toEqual(before);
    await ask(
      'alter subscription b disable; alter subscription b set (slot_name = none)',
      'broken',
    );
    await ask('drop subscription b', 'broken');

    await collate("'xx_XX'");
    await disconnect(connect);
    expect(await reconnect(connect)).toMatchObject({ unreached: ['broken'] });
    await server.value('drop database broken');
    expect(await reconnect(connect)).toEqual({ subscriptions: [], servers: [], disabled: [] });
  });

  it("runs no code of a database's owner, and is misled by none of the owner's names", async () => {
    await server.value('create role boss');
    for (const database of ['postgres', 'shop'])
      await ask(
        `alter database ${database} owner to boss;
         set role boss;
         create function public.trap() returns event_trigger language plpgsql as $$ begin raise 'trap'; end $$;
         create function public.trap(name, name) returns bool language plpgsql as $$ begin raise 'trap'; end $$;
         create operator public.= (leftarg = name, rightarg = name, function = public.trap);
         create view public.pg_subscription as select;
         create table public.pgorbit_former_links ();
         create function public.postgres_fdw_validator(text[], oid) returns void language plpgsql as 'begin end';
         alter database ${database} set search_path = public, pg_catalog;
         reset role;
         create foreign data wrapper alike validator public.postgres_fdw_validator;
         create server alike foreign data wrapper alike options (url 'secret');
         create event trigger trap on ddl_command_start when tag in ('create table', 'drop table', 'alter subscription')
           execute function public.trap();
         alter event trigger trap enable always`,
        database,
      );
    const before = await links();
    await disconnect(connect);
    expect(JSON.stringify(await links())).not.toMatch(/\/far|secret|true/);
    await ask('set role boss; create view public.v as table pgorbit_former_links', 'postgres');
    await reconnect(connect);
    expect(await links()).toEqual(before);
    expect(await ask('table pgorbit_former_links', 'postgres')).toEqual([]);
    for (const database of ['postgres', 'shop'])
      await ask('drop foreign data wrapper alike cascade; drop event trigger trap', database);
  });

  it('retains no dead rows for a subscription that is cut off', async ({ skip }) => {
    skip(version < 19, 'needs PostgreSQL 19');
    await ask(`create subscription r connection 'host=/far' publication p
      with (connect = false, retain_dead_tuples = true)`);
    const retention = () =>
      server.value(
        "select concat_ws(' ', subretaindeadtuples, subretentionactive) from pg_subscription where subname = 'r'",
      );
    expect(await retention()).toBe('t t');
    await disconnect(connect);
    expect(await retention()).toBe('t f');
    await reconnect(connect);
    expect(await retention()).toBe('t f');
    await ask('alter subscription r set (slot_name = none)');
    await ask('drop subscription r');
  });

  it('leaves alone what has been pointed at a test system', async () => {
    await disconnect(connect);
    await ask(
      "alter server far options (set host '/test'); alter subscription s2 connection 'host=/test'",
    );
    expect(await reconnect(connect)).toMatchObject({
      subscriptions: ['shop.s"1'],
      servers: ['shop.near', 'shop.web'],
    });
    expect(await links()).toMatchObject({
      servers: { far: ['host=/test', 'port=1'] },
      logins: { far: null, web: ['token=t'] },
    });
  });
});
