import { expect, test } from 'vitest';
import type {
  ArchiveStatus,
  GroupStatus,
  StatusDocument,
  VolumeStatus,
} from '../../../../model/api.ts';
import type { BackupStatus } from '../../../../model/backups.ts';
import type { Live } from '../../../../model/live.ts';
import type { Obstacle, Span } from '../../../../model/recovery.ts';
import type { Backups } from '../../../api/storage.ts';
import { moment } from '../../format.ts';
import { demoGroup, demoLive, demoSharded } from '../../testing/demo.ts';
import { closeAxis, MINUTE, ticksOf } from './axis.ts';
import { verdictOf } from './verdict.ts';

const at = (minutes: number): number => Date.UTC(2026, 11, 6) + minutes * MINUTE;

const iso = (minutes: number): string => new Date(at(minutes)).toISOString();

function judge(live: Live, spans: Span[], now: number): string {
  const window = { backups: [{ stoppedAt: at(0.5), needs: {} }], damaged: [], test: null };
  const { status } = live;
  const backups = { window } as unknown as Backups;
  const { level, head, text } = verdictOf({
    status,
    group: status.groups[0]!,
    backups,
    spans,
    now,
  });
  return `${level}: ${head} / ${text}`;
}

/** A span of ten minutes for each obstacle, beginning half a minute after the hour. */
function say(
  obstacles: (Obstacle | null)[],
  archive: Partial<ArchiveStatus> = {},
  backups: Partial<BackupStatus> = {},
  status: Partial<StatusDocument> = {},
): string {
  const spans = obstacles.map((obstacle, i): Span => ({
    from: at(10 * i + 0.5),
    to: at(10 * i + 10.5) - 1,
    obstacle,
    backup: 'a',
    abandoned: false,
    wal: [],
  }));
  const group = demoGroup({
    archive: {
      state: 'streaming',
      gap: null,
      error: null,
      lagMs: 800,
      ...archive,
    } as ArchiveStatus,
    backups: { last: {}, restorableFrom: iso(0.5), errors: [], ...backups } as BackupStatus,
  });
  return judge(demoLive([group], status), spans, spans.at(-1)!.to);
}

test('names the beginning that the status gives, and the gaps that it does not know yet', () => {
  const since = (minutes: number): string =>
    say(['pruned', null, null, 'gap', null, 'pending'], {}, { restorableFrom: iso(minutes) });
  expect(since(40.5)).toBe(
    `ok: Every moment since ${moment(at(40.5))} can be restored / If everything were lost now, the last 800 ms would be missing.`,
  );
  expect(since(10.5)).toContain(`since ${moment(at(10.5))} can be restored, but for one gap`);
});

test('a sharded cluster has the range of its marks, and is well only while that grows', () => {
  const time = (clock: string): number => Date.parse(`2026-11-21T${clock}Z`);
  const sharded = (groups: GroupStatus[], now = '10:40:00'): string =>
    judge(demoLive(groups), [], time(now));
  const range = `The cluster can be restored from ${moment(time('10:30:04'))} to ${moment(time('10:39:40'))}`;
  const error = { code: 'volume-full', message: '' } as const;
  expect(sharded(demoSharded())).toMatch(`ok: ${range} / If everything were lost now, the last 20`);
  expect(sharded(demoSharded({ problem: 'EACCES' }))).toMatch(
    `warn: No further moment can be marked / ${range}`,
  );
  expect(sharded(demoSharded({}, { error }))).toMatch(`warn: WAL is not being archived / ${range}`);
  expect(sharded(demoSharded(), '10:50:00')).toMatch(`warn: An archive is behind / ${range}`);
  expect(sharded(demoSharded({ until: null }))).toMatch(/^work: The archives have yet to confirm/);

  const [gtm, datanode] = demoSharded({ from: null });
  const ended = (more: Partial<BackupStatus> = {}): string =>
    sharded([{ ...gtm!, backups: { ...gtm!.backups!, restorableFrom: null, ...more } }, datanode!]);
  expect(ended()).toBe('bad: No backup can be restored to the present / Take a backup now.');
  expect(ended({ awaitsBackup: true })).toMatch(/^warn: One backup can be restored/);
});

test('asks for a backup when none leads to the present', () => {
  expect(say([null, 'gap'])).toMatch(/^bad: Nothing after .* Take a backup now\.$/);
  const cutOff = /^bad: No backup can be restored to the present/;
  expect(say([null], { gap: { timeline: 1, from: '0/1', to: '0/2' } })).toMatch(cutOff);
  expect(say([null], {}, { restorableFrom: null })).toMatch(cutOff);
  expect(say(['gap'])).toMatch(cutOff);
});

test('puts trouble first', () => {
  expect(say([null, 'pending'], { state: 'waiting', lagMs: 10 * MINUTE })).toMatch(
    /^warn: WAL is not being archived \/ Every moment .* the last 10 min would/,
  );
  expect(say([null], {}, { overdue: true })).toMatch(/^warn: A backup is overdue/);
});

test('warns of a volume only if the status does', () => {
  const withVolume = (isFilling: boolean): string =>
    say([null], {}, {}, { volumes: [{ name: 'v', warning: 'a note', isFilling } as VolumeStatus] });
  expect(withVolume(false)).toMatch(/^ok: /);
  expect(withVolume(true)).toMatch(/^warn: Volume v needs attention/);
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
