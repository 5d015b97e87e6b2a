import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { syncReservations, reserveTimelines } from './reserve-timelines.ts';
import { flushes, temporaryFolder } from '../system/testing/fixtures.ts';

const BEGUN = '1\t0/3000000\tno recovery target specified\n';

let dataDir: string;
beforeEach(async () => {
  dataDir = temporaryFolder();
  await mkdir(join(dataDir, 'pg_wal'));
  await writeFile(join(dataDir, 'pg_wal', '000000010000000000000001'), '');
});
const histories = async (): Promise<string[]> =>
  (await readdir(join(dataDir, 'pg_wal'))).filter((name) => name.endsWith('.history')).sort();

test('reserves the numbers between the current and the assigned timeline by creating history files', async () => {
  await reserveTimelines(dataDir, 1, 4);
  expect(await histories()).toEqual(['00000002.history', '00000003.history']);
});

test('removes the reservations of a failed promotion before a start as a standby', async () => {
  await reserveTimelines(dataDir, 1, 4);
  await syncReservations(dataDir);
  expect(await histories()).toEqual([]);
});

test('keeps reservations below an existing timeline, because PostgreSQL stops searching at the first gap', async () => {
  await writeFile(join(dataDir, 'pg_wal', '00000003.history'), BEGUN);
  await reserveTimelines(dataDir, 1, 6);
  expect(await histories()).toEqual([
    '00000002.history',
    '00000003.history',
    '00000004.history',
    '00000005.history',
  ]);
  await syncReservations(dataDir);
  expect(await histories()).toEqual(['00000002.history', '00000003.history']);
});

test('adds the reservations that a copy lacks, but none for an ancestor', async () => {
  await writeFile(join(dataDir, 'pg_wal', '00000006.history'), `${BEGUN}3\t0/4000000\tx\n`);
  await syncReservations(dataDir);
  expect(await histories()).toEqual([2, 4, 5, 6].map((one) => `0000000${one}.history`));
});

test('flushes a reservation, because no standby starts with a damaged history file', async () => {
  const file = join(dataDir, 'pg_wal', '00000002.history');
  expect(await flushes(file, () => reserveTimelines(dataDir, 1, 3))).toBe(true);
});
