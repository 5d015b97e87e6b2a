import { expect, it } from 'vitest';
import { INTERRUPTED } from '../../src/cli/program.ts';
import { ERROR_CODES } from '../../src/system/errors.ts';
import { codeIn, rowsOf, sectionsOf, textOf } from './pages.ts';

const [exits = [], ...errors] = [...sectionsOf(textOf('docs/errors.md')).values()].map(rowsOf);

it('docs/errors.md has every code with its exit code, and no other', () => {
  const documented = errors.flat().map(([code, exit]) => [codeIn(code)[0], Number(exit)]);
  expect(documented.sort()).toEqual(Object.entries(ERROR_CODES).sort());
});

it('docs/errors.md explains every exit code, and no other', () => {
  expect(new Set(exits.map(([exit]) => Number(exit)))).toEqual(
    new Set([0, ...Object.values(ERROR_CODES), INTERRUPTED]),
  );
});
