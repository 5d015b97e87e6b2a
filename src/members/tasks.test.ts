import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { tasks } from '../system/account.ts';
import './tasks.ts';

const SRC = fileURLToPath(new URL('..', import.meta.url));

it('tasks.ts imports every task that is defined in src', () => {
  const defined = readdirSync(SRC, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'))
    .flatMap((file) => [
      ...readFileSync(`${SRC}/${file}`, 'utf8').matchAll(/ = (?:task|bulkTask)\(\s*'([a-z-]+)'/g),
    ])
    .map(([, name]) => name);
  expect(defined.length).toBeGreaterThan(10);
  expect([...tasks.keys()].sort()).toEqual(defined.sort());
});
