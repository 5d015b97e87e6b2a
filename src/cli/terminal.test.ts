import { expect, test } from 'vitest';
import { COLOUR } from './print/style.ts';
import { guarded, redraw } from './terminal.ts';

const written = (text: string, escapes: boolean) =>
  guarded({ write: (one) => one }, escapes).write(text);

test("a user's control characters are shown, even if they equal pgorbit's own", () => {
  expect(written(COLOUR.red('\u001b[31m\u009b\u0007\r\u202e店\t👩‍💻\r\n'), true)).toBe(
    '\u001b[31m\\u{1b}[31m\\u{9b}\\u{7}\\u{d}\\u{202e}店\t👩‍💻\r\n\u001b[39m',
  );
});

test('a program gets values as they are', () => {
  expect(written(redraw('\u0007\n'), false)).toBe('\u001b[H\u0007\u001b[K\n\u001b[J');
});
