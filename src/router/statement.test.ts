import { beforeAll, describe, expect, it } from 'vitest';
import { traitsAt, loadParser, traitsOf } from './statement.ts';

beforeAll(loadParser);

describe('the traits of a statement', () => {
  it.each([
    ['select 1', true],
    ['select * from t where a = $1 order by b', true],
    ['with w as (select 1) select * from w', true],
    ['with w as (delete from t returning *) select * from w', false],
    ['select * from t for update', false],
    ['select * into u from t', false],
    ['insert into t values (1)', false],
    ['select 1; delete from t', false],
    ['values (1)', true],
    ['explain analyze delete from t', false],
    ['not sql', false],
  ])('%s: reads only: %s', (text, reads) => {
    expect(traitsOf(text).reads).toBe(reads);
  });

  it.each([
    ["set search_path = 'a'", true],
    ['set local search_path = a', false],
    ['set transaction isolation level serializable', false],
    ['set session characteristics as transaction read only', true],
    ['reset all', true],
    ['create temp table t (a int)', true],
    ['create table t (a int)', false],
    ['create temp view v as select 1', true],
    ['select 1 into temp t', true],
    ['listen a', true],
    ['declare c cursor for select 1', false],
    ['declare c cursor with hold for select 1', true],
    ['select pg_advisory_lock(1)', true],
    ['select pg_advisory_xact_lock(1)', false],
    ["select set_config('a', 'b', false)", true],
    ["select set_config('a', 'b', true)", false],
    ['create table pg_temp.t (a int)', true],
    ['prepare p as select 1', true],
    ['discard all', true],
    ['begin; update t set a = 1; commit', false],
  ])('%s: leaves state in the session: %s', (text, leaves) => {
    expect(traitsOf(text).leavesState).toBe(leaves);
  });

  it.each([
    ['commit', ['commit']],
    ['/* x */ end', ['commit']],
    ['select case when true then 1 end', ['work']],
    ["prepare transaction 'a'", ['commit']],
    ["commit prepared 'a'", ['other']],
    ['rollback', ['rollback']],
    ['rollback; insert into t values (1)', ['rollback', 'work']],
    ['call p()', ['other']],
    ['start transaction; savepoint a; rollback to a', ['begin', 'work', 'rollback-to']],
    [
      'commit and chain; abort and chain; commit and no chain',
      ['commit-chain', 'rollback-chain', 'commit'],
    ],
  ])('%s: has the steps %j', (text, steps) => {
    expect(traitsOf(text).steps).toEqual(steps);
  });

  it('include the names of custom settings, which pg_settings does not show', () => {
    expect(traitsOf("set app.tenant = 'a'").customSettings).toEqual(['app.tenant']);
    expect(traitsOf("select set_config('app.user', $1, false)").customSettings).toEqual([
      'app.user',
    ]);
    expect(traitsOf('set work_mem = 100').customSettings).toEqual([]);
  });

  it.each([
    ['begin read only', true],
    ['start transaction isolation level repeatable read, read only', true],
    ['start transaction isolation level serializable, read only', false],
    ['begin', false],
    ['begin read write', false],
    ['begin read only; commit', false],
  ])('%s: begins a read-only transaction: %s', (text, readOnly) => {
    expect(traitsOf(text).beginsReadOnly).toBe(readOnly);
  });

  it('are the same whether or not its literals are replaced before parsing', () => {
    const parts = [
      '1',
      '2.5e3',
      '$1',
      'f1()',
      'f2()',
      '写1()',
      '"f 1"()',
      '"f 2"()',
      `"'"`,
      `'"'`,
      "'a''b'",
      "'f3()'",
      String.raw`e'\''`,
      "$$'$$",
      "$é$'$é$",
      "1 /* ' */",
      "1 -- '\n",
      "set_config('a.b', '', false)",
      "set_config('a.c', '', false)",
    ];
    for (const first of parts)
      for (const last of parts)
        for (const middle of ['g()', 'h()']) {
          const text = `select ${first}, ${middle}, ${last}`;
          const bytes = Buffer.from(`Q${text}\0`);
          // The leading comment makes traitsOf() parse the text with its literals unchanged.
          expect(traitsAt(bytes, 1, bytes.length - 1), text).toEqual(traitsOf(`/**/ ${text}`));
        }
  });

  it('include its operators', () => {
    const { operators } = traitsOf(
      'select a <-> 1 from t where b = all(select 1) order by c using <',
    );
    expect(operators).toEqual(['<->', '=', '<']);
  });

  it('include its functions and relations, without their schemas', () => {
    const { functions, relations } = traitsOf('select public.f(a), max(b) from s.t join u on true');
    expect(functions).toEqual(['f', 'max']);
    expect(relations).toEqual(['t', 'u']);
  });

  it('include non-ASCII names with their digits intact', () => {
    expect(traitsOf('select 写入1()').functions).toEqual(['写入1']);
  });

  it('are still found after earlier statements were nested too deeply for the parser', () => {
    for (let i = 0; i < 60; i += 1)
      expect(traitsOf(`select a${'+a'.repeat(30_000 + i)}`).reads).toBe(false);
    expect(traitsOf('select afterwards').reads).toBe(true);
  });

  it('reveal a write that follows a quote in a comment, a string or an identifier', () => {
    expect(traitsOf("select 'a' -- it's\n; delete from t where b = 'x'").reads).toBe(false);
    expect(traitsOf("select $$'$$; delete from t where b = 'x'").reads).toBe(false);
    expect(traitsOf("select $é$'$é$; delete from t where b = $é$'$é$").reads).toBe(false);
    expect(traitsOf(String.raw`select e'\''; delete from t where b = 'x'`).reads).toBe(false);
    expect(traitsOf(`select "'"; delete from t where b = 'x'`).reads).toBe(false);
  });
});
