import { expect, test } from 'vitest';
import type { ArchiveStatus } from '../../../../model/api.ts';
import type { BackupStatus } from '../../../../model/backups.ts';
import type { Obstacle, Span } from '../../../../model/recovery.ts';
import type { Backups } from '../../../api/storage.ts';
import { moment } from '../../format.ts';
import { closeAxis, MINUTE, ticksOf } from './axis.ts';
import { verdictOf } from './verdict.ts';

const at = (minutes: number): number => Date.UTC(2026, 11, 6) + minutes * MINUTE;

/** A span of ten minutes for each obstacle, beginning half a minute after the hour. */
function say(
  obstacles: (Obstacle | null)[],
  archive: Partial<ArchiveStatus> = {},
  schedule?: Partial<BackupStatus>,
  isSharded = false,
): string {
  const spans = obstacles.map((obstacle, i): Span => ({
    from: at(10 * i + 0.5),
    to: at(10 * i + 10.5) - 1,
    obstacle,
    backup: 'a',
    abandoned: false,
    wal: [],
  }));
  const window = { backups: [{ stoppedAt: at(0.5), needs: {} }], damaged: [], test: null };
  const { level, head, text } = verdictOf({
    group: {
      archive: { state: 'streaming', gap: null, ...archive } as ArchiveStatus,
      ...(schedule && { backups: { errors: [], ...schedule } as BackupStatus }),
    },
    volumes: [],
    lagMs: archive.state === undefined ? 800 : null,
    backups: { window, isSharded } as unknown as Backups,
    spans,
    now: spans.at(-1)!.to,
  });
  return `${level}: ${head} / ${text}`;
}

test('names the first whole minute that can be restored, and counts the gaps since', () => {
  expect(say(['pruned', null, null, 'gap', null, 'pending'])).toBe(
    `ok: Every moment since ${moment(at(11), 'min')} can be restored, but for one gap / If everything were lost now, the last 800 ms would be missing.`,
  );
});

test('a sharded cluster would lose what follows its last mark, unless a gap has ended the range', () => {
  const sharded = (schedule?: Partial<BackupStatus>) => say([null], {}, schedule, true);
  const [from, until] = [at(1), at(10.5) - 20_001].map((ms) => new Date(ms).toISOString());
  const marks = { from: from!, until: until!, problem: null };
  expect(sharded({ marks })).toMatch(/^ok: .* the last 20(\.0)? s would/);
  expect(sharded()).toMatch(/^ok: .* the last (9|10) min/);
  const ended = { restorableFrom: null, marks: { ...marks, from: null } };
  expect(sharded(ended)).toBe('bad: No backup can be restored to the present / Take a backup now.');
  expect(sharded({ ...ended, awaitsBackup: true })).toBe(sharded());
});

test('asks for a backup when none leads to the present', () => {
  expect(say([null, 'gap'])).toMatch(/^bad: Nothing after .* Take a backup now\.$/);
  expect(say([null], { gap: { timeline: 1, from: '0/1', to: '0/2' } })).toMatch(
    /^bad: Nothing after/,
  );
  expect(say(['gap'])).toMatch(/^bad: Only the moments at which backups ended/);
});

test('puts trouble first, and does not trust the lag of an archiver that waits', () => {
  expect(say([null, 'pending'], { state: 'waiting' })).toMatch(
    /^warn: WAL is not being archived \/ Every moment .* the last 10 min would/,
  );
  expect(say([null], {}, { overdue: true })).toMatch(/^warn: A backup is overdue/);
});

test('the lower bar ends at the present, and has round ticks', () => {
  expect(closeAxis(at(100), at(105.5))).toEqual({ from: at(66), to: at(106) });
  const ticks = ticksOf(closeAxis(at(100), at(500)), 12).map(
    (one) => new Date(one.at).getMinutes() % 10,
  );
  expect(ticks).toEqual([0, 0, 0, 0]);
  const days = ticksOf({ from: at(0), to: at(365 * 1440) }, 12);
  expect(days.length).toBeLessThanOrEqual(12);
  expect(days.every(({ isDay }) => isDay)).toBe(true);
});
