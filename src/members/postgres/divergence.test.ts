import { expect, it } from 'vitest';
import { blamesData } from '../../model/repair.ts';
import { divergenceOf, storedPosition } from './divergence.ts';

/** `2@0/10 4@0/30`: the timelines and their beginnings. */
const lineage = (forks: string, systemIdentifier = '7') => ({
  systemIdentifier,
  forks: [...forks.matchAll(/(\d+)@(\S+)/g)].map(([, timeline, begin]) => ({
    timeline: Number(timeline),
    begin: begin!,
  })),
});

it.each([
  ['', '0/10', '2@0/10', null],
  ['', '0/11', '2@0/10', 'timeline 2 forked off at 0/10'],
  ['', '1/0', '2@0/FFFF', 'forked off'],
  ['2@0/10', '0/8', '2@0/10 4@0/30', null],
  ['2@0/10', '0/31', '2@0/10 4@0/30', 'timeline 4 forked off at 0/30'],
  ['3@0/10', '0/20', '2@0/10 4@0/30', 'lacks its timeline 3'],
  ['2@0/18', '0/20', '2@0/10', 'begins at 0/18'],
  ['2@0/10', '0/99', '2@0/10', null],
  ['2@0/10', '0/99', '', null],
])('a standby with %j at %s, and an upstream with %j: %s', (forks, lsn, theirs, expected) => {
  const own = lineage(forks);
  const replayed = { timeline: own.forks.at(-1)?.timeline ?? 1, lsn };
  expect(divergenceOf(own, replayed, lineage(theirs))).toEqual(
    expected && expect.stringContaining(expected),
  );
});

it.each([
  ['0/8', '0/0', 0, false],
  ['0/10', '0/0', 0, true],
  ['0/8', '0/10', 1, false],
  ['0/8', '0/18', 1, true],
  ['0/8', '0/18', 2, false],
])('a checkpoint at %s, consistent from %s on timeline %i: %s', (checkpoint, lsn, on, isForked) => {
  const control = { checkpoint, timeline: 1, minRecoveryPoint: lsn, minRecoveryTimeline: on };
  const found = divergenceOf(lineage(''), storedPosition(control), lineage('2@0/10'));
  expect(found !== null).toBe(isForked);
});

it('needs no replay position to find another database system', () => {
  expect(divergenceOf(lineage(''), null, lineage('2@0/10'))).toBeNull();
  expect(divergenceOf(lineage('', '8'), null, lineage(''))).toContain('system identifier is 8');
});

it.each([
  [true, { reason: 'bad-data', hint: 'any words' }],
  [true, { hint: 'reinitialize this member' }],
  [true, { hint: 'its data or its WAL are damaged; see its log for details' }],
  [false, { hint: 'see its log for details' }],
] as const)('an error of any release blames the data: %s for %j', (expected, fields) => {
  expect(blamesData({ code: 'postgres-failed', message: '', ...fields })).toBe(expected);
});
