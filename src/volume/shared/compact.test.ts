import { expect, test } from 'vitest';
import { wastefulRanges } from './compact.ts';

const PAGE = 8192;
const MB = 1024 ** 2;
/** A file of 128 MB that was written in one piece, and of which these pages were written again. */
function overwritten(isNew: (page: number) => boolean): Float64Array {
  let next = 4096 * MB;
  return Float64Array.from(
    Array.from({ length: 16_384 }, (_, page) => [
      isNew(page) ? (next += PAGE) : MB + page * PAGE,
      PAGE,
    ]).flat(),
  );
}

test('the waste of a range is what has been overwritten in its extent', () => {
  const extents = overwritten((page) => page > 8192 && page % 4 === 1);
  expect(wastefulRanges('f', extents, () => false)).toEqual([
    { file: 'f', start: 64 * MB, bytes: 64 * MB, waste: 16 * MB },
  ]);
});

test('a range with little waste, or with a block that a branch holds, is left alone', () => {
  expect(
    wastefulRanges(
      'f',
      overwritten((page) => page % 50 === 1),
      () => false,
    ),
  ).toEqual([]);
  const ranges = wastefulRanges(
    'f',
    overwritten((page) => page % 2 === 1),
    (place) => place === MB,
  );
  expect(ranges).toMatchObject([{ start: 64 * MB }]);
});
