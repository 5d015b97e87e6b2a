import { expect, it } from 'vitest';
import { depthOf, replaceParameters, SqlText } from './sql-text.ts';

it('replaces parameters, but not a $1 inside a string or an identifier', () => {
  expect(replaceParameters(`select 'ä$1',a$1,$2,$1;`, ['x', 'y'])).toBe(`select 'ä$1',a$1, y , x `);
});

it('estimates a large depth for nested expressions, but not for long lists', () => {
  for (const part of ['+ 1', '+ (1)', 'union select 1, 2', '+ (1', '::int'])
    expect(depthOf(`select 1 ${`${part} `.repeat(500)}`)).toBeGreaterThan(500);
  expect(depthOf(`values ${'(1, -2::int), '.repeat(500)} (3, 4)`)).toBeLessThan(20);
});

it('returns the items of a list', () => {
  expect(new SqlText(`values (f(1, 2), array[3, 4], ')')`).list(1)).toEqual([
    'f(1, 2)',
    'array[3, 4]',
    "')'",
  ]);
});
