import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { formatLsn, parseLsn } from '../system/lsn.ts';
import { suiteVersions, TestPostgres } from '../wal/testing/postgres.ts';
import { historyOf, straightenPromotion } from './wal-end.ts';
import { readWholeWal } from './whole-wal.ts';

test.each(
  suiteVersions(18).flatMap((version) => [
    [version, 1024n] as const,
    [version, 2n ** 30n] as const,
  ]),
)(
  'a standby of %i is promoted %s bytes before the fork of a timeline that it knows',
  async (version, distance) => {
    const server = await TestPostgres.create(version);
    onTestFinished(() => server.destroy());
    await server.stop();
    const standby = await server.copyAsStandby();
    onTestFinished(() => standby.destroy());
    const end = await standby.value('select pg_last_wal_replay_lsn()');
    await standby.stop();
    const walDir = join(standby.data, 'pg_wal');
    await writeFile(
      join(walDir, '00000002.history'),
      `1\t${formatLsn(parseLsn(end) + distance)}\tlost\n`,
    );
    const needs = { systemIdentifier: null, atLeast: { timeline: 1, lsn: end } };
    expect(await readWholeWal(standby.data, needs, new AbortController().signal)).toMatchObject({
      end,
      doubt: null,
    });
    await standby.start();
    await standby.value('select pg_promote()');
    await expect(historyOf(walDir, 3)).rejects.toThrow('must not go backwards');
    await straightenPromotion(walDir, 3);
    expect(await historyOf(walDir, 3)).toEqual([{ timeline: 3, begin: end }]);
    await standby.value('create table t as select 1');
    await standby.kill();
    await standby.start();
    expect(await standby.value('table t')).toBe('1');
  },
);
