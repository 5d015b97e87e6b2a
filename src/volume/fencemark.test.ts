import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readFenced, setFenced } from './fencemark.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

test('the fence mark keeps the highest term', async () => {
  const dir = temporaryFolder();
  expect(await readFenced(dir)).toBeNull();
  await setFenced(dir, 4);
  await setFenced(dir, 3);
  expect(await readFenced(dir)).toBe(4);
  await setFenced(dir, 9);
  expect(await readFenced(dir)).toBe(9);
});

test('a damaged fence mark fences all terms', async () => {
  const dir = temporaryFolder();
  await writeFile(join(dir, 'fenced'), '');
  expect(await readFenced(dir)).toBe(Number.MAX_SAFE_INTEGER);
});
