import { expect, it } from 'vitest';
import { ARCHIVE_SLOT } from '../../model/backups.ts';
import { restAsFollower, restAsPrimary } from './rest.ts';
import { GOAL } from '../testing/build.ts';

it.each([
  ['all are connected', ['pgorbit_n2', 'pgorbit_n3'], 2, 60_000, 1_000],
  ['one is missing', ['pgorbit_n2', 'pgorbit_n3'], 1, 60_000, 200],
  ['the slot of the archive needs no follower', ['pgorbit_n2', ARCHIVE_SLOT], 1, 60_000, 1_000],
  ['the voters have just changed', ['pgorbit_n2'], 1, 100, 200],
])(
  'the polling interval of a primary, depending on its followers: %s',
  (_, slots, followers, changedFor, ms) => {
    expect(restAsPrimary({ ...GOAL.primary, slots, change: 3 }, followers, changedFor)).toBe(ms);
  },
);

it.each([
  ['the upstream sends messages', 'n2@7', 100, 900],
  ['it does not stream', 'n2@7', null, 1_000],
  ['the upstream has been silent for a while', 'n2@7', 1_990, 50],
  ['it has no vote yet', 'n2@0', 100, 200],
  ['term 10 is not mistaken for term 0', 'n2@10', 100, 900],
])('the polling interval of a follower: %s', (_, name, heardMs, ms) => {
  expect(restAsFollower({ ...GOAL.follow, name }, heardMs)).toBe(ms);
});
