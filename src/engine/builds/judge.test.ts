import { expect, it } from 'vitest';
import type { Build, CollationNeed, Needs } from '../../model/build.ts';
import {
  joinVerdicts,
  judgeBuild,
  judgeProcessor,
  requireFit,
  type JudgeOptions,
} from './judge.ts';
import { librariesIn } from './needs.ts';

const BUILD: Build = {
  major: 18,
  version: '18.6',
  bin: '/opt/pg/bin',
  source: 'folder',
  tools: [],
  extensions: [{ name: 'vector', version: '0.8.1', versions: ['0.7.0', '0.8.1'] }],
  libraries: ['vector'],
  features: ['icu'],
  icu: '78',
  openssl: null,
  locales: [
    { provider: 'icu', locale: 'de', available: true, version: 'new' },
    { provider: 'libc', locale: 'C.UTF-8', available: true, version: null },
    { provider: 'libc', locale: 'de_DE', available: false, version: null },
  ],
};
const NONE: Needs = {
  major: 18,
  extensions: [],
  libraries: [],
  features: [],
  knowsLz4: false,
  collations: [],
  unread: [],
};

const sorting = (more: Partial<CollationNeed>): Partial<Needs> => ({
  collations: [
    {
      database: 'my "shop"',
      name: null,
      provider: 'icu',
      locale: 'de',
      recorded: 'old',
      actual: 'old',
      dependents: 1,
      examples: ['public.i'],
      ...more,
    },
  ],
});
const extension = (name: string, version: string): Partial<Needs> => ({
  extensions: [{ name, version, database: 'shop' }],
  libraries: [{ name, by: 'a function' }],
});

// An obstacle is written with an exclamation mark.
it.each<[string, Partial<Needs>, JudgeOptions['purpose'], string]>([
  ['nothing', {}, 'replace', ''],
  ['older data', { major: 17 }, 'replace', 'major-version!'],
  ['older data', { major: 17 }, 'upgrade', ''],
  ['newer data', { major: 19 }, 'upgrade', 'major-version!'],
  ['a missing extension', extension('postgis', '3.6.0'), 'upgrade', 'extension-missing!'],
  ['an older extension', extension('vector', '0.7.0'), 'replace', ''],
  ['an unknown old extension', extension('vector', '0.1.0'), 'replace', 'extension-version'],
  ['a newer extension', extension('vector', '0.10.0'), 'join', 'extension-version!'],
  ['a newer extension', extension('vector', '0.10.0'), 'upgrade', 'extension-version'],
  ['a library', { libraries: [{ name: 'x', by: 'y' }] }, 'upgrade', 'library-missing!'],
  ['lz4', { knowsLz4: true, features: [{ name: 'lz4', by: 'y' }] }, 'join', 'feature-missing!'],
  ['perhaps lz4', { knowsLz4: true }, 'replace', 'lz4-possible'],
  ['an index', sorting({}), 'upgrade', 'collation-version!'],
  ['no index', sorting({ dependents: 0 }), 'replace', 'collation-version'],
  ['no index yet', sorting({ dependents: 0 }), 'join', 'collation-version!'],
  ['the same order', sorting({ recorded: 'new', actual: 'new' }), 'join', ''],
  ['no recorded order', sorting({ recorded: null }), 'replace', 'collation-version!'],
  ['an earlier change', sorting({ actual: 'new' }), 'replace', 'collation-stale'],
  ['the way back', sorting({ recorded: 'new' }), 'replace', ''],
  ['the way back', sorting({ recorded: 'new' }), 'join', 'collation-version!'],
  ['a missing locale', sorting({ provider: 'libc', locale: 'de_DE' }), 'join', 'locale-missing!'],
  ['a locale that was not asked for', sorting({ locale: 'fr' }), 'join', 'locale-missing!'],
  [
    'C.UTF-8',
    sorting({ provider: 'libc', locale: 'C.UTF-8', recorded: null, actual: null }),
    'join',
    '',
  ],
  ['a closed database', { unread: ['database x'] }, 'join', 'not-read'],
])('judges %s (%#)', (_, needs, purpose, expected) => {
  const { obstacles, warnings } = judgeBuild({ ...NONE, ...needs }, BUILD, { purpose });
  const codes = [...obstacles.map(({ code }) => `${code}!`), ...warnings.map(({ code }) => code)];
  expect(codes.join(' ')).toBe(expected);
});

it('tells a person who will reindex the statements', () => {
  const options = { purpose: 'replace', willReindex: true } as const;
  const [warning] = requireFit(judgeBuild({ ...NONE, ...sorting({}) }, BUILD, options));
  expect(warning?.hint).toContain('`ALTER DATABASE "my ""shop""" REFRESH COLLATION VERSION`');
});

it('names each obstacle once, with its hosts', () => {
  const verdict = judgeBuild({ ...NONE, ...sorting({}) }, BUILD, { purpose: 'join' });
  const joined = joinVerdicts(new Map(['h1', 'h2'].map((host) => [host, verdict])));
  expect(() => requireFit(joined)).toThrow(/^on h1, h2: PostgreSQL 18.6 .*\(public.i\)/);
});

it('reads lists of libraries', () => {
  expect(librariesIn('a,"b, c" , $libdir/d.so, /e/f.so')).toEqual(['a', 'b, c', 'd', '/e/f.so']);
  expect(librariesIn('""')).toEqual([]);
});

it('refuses another processor only where an index of pg_trgm would suffer', () => {
  const extensions = [{ name: 'pg_trgm', version: '1.6', database: 'shop' }];
  const judged = (
    needs: Partial<Needs>,
    options: JudgeOptions,
    primary: Partial<Build>,
  ): string => {
    const { obstacles, warnings } = judgeProcessor(
      { ...NONE, major: 17, extensions, ...needs },
      { ...BUILD, processor: 'arm64' },
      { ...BUILD, ...primary },
      options,
    );
    return obstacles.length > 0 ? 'refused' : warnings.length > 0 ? 'warned' : 'fits';
  };
  const x64 = { processor: 'x64' };
  expect(judged({}, { purpose: 'join', willReindex: true }, x64)).toBe('refused');
  expect(judged({ extensions: [] }, { purpose: 'join' }, x64)).toBe('warned');
  expect(judged({ major: 18 }, { purpose: 'join' }, x64)).toBe('fits');
  expect(judged({}, { purpose: 'join' }, { processor: 'arm64' })).toBe('fits');
  expect(judged({}, { purpose: 'join' }, {})).toBe('fits');
  expect(judged({}, { purpose: 'upgrade' }, x64)).toBe('refused');
  expect(judged({}, { purpose: 'upgrade', willReindex: true }, x64)).toBe('warned');
});
