import { expect, test } from 'vitest';
import { readersOf } from './change.ts';
import { longFiles, QUICK, serverFiles, TOURS } from './files.ts';
import { inOrder, rotated, stagesOf } from './order.ts';

const FILES = [
  ...Array.from({ length: 90 }, (_, i) => `test/other${i}.pg.test.ts`),
  'src/wal/scan.pg.test.ts',
  'test/in-place.pg.test.ts',
  'test/router-hosts.pg.test.ts',
];
const after = (files: string[], history: string[][] = []) =>
  inOrder(FILES, { commits: 7, files, history });

test('every file with real servers belongs to a run', () => {
  expect([...new Set([...QUICK, ...TOURS, ...longFiles()])].sort()).toEqual(serverFiles());
});

test('changed tests come first, the latest change first, and every file comes once', () => {
  const changed = ['test/other5.pg.test.ts', 'test/other2.pg.test.ts', 'test/other8.pg.test.ts'];
  const order = after(['src/router/pool.ts', 'test/gone.pg.test.ts', ...changed]);
  expect(order.slice(0, 4)).toEqual([...changed, 'test/router-hosts.pg.test.ts']);
  expect(order.sort()).toEqual([...FILES].sort());
});

test('a test concerns the code beside it, and the code with which it has been changed', () => {
  expect(after(['src/wal/page.ts'])[0]).toBe('src/wal/scan.pg.test.ts');
  const code = 'src/control/backup/prepare.ts';
  expect(after([code], [[code, 'test/in-place.pg.test.ts']])[0]).toBe('test/in-place.pg.test.ts');
});

test('a change of the docs leaves the rotation as it is', () => {
  expect(after(['docs/guide/router.md'])).toEqual(rotated(FILES, 7));
});

test('a test counts as changed with the page from which it takes its manifest', () => {
  expect(readersOf(['docs/guide/production.md'])).toContain('test/full-disks.pg.test.ts');
  expect(readersOf(['docs/benchmarks.md', 'src/model/api.ts'])).toEqual([]);
});

test('a change that concerns everything leaves room for the rotation', () => {
  const order = after(['src/a.ts'], [['src/a.ts', ...FILES.slice(0, 60)]]);
  const first = new Set(order.slice(0, 10));
  expect(order.slice(10)).toEqual(rotated(FILES, 7).filter((file) => !first.has(file)));
});

test('if a run reaches a quarter of the files, any five commits in a row reach all', () => {
  for (let commits = 0; commits < 200; commits += 1) {
    const reached = [0, 1, 2, 3, 4].flatMap((i) => rotated(FILES, commits + i).slice(0, 24));
    expect(new Set(reached).size).toBe(FILES.length);
  }
});

test('a file that runs alone comes before the others if its turn is near, and otherwise after them', () => {
  const order = [...'abcdefghijkl'];
  expect(stagesOf(order, ['k', 'c', 'b'])).toEqual({
    first: ['b'],
    together: [...'adefghijl'],
    last: ['c', 'k'],
  });
  expect(stagesOf(order, ['d'])).toMatchObject({ first: [], last: ['d'] });
});
