import { afterAll, expect, test } from 'vitest';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { mendedIndexes, passesMending } from './mended.ts';

const cleanup = cleanUpIn(afterAll);

test.each([
  ['18.6', '18.7', true],
  ['15.18', '18.7', true],
  ['15.18', '19beta1', true],
  ['15.19', '18.6', false],
  ['15.20', '18.7', false],
  ['18.7', '18.10', false],
])('from %s to %s, indexes must be rebuilt: %s', (from, to, expected) => {
  expect(passesMending(from, to)).toBe(expected);
});

test('the indexes to rebuild are those with files that the passed releases name', async () => {
  const server = await TestPostgres.small(18, cleanup);
  const client = await server.connect();
  cleanup.push(() => client.end());
  await client.query(`create extension pg_trgm; create extension btree_gist; create extension ltree;
    create table u (n numeric, d date, i interval unique, f float8, l ltree unique);
    create index bloom on u using brin (n numeric_bloom_ops);
    create index numbers on u using brin (n numeric_minmax_multi_ops);
    create index dates on u using brin (d date_minmax_multi_ops);
    create index floats on u using gist (f);
    create table t (a char(2) unique, b bpchar, c text unique);
    create index pattern on t (c, b bpchar_pattern_ops);
    create index hashed on t using hash (b);
    create index by_gist on t using gist (c gist_trgm_ops);
    create index by_gin on t using gin (c gin_trgm_ops);
    create table parent (a bpchar unique) partition by list (a)`);
  const named = async (from: string, to: string): Promise<string[]> =>
    (await client.query(mendedIndexes(from, to))).rows.map(({ name }) => name);
  expect(await named('15.3', '15.4')).toEqual(['bloom', 'dates', 'numbers']);
  expect(await named('16.0', '16.1')).toEqual(['by_gist', 'dates', 'floats', 'u_i_key']);
  expect(await named('17.4', '17.5')).toEqual(['bloom']);
  expect(await named('15.12', '18.0')).toEqual(['bloom', 'numbers']);
  expect(await named('17.10', '18.6')).toEqual(['floats', 'u_l_key']);
  expect(await named('18.6', '18.7')).toEqual(['by_gist', 'pattern', 't_a_key']);
  expect(await named('15.20', '18.7')).toEqual([]);
});
