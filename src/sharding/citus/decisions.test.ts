import { beforeAll, expect, it } from 'vitest';
import { loadParser } from '../../router/sql/statement.ts';
import { Routines } from '../catalog/routines.ts';
import type { Analysis } from '../plan/analysis.ts';
import { fitsInBlock, refuseOwnCommits } from './procedures.ts';
import { assignments } from './settings.ts';
import { readsShards } from './reads.ts';
import { nodesThatCount, type TableLocks } from './serializable.ts';
import { statementsIn, type Names } from './stored-code.ts';

beforeAll(() => loadParser());

const BODIES = {
  total: 'select sum(n) from t',
  outer_total: 'begin return total(); end',
  bump: 'update t set n = n + 1',
  guarded: 'begin perform pg_advisory_xact_lock(1); return total(); end',
  locked: 'select n from t for key share',
  plain: 'select 1',
  polls: 'begin while total() = 0 loop perform pg_sleep(1); end loop; end',
  batches: 'begin loop perform bump(); commit; end loop; end',
  careful:
    'begin loop perform bump(); perform pgxc_use_two_phases(); commit; end loop; perform pgxc_use_two_phases(); end',
  in_c: '',
};
const VIEWS: Record<string, string> = {
  sums: 'SELECT public.total() AS total',
  bumping: 'SELECT public.bump() AS bump FROM public.t',
  kept: "SELECT n FROM public.t, public.relay WHERE op <> 'delete'",
  locking: 'SELECT n FROM public.t FOR UPDATE OF t',
  nested: 'SELECT n FROM public.locking',
};
const routines = new Routines(
  Object.entries(BODIES).map(([name, body]) => ({
    name,
    body,
    immutable: false,
    usesNoTables: false,
  })),
  {
    relations: new Set(),
    immutable: new Set(),
    volatile: new Set(['random', 'pg_advisory_xact_lock', 'create_distributed_table']),
    unary: new Set(),
  },
  (name) => name === 't' || name in VIEWS,
  () => [],
);
const tables: Names = {
  routines,
  named: (name) =>
    name === 'relay'
      ? [{ definition: null, triggers: ['bump'], truncateTriggers: [] }]
      : name === 'watched'
        ? [{ definition: null, triggers: [], truncateTriggers: ['bump'] }]
        : name in VIEWS
          ? [{ definition: VIEWS[name]!, triggers: [], truncateTriggers: [] }]
          : [],
};

it.each([
  ['select sum(n), random() from t', true],
  ['select outer_total()', true],
  ['copy t to stdout', true],
  ['create table x as table t', true],
  ['declare c cursor for table t', true],
  ['refresh materialized view m', true],
  ['refresh materialized view concurrently m', false],
  ['copy t from stdin', false],
  ['select from t for update', false],
  ['with gone as (delete from t returning *) table gone', false],
  ['insert into x table t', false],
  ['select bump() from t', false],
  ['select guarded()', false],
  ['select locked()', false],
  ['select plain()', false],
  ['select polls()', false],
  ['select total(), pg_sleep(1)', true],
  ["select from t, relay /*action='update'*/", true],
  ['copy (select from t, relay) to stdout', true],
  ['table kept', true],
  ['table sums', true],
  ['table bumping', false],
  ['table nested', false],
  ["select create_distributed_table('x', 'id') from t", false],
])('knows whether "%s" only reads shards', (text, expected) => {
  const analysis: Analysis = { kind: 'planned', runsCode: false, time: null, draws: null };
  expect(readsShards(text, analysis, tables)).toBe(expected);
});

const held = (node: string, modes: string, others: Partial<TableLocks> = {}): TableLocks => ({
  node,
  pid: '1',
  modes: modes.split(' ').map((mode) => `${mode}Lock`),
  isReplicated: false,
  ...others,
});

it.each([
  ['a read that was rolled back', held('dn2', 'SIRead'), true],
  ['a read with a safe snapshot', held('dn2', 'AccessShare'), true],
  ['a write of a replicated table', held('dn2', 'RowExclusive', { isReplicated: true }), true],
  ['a write after DDL', held('dn2', 'AccessExclusive RowExclusive'), true],
  ['a read after LOCK on the gtm', held('gtm', 'AccessExclusive AccessShare SIRead'), true],
  ['a second process', held('dn1', 'AccessShare', { pid: '2' }), true],
  ['a second shard', held('dn1', 'AccessShare SIRead'), false],
  ['a read of a replicated table', held('gtm', 'SIRead', { isReplicated: true }), false],
  ['DDL', held('dn2', 'AccessExclusive AccessShare SIRead'), false],
])('knows whether %s counts in a serializable transaction', (_, locks, counts) => {
  expect(nodesThatCount([held('dn1', 'RowExclusive'), locks], false)).toHaveLength(counts ? 2 : 1);
});

it('counts TRUNCATE in a serializable transaction', () => {
  const locks = [held('dn1', 'AccessExclusive'), held('dn2', 'AccessExclusive')];
  expect(nodesThatCount(locks, true)).toEqual(['dn1', 'dn2']);
});

const ASK = 'perform pgxc_use_two_phases();';

it.each([
  ['call bump()', 'block'],
  ['do $$ begin create temp table x () on commit drop; delete from t; end $$', 'block'],
  ['do $$ begin delete from t; /* commit; */ end $$', 'block'],
  ['call public.in_c()', 'alone'],
  ['do $$ begin perform total(); commit; end $$', 'alone'],
  ['do $$ begin delete from own; commit and chain; end $$', 'alone'],
  ['do $$ begin delete from t; perform pgxc_use_two_phases(); commit; end $$', 'alone'],
  ['do $$ begin truncate t; commit; end $$', 'refused'],
  ['do $$ begin truncate watched; commit; end $$', 'refused'],
  ['do $$ begin truncate own; commit; end $$', 'alone'],
  ['call batches()', 'refused'],
  ['call public.careful()', 'alone'],
  ['do $$ begin insert into relay values (1); commit; end $$', 'refused'],
  [`do $$ begin call batches(); ${ASK} end $$`, 'refused'],
  [`do $$ begin ${ASK} commit; delete from t; end $$`, 'refused'],
  [`do $$ begin ${ASK} commit; delete from t; commit; end $$`, 'refused'],
  [`do $$ begin delete from t; if x then ${ASK} end if; commit; end $$`, 'refused'],
  [`do $$ begin rollback; delete from t; if x then return; end if; ${ASK} end $$`, 'refused'],
  [`do $$ <<a>> begin rollback; delete from t; exit a when x; ${ASK} end $$`, 'refused'],
  [`do $$ begin delete from t; exception when others then rollback; ${ASK} end $$`, 'refused'],
  [
    `do language plpgsql $$ declare n int = case when x then 1 end; begin
      begin delete from t; exception when others then null; end;
      case n when 1 then ${ASK} return; else ${ASK} commit and chain; end case; ${ASK} end $$`,
    'alone',
  ],
  ['do $$ begin rollback; delete from t; end $$', 'refused'],
])('knows whether "%s" gets a transaction block', (text, outcome) => {
  const check = (): void => refuseOwnCommits(text, tables, false);
  expect(fitsInBlock(text, tables)).toBe(outcome === 'block');
  if (outcome === 'refused') expect(check).toThrow('only a part');
  else expect(check).not.toThrow();
});

it('refuses serializable code that reads distributed tables and commits', () => {
  const text = 'do $$ begin perform total(); commit; end $$';
  expect(() => refuseOwnCommits(text, tables, true)).toThrow('serializable');
});

it.each([
  ['select 1; select 2', ['select 1', 'select 2']],
  ['begin select a, b into strict x, r.y from t; end', ['select a, b from t']],
  [
    'begin insert into t values (1) returning n into x; end',
    ['insert into t values (1) returning n'],
  ],
  [
    'begin if exists (select from t) then perform f(); end if; end',
    ['select from t', 'select f()'],
  ],
  [
    'begin for r in select n from t loop delete from t; end loop; end',
    ['select n from t', 'delete from t'],
  ],
  ['begin return query with a as (select 1) table a; end', ['with a as (select 1) table a']],
  ["begin execute 'select ''a''' into x; raise 'select 1'; end", ["select 'a'"]],
  ['do $$ begin alter table t add a int; end $$', ['alter table t add a int']],
])('finds the statements in "%s"', (code, statements) => {
  expect(statementsIn(code)).toEqual(statements);
});

it('passes on the settings that shape values, and takes back those that are reset', () => {
  const settings = { search_path: '"$user", Shop,"a""B"', work_mem: '64', 'citus.a': '1' };
  expect(assignments(settings, { 'app.tenant': '1' })).toEqual([
    'set local "app.tenant" = default',
    `set local "search_path" = '$user', 'shop', 'a"B'`,
  ]);
});
