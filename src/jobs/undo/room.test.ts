import { expect, test } from 'vitest';
import { errorWith } from '../../system/testing/fixtures.ts';
import { roomOn } from './room.ts';

const MB = 1024 ** 2;
const GB = 1024 ** 3;
const walLimits = { max_wal_size: GB, max_slot_wal_keep_size: 4 * GB, wal_keep_size: 128 * MB };

type Member = Parameters<typeof roomOn>[0]['members'][number];

const disk = (id: string, freeBytes: number) => ({ id, freeBytes, totalBytes: 1000 * GB });
const member = (name: string, free: number, more: Partial<Member> = {}): Member => ({
  name,
  role: name === 'n1' ? 'primary' : 'replica',
  state: name === 'n1' ? 'running' : 'streaming',
  diskFreeBytes: free,
  ...more,
});
const withWal = (name: string, free: number, more: Partial<Member> = {}): Member =>
  member(name, 900 * GB, { disk: { ...disk(name, 900 * GB), wal: disk('wal', free) }, ...more });
const on = (...members: Member[]) => roomOn({ members, walLimits });

test('the amounts add up, and the member with the least room is named', () => {
  const write = on(
    member('n1', 100 * GB),
    member('n2', 9.5 * GB),
    member('n3', 6 * GB, { role: 'logger' }),
    { name: 'n4', role: 'replica', state: 'unknown' },
  );
  write(4 * GB);
  expect(() => write(GB / 2)).toThrow(errorWith('volume-full', 'the disk of n2'));
});

test('a disk that is nearly full still takes a small table', () => {
  const write = on(member('n1', GB / 10));
  expect(() => write(GB / 100)).not.toThrow();
  expect(() => write(GB / 50)).toThrow('nothing was changed');
});

test('a failed replica with a full disk blocks nothing', () => {
  expect(() => on(member('n1', GB), member('n2', 0, { state: 'failed' }))(MB)).not.toThrow();
});

test.each(['n1', 'n2'])('the WAL disk of %s counts, and the hint names its former data', (name) => {
  const keptData = [{ number: 1, path: '/x', since: '', ofPrimary: true, discarded: false }];
  expect(() => on(withWal(name, 200 * MB, { keptData }))(300 * MB)).toThrow(
    expect.objectContaining({
      message: expect.stringContaining(`the WAL disk of ${name}`),
      hint: expect.stringContaining('restore --discard'),
    }),
  );
});

test('no more WAL counts than the server keeps', () => {
  expect(() => on(withWal('n1', 7 * GB))(300 * GB)).not.toThrow();
  const unlimited = { ...walLimits, max_slot_wal_keep_size: -MB };
  const write = roomOn({ members: [withWal('n1', 7 * GB)], walLimits: unlimited });
  expect(() => write(300 * GB)).toThrow('the WAL disk of n1');
});

test('what the copy has taken of a disk is not free any more', () => {
  const members = [member('n1', 9 * GB, { disk: disk('one', 9 * GB) })];
  const beside = (id: string) => roomOn({ members, walLimits }, { ...disk(id, GB), place: '' });
  expect(() => beside('other')(GB)).not.toThrow();
  expect(() => beside('one')(GB)).toThrow('1024 MB are free');
});
