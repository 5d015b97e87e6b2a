import { expect, test } from 'vitest';
import { restorability, type RepositoryFacts } from './restorable.ts';

const at = (seconds: number): number => Date.UTC(2026, 10, 21, 10, 30) + seconds * 1000;
const iso = (seconds: number): string => new Date(at(seconds)).toISOString();
const NOW = at(600);

const sound = { gap: null, error: null, lagMs: 2000 };
const last = { label: 'one', kind: 'full', stoppedAt: iso(0), bytes: 1 } as const;
const backups = { last, restorableFrom: iso(0), errors: [] };
const error = { code: 'volume-full', message: 'full' } as const;

const single = (more: object = {}, archive: object = {}): RepositoryFacts => ({
  archive: { ...sound, ...archive },
  backups: { ...backups, ...more },
  datanodes: null,
});
const sharded = (marks: object = {}, datanode: object = {}): RepositoryFacts => ({
  ...single({ marks: { from: iso(3.2), until: iso(580), problem: null, ...marks } }),
  datanodes: [sound, { ...sound, ...datanode }],
});
const range = (from: number, until: number) => ({ from: at(from), until: at(until) });

test.for<[string, RepositoryFacts | undefined, boolean | null, string, object?]>([
  ['a sound archive', single(), true, 'current', range(0, 598)],
  ['an unknown lag', single({}, { lagMs: null }), true, 'current', { from: at(0), until: null }],
  ['no archive', undefined, false, 'no-archive'],
  ['no backup', single({ last: null, restorableFrom: null }), false, 'no-backup'],
  ['a gap', single({}, { gap: {} }), false, 'gap'],
  ['backups that lead nowhere', single({ restorableFrom: null }), false, 'cut-off'],
  ['a full disk', single({}, { error, lagMs: 90_000 }), false, 'not-archiving', range(0, 510)],
  ['a lost folder', single({ errors: [{ task: 'look', error }] }), null, 'unreadable'],
  ['no report', { ...single(), backups: undefined }, null, 'unread'],
  ['marks', sharded(), true, 'current', range(4, 580)],
  [
    'marks that have stopped',
    sharded({ until: iso(540), problem: 'EACCES' }),
    false,
    'not-marking',
    range(4, 540),
  ],
  ['only `archive`', sharded({ from: null, until: null, problem: 'no' }), false, 'not-marking'],
  ['marks that are archived late', sharded({ until: iso(60) }), true, 'behind', range(4, 60)],
  ['no archived mark', sharded({ until: null }), null, 'unconfirmed'],
  ['no whole second', sharded({ until: iso(3.9) }), null, 'unconfirmed'],
  ['no report of marks', { ...single(), datanodes: [] }, null, 'unconfirmed'],
  ['a datanode that fails', sharded({}, { error }), false, 'not-archiving', range(4, 580)],
  ['a gap in a datanode', sharded({}, { gap: {} }), false, 'gap'],
])('judges %s', ([, facts, restorable, why, expected = null]) =>
  expect(restorability(facts, NOW)).toEqual({ restorable, why, range: expected }),
);
