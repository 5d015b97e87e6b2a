import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseTarget } from '../../backup/restore/target.ts';
import { NAME } from '../../manifest/names.ts';
import type { RecoveryWindow, Restorable, Span } from '../../model/recovery.ts';
import {
  commandsFor,
  estimateMs,
  estimateRoom,
  markedSpans,
  planAt,
  rangesOf,
  readMoment,
  spansOf,
  writeMoment,
  type Backups,
  type Way,
} from './storage.ts';

const MB = 1024 ** 2;

const backup = (label: string, stoppedAt: number): Restorable => ({
  label,
  kind: 'full',
  source: 'n1',
  startedAt: stoppedAt - 100,
  stoppedAt,
  stopLsn: '0/200100',
  bytes: 100 * MB,
  storedBytes: 100 * MB,
  pinned: false,
  abandoned: false,
  needs: { backups: 1, bytes: 100 * MB, room: 200 * MB },
});
const span = (
  from: number,
  to: number,
  label: string | null,
  obstacle: Span['obstacle'] = null,
): Span => ({
  from,
  to,
  obstacle,
  backup: label,
  abandoned: false,
  wal: [
    { at: from, bytes: 0 },
    { at: to, bytes: to - from },
  ],
});

const window: RecoveryWindow = {
  repository: '/srv/backups',
  selector: 'shop',
  readAt: 90_000,
  backups: [backup('a', 10_500), backup('b', 20_500), backup('c', 50_500)],
  spans: [
    span(10_500, 20_499, null, 'pruned'),
    span(20_500, 30_700, 'b'),
    span(30_701, 50_499, null, 'gap'),
    span(50_500, 80_000, 'c'),
    span(80_001, 90_000, 'c', 'pending'),
  ],
  damaged: [],
  test: null,
};
const plan = (at: number): ReturnType<typeof planAt> => planAt(window.backups, window.spans, at);

test('names the backup and the WAL of a moment', () => {
  expect(plan(60_500)).toMatchObject({ to: 'moment', backup: { label: 'c' }, walBytes: 10_000 });
  expect(plan(30_700)).toMatchObject({ to: 'moment', backup: { label: 'b' } });
  expect(plan(10_500)).toMatchObject({ to: 'backup', backup: { label: 'a' } });
});

test('says why a moment is refused, and offers the nearest ones that are not', async () => {
  expect(plan(40_000)).toEqual({ to: 'nothing', reason: 'gap', before: 30_000, after: 50_500 });
  expect(plan(0)).toEqual({ to: 'nothing', reason: 'early', before: null, after: 10_500 });
  expect(plan(Infinity)).toEqual({ to: 'nothing', reason: 'late', before: 80_000, after: null });
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 100_000 }), (at) => {
      const found = plan(at);
      const offered = found.to === 'nothing' ? [found.before, found.after] : [at];
      return offered.every((one) => one === null || plan(one).to !== 'nothing');
    }),
  );
});

test('extends the window only as far as a working archiver has come, and not for ever', () => {
  const end = (archivedTo: number | null): string[] =>
    rangesOf(spansOf(window, archivedTo))
      .slice(3)
      .map(({ to, obstacle }) => `${to} ${obstacle}`);
  expect(end(null)).toEqual(['80000 null', '90000 pending']);
  expect(end(70_000)).toEqual(end(null));
  expect(end(85_000)).toEqual(['85000 null', '90000 pending']);
  expect(end(95_000)).toEqual(['95000 null']);
  expect(end(1e9)).toEqual(['180000 null']);
  const cutOff = { ...window, spans: window.spans.slice(0, 3) };
  expect(spansOf(cutOff, 95_000)).toEqual(cutOff.spans);
});

test('counts the WAL that a replay keeps into the free space', () => {
  const room = (walBytes: number): number => estimateRoom({ ...(plan(60_000) as Way), walBytes });
  expect([0, 60 * MB, 9_000 * MB].map(room)).toEqual([200 * MB, 260 * MB, 1224 * MB]);
});

test('a time of day is on the day of the chosen moment', () => {
  const near = new Date(2026, 11, 15, 3).getTime();
  expect(readMoment('22:37:05', near)).toBe(new Date(2026, 11, 15, 22, 37, 5).getTime());
  expect([readMoment('22:37:05'), readMoment('25:00', near)]).toEqual([null, null]);
});

test('estimates the time only from a test restore that has passed', () => {
  const way = { ...(plan(60_000) as Way), walBytes: 512 * MB };
  const passed = {
    backup: 'b',
    startedAt: 0,
    failure: null,
    copyMs: 1000,
    replayMs: 300,
    bytes: 50 * MB,
    walBytes: 128 * MB,
  };
  expect(estimateMs(way, passed)).toBe(2000 + 1200);
  for (const useless of [null, { ...passed, failure: 'damaged' }, { ...passed, bytes: null }])
    expect(estimateMs(way, useless)).toBeNull();
});

test('writes a moment so that the page and `restore --at` read the same one', async () => {
  expect(writeMoment(Date.UTC(2026, 11, 15, 1, 41, 7), 480)).toBe('2026-12-15 09:41:07+08');
  const zones = fc.integer({ min: -48, max: 56 }).map((quarters) => 15 * quarters);
  await fc.assert(
    fc.property(fc.integer({ min: 1e12, max: 4e12 }), zones, (at, east) => {
      const text = writeMoment(at, east);
      expect(readMoment(text)).toBe(at);
      expect(parseTarget(text)).toMatchObject({ ms: at });
    }),
  );
});

test.each(['2026-12-15T01:41Z', ' 2026-12-15 09:41:00 UTC+8 ', '2026-12-14 22:11:00.000-0330'])(
  'reads %j',
  (text) => expect(readMoment(text)).toBe(Date.UTC(2026, 11, 15, 1, 41)),
);

test.each([
  '',
  'yesterday',
  '2026-02-31 10:00',
  '2026-13-01 10:00',
  '2026-12-15 25:00',
  '2026-12-15',
  '2026-12-15 10:00+99',
  '0000-01-01 00:00',
])('refuses %j', (text) => expect(readMoment(text)).toBeNull());

test('quotes the commands, and names the backup where a restore would not find it', () => {
  const backups: Backups = {
    window: { ...window, repository: "/srv/it's; here" },
    ageMs: 0,
    host: 'h1',
    cluster: 'a'.repeat(31),
    group: 'main',
    isSharded: false,
    inPlace: false,
    keyFile: '/etc/key',
    schedule: null,
  };
  const { name, asNew, inPlace } = commandsFor(backups, plan(60_000) as Way);
  expect(name).toMatch(NAME);
  expect(inPlace).toBeNull();
  expect(asNew).toBe(
    `pgorbit restore --as ${name} --repo '/srv/it'\\''s; here' --key-file /etc/key --cluster shop --group main --at '${writeMoment(60_000)}'`,
  );
  expect(commandsFor(backups, plan(10_500) as Way).asNew).toMatch(
    /^pgorbit restore a .* --at 0\/200100$/,
  );
  const damaged = { ...backups, window: { ...window, damaged: ['a is damaged'] } };
  expect(commandsFor(damaged, plan(60_000) as Way).asNew).toMatch(/^pgorbit restore c --as/);
  expect(commandsFor({ ...backups, isSharded: true }, plan(10_500) as Way).asNew).toMatch(
    /^pgorbit restore a .* --cluster shop --at end$/,
  );
  expect(commandsFor({ ...backups, isSharded: true }, plan(60_000) as Way).asNew).toContain(
    `--cluster shop --at '${writeMoment(60_000)}'`,
  );
});

test('a sharded cluster can be restored within the range of its marks, and to its backups', () => {
  const backups = [backup('a', 1000), backup('b', 5000)];
  const marked = markedSpans({ ...window, backups }, { from: 2000, until: 8250 }, 9000);
  expect(rangesOf(marked)).toEqual([
    { from: 2000, to: 8250, obstacle: null },
    { from: 8251, to: 9000, obstacle: 'pending' },
  ]);
  expect(
    [1000, 1500, 2000, 5000, 8250, 8500].map((at) => planAt(backups, marked, at)),
  ).toMatchObject([
    { to: 'backup', backup: { label: 'a' } },
    { to: 'nothing', before: 1000, after: 2000 },
    { to: 'moment', backup: { label: 'a' } },
    { to: 'backup', backup: { label: 'b' } },
    { to: 'moment', backup: { label: 'b' } },
    { to: 'nothing', before: 8250 },
  ]);
  expect(markedSpans({ ...window, backups }, null, 9000)).toEqual([]);
});
