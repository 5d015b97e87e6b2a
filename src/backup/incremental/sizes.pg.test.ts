import { afterAll, expect, it } from 'vitest';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { takeBackup } from '../take.ts';
import { QUIET, takeOptions } from '../testing/server.ts';
import { checkLineage, lineageOf } from './lineage.ts';
import { restoredSizes } from './sizes.ts';

const cleanup = cleanUpIn(afterAll);
const ROWS = "select g as n, repeat('x', 900) from generate_series(1, 4096) g";

it.each([
  ['plain', null],
  ['bundled', { zstd: 1 }],
])('has the sizes of tables that have grown, shrunk or changed: %s', async (_, bundling) => {
  const server = await TestPostgres.small(18, cleanup, { autovacuum: 'off', summarize_wal: 'on' });
  const tables = ['grown', 'shrunk', 'changed', 'earlier'];
  for (const table of tables)
    await server.value(`create table ${table} with (fillfactor = 50) as ${ROWS}`);
  const options = { ...(await takeOptions(server, cleanup)), bundling };
  await takeBackup(options);
  const backUpAfter = async (...statements: string[]) => {
    for (const statement of statements) await server.value(statement);
    return takeBackup({ ...options, incremental: { from: null } });
  };
  const update = (table: string): string => `update ${table} set n = n where n < 3000`;
  await backUpAfter(`insert into grown ${ROWS}`, ...tables.slice(1).map(update));
  const { system, info } = await backUpAfter(
    `insert into grown ${ROWS}`,
    'delete from shrunk where n > 1000',
    'vacuum shrunk',
    update('changed'),
  );

  const lineage = await checkLineage(await lineageOf(system, info));
  const sizes = await restoredSizes(system, lineage, QUIET.signal);
  for (const table of tables) {
    const path = await server.value(`select pg_relation_filepath('${table}')`);
    const bytes = Number(await server.value(`select pg_relation_size('${table}')`));
    expect(sizes.get(path), table).toBe(bytes);
  }
});
