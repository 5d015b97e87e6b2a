import { afterAll, expect, it } from 'vitest';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import { installedVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { takeBackup } from '../take.ts';
import { TestArchiving } from '../testing/archiving.ts';
import { QUIET, sourceOf, takeOptions } from '../testing/server.ts';
import { measureReplay } from './replay-space.ts';
import { checkRestorable } from './restore.ts';
import { parseTarget } from './target.ts';

const cleanup = cleanUpIn(afterAll);
const MB = 1024 ** 2;
const ROWS = "select repeat('x', 900) from generate_series(1, 4096)";

it.each(installedVersions())(
  'the WAL shows the most that the data grow up to the target: PostgreSQL %i',
  async (version) => {
    const server = await TestPostgres.small(version, cleanup, {
      autovacuum: 'off',
      wal_keep_size: '1GB',
    });
    await server.value(`create table t as ${ROWS}`);
    const tableBytes = Number(await server.value("select pg_relation_size('t')"));
    const options = await takeOptions(server, cleanup);
    const archiving = new TestArchiving(options.store, () => sourceOf(server));
    cleanup.push(() => archiving.stop());
    await archiving.streaming();
    const { system, info } = await takeBackup(options);
    const client = await server.connect();
    /** Runs the statements. @returns the position and the time after them */
    const after = async (...statements: string[]): Promise<string[]> => {
      for (const statement of statements) await client.query(statement);
      const lsn = await server.value('select pg_current_wal_lsn()');
      const time = await server.value('select clock_timestamp()::text');
      await server.value("select pg_sleep(0.01), pg_logical_emit_message(true, 'a commit', '')");
      return [lsn, time];
    };
    const appended = await after(`insert into t ${ROWS}`);
    const passing = await after(
      `begin; create table a as ${ROWS}; rollback`,
      `create table a as ${ROWS}`,
      "begin; savepoint s; insert into a values (''); drop table a; commit",
      `create table a as ${ROWS}`,
      'drop table a',
    );
    const templateBytes = Number(await server.value("select pg_database_size('template1')"));
    const copied = await after(
      'create database one strategy file_copy',
      'drop database one',
      'create database two strategy file_copy',
    );
    await archiving.archived(server);

    for (const [texts, bytes] of [
      [['end'], 0],
      [appended, tableBytes],
      [passing, 2 * tableBytes],
      [[...copied, 'latest'], tableBytes + templateBytes],
    ] as const)
      for (const text of texts) {
        const target = parseTarget(text);
        const verdict = await checkRestorable(system, info, target, QUIET);
        const space = await measureReplay(system, verdict, target, QUIET);
        // The size of a database includes its maps and caches.
        expect(Math.abs(space.growthBytes - bytes), text).toBeLessThan(1.5 * MB);
        expect(Math.abs(space.dataBytes - info.bytes)).toBeLessThan(MB);
      }
  },
);
