import { expect, test } from 'vitest';
import { excerptOf, outdatedWords, withOutput } from './output.ts';
import { piecesIn } from './page.ts';

const PAGE =
  '```sh\na\nb\n```\n\n```output\n$ a\nold\n```\n1. c\n\n   ```sh\n   c\n   ```\n\n   ```output\n   ```\n';

test('a block of output belongs to the named or the last command, and can be replaced', () => {
  expect(piecesIn(withOutput(PAGE, 1, 'new\n\n$& line'))).toEqual([
    { language: 'sh', text: 'a', output: { number: 0, text: 'old' } },
    { language: 'sh', text: 'b' },
    { language: 'sh', text: 'c', output: { number: 1, text: 'new\n\n$& line' } },
  ]);
  expect(withOutput(PAGE, 0, 'new')).toContain('output\n$ a\nnew\n```');
});

test('an excerpt has no password, and marks what it leaves out', () => {
  expect(excerptOf('postgresql://shop:secret@db1 \nb\nc\n', { lines: 1 })).toBe(
    'postgresql://shop:PASSWORD@db1\n…',
  );
  expect(excerptOf('a\nb\nc\n', { lines: -1 })).toBe('…\nc');
  expect(excerptOf('a\nb\nc', { omit: /a|b/ })).toBe('…\nc');
});

test('other numbers are no change of the output, but other words are', () => {
  expect(outdatedWords('member role 12 MB', 'member role 3 kB')).toEqual([]);
  expect(outdatedWords('member role', 'server role')).toEqual(['member']);
});
