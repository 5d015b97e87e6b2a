import { describe } from 'vitest';
import { installedVersions } from '../../wal/testing/postgres.ts';
import { searchSuite } from './testing/search-suite.ts';

describe.each(installedVersions())('the search for mistakes on PostgreSQL %i', searchSuite);
