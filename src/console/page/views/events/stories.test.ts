import { expect, it } from 'vitest';
import type { ChangeOfPrimary, Phase } from '../../../../model/live.ts';
import type { OrbitEvent } from '../../../../system/event.ts';
import { axisOf } from './axis.ts';
import { chiefOf, matches, notableOf, storiesOf, titledKind, type Filter } from './stories.ts';
import { chineseTitle, englishTitle } from './titles.ts';

const at = (second: number): string => new Date(second * 1000).toISOString();

const event = (second: number, kind: string, patch: Partial<OrbitEvent> = {}): OrbitEvent => ({
  time: at(second),
  sequence: second,
  host: 'h1',
  group: 'main',
  member: 'n1',
  level: 'info',
  // Events of other releases can have any kind.
  kind: kind as OrbitEvent['kind'],
  message: '',
  operation: null,
  ...patch,
});

const phase = (startMs: number, ms: number, holdsWrites: boolean): Phase => ({
  name: 'promote',
  member: 'n2',
  startMs,
  ms,
  holdsWrites,
});

const change = (second: number, patch: Partial<ChangeOfPrimary>): ChangeOfPrimary => ({
  group: 'main',
  kind: 'failover',
  cause: 'down',
  term: 2,
  from: 'n1',
  to: 'n2',
  operation: null,
  keepsCommits: true,
  began: at(second),
  time: at(second + 1),
  waitedMs: 1000,
  phases: [],
  ...patch,
});

it('groups the events of a failover and of an operation, newest first', () => {
  const events = [
    event(10, 'member-added'),
    event(100, 'primary-lost'),
    event(100.5, 'backup-done'),
    event(100.7, 'member-joined', { group: 'dn1' }),
    event(101, 'promoted'),
    event(102, 'switchover', { operation: 's' }),
    event(102.5, 'took-over'),
    event(300, 'restart', { operation: 'r' }),
    event(330, 'restart-done', { operation: 'r' }),
    event(1001, 'rewound'),
  ];
  const changes = [
    change(100, { phases: [phase(900_000, 2000, false)] }),
    change(102, { kind: 'switchover', term: 3, operation: 's' }),
  ];
  expect(
    storiesOf(events, changes).map(
      (story) => `${story.args.join('/')}: ${story.events.map(({ kind }) => kind).join(' ')}`,
    ),
  ).toEqual([
    'operation/r: restart restart-done',
    'change/main/3: switchover took-over',
    'event/h1/100.7: member-joined',
    'event/h1/100.5: backup-done',
    'change/main/2: primary-lost promoted rewound',
    'event/h1/10: member-added',
  ]);
});

it("keeps the old primary's return with a failover, but not the next outage", () => {
  const events = [
    event(100, 'primary-lost'),
    event(102, 'primary-stopped', { member: 'n2' }),
    event(105, 'member-error'),
    event(115, 'attached'),
  ];
  expect(
    storiesOf(events, [change(100, {})]).map((story) => story.events.map(({ kind }) => kind)),
  ).toEqual([['primary-stopped'], ['primary-lost', 'member-error', 'attached']]);
});

it('lists an error that repeats itself once', () => {
  const events = ['archive-error', 'archive-error', 'backup-failed', 'archive-error'].map(
    (kind, second) => event(second, kind, { level: 'error' }),
  );
  expect(notableOf(storiesOf(events, [])).map(({ time }) => time)).toEqual([3, 2, 1].map(at));
});

it.each<[Partial<Filter>, boolean]>([
  [{}, true],
  [{ level: 'warning', group: 'main', member: 'n1' }, true],
  [{ level: 'error' }, false],
  [{ group: 'dn1' }, false],
  [{ member: 'n' }, false],
  [{ text: ' CRASHED primary-lost ' }, true],
  [{ text: '故障' }, true],
  [{ text: '.*' }, false],
])('the filter %j matches: %s', (filter, expected) => {
  const one = event(1, 'primary-lost', { level: 'warning', message: 'n1 crashed' });
  expect(
    matches(one, { level: 'info', group: '', member: '', text: '', ...filter }, chineseTitle),
  ).toBe(expected);
});

it('shows an event of an unknown kind under that kind', () => {
  expect(chineseTitle(event(1, 'promoted'))).toBe('n1：成为主库');
  expect(chineseTitle(event(1, 'constructor', { member: null }))).toBe('constructor');
});

it('keeps the wait visible beside a long checkpoint and a late return', () => {
  const axis = axisOf([phase(0, 60_000, false), phase(60_000, 600, true), phase(9e6, 1000, false)]);
  expect(axis.at(axis.resumed) - axis.at(axis.zero)).toBeGreaterThan(0.25);
  expect(axis.at(9e6)).toBeGreaterThan(1);
  expect(axis.ticks).toEqual([0, 500]);
});

it('says that data are back only if the undo has said so', () => {
  const titleOf = (...kinds: string[]): string => {
    const events = ['operation-begun', ...kinds].map((kind, i) =>
      event(i, kind, { operation: 'undo-1', member: null }),
    );
    const chief = chiefOf(storiesOf(events, [])[0]!);
    return englishTitle({ ...chief, kind: titledKind(chief) });
  };
  expect(titleOf('operation-done', 'undo-copied')).toBe(
    'A copy of the former rows is ready to merge',
  );
  expect(titleOf('undo-complete', 'operation-done')).toBe('Data brought back');
  expect(titleOf('operation-done')).toBe('Undo ended');
});
