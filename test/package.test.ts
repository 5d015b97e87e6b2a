import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { withCommonLicenses } from '../scripts/package/debian.ts';
import { maintainerOf } from '../scripts/package/maintainer.ts';
import { endOfLifeWarning } from '../scripts/package/node.ts';
import { ROOT } from './support/built.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'latin1');

afterEach(() => void vi.unstubAllEnvs());

test('the build has the licenses of the C code in the SQL parser', () => {
  const licenses = read('dist/THIRD-PARTY-LICENSES');
  for (const holder of [
    'PostgreSQL Global Development Group',
    'Lukas Fittl',
    'Yann Collet',
    'Emscripten authors',
    'Rich Felker',
  ])
    expect(licenses).toContain(holder);
  // A new release of the parser may contain other libraries, whose assertions name their files.
  const files = read('dist/libpg-query.wasm').match(/\b(vendor|src)\/[\w/-]+\.c\b/g);
  expect(files).toContain('src/pg_query_scan.c');
  expect(files!.filter((file) => file.startsWith('vendor/'))).toEqual([]);
});

test("Debian's copyright file loses only the terms of the Apache License", () => {
  const licenses = read('LICENSE') + read('dist/THIRD-PARTY-LICENSES');
  const shorter = withCommonLicenses(licenses);
  expect(shorter).not.toContain('TERMS AND CONDITIONS FOR USE');
  const notices = /^== .*|Copyright (\(c\) )?\d{4}.*|Permission is hereby.*/gim;
  expect(shorter.match(notices)).toEqual(licenses.match(notices));
});

test.each([
  [26, '2029-04-30'],
  [27, '2030-04-30'],
])('Node %i gets a warning after %s', (major, end) => {
  const lastHour = Date.parse(`${end}T23:00Z`);
  expect(endOfLifeWarning(major, new Date(lastHour))).toBeNull();
  expect(endOfLifeWarning(major, new Date(lastHour + 3_600_000))).toContain(end);
});

test('the maintainer is whoever builds the package', () => {
  const warn = vi.fn<(text: string) => void>();
  vi.stubEnv('DEBFULLNAME', 'Database team').stubEnv('DEBEMAIL', 'db@example.com');
  expect(maintainerOf(undefined, warn)).toBe('Database team <db@example.com>');
  expect(maintainerOf('Others <o@example.com>', warn)).toBe('Others <o@example.com>');
  for (const wrong of ['Others', '<o@example.com>', 'Others\nDepends: x <o@example.com>'])
    expect(() => maintainerOf(wrong, warn)).toThrow('must have the form');
  expect(warn).not.toHaveBeenCalled();

  vi.stubEnv('DEBEMAIL', '').stubEnv('GIT_CONFIG', '/dev/null');
  expect(maintainerOf(undefined, warn)).toMatch(/^(\S+) <\1@.+>$/);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining('--maintainer'));
});
