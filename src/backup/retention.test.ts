/** Plays the life of a group against a repository in memory, and prunes with the real code. */
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import type { BackupInfo } from '../contract/backups.ts';
import { backupFor } from '../jobs/restore/choose.ts';
import type { Retention } from '../model/spec.ts';
import { formatLsn, type Lsn, parseLsn, segmentName, segmentStart } from '../system/lsn.ts';
import { EVERYTHING } from '../system/testing/long-tests.ts';
import { segmentTimeline } from '../wal/files.ts';
import {
  formatHistory,
  historyFileName,
  isAncestor,
  type TimelineHistory,
} from '../wal/history.ts';
import { readDescriptions } from './holdings.ts';
import { encodeInfo } from './info.ts';
import { contains, usableAmong } from './prune.ts';
import { pruneBackups, setPinned } from './remove.ts';
import { SystemFolder } from './repository.ts';
import { withAbandonment } from './restore/abandoned.ts';
import { momentOf, refuseTarget, type Target } from './restore/target.ts';
import type { Store } from './store.ts';
import { basedOn, described } from './testing/described.ts';
import { chainOf } from './verify.ts';

const SIZE = 1 << 20;
const SEGMENT = BigInt(SIZE);
const [HOUR, DAY] = [3_600_000, 86_400_000];
const KILLED = new Error('killed');

/** A state of the database that somebody may ask for. */
interface Moment {
  time: number;
  history: TimelineHistory;
  lsn: Lsn;
}

class Life {
  readonly files = new Map<string, Buffer>();
  readonly system = new SystemFolder(this.#store(), 's');
  readonly pins = new Set<string>();
  readonly histories: TimelineHistory[] = [];
  /** The moments that could be restored when they were the present. */
  moments: Moment[] = [];
  now: Moment = { time: Date.UTC(2026, 0, 25), history: { timeline: 1, parents: [] }, lsn: 40n };
  /** Those that a failover has undone. A restore has to name their timeline. */
  readonly lost = new Set<Moment>();
  newest = '';
  /** How many more changes the repository accepts. */
  changes = Infinity;

  #store(): Store {
    const below = (folder: string): string[] =>
      [...this.files.keys()].filter((key) => key.startsWith(`${folder}/`)).sort();
    const change = async (work: () => unknown): Promise<void> => {
      if (this.changes-- <= 0) throw KILLED;
      work();
    };
    const store = {
      atOnce: 1,
      path: (key: string) => key,
      get: async (key: string) => this.files.get(key) ?? null,
      list: async (folder: string) => below(folder).map((key) => ({ key })),
      async *names(folder: string) {
        yield* below(folder).map((key) => key.slice(folder.length + 1));
      },
      folders: async (folder: string) => below(folder).map((key) => key.split('/')[2]),
      put: (key: string, value: Buffer) => change(() => this.files.set(key, value)),
      delete: (key: string) => change(() => this.files.delete(key)),
      remove: (key: string) => change(() => this.files.delete(`${key}/backup.json`)),
      unpublished: async () => [],
      clear: async () => {},
      lock: async () => ({ check() {}, async release() {} }),
    };
    return store as unknown as Store;
  }

  infos = async (): Promise<BackupInfo[]> => (await readDescriptions(this.system)).infos;

  /** Writes and archives WAL. */
  async work(ms: number, bytes: number): Promise<void> {
    const { time, history, lsn } = this.now;
    this.now = { time: time + ms, history, lsn: lsn + BigInt(bytes) };
    for (let start = segmentStart(lsn, SIZE); start < this.now.lsn; start += SEGMENT) {
      const key = `s/wal/${segmentName(history.timeline, start, SIZE)}`;
      this.files.delete(`${key}.partial`);
      this.files.set(start + SEGMENT <= this.now.lsn ? key : `${key}.partial`, Buffer.alloc(0));
    }
    if ((await this.obstacle(this.now)) === null) this.moments.push(this.now);
  }

  /** @param behind how far before the present the backup begins, as that of a replica does */
  async backUp(isIncremental: boolean, behind: number, bytes: number): Promise<void> {
    const { history, lsn } = this.now;
    const start = lsn > behind ? lsn - BigInt(behind) : lsn;
    const parent = (await this.infos()).findLast((one) => isIncremental && contains(history, one));
    await this.work(HOUR, bytes);
    const wal: BackupInfo['wal'] = [];
    for (let at = segmentStart(start, SIZE); at < this.now.lsn; at += SEGMENT)
      wal.push({
        name: segmentName(segmentTimeline(history, at, SIZE), at, SIZE),
        size: 0,
        crc32c: '',
      });
    const info = described(this.now.time, {
      ...(parent && basedOn(parent)),
      timeline: history.timeline,
      startLsn: formatLsn(start),
      stopLsn: formatLsn(this.now.lsn),
      wal,
    });
    this.files.set(`s/backups/${info.label}/backup.json`, encodeInfo(info));
    this.newest = info.label;
    await this.work(1000, 8);
  }

  /** Begins a new timeline from a position of any history. */
  async fork(
    { timeline, parents }: TimelineHistory,
    lsn: Lsn,
    by: 'failover' | 'restore',
  ): Promise<void> {
    const left = { ms: this.now.time + 1, timeline: this.now.history.timeline, lsn: null };
    const begun = {
      timeline: left.timeline + 1,
      parents: [...parents, { timeline, switchpoint: lsn, reason: by }],
    };
    const history = by === 'restore' ? withAbandonment(begun, left) : begun;
    for (const moment of this.moments)
      if (by === 'failover' && moment.history.timeline === timeline && moment.lsn > lsn)
        this.lost.add(moment);
    this.histories.push(history);
    this.files.set(
      `s/wal/${historyFileName(history.timeline)}`,
      Buffer.from(formatHistory(history)),
    );
    this.now = { ...this.now, history, lsn };
    await this.work(1000, 8);
  }

  /** Why `pgorbit restore` can't reach the moment; null if it can. */
  async obstacle(moment: Moment): Promise<string | null> {
    const { time, history, lsn } = moment;
    const timeline = this.lost.has(moment) && { timeline: history.timeline };
    const target: Target = { kind: 'time', text: '', ms: time, ...timeline };
    try {
      const backup = await backupFor(this.system, 'latest', target);
      const chain = await chainOf(this.system, backup, momentOf(target));
      refuseTarget(backup, chain, target);
      if (!isAncestor(chain.history, { timeline: history.timeline, lsn }) || chain.end < lsn)
        throw new Error(`${backup.label} leads elsewhere`);
      return null;
    } catch (error) {
      return `${new Date(time).toISOString()} on timeline ${history.timeline}: ${String(error)}`;
    }
  }
}

const bytes = fc.oneof(
  fc.integer({ min: 1, max: 3 * SIZE }),
  fc.constant(SIZE),
  fc.constant(SIZE - 8),
);
const steps = fc.array(
  fc.oneof(
    {
      weight: 4,
      arbitrary: fc.record({ work: fc.constantFrom(HOUR, DAY, 2 * DAY, 9 * DAY), bytes }),
    },
    { weight: 4, arbitrary: fc.record({ incremental: fc.boolean(), behind: bytes, bytes }) },
    { weight: 1, arbitrary: fc.record({ failover: fc.oneof(fc.constant(0), bytes) }) },
    { weight: 1, arbitrary: fc.record({ restoreMoment: fc.nat() }) },
    { weight: 1, arbitrary: fc.record({ restoreBackup: fc.nat() }) },
    { weight: 1, arbitrary: fc.record({ pin: fc.nat() }) },
    { weight: 3, arbitrary: fc.record({ prune: fc.oneof(fc.constant(Infinity), fc.nat(8)) }) },
  ),
  { minLength: 10, maxLength: 50, size: 'max' },
);
type Step = typeof steps extends fc.Arbitrary<(infer S)[]> ? S : never;

const pick = <T>(list: readonly T[], n: number): T | undefined => list[n % list.length];

async function play(life: Life, step: Exclude<Step, { prune: number }>): Promise<void> {
  const { history, lsn } = life.now;
  if ('work' in step) await life.work(step.work, step.bytes);
  else if ('incremental' in step) await life.backUp(step.incremental, step.behind, step.bytes);
  else if ('failover' in step) {
    const begin = history.parents.at(-1)?.switchpoint ?? 0n;
    const kept = lsn - BigInt(step.failover);
    await life.fork(history, kept > begin ? kept : lsn, 'failover');
  } else if ('restoreMoment' in step) {
    const moment = pick(life.moments, step.restoreMoment);
    if (moment !== undefined) await life.fork(moment.history, moment.lsn, 'restore');
  } else {
    const info = pick(await life.infos(), 'pin' in step ? step.pin : step.restoreBackup);
    if (info === undefined) return;
    if ('restoreBackup' in step) {
      const own = life.histories.find(({ timeline }) => timeline === info.timeline);
      return life.fork(own ?? { timeline: 1, parents: [] }, parseLsn(info.stopLsn), 'restore');
    }
    const pinned = !life.pins.delete(info.label);
    if (pinned) life.pins.add(info.label);
    await setPinned(life.system, info.label, pinned);
  }
}

async function prune(life: Life, keep: Retention, changes: number): Promise<void> {
  const now = life.now.time;
  life.changes = changes;
  await pruneBackups(life.system, { keep, timezone: 'UTC', now }).catch((error: unknown) => {
    if (error !== KILLED) throw error;
  });
  life.changes = Infinity;
  life.moments = life.moments.filter(({ time }) => time >= now - keep.days * DAY);
}

it('leaves every moment of the window restorable, whatever has happened', async () => {
  const seen = { moments: 0, abandoned: 0, pruned: 0 };
  const count = fc.nat(3);
  await fc.assert(
    fc.property(
      fc.record({ days: fc.nat(12), daily: count, weekly: count, monthly: count }),
      steps,
      async (keep, all) => {
        const life = new Life();
        for (const step of [...all, { prune: Infinity }]) {
          if (!('prune' in step)) {
            await play(life, step);
            continue;
          }
          await prune(life, keep, step.prune);
          for (const moment of life.moments) {
            expect(await life.obstacle(moment)).toBe(null);
            seen[moment.history === life.now.history ? 'moments' : 'abandoned'] += 1;
          }
          const infos = await life.infos();
          expect(usableAmong(infos, new Set())).toEqual(infos);
          expect(['', ...infos.map(({ label }) => label)]).toEqual(
            expect.arrayContaining([life.newest, ...life.pins]),
          );
          for (const info of infos) {
            const chain = await chainOf(life.system, info);
            expect(chain.missing, info.label).toEqual([]);
            expect(chain.end).toBeGreaterThanOrEqual(parseLsn(info.stopLsn));
            if (chain.pruned) seen.pruned += 1;
          }
        }
      },
    ),
    { numRuns: EVERYTHING ? 500 : 60 },
  );
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(100);
}, 600_000);

it('keeps little WAL for a year of monthly backups, and refuses the times between them', async () => {
  const life = new Life();
  const keep = { days: 7, daily: 0, weekly: 0, monthly: 12 };
  for (let week = 0; week < 60; week += 1) {
    await life.backUp(false, 0, SIZE);
    await life.work(7 * DAY, 7 * SIZE);
    await prune(life, keep, Infinity);
  }
  const infos = await life.infos();
  expect([infos.length, (await life.system.archived()).length]).toEqual([12, 9]);
  const time = Date.parse(infos[3]!.stoppedAt) + HOUR;
  expect(await life.obstacle({ ...life.now, time })).toContain(
    `the WAL after backup ${infos[3]!.label} was removed as too old`,
  );
});

it('restores the present from an older backup if a failover has undone the newest', async () => {
  const life = new Life();
  await life.backUp(false, 0, SIZE);
  const { history, lsn } = life.now;
  await life.backUp(false, 0, SIZE);
  await life.fork(history, lsn, 'failover');
  expect(await life.obstacle(life.now)).toBe(null);
  expect(await backupFor(life.system, 'latest', { kind: 'latest' })).toEqual(
    (await life.infos())[0],
  );
});
