import { describe, expect, test } from 'vitest';
import type { Finding, History, Operation } from '../history.ts';
import { checkCascade, type CascadeFacts } from './cascade.ts';
import { checkCleanUp, type CleanUpFacts } from './clean-up.ts';
import { checkCopies, checkErrors } from './general.ts';
import { checkLogs, checkNotifications, type LogFacts, type LogRow } from './logs.ts';
import { checkNumbers } from './numbers.ts';
import { checkQueue, type QueueFacts } from './queue.ts';
import { checkRota } from './rota.ts';

/** An operation whose id is its start. It commits at any time before its end. */
const at = <Facts>(start: number, end: number, facts: Facts & Partial<Operation>) => ({
  id: start,
  kind: 'operation',
  session: 0,
  start,
  commit: start,
  end,
  outcome: 'committed' as const,
  ...facts,
});
const ROLLED_BACK = { outcome: 'failed' } as const;
const UNKNOWN = { outcome: 'unknown', error: { code: '08007', message: '' } } as const;

const checks = (findings: Finding[]): string =>
  [...new Set(findings.map(({ check }) => check))].join(', ');

describe('rows that list their writers', () => {
  /** The logs of the rows 0, 1 and so on; null for one that is not read. */
  type Logs = (number[] | null)[];
  const rows = (logs: Logs): LogRow[] => logs.flatMap((log, key) => (log ? [[key, log]] : []));
  const read = (start: number, end: number, ...logs: Logs) =>
    at(start, end, { snapshots: [{ start, end, rows: rows(logs) }] });
  const both = { appends: [0, 1] };
  const write = at(1, 10, both);
  const done = [[1], [1]];
  const [left, right] = [at(1, 10, { appends: [0] }), at(2, 11, { appends: [1] })];
  const hear = (id: number, time: number) => at(time, time, { heard: { id, at: time } });

  test.each<[string, History<LogFacts>, Logs, string]>([
    ['reads on both sides of a commit', [write, read(2, 3, [], []), read(4, 5, ...done)], done, ''],
    ['overlapping reads', [write, read(2, 5, [1]), read(3, 6, null, [])], done, ''],
    ['a late commit without an answer', [{ ...write, ...UNKNOWN }, read(11, 12, [])], done, ''],
    ['no commit without an answer', [{ ...write, ...UNKNOWN }], [[], []], ''],
    ['an overwritten update', [write, at(2, 11, both)], [[2], [2]], 'lost commit'],
    ['an update that ran twice', [write], [[1, 1], [1]], 'surplus write'],
    ['a rollback that stays', [{ ...write, ...ROLLED_BACK }], [[1], []], 'effect of a failure'],
    ['half a commit', [{ ...write, ...UNKNOWN }], [[1], []], 'partial commit'],
    ['a dirty read', [{ ...write, ...ROLLED_BACK }, read(2, 3, [1])], [], 'vanished version'],
    ['a read of half a commit', [write, read(2, 3, [1], [])], done, 'torn read'],
    ['a read that misses an answered commit', [write, read(11, 12, [])], done, 'real-time order'],
    ['a read before COMMIT', [{ ...write, commit: 9 }, read(2, 3, [1])], done, 'real-time order'],
    [
      'a later read that is older',
      [write, read(2, 3, [1]), read(4, 5, null, [])],
      done,
      'real-time order',
    ],
    [
      'readers that disagree on the order of two commits',
      [left, right, read(3, 8, [1], []), read(4, 9, [], [2])],
      [[1], [2]],
      'commits seen out of order',
    ],
    [
      'a read that misses an announced commit',
      [write, hear(1, 3), read(4, 5, [])],
      done,
      'real-time order',
    ],
    [
      'notifications in the wrong order',
      [left, at(2, 11, { appends: [0] }), hear(2, 12), hear(1, 13)],
      [[1, 2]],
      'torn read',
    ],
    ['a sum that has changed', [at(1, 2, { sum: 5 })], [], 'wrong sum'],
  ])('%s', (_, history, last, expected) => {
    expect(checks(checkLogs(history, rows(last)))).toBe(expected);
  });

  test.each<[string, number, Logs, boolean, string]>([
    ['one notification', 1, done, true, ''],
    ['no notification', 0, done, true, 'lost notification'],
    ['no notification for a listener that was away', 0, done, false, ''],
    ['two notifications', 2, done, false, 'surplus notification'],
    ['a notification without a commit', 1, [], true, 'surplus notification'],
  ])('%s', (_, count, last, isComplete, expected) => {
    const heard = Array.from({ length: count }, (__, i) => hear(1, 20 + i));
    const history: History<LogFacts> = [{ ...write, notifies: true }, ...heard];
    expect(checks(checkNotifications(history, rows(last), isComplete))).toBe(expected);
  });
});

describe('a clean-up', () => {
  const both = [1, 2];
  const create = at(1, 2, { creates: both });
  const release = at(10, 20, { releases: both });
  const clean = (start: number, cleans: number[] | null) => at(start, start + 1, { cleans });

  test.each<[string, History<CleanUpFacts>, parents: number[], used: number[], string]>([
    ['before and after a release', [clean(11, []), clean(13, both), release], [], [], ''],
    ['without an answer', [release, { ...clean(21, null), ...UNKNOWN }, clean(23, [])], [], [], ''],
    ['of a parent with a child', [clean(3, [1])], [2], both, 'lost commit, deleted while in use'],
    ['before the release', [clean(3, both), release], [], [], 'real-time order'],
    ['that misses a release', [release, clean(21, [])], both, [], 'real-time order'],
    ['that sees half a release', [clean(11, [1]), release], [2], [], 'torn read'],
    ['that repeats another', [release, clean(21, both), clean(23, both)], [], [], 'deleted twice'],
    ['that has no effect', [release, clean(21, both)], [1], [], 'lost commit'],
    [
      'that deletes in spite of a rollback',
      [release, { ...clean(21, both), ...ROLLED_BACK }],
      [],
      [],
      'effect of a failure',
    ],
  ])('%s', (_, history, parents, used, expected) => {
    expect(checks(checkCleanUp([create, ...history], { parents, used }))).toBe(expected);
  });
});

describe('a cascade', () => {
  const add = at(1, 2, { parent: 0, adds: true });
  const remove = (removes: number[]) => at(10, 20, { parent: 0, removes });
  const miss = (start: number) => at(start, start + 1, { parent: 0, misses: true });

  test.each<[string, History<CascadeFacts>, parents: number[], children: number[], string]>([
    ['after a new child', [add, remove([1]), miss(11)], [], [], ''],
    ['without an answer', [add, { ...remove([1]), ...UNKNOWN }], [0], [1], ''],
    ['that deletes an unseen child', [add, remove([])], [], [], 'children differ under lock'],
    ['that leaves a child', [add, remove([1])], [], [1], 'orphan'],
    ['that leaves the parent', [remove([])], [0], [], 'lost commit'],
    ['that repeats another', [remove([]), remove([])], [], [], 'deleted twice'],
    ['that was rolled back', [{ ...remove([]), ...ROLLED_BACK }], [], [], 'effect of a failure'],
    ['that shows too early', [miss(3), remove([])], [], [], 'missed row'],
    ['that has not happened', [add], [0], [], 'lost commit'],
  ])('%s', (_, history, parents, ids, expected) => {
    const children = ids.map((id): [number, number] => [id, 0]);
    expect(checks(checkCascade(history, { parents, children }))).toBe(expected);
  });
});

describe('a queue', () => {
  const add = at(1, 2, { adds: [1, 2] });
  const take = (start: number, end: number, ...jobs: number[]) =>
    at(start, end, { limit: 1, deletes: true, got: { jobs, at: start + 1 }, commit: end - 1 });
  const undone = { ...take(3, 9, 1), ...ROLLED_BACK };
  const silent = at(3, 4, { limit: 1, deletes: true, ...UNKNOWN });
  const mark = { deletes: false };

  /** The third column has the mark of each job that remains. */
  test.each<[string, History<QueueFacts>, Record<number, number | null>, string]>([
    ['a locked job is skipped', [undone, take(5, 8, 2), take(10, 13, 1)], {}, ''],
    ['a worker without an answer may have a job', [silent, take(5, 8, 2)], {}, ''],
    ['a job is marked', [{ ...take(3, 6, 1), ...mark }], { 1: 3, 2: null }, ''],
    ['a job is done twice', [take(3, 6, 1), take(7, 10, 1)], { 2: null }, 'job taken twice'],
    ['a locked job is taken', [undone, take(5, 8, 1)], { 2: null }, 'job taken twice'],
    ['a worker gets nothing', [take(3, 9, 1), take(5, 8)], { 2: null }, 'free job skipped'],
    ['a lock outlasts its rollback', [undone, take(10, 13, 2)], { 1: null }, 'free job skipped'],
    ['LIMIT is exceeded', [take(3, 6, 1, 2)], {}, 'too many jobs'],
    ['a job is taken too early', [take(-5, -2, 1)], { 2: null }, 'uncommitted job'],
    ['a job disappears', [undone], { 2: null }, 'lost commit'],
    ['a job comes back', [take(3, 6, 1)], { 1: null, 2: null }, 'lost commit'],
    [
      'a rollback leaves a mark',
      [{ ...undone, ...mark }],
      { 1: 3, 2: null },
      'effect of a failure',
    ],
  ])('%s', (_, history, marks, expected) => {
    const last = Object.entries(marks).map(([job, by]): [number, number | null] => [+job, by]);
    expect(checks(checkQueue([add, ...history], last))).toBe(expected);
  });
});

test('a number is in one row, and may come again only if its row was not committed', () => {
  const check = (first: Partial<Operation>, ...rows: [number, number][]) =>
    checks(checkNumbers([at(1, 2, { stores: 7, ...first }), at(3, 4, { stores: 7 })], rows));
  expect(check({}, [1, 7], [3, 7])).toBe('repeated value');
  expect(check(UNKNOWN, [1, 7], [3, 7])).toBe('repeated value');
  expect(check(ROLLED_BACK, [3, 7])).toBe('');
  expect(check({}, [3, 7])).toBe('lost commit');
  expect(check({}, [1, 7], [3, 8])).toBe('other value');
});

test('one doctor of each pair stays on call', () => {
  const leave = (...doctors: number[]) =>
    checks(
      checkRota(
        doctors.map((leaves, i) => at(i, 9, { leaves })),
        doctors.map((doctor, i) => [doctor, i]),
      ),
    );
  expect(leave(1, 2)).toBe('');
  expect(leave(3, 2)).toBe('write skew');
  expect(leave(2, 2)).toBe('lost commit');
});

test('an error is expected only if the operation or the round allows it', () => {
  const history = ['40001', '23503', '40P01'].map((code) =>
    at(1, 2, { error: { code, message: '' }, mayFail: ['23503'] }),
  );
  expect(checks(checkErrors(history, ['40001']))).toBe('unexpected 40P01');
});

test('copies must have the same rows, in any order', () => {
  const compare = (...copies: string[]) =>
    checks(
      checkCopies(
        't',
        copies.map((rows) => rows.split('')),
      ),
    );
  expect(compare('ab', 'ba', 'ab')).toBe('');
  expect(compare('ab', 'ab', 'a')).toBe('unequal copies');
  expect(compare('a', 'ab', 'a')).toBe('unequal copies');
});
