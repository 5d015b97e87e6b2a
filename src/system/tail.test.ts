import {
  appendFileSync,
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { dropOldLogs, renameLog, rotateLog } from './rotate.ts';
import { followLog, readLog } from './tail.ts';
import { temporaryFolder } from './testing/fixtures.ts';

let file: string;
beforeEach(() => {
  const dir = temporaryFolder();
  file = join(dir, 'postgres.log');
});

describe('readLog', () => {
  it('starts with the last lines, and continues at the returned offset', async () => {
    writeFileSync(file, 'one\ntwo\nthree\n');
    const last = await readLog(file, -1, 2);
    expect(last).toEqual({ text: 'two\nthree\n', offset: 14 });
    expect(await readLog(file, last.offset, 2)).toEqual({ text: '', offset: 14 });
    appendFileSync(file, 'four\nfi');
    expect(await readLog(file, last.offset, 2)).toEqual({ text: 'four\n', offset: 19 });
    appendFileSync(file, 've\n');
    expect(await readLog(file, 19, 2)).toEqual({ text: 'five\n', offset: 24 });
  });

  it('returns all lines if there are fewer than requested, and none for 0', async () => {
    writeFileSync(file, '\n\none\n');
    expect((await readLog(file, -1, 99)).text).toBe('\n\none\n');
    expect((await readLog(file, -1, 2)).text).toBe('\none\n');
    expect(await readLog(file, -1, 0)).toEqual({ text: '', offset: 6 });
    writeFileSync(file, 'unfinished');
    expect(await readLog(file, -1, 5)).toEqual({ text: '', offset: 0 });
  });

  it('reads a missing or empty file as empty', async () => {
    expect(await readLog(file, 7, 10)).toEqual({ text: '', offset: 0 });
    writeFileSync(file, '');
    expect(await readLog(file, -1, 10)).toEqual({ text: '', offset: 0 });
  });

  it('starts again if the file was truncated', async () => {
    writeFileSync(file, 'a long line that goes\n');
    const { offset } = await readLog(file, -1, 10);
    truncateSync(file, 0);
    appendFileSync(file, 'new\n');
    expect(await readLog(file, offset, 10)).toEqual({ text: 'new\n', offset: 4 });
  });

  it('reads a large file in limited pieces without splitting characters', async () => {
    const text = `${'ä'.repeat(99)}\n`.repeat(5_000);
    writeFileSync(file, text);
    let [read, offset, pieces] = ['', 0, 0];
    for (;;) {
      const piece = await readLog(file, offset, 10);
      if (piece.text === '') break;
      read += piece.text;
      offset = piece.offset;
      pieces++;
    }
    expect(read).toBe(text);
    expect(pieces).toBeGreaterThan(1);
  });

  it('advances through a very long line that has no line feed', async () => {
    writeFileSync(file, 'x'.repeat(1_000_000));
    expect((await readLog(file, 0, 10)).offset).toBeGreaterThan(0);
  });
});

describe('rotateLog', () => {
  it('ignores a small file and a missing one', async () => {
    expect(await rotateLog(file, 10)).toBe(false);
    writeFileSync(file, '0123456789');
    expect(await rotateLog(file, 10)).toBe(false);
    expect(existsSync(`${file}.1`)).toBe(false);
  });

  it('keeps one old file, and the writer continues at the start of the new one', async () => {
    const writer = openSync(file, 'a');
    onTestFinished(() => closeSync(writer));
    writeSync(writer, 'first\n');
    expect(await rotateLog(file, 3)).toBe(true);
    writeSync(writer, 'second\n');
    expect(readFileSync(file, 'utf8')).toBe('second\n');
    expect(readFileSync(`${file}.1`, 'utf8')).toBe('first\n');
    expect(await rotateLog(file, 3)).toBe(true);
    expect(statSync(file).size).toBe(0);
    expect(readFileSync(`${file}.1`, 'utf8')).toBe('second\n');
  });

  it('keeps a line that is appended after the rotation was requested', async () => {
    writeFileSync(file, 'x'.repeat(5_000_000));
    const rotating = rotateLog(file, 3);
    appendFileSync(file, 'late\n');
    expect(await rotating).toBe(true);
    expect(readFileSync(`${file}.1`, 'utf8').slice(-5)).toBe('late\n');
  });
});

it.each([rotateLog, renameLog])(
  '%o keeps some files, with their group and mode',
  async (rotate) => {
    writeFileSync(file, '');
    chmodSync(file, 0o660);
    if (process.getuid?.() === 0) chownSync(file, 1, 4);
    const { uid, gid, mode } = statSync(file);
    for (const line of ['one\n', 'two\n', 'three\n']) {
      appendFileSync(file, line);
      await rotate(file, 1, 2);
    }
    const left = (): string[] => ['', '.1', '.2', '.3'].map((end) => file + end).filter(existsSync);
    expect(left().map((one) => readFileSync(one, 'utf8'))).toEqual(['', 'three\n', 'two\n']);
    for (const one of left()) expect(statSync(one)).toMatchObject({ uid, gid, mode });
    await dropOldLogs(file, 1);
    expect(left()).toEqual([file, `${file}.1`]);
  },
);

it('followLog returns each line once, also if the log has outgrown the offset again', async () => {
  writeFileSync(file, 'seen\n');
  let chunk = await followLog(file, { offset: -1 }, 0);
  const rest = async (): Promise<string> => {
    chunk = await followLog(file, chunk, 0);
    return chunk.text && chunk.text + (await rest());
  };
  for (const line of ['first\n', 'second\n']) {
    appendFileSync(file, line);
    await rotateLog(file, 1, 2);
  }
  appendFileSync(file, 'the third\n');
  expect(await rest()).toBe('first\nsecond\nthe third\n');
  await rotateLog(file, 1, 2);
  expect(await rest()).toBe('');
  appendFileSync(file, 'fourth\n');
  expect(await rest()).toBe('fourth\n');
  writeFileSync(file, 'truncated by hand\n');
  expect(await rest()).toBe('truncated by hand\n');
});
