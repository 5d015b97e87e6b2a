/** Tests stored code on datanodes that uses rows which only the gtm has. */
import { describe, expect, it } from 'vitest';
import { failure } from '../../router/testing/test-router.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { guardGtmRows } from '../catalog/gtm-rows.sql.ts';
import { within } from '../catalog/servers.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';

const REFUSED = '0A000';
const TABLE = 'create table o (id int primary key); insert into o values (1), (2), (3)';
const NOTE = `create function note(k int) returns int language plpgsql as $$ begin
    insert into custom_time_partitions values ('p', 'c' || k, tstzrange(to_timestamp(k), to_timestamp(k + 1)));
    return k; end $$;
  create function noted(int) returns int8 stable language sql as 'select count(*) from custom_time_partitions'`;

describe.each(suiteVersions(15))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;
  const lacks = async (extension: string): Promise<boolean> =>
    (await run(`select from pg_available_extensions where name = '${extension}'`)).length === 0;

  it("lets code use an extension's table only on the gtm", async ({ skip }) => {
    skip(version !== 15 || (await lacks('pg_partman')), 'needs pg_partman 4');
    await run(`create extension pg_partman; ${TABLE}; ${NOTE};
      create function fire() returns trigger language plpgsql as 'begin perform note(new.id); return new; end';
      create trigger fire after update on o for each row execute function fire();
      create table later (id int);
      create constraint trigger fire after insert on later initially deferred for each row execute function fire()`);
    expect(await run('select note(1); select noted(1)')).toEqual(['1']);
    for (const sql of [
      'select note(2) from o where id = 1',
      'insert into o values (9) returning note(3)',
      'update o set id = id where id = 2',
      'insert into later values (4)',
      'select noted(id) from o where id = 1',
      'alter table o add n int8 default noted(1)',
    ])
      expect(await failure(run(sql)), sql).toBe(REFUSED);
    expect(await cluster.onDatanodes('select count(*) from custom_time_partitions')).toEqual([
      '0',
      '0',
      '0',
    ]);

    // An event trigger runs on the gtm, too.
    await run(`create function tell() returns event_trigger language plpgsql as 'begin perform note(5); end';
      create event trigger tell on ddl_command_end when tag in ('CREATE VIEW') execute function tell()`);
    await run('create view v as select 1');
    expect(await run('select noted(1)')).toEqual(['2']);

    await run(`create table twin (like part_config_sub including statistics) distribute by replication;
      create function twins() returns int8 language sql as 'select count(*) from twin';
      comment on function twins is 'pgorbit: uses no tables'`);
    expect(await run('select twins() from o where id = 1')).toEqual(['0']);

    const unguard = `drop trigger pgxc_code on public.custom_time_partitions; do $$ begin
      execute 'drop statistics pg_catalog.pgxc_code_' || 'public.custom_time_partitions'::regclass::oid; end $$`;
    const count = 'select noted(id) from o where id = 1';
    for (const node of ['dn1', 'dn2', 'dn3'])
      await within(cluster.shards.sqlOf(node), (sql) => sql.query(unguard));
    expect(await failure(run(count))).toBeUndefined();
    for (const node of ['dn1', 'dn2', 'dn3'])
      await within(cluster.shards.sqlOf(node), guardGtmRows);
    expect(await failure(run(count))).toBe(REFUSED);
  });

  it.each(['refresh materialized view m', 'perform from m', "perform lo_from_bytea(0, 'a')"])(
    'refuses a trigger with: %s',
    async (statement) => {
      await run(`${TABLE}; create materialized view m as select now();
        create function f() returns trigger language plpgsql as $$ begin ${statement}; return new; end $$;
        create trigger f after insert on o for each row execute function f()`);
      expect(await failure(run('insert into o values (4)'))).toBe(REFUSED);
    },
  );

  it("gives the datanodes the changes of PostGIS's reference systems", async ({ skip }) => {
    skip(await lacks('postgis'), 'needs PostGIS');
    await run(`create extension postgis; create table p (id int primary key, g geometry);
      insert into p values (1, 'SRID=4326;POINT(1 0)'); grant insert on spatial_ref_sys to keeper`);
    // PostGIS keeps a projection for as long as a connection lasts, so each is used once.
    const xIn = (srid: number): Promise<string[]> =>
      run(`select round(st_x(st_transform(g, ${srid}))) from p where id = 1`);
    const shifted = (x: number): string => `'+proj=merc +datum=WGS84 +x_0=${x}'`;
    expect(await xIn(3857)).toEqual(['111319']);
    await run(`set role keeper;
      insert into spatial_ref_sys (srid, proj4text) values (990001, ${shifted(1)}), (990002, ${shifted(2)}); reset role`);
    await run(
      `update spatial_ref_sys set (auth_name, srtext, proj4text) = (null, null, ${shifted(3)}) where srid = 3395`,
    );
    await run('do $$ begin delete from spatial_ref_sys where srid = 990002; end $$');
    await run('begin; delete from spatial_ref_sys where srid = 990001; rollback');
    expect([await xIn(990001), await xIn(3395)]).toEqual([['111320'], ['111322']]);
    await expect(xIn(990002)).rejects.toThrow('Cannot find SRID');
    await run(
      `create function forget(int) returns void language sql as 'delete from spatial_ref_sys where srid = $1'`,
    );
    expect(await failure(run('select forget(3395) from p where id = 1'))).toBe(REFUSED);
    await run(`create function hide() returns void language plpgsql
      as $$ begin execute 'delete from spatial' || '_ref_sys'; end $$;
      comment on function hide is 'pgorbit: uses no tables'`);
    expect(await failure(run('select hide()'))).toBe(REFUSED);
    await run('select forget(3395)');
    expect(
      await cluster.onDatanodes('select count(*) from spatial_ref_sys where srid = 3395'),
    ).toEqual(['0', '0', '0']);
  });
});
