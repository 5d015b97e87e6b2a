import { beforeAll, describe, expect, it } from 'vitest';
import { traitsAt, loadParser, traitsOf } from './statement.ts';

beforeAll(() => loadParser());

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
    ['begin read only', ['read only']],
    [
      'start transaction isolation level serializable, not deferrable',
      ['isolation level serializable', 'not deferrable'],
    ],
    ['begin', []],
    ['begin read write; set transaction read only', ['read write', 'read only']],
    ['begin read only; commit', null],
    ["set transaction snapshot '1'", null],
  ])('%s: has the modes %j', (text, modes) => {
    expect(traitsOf(text).modes).toEqual(modes);
  });

  const LONG = ` /* ${'x'.repeat(70_000)} */`;
  const traitsIn = (text: string, hasNonstandardBackslash = false) =>
    traitsAt(Buffer.from(`${text}\0`), 0, Buffer.byteLength(text), hasNonstandardBackslash);

  it.each([
    'set app.a = 1',
    'SET SESSION "App" . "a" TO 1',
    'set/**/app./* . */a=1',
    `select "set_config"('app.a', '', false)`,
    "select pg_catalog.set_config ( 'app.a'::text, '', false)",
    "do 'begin set app.a = 1; end'",
    "do language plpgsql 'begin perform set_config(''app.a'', '''', false); end'",
    "do $$ begin execute 'set app.a = ' || 1; end $$",
  ])('%s: names its setting, whether it is parsed or not', (text) => {
    for (const one of [text, text + LONG])
      expect(traitsIn(one)).toMatchObject({ customSettings: ['app.a'], tie: null });
  });

  it.each([
    ['select set_config($1, $2, false)', true],
    ["select set_config('app' || '.a', '', false)", true],
    ["select set_config(lower($1), f('(', 1), true)", false],
    ["do $$ begin execute format('set %s = 1', name); end $$", true],
    ["do $$ begin execute 'set app.' || name; end $$", true],
    ["do $$ begin execute 'update ' || t || ' set ' || c; end $$", true],
    ["do $$ begin execute 'update ' || quote_ident(t) || ' set a = 1'; end $$", false],
    ["do $$ begin execute format('update %I set %I = %L', t, c, f(1)) using 1; end $$", false],
    ["do $$ begin execute format('insert into %I.%I (a) values (1)', s, t); end $$", false],
    ["do $$ begin execute format('set local app.%I = 1', k); end $$", false],
    ["do $$ begin execute format('set %I = 1', k); end $$", true],
    ["do $$ begin execute format('select %I()', f); end $$", true],
    ["do $$ begin execute format('do %L', code); end $$", true],
    ['do $$ begin execute /* /* */ */ code; end $$', true],
    ["do $$ begin raise 'cannot execute it'; grant execute on function f to a; end $$", false],
    ["do $$ begin load 'auto_explain'; end $$", true],
    ["select query_to_xml($1, true, true, '')", true],
    ['set seed = 0.5', true],
    ['select setseed(0.5)', true],
    ['set app.ü = 1', true],
    ["load 'auto_explain'", true],
    ['select lastval()', true],
    ["select pg_backup_start('a')", true],
    ["select pg_create_physical_replication_slot('a', false, true)", true],
    ["insert into t values ('set, match') on conflict do update set a = 1", false],
  ])('%s: ties its session, whether it is parsed or not: %s', (text, ties) => {
    for (const one of [text, text + LONG]) expect(traitsIn(one).tie !== null).toBe(ties);
  });

  it.each(['/**/', 'set/*', 'set --', 'set_config(', 'a.'])(
    'are found if %s is repeated',
    (part) => {
      expect(traitsIn(`set ${part.repeat(40_000)}!; set app.a = 1`).customSettings).toContain(
        'app.a',
      );
    },
  );

  it('let the first statements of pg_dump move', () => {
    const text = "SELECT set_config(name, 'view', false) FROM pg_settings WHERE name = 'a'";
    expect(traitsOf(text)).toMatchObject({ leavesState: true, tie: null });
  });

  it('are not taken from the parser if the server reads backslashes otherwise', () => {
    const text = String.raw`select '\', '; set app.a = 1; --'`;
    expect(traitsIn(text)).toMatchObject({ reads: true, customSettings: [] });
    expect(traitsIn(text, true)).toMatchObject({ reads: false, customSettings: ['app.a'] });
  });

  it.each([
    ["select current_setting('app.a'), 1", true],
    ["select current_setting('in_hot_standby')", false],
    ['select current_setting($1)', false],
    ["select table_to_xml('t', true, true, '')", false],
  ])('%s: has the same result on a replica: %s', (text, reads) => {
    expect(traitsOf(text).reads).toBe(reads);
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
