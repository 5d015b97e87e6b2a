import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { FolderTarget } from './folder-target.ts';
import { TreeWriter } from './writer.ts';
import { temporaryFolder, openFilesBelow } from '../../system/testing/fixtures.ts';

let dir: string;
let failures: unknown[];
let writer: TreeWriter;
beforeEach(() => {
  dir = temporaryFolder();
  failures = [];
  const onError = (error: unknown): unknown => failures.push(error);
  writer = new TreeWriter(dir, () => {}, onError);
});

const arriving = Buffer.alloc(60_000);
/** Simulates a read into memory that the next read overwrites. */
const arrive = (byte: number): Buffer => arriving.fill(byte);

it('copies the data before their memory is reused, and has no backlog at the end', async () => {
  writer.folder('base');
  const sums = new Map<string, number>();
  for (let n = 0; n < 30; n++) {
    const path = `base/${n}`;
    const file = writer.file(path);
    for (let piece = 0; piece < n; piece++) {
      file.add(arrive(n * 30 + piece));
      if (writer.backlog > 2_000_000) await new Promise((resolve) => setImmediate(resolve));
    }
    file.end();
    sums.set(path, n * 60_000);
  }
  await writer.settled();
  expect(failures).toEqual([]);
  expect(writer.backlog).toBe(0);
  expect(statSync(join(dir, 'base')).mode & 0o777).toBe(0o700);
  for (const [path, size] of sums) {
    const n = Number(path.slice(5));
    const content = readFileSync(join(dir, path));
    expect(content.length).toBe(size);
    for (let piece = 0; piece < n; piece++)
      expect(
        content
          .subarray(piece * 60_000, (piece + 1) * 60_000)
          .every((byte) => byte === ((n * 30 + piece) & 0xff)),
        `${path} ${piece}`,
      ).toBe(true);
    expect(statSync(join(dir, path)).mode & 0o777).toBe(0o600);
  }
});

it('reports only the first failure, and closes every file', async () => {
  const files = ['there', 'no/such/folder', 'nor/this', 'late'].map((path) => writer.file(path));
  for (const file of files) file.add(Buffer.from('x')); // The files are still open.
  await writer.settled();
  expect(failures).toHaveLength(1);
  expect(failures[0]).toMatchObject({ code: 'ENOENT' });
  expect(openFilesBelow(dir)).toEqual([]);
});

it("creates a folder after its parent, if another of the target's trees creates the parent", async () => {
  const target = new FolderTarget(dir);
  const [wal, data] = [0, 1].map(() =>
    target.open(
      () => {},
      (error) => failures.push(error),
    ),
  ) as [TreeWriter, TreeWriter];
  for (let n = 0; n < 20; n++) wal.folder(`earlier-${n}`);
  wal.folder('pg_wal');
  data.folder('pg_wal/summaries');
  await Promise.all([wal.settled(), data.settled()]);
  expect(failures).toEqual([]);
  expect(statSync(join(dir, 'pg_wal/summaries')).isDirectory()).toBe(true);
});
