import { expect, test } from 'vitest';
import { spaceWarning } from './diagnose-backups.ts';

test.each([
  [0, 2_000, '/backups has only 0 B free'],
  [80, 2_000, '/backups has only 80.0 MB free'],
  [399, 2_000, '/backups has only 399 MB free'],
  [400, 2_000, undefined],
  [20_000, 1_000_000, undefined],
  // Some network file systems report no size.
  [0, 0, undefined],
])('a repository with %i MB free of %i gives the warning %j', (bavail, blocks, found) => {
  expect(spaceWarning('/backups', { bavail, blocks, bsize: 1024 ** 2 })?.found).toBe(found);
});
