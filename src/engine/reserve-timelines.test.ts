import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { forgetReserved, reserveTimelines } from './reserve-timelines.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

const BEGUN = '1\t0/3000000\tno recovery target specified\n';

async function setUp(
  files: Record<string, string>,
): Promise<{ dataDir: string; histories: () => Promise<string[]> }> {
  const dataDir = temporaryFolder();
  await mkdir(join(dataDir, 'pg_wal'));
  for (const [name, text] of Object.entries({ '000000010000000000000001': '', ...files }))
    await writeFile(join(dataDir, 'pg_wal', name), text);
  const histories = async (): Promise<string[]> =>
    (await readdir(join(dataDir, 'pg_wal'))).filter((name) => name.endsWith('.history')).sort();
  return {
    dataDir,
    histories,
  };
}

test('reserves every number below the assigned timeline', async () => {
  const { dataDir, histories } = await setUp({});
  await reserveTimelines(dataDir, 1, 4);
  expect(await histories()).toEqual(['00000002.history', '00000003.history']);
});

test('removes the reservations of a failed promotion before a start as a standby', async () => {
  const { dataDir, histories } = await setUp({});
  await reserveTimelines(dataDir, 1, 4);
  await forgetReserved(dataDir);
  expect(await histories()).toEqual([]);
});

test('keeps reservations below an existing timeline, because PostgreSQL stops searching at the first gap', async () => {
  const { dataDir, histories } = await setUp({ '00000003.history': BEGUN });
  await reserveTimelines(dataDir, 1, 6);
  expect(await histories()).toEqual([
    '00000002.history',
    '00000003.history',
    '00000004.history',
    '00000005.history',
  ]);
  await forgetReserved(dataDir);
  expect(await histories()).toEqual(['00000002.history', '00000003.history']);
});
