import { expect, test } from 'vitest';
import { linesOf } from './log-lines.ts';

test('markup stays as it is, and characters that could hide text are spelled out', () => {
  expect(linesOf('<b>\t\u001b[2J\r\u202eabc\n\n').map(({ text }) => text)).toEqual([
    '<b>\t\\u{1b}[2J\\u{d}\\u{202e}abc',
    '',
  ]);
});

test('a long line is cut', () => {
  expect(linesOf('x'.repeat(100_000))[0]?.text).toHaveLength(2_001);
});

test('the level is that of the message, not a word of a statement', () => {
  const prefix = '2026-01-01 10:00:00.000 UTC [7] app@shop ';
  const log = [
    `${prefix}FATAL:  no`,
    `${prefix}ERROR:  no`,
    `${prefix}LOG:  'PANIC: '`,
    '\tFATAL: ',
  ];
  expect(linesOf(log.join('\n')).map(({ level }) => level)).toEqual(['bad', 'warn', '', '']);
});
