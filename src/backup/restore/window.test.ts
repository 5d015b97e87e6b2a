import { expect, test } from 'vitest';
import type { BackupInfo, Complete } from '../../contract/backups.ts';
import { formatLsn, segmentName } from '../../system/lsn.ts';
import { formatHistory, type TimelineHistory } from '../../wal/history.ts';
import { ArchiveIndex } from '../archive-index.ts';
import { walChain } from '../chain.ts';
import { described } from '../testing/described.ts';
import { withAbandonment } from './abandoned.ts';
import { stretchesOf } from './window.ts';

const MB = 1 << 20;
const lsn = (segment: number, offset = 0x100): string => formatLsn(BigInt(segment * MB + offset));
const segments = (timeline: number, ...numbers: number[]): string[] =>
  numbers.map((one) => segmentName(timeline, BigInt(one * MB), MB));

/** The times are counted from here, in milliseconds. */
const T = Date.UTC(2026, 10, 21);

const backup = (ms: number, segment: number, timeline = 1): BackupInfo =>
  described(T + ms, {
    label: `b${ms}`,
    timeline,
    startLsn: lsn(segment, 0x28),
    stopLsn: lsn(segment),
  });

interface Repository {
  infos: BackupInfo[];
  archived: string[];
  histories?: TimelineHistory[];
  complete?: Complete;
  horizon?: Map<number, bigint>;
  /** The time of the last commit in the WAL that follows each backup. */
  commits?: Record<string, number>;
  broken?: string;
}

/** Each stretch as `from-to`, and its obstacle or backup. It is 9000 now. */
async function windowOf(repository: Repository): Promise<string[]> {
  const { infos, archived, histories = [], horizon = new Map(), commits = {} } = repository;
  const archive = new ArchiveIndex(archived, horizon);
  const texts = new Map(histories.map((one) => [one.timeline, formatHistory(one)]));
  const all = await stretchesOf({
    infos,
    histories,
    complete: repository.complete ?? null,
    now: T + 9000,
    isWhole: ({ label }) => label !== repository.broken,
    chainOf: async (info, moment) => {
      const own = segments(info.timeline, Math.floor(parseInt(info.stopLsn.slice(2), 16) / MB));
      return walChain({ backup: info, own, archive, histories: texts, moment });
    },
    lastTransaction: async ({ label }) => (label in commits ? T + commits[label]! : null),
  });
  return all.map(
    ({ from, to, obstacle, way, abandoned }) =>
      `${from - T}-${to - T} ${obstacle ?? way!.info.label}${abandoned ? ' abandoned' : ''}`,
  );
}

const two = [backup(1000, 2), backup(5000, 5)];
const complete = (ms: number, segment: number, timeline = 1): Complete => ({
  at: T + ms,
  timeline,
  lsn: lsn(segment),
});

test('has nothing without a backup', async () => {
  expect(await windowOf({ infos: [], archived: segments(1, 2) })).toEqual([]);
});

test('ends where the archive is known to be complete, or before a later commit', async () => {
  const idle = { infos: two, archived: segments(1, 2, 3, 4, 5, 6), complete: complete(7000, 6) };
  expect(await windowOf(idle)).toEqual(['1000-4999 b1000', '5000-7000 b5000', '7001-9000 pending']);
  expect((await windowOf({ ...idle, commits: { b5000: 8000 } })).slice(1)).toEqual([
    '5000-7999 b5000',
    '8000-9000 pending',
  ]);
});

test('refuses the time from the last commit before a gap to the next backup', async () => {
  const repository = { infos: two, archived: segments(1, 2, 3, 5, 6), complete: complete(9000, 6) };
  expect(await windowOf({ ...repository, commits: { b1000: 2000.5 } })).toEqual([
    '1000-2000 b1000',
    '2001-4999 gap',
    '5000-9000 b5000',
  ]);
  expect(await windowOf(repository)).toEqual(['1000-4999 gap', '5000-9000 b5000']);
});

test('does not believe complete.json if the newest segments are gone', async () => {
  const repository = { infos: [two[0]!], archived: segments(1, 2, 3), complete: complete(8000, 6) };
  expect((await windowOf({ ...repository, commits: { b1000: 3000 } })).slice(0, 2)).toEqual([
    '1000-2999 b1000',
    '3000-8000 gap',
  ]);
});

test('refuses the times after a backup whose WAL was removed, or whose base is missing', async () => {
  const repository = { infos: two, archived: segments(1, 5, 6), complete: complete(9000, 6) };
  const horizon = new Map([[1, BigInt(5 * MB)]]);
  expect(await windowOf({ ...repository, horizon, broken: 'b5000' })).toEqual([
    '1000-4999 pruned',
    '5000-9000 damaged',
  ]);
});

const second: TimelineHistory = {
  timeline: 2,
  parents: [{ timeline: 1, switchpoint: BigInt(3 * MB + 0x200), reason: 'promoted' }],
};

test('passes over a backup that a failover has undone', async () => {
  const archived = [...segments(1, 2, 3, 4, 5), ...segments(2, 3, 4)];
  expect(
    await windowOf({ infos: two, archived, histories: [second], complete: complete(9000, 4, 2) }),
  ).toEqual(['1000-4999 b1000', '5000-9000 b1000']);
});

test('follows the abandoned timeline until a restore in place, and then the new one', async () => {
  const histories = [withAbandonment(second, { ms: T + 7000, timeline: 1, lsn: lsn(6) })];
  const archived = [...segments(1, 2, 3, 4, 5, 6), ...segments(2, 3, 4)];
  expect(
    await windowOf({ infos: two, archived, histories, complete: complete(9000, 4, 2) }),
  ).toEqual(['1000-4999 b1000 abandoned', '5000-6999 b5000 abandoned', '7000-9000 b1000']);
});
