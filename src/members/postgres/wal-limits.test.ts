import { expect, it } from 'vitest';
import { fitWalLimits } from './wal-limits.ts';

it.each([
  [16, ['204MB', '819MB']],
  [128, ['256MB', '819MB']],
  [256, ['512MB', '1GB']],
])('leaves a server with segments of %i MB enough of them on a disk of 4 GB', (mb, values) => {
  const { derived } = fitWalLimits(
    { derived: [], servers: 1 },
    { settings: {} },
    { diskBytes: 4 * 2 ** 30, segmentBytes: mb * 2 ** 20, config: null, observation: null },
  );
  expect(derived.map(({ value }) => value)).toEqual(values);
});
