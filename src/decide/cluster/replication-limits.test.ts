import { expect, test } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import type { PgorbitError } from '../../system/errors.ts';
import { compareSpecs } from './compare.ts';
import {
  clusterSpec,
  groupSpec,
  groupStatus,
  memberStatus,
  statusDocument,
} from './testing/specs.ts';

function specOf({ replicas = 0, repositories = 0, limit = 16, slots = 0 }) {
  const members = Object.fromEntries(
    Array.from({ length: replicas + 1 }, (_, i) => [
      `n${i + 1}`,
      ['h1', i ? 'replica' : 'primary'],
    ]),
  );
  const settings: Record<string, string> =
    limit === 16 && slots === 0
      ? {}
      : { max_wal_senders: `${limit}`, max_replication_slots: `${slots || limit}` };
  const list = Array.from({ length: repositories }, (_, i) => ({ archive: { to: `/repo${i}` } }));
  const group = { ...groupSpec('main', members as never, settings), ...list[0] };
  return clusterSpec(
    ['h1'],
    [{ ...group, ...(list.length > 1 && { repositories: list }) } as never],
  );
}

const running = (group = {}, member = {}, cluster = {}) =>
  statusDocument(
    [groupStatus('main', [memberStatus('n1', { role: 'primary', ...member })], group)],
    cluster,
  );

type Size = Parameters<typeof specOf>[0];

function refusal(before: Size | null, after: Size, status: StatusDocument | null = running()) {
  try {
    compareSpecs(before && specOf(before), specOf(after), status);
    return null;
  } catch (error) {
    expect(error).toMatchObject({ code: 'setting-refused' });
    const { message, hint } = error as PgorbitError;
    return `${message}; ${hint}`;
  }
}

test('the defaults cover 15 replicas, and three fewer for each repository', () => {
  expect(refusal({}, { replicas: 15 })).toBeNull();
  expect(refusal({ repositories: 1 }, { repositories: 1, replicas: 12 })).toBeNull();
  expect(refusal({ repositories: 1 }, { repositories: 1, replicas: 13 })).toBe(
    'max_wal_senders = 16 is too low for group main, which would need 17: 13 for other members, 3 for archiving and backups, 1 in reserve; first run `pgorbit set main max_wal_senders=25 max_replication_slots=25`, which restarts the members one at a time',
  );
  expect(refusal({ replicas: 10 }, { replicas: 10, repositories: 2 })).toContain('6 for archiving');
});

test('a new group and a lower limit are checked too, and the hint names the manifest', () => {
  const hint = 'give its `settings` `max_wal_senders: 14` and `max_replication_slots: 14`';
  expect(refusal(null, { replicas: 5, limit: 5 }, null)).toContain(hint);
  expect(refusal({ replicas: 5 }, { replicas: 5, limit: 5 })).toContain(hint);
  expect(refusal({ replicas: 5 }, { replicas: 5, limit: 6 })).toBeNull();
});

test('fewer slots than senders are enough', () => {
  const wanted = { replicas: 3, repositories: 1 };
  expect(refusal(null, { ...wanted, slots: 5 }, null)).toBeNull();
  expect(refusal(null, { ...wanted, slots: 4 }, null)).toContain('max_replication_slots = 4 is');
});

test("the other site and the users' slots on the primary count", () => {
  const slots = [{ member: 'n1' }, { member: 'n1', temporary: true }, { member: 'n2' }];
  const status = running({ slots }, {}, { site: {} });
  expect(refusal({}, { replicas: 13 }, status)).toBeNull();
  expect(refusal({}, { replicas: 14 }, status)).toContain(
    '14 for other members, 1 for the other site, 1 for your own slots',
  );
});

test('a higher limit counts only once the servers run with it', () => {
  const [low, high] = [{ repositories: 1 }, { repositories: 1, limit: 32 }];
  const wanted = { ...high, replicas: 15 };
  expect(refusal(low, wanted)).toContain('`pgorbit set main max_wal_senders=32 ');
  expect(refusal(high, wanted, running({}, { pendingRestart: ['max_wal_senders'] }))).toContain(
    'max_wal_senders = 16 is too low',
  );
  expect(refusal(high, wanted)).toBeNull();
  expect(refusal(low, wanted, null)).toBeNull();
  expect(refusal(low, wanted, running({}, { pid: null }))).toBeNull();
});

test('a group that is short already can be changed, unless that makes it worse', () => {
  const short = { replicas: 15, repositories: 2 };
  expect(refusal(short, short)).toBeNull();
  expect(refusal(short, { ...short, replicas: 14 })).toBeNull();
  expect(refusal(short, { ...short, limit: 32 })).toBeNull();
  expect(refusal(short, { ...short, repositories: 3 })).toContain('would need 25');
});
