import { describe } from 'vitest';
import { needingBuilds } from '../../engine/testing/full-builds.ts';
import { searchSuite } from './testing/search-suite.ts';

for (const major of [16, 17]) {
  const { name, skip } = needingBuilds(`the search for mistakes on PostgreSQL ${major}`, major);
  describe.skipIf(skip)(`${name}`, () => searchSuite(major));
}
