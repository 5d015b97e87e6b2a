import { expect, test } from 'vitest';
import { cgroupLimit } from './memory-limit.ts';

const V2 = '4 3 0:4 / /c rw - cgroup2 cgroup2 rw';
const v1 = (root: string): string => `4 3 0:3 ${root} /c rw shared:1 - cgroup cgroup rw,memory`;
const NONE = '9223372036854771712\n';

test.each<[string, string, string, Record<string, string>, number]>([
  ['v2 without a limit', V2, '0::/a', { '/c/a/memory.max': 'max\n' }, Infinity],
  ['a container of v2', V2, '0::/', { '/c/memory.max': '7\n' }, 7],
  ['a parent in v2', V2, '0::/a/b', { '/c/a/memory.high': '5\n', '/c/a/b/memory.max': '7\n' }, 5],
  ['v1 without a limit', v1('/'), '4:memory:/', { '/c/memory.limit_in_bytes': NONE }, Infinity],
  ['a parent in v1', v1('/'), '4:memory:/a/b\n0::/', { '/c/a/memory.limit_in_bytes': '5\n' }, 5],
  ['a container of v1', v1('/a'), '4:memory:/a/b', { '/c/b/memory.limit_in_bytes': '7\n' }, 7],
  [
    'a hidden parent in v1',
    v1('/a'),
    '4:memory:/a',
    { '/c/memory.stat': 'rss 1\nhierarchical_memory_limit 5\n' },
    5,
  ],
])('%s', (_, mount, own, files, limit) => {
  const all: Record<string, string> = {
    ...files,
    '/proc/self/mountinfo': mount,
    '/proc/self/cgroup': own,
  };
  expect(cgroupLimit((file) => all[file] ?? '')).toBe(limit);
});
