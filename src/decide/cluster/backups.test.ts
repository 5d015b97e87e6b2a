import { describe, expect, it } from 'vitest';
import type { BackupStatus, BackupTask } from '../../model/backups.ts';
import type { BackupSettings } from '../../model/spec.ts';
import type { ErrorCode } from '../../system/errors.ts';
import {
  awaitsArchiver,
  backupTroubles,
  chooseJob,
  isOverdue,
  nextBackup,
  nextTest,
  type Taken,
} from './backups.ts';

const SETTINGS: BackupSettings = {
  to: '/repo',
  full: 'sunday 02:30',
  incremental: 'daily 02:30',
  timezone: 'UTC',
  source: 'replica',
  rate: null,
  keep: null,
  verify: { schedule: 'saturday 04:00', sql: [], database: null },
};
/** A time in November 2026, whose first day is a Sunday. */
const at = (text: string): number => Date.parse(`2026-11-${text.replace(' ', 'T')}Z`);
const full = (time: string): Taken => ({ kind: 'full', startedAt: at(time) });
const incremental = (time: string): Taken => ({ kind: 'incremental', startedAt: at(time) });

it('reads no repository before its archiver has begun or failed', () => {
  const error = { code: 'operation-failed', message: 'it does not start' } as const;
  expect(awaitsArchiver({ state: 'stopped', error: null })).toBe(true);
  expect(awaitsArchiver({ state: 'stopped', error })).toBe(false);
  expect(awaitsArchiver({ state: 'streaming', error: null })).toBe(false);
});

describe('the next backup', () => {
  it.each<[string, Taken[], string, string, string]>([
    ['follows a full one', [full('01 02:30')], '01 02:31', 'incremental', '02 02:30'],
    [
      'is full if both are due',
      [full('01 02:30'), incremental('07 02:30')],
      '07 12:00',
      'full',
      '08 02:30',
    ],
    ['makes up missed nights', [full('01 02:30')], '05 12:00', 'incremental', '02 02:30'],
    [
      'makes them up once',
      [full('01 02:30'), incremental('05 12:00')],
      '05 12:01',
      'incremental',
      '06 02:30',
    ],
    ['makes up a missed full one', [full('01 02:30')], '10 12:00', 'full', '02 02:30'],
    [
      'is still full after an incremental one by hand',
      [full('01 02:30'), incremental('08 03:00')],
      '08 04:00',
      'full',
      '08 02:30',
    ],
    [
      'is due although one began just before',
      [full('02 02:29')],
      '02 02:40',
      'incremental',
      '02 02:30',
    ],
    [
      'ignores one from the future',
      [full('01 02:30'), full('20 00:00')],
      '01 12:00',
      'incremental',
      '02 02:30',
    ],
  ])('%s', (_, taken, now, kind, time) => {
    expect(nextBackup(SETTINGS, taken, null, at(now))).toMatchObject({ kind, at: at(time) });
  });

  it('is a full one at once if none leads to the present', () => {
    const now = at('01 12:00');
    for (const taken of [[], [full('01 02:30')]])
      expect(nextBackup(SETTINGS, taken, now, now)).toMatchObject({ kind: 'full', at: now });
  });

  it('waits for the schedule if further backups have not helped', () => {
    const taken = [full('01 12:01'), full('01 12:02')];
    expect(nextBackup(SETTINGS, taken, at('01 12:00'), at('01 12:03'))?.at).toBe(at('02 02:30'));
  });

  it('is overdue after an hour, or when the next is due while its first attempt runs', () => {
    const due = nextBackup(SETTINGS, [full('01 02:30')], null, at('02 02:30'));
    const times = ['02 03:29', '02 03:31', '03 02:31'].map(at);
    expect(times.map((now) => isOverdue(due, false, now))).toEqual([false, true, true]);
    expect(times.map((now) => isOverdue(due, true, now))).toEqual([false, false, true]);
  });
});

it('a test restore is due after the last one, or after the first backup', () => {
  const [taken, now] = [[full('01 02:30'), full('08 02:30')], at('09 00:00')];
  expect(nextTest(SETTINGS, [], null, now)).toBe(null);
  expect(nextTest(SETTINGS, taken, null, now)).toBe(at('07 04:00'));
  expect(nextTest(SETTINGS, taken, at('07 04:00'), now)).toBe(at('14 04:00'));
});

it('the job that has been due for longest comes first, unless it is held', () => {
  const dueAt = { backup: 20, test: 10, prune: null };
  expect([chooseJob(dueAt, [], 5), chooseJob(dueAt, [], 30)]).toEqual([null, 'test']);
  expect(chooseJob(dueAt, ['test'], 30)).toBe('backup');
});

it('a `backup` without `full` is nightly and begins at once, unless it is by hand', () => {
  const [unnamed, now] = [{ ...SETTINGS, full: null, incremental: null }, at('03 12:00')];
  expect(nextBackup(unnamed, [], now, now)).toMatchObject({ kind: 'full', at: now });
  expect(nextBackup(unnamed, [full('03 11:00')], null, now)).toMatchObject({ at: at('04 02:30') });
  expect(nextBackup({ ...unnamed, byHand: true }, [], now, now)).toBeNull();
});

describe('a group is degraded', () => {
  const time = '2026-11-01T00:00:00Z';
  const last = { label: 'b', kind: 'full', stoppedAt: time, bytes: 1 } as const;
  const sound = { last, restorableFrom: time, next: { kind: 'full', at: time }, errors: [] };
  const none = { last: null, restorableFrom: null };
  const added = { restorableFrom: null, awaitsBackup: true };
  const unmarked = { marks: { from: null, until: null, problem: 'a lock' } };
  const failed = (task: BackupTask, code: ErrorCode): Partial<BackupStatus> => ({
    errors: [{ task, error: { code, message: 'the cause' } }],
  });
  it.each<[string, Partial<BackupStatus>, RegExp | null]>([
    ['not if it can be restored', {}, null],
    ['not during its first backup', { ...none, firstAttempt: true }, null],
    [
      'if that has failed',
      { ...none, ...failed('backup', 'permission') },
      /no backup yet.*the cause/,
    ],
    ['if that is overdue', { ...none, firstAttempt: true, overdue: true }, /is overdue/],
    ['without a schedule or a backup', { ...none, next: null }, /run `pgorbit backup`/],
    ['with only an archive', { ...none, next: null, watchedOnly: true }, /no backup yet/],
    [
      'not if that is unread',
      { ...none, watchedOnly: true, ...failed('look', 'permission') },
      null,
    ],
    ['by a gap', { restorableFrom: null, firstAttempt: true }, /no backup can be restored/],
    ['by a gap in a mere archive', { restorableFrom: null, watchedOnly: true }, /can be restored/],
    ['not by one failure of a later backup', failed('backup', 'host-unreachable'), null],
    ['at once for lack of room', failed('backup', 'volume-full'), /is not taken: the cause/],
    [
      'not during the backup of a new datanode',
      { ...added, ...unmarked, firstAttempt: true },
      null,
    ],
    ['if that backup has failed', { ...added, ...failed('backup', 'internal') }, /all datanodes/],
    ['if no moment is marked', unmarked, /no further moment can be marked: a lock/],
  ])('%s', (_, differences, trouble) => {
    expect(backupTroubles({ ...sound, ...differences } as BackupStatus)).toEqual(
      trouble === null ? [] : [expect.stringMatching(trouble)],
    );
  });
});
