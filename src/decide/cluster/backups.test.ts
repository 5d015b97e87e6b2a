import { describe, expect, it } from 'vitest';
import type { BackupStatus } from '../../model/backups.ts';
import type { BackupSettings } from '../../model/spec.ts';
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
    expect(nextBackup({ ...SETTINGS, full: null, incremental: null }, [], now, now)).toBe(null);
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

it('marks that have stopped degrade a sharded cluster, unless it has never had any', () => {
  const troubles = (from: string | null, problem: string | null) =>
    backupTroubles({
      last: null,
      errors: [],
      marks: { from, until: null, problem },
    } as unknown as BackupStatus);
  expect(troubles('2026-11-01T00:00:00Z', 'a lock')).toEqual([
    'no further moment can be marked: a lock',
  ]);
  expect([troubles('2026-11-01T00:00:00Z', null), troubles(null, 'no archive')]).toEqual([[], []]);
});

it('a sharded cluster is degraded by a gap, but not by a datanode that awaits its first backup', () => {
  const status = { last: {}, restorableFrom: null, errors: [] } as unknown as BackupStatus;
  expect(backupTroubles(status)).toEqual([expect.stringContaining('no backup can be restored')]);
  expect(backupTroubles({ ...status, awaitsBackup: true })).toEqual([]);
});
