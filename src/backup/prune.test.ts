import { describe, expect, it } from 'vitest';
import type { BackupInfo } from '../contract/backups.ts';
import type { Retention } from '../model/spec.ts';
import { segmentName } from '../system/lsn.ts';
import { parseHistory } from '../wal/history.ts';
import { choosePruned, dependentsOf, type Holdings, type Policy, type Pruning } from './prune.ts';
import { basedOn, described } from './testing/described.ts';

/** A backup of this day of November 2026, which lies in this segment. */
const at = (label: string, day: number, segment: number, more = {}): BackupInfo =>
  described(Date.UTC(2026, 10, day, 2), {
    label,
    startLsn: `0/${segment}00028`,
    stopLsn: `0/${segment}00100`,
    ...more,
  });
const on = (label: string): object => basedOn({ label });
const three = [at('a', 1, 2), at('b', 8, 4), at('c', 15, 6)];
/** Two full backups, a and d; b and c build on a, e on d. */
const lineages = [
  at('a', 1, 1),
  at('b', 2, 2, on('a')),
  at('c', 3, 3, on('b')),
  at('d', 4, 4),
  at('e', 5, 5, on('d')),
];

const prune = (infos: BackupInfo[], policy: Policy, more: Partial<Holdings> = {}): Pruning =>
  choosePruned(
    { infos, histories: [], lastSegment: null, pinned: new Set(), incomplete: new Set(), ...more },
    policy,
  );
const rules = (keep: Partial<Retention>, timezone = 'UTC'): Policy => ({
  keep: { days: 0, daily: 0, weekly: 0, monthly: 0, ...keep },
  timezone,
  now: Date.UTC(2026, 10, 20),
});
/** The numbers of the segments from 1 to 9 that stay. */
const walOf = ({ isUnneeded }: Pruning, timeline = 1): string =>
  [1, 2, 3, 4, 5, 6, 7, 8, 9]
    .filter((n) => !isUnneeded(segmentName(timeline, BigInt(n << 20), 1 << 20)))
    .join('');

describe('keeping a number of backups', () => {
  it('keeps the newest, and their WAL', () => {
    expect([1, 2, 3].map((newest) => prune(three, { newest }).gone)).toEqual([
      ['a', 'b'],
      ['a'],
      [],
    ]);
    const { isUnneeded } = prune(three, { newest: 2 });
    expect(
      ['000000010000000000000003.partial', '000000010000000000000004', '00000002.history', 'x'].map(
        isUnneeded,
      ),
    ).toEqual([true, false, false, false]);
  });

  it('keeps all WAL if there is no backup', () => {
    expect(walOf(prune([], { newest: 1 }))).toBe('123456789');
  });

  it('keeps the ancestors of a kept backup, and says which backup needs them', () => {
    expect(prune(lineages, { newest: 1 })).toMatchObject({
      gone: ['a', 'b', 'c'],
      needed: [{ backup: 'd', by: ['e'] }],
    });
    expect(walOf(prune(lineages, { newest: 1 }))).toBe('456789');
    expect(prune(lineages, { newest: 3 })).toMatchObject({
      gone: [],
      needed: [
        { backup: 'a', by: ['c'] },
        { backup: 'b', by: ['c'] },
      ],
    });
    expect(prune([at('a', 1, 1, on('b')), at('b', 2, 2, on('a'))], { newest: 1 }).gone).toEqual([]);
  });
});

describe('retention', () => {
  it('keeps the last backup before the window', () => {
    expect([4, 5, 12].map((days) => prune(three, rules({ days })).gone)).toEqual([
      ['a', 'b'],
      ['a'],
      [],
    ]);
  });

  it('keeps no WAL for pins, single backups, and what the window builds on', () => {
    const found = prune(lineages, rules({ days: 1, weekly: 2 }), { pinned: new Set(['b']) });
    // November 1 is a Sunday.
    expect(found.kept).toEqual([
      { backup: 'a', reasons: ['weekly'] },
      { backup: 'b', reasons: ['pinned'] },
      { backup: 'd', reasons: ['base'] },
      { backup: 'e', reasons: ['newest', 'window', 'weekly'] },
    ]);
    expect(walOf(found)).toBe('56789');
  });

  it('counts days and months in the time zone, and only those with a backup', () => {
    const infos = [at('z', -70, 1), at('y', 0, 1), ...three];
    expect(prune(infos, rules({ daily: 2 })).gone).toEqual(['z', 'y', 'a']);
    expect(prune(infos, rules({ monthly: 3 })).gone).toEqual(['a', 'b']);
    expect(prune(infos, rules({ monthly: 3 }, 'America/New_York')).gone).toEqual(['y', 'b']);
  });

  it('does not rely on a backup that lacks its base or a part', () => {
    const infos = [at('a', 1, 2), at('b', 2, 3, on('lost')), at('c', 3, 4)];
    const found = prune(infos, rules({ daily: 1 }), { incomplete: new Set(['c']) });
    expect([found.gone, walOf(found)]).toEqual([['b'], '23456789']);
  });

  it('keeps an abandoned timeline until a backup proves that it ended before the window', () => {
    const histories = [parseHistory(2, '1\t0/300100\trestore')];
    const found = prune(three, rules({ days: 1 }), { histories });
    expect([found.gone, walOf(found), walOf(found, 2)]).toEqual([['b'], '23456789', '23456789']);
    const later = prune([...three, at('d', 16, 4, { timeline: 2 })], rules({ days: 1 }), {
      histories,
    });
    expect([later.gone, walOf(later), walOf(later, 2)]).toEqual([['a', 'b', 'c'], '', '456789']);
  });

  it('keeps the segment that is being archived, and everything if its history is unknown', () => {
    const lsn = 3n << 20n;
    const behind = prune(three, rules({ days: 1 }), { lastSegment: { timeline: 1, lsn } });
    expect(walOf(behind)).toBe('3456789');
    const unknown = prune(three, rules({ days: 1 }), { lastSegment: { timeline: 2, lsn } });
    expect([unknown.gone, walOf(unknown)]).toEqual([[], '123456789']);
  });
});

it('dependentsOf lists all descendants of a backup', () => {
  expect(['a', 'b', 'c', 'd', 'e'].map((label) => dependentsOf(lineages, label))).toEqual([
    ['b', 'c'],
    ['c'],
    [],
    ['e'],
    [],
  ]);
});
