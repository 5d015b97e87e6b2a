import { afterAll, beforeAll, expect, test } from 'vitest';
import { MIGRATION_NOTE } from '../../model/upgrade.ts';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { migrationNotes, migrationQuery } from './migration.ts';

const cleanup = cleanUpIn(afterAll);
let server: TestPostgres;
beforeAll(async () => {
  server = await TestPostgres.small(suiteVersions(15)[0]!, cleanup);
});

/** The objects of `schema` that each note of this version names. */
async function namedBy(version: number, schema: string): Promise<string[]> {
  const client = await server.connect();
  await client.query(`begin; set check_function_bodies = off; ${schema}`);
  const { rows } = await client
    .query(`select 'db' as name, ${migrationQuery(version - 1, version)} as migration`)
    .finally(() => client.end());
  return migrationNotes(rows, version - 1, version)
    .filter(({ code }) => code === MIGRATION_NOTE)
    .map(({ message }) => message.match(/\w+(?= in db)/g)!.join(' '));
}

test('17 names the functions that maintenance reaches without a search path', async () => {
  const functions = 'aggregated called checked counted operated sheltered unstored viewed'
    .split(' ')
    .map(
      (name) =>
        `create function ${name}(int, int) returns int immutable language sql as 'select $1';`,
    );
  const schema = `${functions.join('')}
    create table t (a int check (unstored(a, a) > 0));
    create view plain as select unstored(a, a) from t;
    create view below as select viewed(a, a) as a from t; create view above as table below;
    create rule writes as on insert to above do instead select unstored(1, 1);
    create aggregate total(int) (sfunc = aggregated, stype = int);
    create domain positive int check (checked(value, 1) > 0);
    create materialized view stored as select total(a)::positive from above with no data;
    create operator ### (function = operated, leftarg = int, rightarg = int);
    create function parsed(int) returns int immutable return called($1, 1);
    create function with_path(int) returns int immutable set search_path = public return sheltered($1, 1);
    create index on t ((a ### 1), parsed(a), with_path(a));
    create statistics s on (counted(a, a)) from t`;
  expect(await namedBy(17, schema)).toEqual(['aggregated called checked counted operated viewed']);
});

test('16 names the routines that open a bound cursor, whatever they return', async () => {
  const body = (text: string): string =>
    `language plpgsql as 'declare c cursor for select 1; begin ${text}; end'`;
  const schema = `create function returned() returns refcursor ${body('open c; return c')};
    create function silent() returns void ${body('open c')};
    create procedure proc() ${body('OPEN c')};
    create procedure looping() ${body('for r in c loop end loop')}`;
  expect(await namedBy(16, schema)).toEqual(['proc returned silent']);
});

test.each([
  [16, 'pg_get_wal_stats_till_end_of_wal(null)'],
  [16, 'pg_get_wal_records_info_till_end_of_wal(null)'],
  [17, 'pg_walfile_name_offset(null)'],
  [17, 'attstattarget from pg_attribute'],
  [17, 'pgrowlocks(null)'],
])('%i names a function that selects %s', async (version, text) => {
  const schema = `create function uses() returns void language sql as 'select ${text}'`;
  expect(await namedBy(version, schema)).toEqual(['uses']);
});
