import { expect, test } from 'vitest';
import { excessOf } from '../../api/shards.ts';
import { unheard, type Heard } from './probe.ts';
import type { DatanodeReading, Definition, GtmReading } from './read.ts';
import { spreadOf, type Readings } from './spread.ts';

const table = (name: string, more: Partial<Definition> = {}): Definition => ({
  name,
  parent: null,
  method: 'hash',
  column: 'id',
  nodes: ['dn1', 'dn2'],
  ...more,
});

function datanode(rows: Record<string, number>): Heard<DatanodeReading> {
  const tables = Object.entries(rows).map(([name, n]) => ({
    name,
    rows: n,
    bytes: 10 * n,
    touched: 0,
  }));
  return {
    value: { tables, sessions: 0, prepared: 0, oldestPrepared: [] },
    ageMs: 0,
    rate: null,
    error: null,
  };
}

const readings = (gtm: Partial<GtmReading>, ...all: Heard<DatanodeReading>[]): Readings => ({
  engine: gtm.shards ? 'citus' : 'postgres',
  gtm: { tables: [], shards: [], moves: [], ...gtm },
  datanodes: new Map(all.map((one, i) => [`dn${i + 1}`, one])),
});

const tables = [
  table('even'),
  table('log'),
  table('log_1', { parent: 'log' }),
  table('log_1a', { parent: 'log_1' }),
  table('codes', { method: 'replication' }),
  table('narrow', { nodes: ['dn1'] }),
];
const first = datanode({ even: 50_000, log_1a: 9000, codes: 7, narrow: 5, unknown: 1 });

test('adds partitions to their tables, counts copies once, and puts trouble first', () => {
  const spread = spreadOf(
    readings({ tables }, first, datanode({ even: 51_000, log_1a: 1000, codes: 7 })),
    '',
  );
  expect(spread.tables).toMatchObject([
    { name: 'log', rows: 10_000, skew: { name: 'dn1', share: 0.9, fair: 0.5 } },
    { name: 'narrow', skew: null, unused: ['dn2'] },
    { name: 'even', rows: 101_000, skew: null, unused: [] },
    { name: 'codes', rows: 7, bytes: 140 },
  ]);
  expect(spread.counts).toEqual({ all: 4, matching: 4, replicated: 1, narrow: 1 });
  expect(spread.datanodes.map(({ rows }) => rows)).toEqual([59_005, 52_000]);
});

test('sees no skew in a datanode that has only forgotten its counts', () => {
  const forgetful = datanode({ even: 50_000 });
  forgetful.value!.tables[0]!.rows = 0;
  expect(spreadOf(readings({ tables }, first, forgetful), 'even').tables).toMatchObject([
    { skew: null },
  ]);
});

test('has no sums and no skew while a datanode is silent', () => {
  const spread = spreadOf(readings({ tables }, first, unheard('away')), 'LOG');
  expect(spread.tables).toMatchObject([{ name: 'log', rows: null, bytes: null, skew: null }]);
  expect(spread.datanodes).toMatchObject([
    { rows: 59_005 },
    { rows: null, sessions: null, error: 'away' },
  ]);
});

test("finds the tables of Citus's shards, and ignores what a move has left behind", () => {
  const name = 'public."a b"';
  const shards = [
    { id: '102008', table: name, node: 'dn1' },
    { id: '102009', table: name, node: 'dn2' },
  ];
  const both = datanode({ [name]: 0, 'public."a b_102008"': 3, 'public."a b_102009"': 4 });
  const spread = spreadOf(readings({ tables: [table(name)], shards }, both, both), '');
  expect(spread.datanodes).toMatchObject([
    { rows: 3, shards: 1 },
    { rows: 4, shards: 1 },
  ]);
});

test('lists a hundred of thousands of tables, and finds the others', () => {
  const many = Array.from({ length: 2000 }, (_, i) => table(`t${i}`));
  const rows = datanode(Object.fromEntries(many.map(({ name }, i) => [name, i])));
  const all = readings({ tables: many }, rows, rows);
  expect(spreadOf(all, '').tables.map(({ name }) => name)).toEqual(
    many
      .slice(-100)
      .map(({ name }) => name)
      .toReversed(),
  );
  expect(spreadOf(all, 't1234')).toMatchObject({
    tables: [{ rows: 2468 }],
    counts: { all: 2000, matching: 1 },
  });
});

test('does not take chance or a small table for a skew', () => {
  const of = (...values: number[]): unknown =>
    excessOf(
      values.map((value, i) => ({ name: `dn${i}`, value })),
      1000,
    );
  expect(of(900, 0)).toBeNull();
  expect(of(85, ...Array<number>(15).fill(61))).toBeNull();
  expect(of(5000)).toBeNull();
  expect(of(1000, 1000, 2000)).toMatchObject({ name: 'dn2', share: 0.5 });
});
