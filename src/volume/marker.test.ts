import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readMarker, readOwnMarker, writeMarker } from './marker.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { markerOf } from './testing/marker.ts';
import { decodeIfSound } from '../contract/format.ts';
import { MARKER } from '../contract/member-files.ts';

const marker = markerOf('n1', { incarnation: 2, term: 7, systemIdentifier: '7123456789012345678' });

test('writes a marker and reads it back, without leaving temporary files', async () => {
  const dir = temporaryFolder();
  await writeMarker(dir, marker);
  await writeMarker(dir, { ...marker, incarnation: 3 });
  expect(await readMarker(dir)).toEqual({ ...marker, incarnation: 3 });
  expect(await readdir(dir)).toEqual(['pgorbit.json']);
});

test('a missing or empty folder has no marker, and a folder with other contents is refused', async () => {
  const dir = temporaryFolder();
  expect(await readMarker(join(dir, 'none'))).toBeNull();
  expect(await readMarker(dir)).toBeNull();
  await writeFile(join(dir, '.pgorbit.json.17.abcd.tmp'), '{');
  expect(await readMarker(dir)).toBeNull();
  await mkdir(join(dir, 'data'));
  await expect(readMarker(dir)).rejects.toMatchObject({ code: 'not-ours' });
});

test('refuses an invalid marker, and a file in place of the folder', async () => {
  const dir = temporaryFolder();
  await writeFile(join(dir, 'pgorbit.json'), '{"format":1}');
  await expect(readMarker(dir)).rejects.toMatchObject({ code: 'not-ours' });
  await expect(readMarker(join(dir, 'pgorbit.json'))).rejects.toMatchObject({ code: 'not-ours' });
});

test('refuses the folder of another cluster or another member', async () => {
  const dir = temporaryFolder();
  await writeMarker(dir, marker);
  expect(await readOwnMarker(dir, marker)).toEqual(marker);
  await expect(readOwnMarker(dir, { ...marker, clusterId: 'c2' })).rejects.toThrow(
    /belongs to another cluster \(shop, id c1\)/,
  );
  await expect(readOwnMarker(dir, { ...marker, member: 'n2' })).rejects.toThrow(
    /belongs to member n1 of group main, not to n2/,
  );
});

const parseMarker = (text: string) => decodeIfSound(MARKER, text, 'the marker');

test('refuses incomplete and malformed markers', () => {
  expect(parseMarker(JSON.stringify(marker))).toEqual(marker);
  for (const text of ['', 'null', '[]', '7', JSON.stringify({ ...marker, term: '7' })]) {
    expect(parseMarker(text)).toBeNull();
  }
});

test('says that a marker is of a newer release, and advises to leave the folder alone', async () => {
  const dir = temporaryFolder();
  await writeFile(join(dir, 'pgorbit.json'), JSON.stringify({ format: 2 }));
  await expect(readMarker(dir)).rejects.toMatchObject({
    code: 'newer-release',
    hint: expect.stringContaining('leave it as it is'),
  });
});
