import { appendFile, mkdir, mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { HOUR_MS, type Point } from '../../model/history.ts';
import { FILE_LIMIT, HistoryFiles } from './files.ts';

let root: string;
let dir: string;
let files: HistoryFiles;
let errors: unknown[];

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'pgorbit-history-'));
  dir = join(root, 'history');
  errors = [];
  files = new HistoryFiles(dir, (error) => errors.push(error));
});
afterEach(() => rm(root, { recursive: true }));

const point = (time: number, member = 'n1'): Point => ({ time, groups: { g: { [member]: [1] } } });
const line = (time: number): string => JSON.stringify(point(time));

async function write(...times: number[]): Promise<void> {
  for (const time of times) {
    files.add(point(time));
    await files.written();
  }
}

test('points are read from a time to the end of its hour, also after a restart', async () => {
  await write(0, 10_000, 20_000, HOUR_MS);
  files = new HistoryFiles(dir, (error) => errors.push(error));
  await write(30_000);
  expect(await files.read(10_000)).toEqual([10_000, 20_000, 30_000].map(line));
  expect(await files.read(5 * HOUR_MS)).toEqual([]);
});

test('an hour of the next day replaces an old one, and is not mistaken for it', async () => {
  await write(10_000);
  expect(await files.read(25 * HOUR_MS)).toEqual([]);
  await write(25 * HOUR_MS);
  expect(await files.read(0)).toEqual([]);
  expect(await files.read(25 * HOUR_MS)).toEqual([line(25 * HOUR_MS)]);
});

test('a torn line, or a file of zeros, does not spoil later points', async () => {
  await write(0);
  await appendFile(join(dir, '0.jsonl'), '\n{"tim');
  await writeFile(join(dir, '1.jsonl'), Buffer.alloc(4096));
  await write(20_000, HOUR_MS);
  expect(await files.read(0)).toEqual([0, 20_000].map(line));
  expect(await files.read(HOUR_MS)).toEqual([line(HOUR_MS)]);
});

test('writes that fail are reported once, and later ones succeed', async () => {
  await write(HOUR_MS);
  await mkdir(join(dir, '0.jsonl'));
  await write(0, 10_000, 20_000);
  expect(errors).toHaveLength(1);
  await rm(join(dir, '0.jsonl'), { recursive: true });
  await write(30_000);
  expect(await files.read(0)).toEqual([line(30_000)]);
});

test('only a few points wait for the disk', async () => {
  for (let i = 0; i < 100; i += 1) files.add(point(i * 10_000));
  await files.written();
  expect(await files.read(0)).toHaveLength(6);
});

test('a clock that stays within one hour does not make a file grow beyond its limit', async () => {
  for (let i = 0; i < 6; i += 1) files.add(point(0, 'n'.repeat(FILE_LIMIT / 4)));
  await files.written();
  expect((await stat(join(dir, '0.jsonl'))).size).toBeLessThanOrEqual(FILE_LIMIT);
  expect(await files.read(0)).toHaveLength(3);
});

test('however the clock jumps, there are at most 25 files, and they have the last point', () =>
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 4e12 }), async (time) => {
      await write(time);
      expect(await files.read(time)).toContain(line(time));
      expect((await readdir(dir)).length).toBeLessThanOrEqual(25);
    }),
  ));
