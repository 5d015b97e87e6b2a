import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { resetAutoConf, resetNotes } from './resets.ts';

it('removes a setting from postgresql.auto.conf once for each request', async () => {
  const dir = temporaryFolder();
  const file = join(dir, 'postgresql.auto.conf');
  const altered = "DateStyle = 'German'\nwork_mem = '8MB'\n";
  const first = resetNotes({ datestyle: 'a', jit: 'a' });
  await writeFile(file, altered);
  expect(await resetAutoConf(dir, '', first)).toEqual([
    expect.stringContaining("datestyle to 'German'"),
  ]);
  expect(await readFile(file, 'utf8')).toBe("work_mem = '8MB'\n");

  await writeFile(file, altered);
  expect(await resetAutoConf(dir, first, resetNotes({ datestyle: 'a', jit: 'b' }))).toEqual([]);
  expect(await readFile(file, 'utf8')).toBe(altered);
  expect(await resetAutoConf(dir, first, resetNotes({ datestyle: 'c' }))).toHaveLength(1);
});
