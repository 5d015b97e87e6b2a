import { expect, it } from 'vitest';
import { renderDrift } from './drift.ts';

const found = (message: string) => ({ group: 'main', message, repairable: true });

it('says how old a comparison without findings is, unless it is recent', () => {
  expect(renderDrift([], undefined)).toBe('');
  expect(renderDrift([], 31_000)).toBe('');
  expect(renderDrift([], 420_000)).toContain('were as declared 7 min 0 s ago');
});

it('shows a missing database among hundreds of other findings', () => {
  const others = Array.from({ length: 300 }, (_, i) => found(`role "t${i}" has another password`));
  const text = renderDrift([...others, found('database "shop" is missing')], 5_000);
  const lines = text.trim().split('\n');
  expect(lines).toHaveLength(22);
  expect(lines[0]).toBe('Roles and databases, as compared 5.0 s ago:');
  expect(lines[1]).toContain('database "shop" is missing');
  expect(lines[21]).toContain('and 281 more');
});
