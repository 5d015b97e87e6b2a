import { expect, test } from 'vitest';
import { restorability } from './restorable.ts';

const sound = { gap: null, error: null };
const from = '2026-11-21T10:30:00.000Z';
const firstMark = '2026-11-21T10:30:04.000Z';
const last = { label: 'one', kind: 'full', stoppedAt: from, bytes: 1 } as const;
const backups = { last, restorableFrom: from, errors: [] };
const error = { code: 'volume-full', message: 'full' } as const;

test.for([
  [[sound], backups, { restorable: true, from }],
  [
    [sound],
    { ...backups, marks: { from: firstMark, until: null, problem: null } },
    { restorable: true, from: firstMark },
  ],
  [[null], undefined, { restorable: false, why: 'no-archive' }],
  [
    [sound],
    { last: null, restorableFrom: null, errors: [] },
    { restorable: false, why: 'no-backup' },
  ],
  [[sound, { gap: {}, error: null }], backups, { restorable: false, why: 'gap' }],
  [[sound], { ...backups, restorableFrom: null }, { restorable: false, why: 'cut-off' }],
  [[{ gap: null, error }], backups, { restorable: false, why: 'not-archiving' }],
  [
    [sound],
    { ...backups, errors: [{ task: 'look', error }] },
    { restorable: null, why: 'unreadable' },
  ],
  [[sound], undefined, { restorable: null, why: 'unread' }],
] as [Parameters<typeof restorability>[0], Parameters<typeof restorability>[1], object][])(
  'case %# is judged as $2',
  ([archives, known, expected]) => expect(restorability(archives, known)).toEqual(expected),
);
