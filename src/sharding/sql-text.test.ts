import { expect, it } from 'vitest';
import { replaceParameters, SqlText, statementsIn } from './sql-text.ts';

it.each([
  [`select ';', ";", E'\\';', $a$ $$; $a$ /* /* ; */ ; */ -- ;\n, 'ä'`, 'select 2'],
  ['create rule r as on insert to t do (select 1; select 2)', 'commit'],
  ['create function f() returns int begin atomic select case when true then 1 end; end', 'end'],
])('finds the end of %s', (first, second) => {
  expect(statementsIn(`${first};; ${second};`)).toEqual([first, second]);
});

it('replaces parameters, but not their text in constants and names', () => {
  expect(replaceParameters(`select 'ä$1',a$1,$2,$1;`, ['x', 'y'])).toBe(`select 'ä$1',a$1, y , x `);
});

it('returns the items of a list', () => {
  expect(new SqlText(`values (f(1, 2), array[3, 4], ')')`).list(1)).toEqual([
    'f(1, 2)',
    'array[3, 4]',
    "')'",
  ]);
});
