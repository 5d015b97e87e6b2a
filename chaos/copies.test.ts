import { mkdir, mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { lastingDifference, walDifference } from './copies.ts';

describe('the WAL of a copy', () => {
  const [FIRST, SECOND] = ['000000010000000000000001', '000000010000000000000002'];
  let folder: string;
  const put = async (side: string, segment: string, offset: number, text: string) => {
    await mkdir(join(folder, side), { recursive: true });
    const file = await open(join(folder, side, segment), 'w');
    await file.write(text, offset);
    await file.truncate(2 ** 24);
    await file.close();
  };
  const compare = () =>
    walDifference(join(folder, 'primary'), join(folder, 'logger'), {
      timeline: 1,
      from: 0x1ff_ff00n,
      to: 0x200_0004n,
    });
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'pgorbit-copies-'));
    for (const side of ['primary', 'logger']) {
      await put(side, FIRST, 0xff_ff00, 'same');
      await put(side, SECOND, 0, `same, and later: ${side}`);
    }
  });
  afterEach(() => rm(folder, { recursive: true }));

  test('is compared only in the range', async () => {
    expect(await compare()).toBeNull();
  });

  test('differs by one byte', async () => {
    await put('logger', FIRST, 0xff_ff00, 'sane');
    expect(await compare()).toBe('its WAL differs at 0/1FFFF02');
  });

  test('may lack old segments, but not the last one', async () => {
    await rm(join(folder, 'logger', FIRST));
    expect(await compare()).toBeNull();
    await rm(join(folder, 'logger', SECOND));
    expect(await compare()).toBe('the WAL before 0/2000004 is missing');
  });
});

test('a copy may catch up, but not differ or fail for good', async () => {
  const answers = ['behind', null];
  expect(await lastingDifference(60_000, async () => answers.shift() ?? null)).toBeNull();
  expect(await lastingDifference(0, async () => 'other rows')).toBe('other rows');
  expect(await lastingDifference(0, () => Promise.reject(new Error('down')))).toBe('Error: down');
});
