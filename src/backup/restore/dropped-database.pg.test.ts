import { afterAll, expect, it } from 'vitest';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import { suiteVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { takeBackup } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { COUNT, restoreTo } from '../testing/restored.ts';
import { sourceOf, takeOptions } from '../testing/server.ts';

const cleanup = cleanUpIn(afterAll);

it.each(suiteVersions(15))(
  'a time just before DROP DATABASE has the database and the last commit: PostgreSQL %i',
  async (version) => {
    const server = await TestPostgres.small(version, cleanup, { autovacuum: 'off' });
    await server.value('create database gone');
    await server.value('create table t (n int)');
    const options = await takeOptions(server, cleanup, { bundling: { zstd: 1 } });
    const archiving = new TestArchiving(options.store, () => sourceOf(server));
    cleanup.push(() => archiving.stop());
    await archiving.streaming();
    const { system, info } = await takeBackup(options);
    await server.value('insert into t values (1)');
    await server.value('select pg_switch_wal()');
    const oid = await server.value("select oid from pg_database where datname = 'gone'");
    const time = await server.value('select clock_timestamp()::text');
    await server.value('drop database gone');
    await server.value('insert into t values (2)');
    await archiving.archived(server);
    const { rows } = await restoreTo(
      system,
      info,
      time,
      COUNT,
      "select datconnlimit from pg_database where datname = 'gone'",
      `select pg_read_file('base/${oid}/PG_VERSION')`,
    );
    expect(rows).toEqual([[1], [-1], [`${version}\n`]]);
  },
);
