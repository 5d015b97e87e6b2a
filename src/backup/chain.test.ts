import { describe, expect, it } from 'vitest';
import {
  formatLsn,
  type Lsn,
  parseLsn,
  parseSegmentName,
  segmentName,
  segmentStart,
} from '../system/lsn.ts';
import { SEED, seeded } from '../system/testing/random.ts';
import { segmentTimeline } from '../wal/files.ts';
import { formatHistory, parseHistory, type TimelineHistory } from '../wal/history.ts';
import { ArchiveIndex } from './archive-index.ts';
import { sampleSegments, segmentNamed, segmentsOf, walChain } from './chain.ts';
import type { Chain, ChainInput, Segment } from './chain.ts';
import { abandonmentIn, withAbandonment, type Abandonment } from './restore/abandoned.ts';

const MB = 1 << 20;
const seg = (timeline: number, number: number): string =>
  `${String(timeline).padStart(8, '0')}00000000${number.toString(16).toUpperCase().padStart(8, '0')}`;
/** A backup of timeline 1 in segments 2 and 3 of 1 MB each. */
const backup = { timeline: 1, startLsn: '0/200028', stopLsn: '0/300100', segmentSize: MB };
const own = [seg(1, 2), seg(1, 3)];
const chain = (
  archived: string[],
  histories: [number, string][] = [],
  more: Partial<Parameters<typeof walChain>[0]> = {},
): ReturnType<typeof walChain> =>
  walChain({
    backup,
    own,
    archive: new ArchiveIndex(archived),
    histories: new Map(histories),
    ...more,
  });
const names = (found: ReturnType<typeof walChain>): string[] =>
  segmentsOf(found).map(
    (one) => `${one.name}${one.partial ? ' partial' : ''}${one.archived ? '' : ' own'}`,
  );

describe('walChain', () => {
  it("consists of the backup's own WAL if nothing is archived", () => {
    const found = chain([]);
    expect(names(found)).toEqual([`${seg(1, 2)} own`, `${seg(1, 3)} own`]);
    expect(found).toMatchObject({ missing: [], end: 0x400000n });
  });

  it('continues through the archive, including the last partial segment', () => {
    const found = chain([seg(1, 1), seg(1, 2), seg(1, 3), seg(1, 4), `${seg(1, 5)}.partial`]);
    expect(names(found)).toEqual([seg(1, 2), seg(1, 3), seg(1, 4), `${seg(1, 5)} partial`]);
    expect(found).toMatchObject({ missing: [], end: 0x600000n });
  });

  it('ends at a gap, and names the missing segments', () => {
    const found = chain([seg(1, 5), seg(1, 7)]);
    expect(found.missing).toEqual([seg(1, 4), seg(1, 6)]);
    expect(found.end).toBe(0x400000n);
  });

  it('names segments that are missing from the backup', () => {
    expect(chain([seg(1, 3)], [], { own: [seg(1, 3)] }).missing).toEqual([seg(1, 2)]);
    expect(chain([], [], { own: [seg(1, 2)] }).missing).toEqual([seg(1, 3)]);
  });

  it('treats a partial segment before other segments as a gap', () => {
    const found = chain([`${seg(1, 4)}.partial`, seg(1, 5)]);
    expect(found).toMatchObject({ missing: [seg(1, 4)], end: 0x400000n });
  });

  it('follows the newest timeline that descends from the backup', () => {
    const two: [number, string] = [2, '1\t0/480000\tno recovery target specified\n'];
    // Timeline 3 forked before the backup ended, so it does not descend from the backup.
    const three: [number, string] = [3, '1\t0/280000\tno recovery target specified\n'];
    const found = chain(
      [seg(1, 4), `${seg(1, 4)}.partial`, seg(1, 5), seg(2, 4), seg(2, 5), seg(3, 2), seg(3, 9)],
      [two, three],
    );
    expect(found.history.timeline).toBe(2);
    expect(names(found)).toEqual([`${seg(1, 2)} own`, `${seg(1, 3)} own`, seg(2, 4), seg(2, 5)]);
    expect(found.missing).toEqual([]);
  });

  it('reports a gap if the first segment of a new timeline is missing', () => {
    const found = chain(
      [seg(1, 4), seg(2, 5)],
      [[2, '1\t0/480000\tno recovery target specified\n']],
    );
    expect(found).toMatchObject({ missing: [seg(2, 4)], end: 0x400000n });
  });

  it('refuses a backup of a later timeline whose history is gone', () => {
    expect(() => chain([], [], { backup: { ...backup, timeline: 2 } })).toThrow(
      expect.objectContaining({ code: 'backup-damaged' }),
    );
  });
});

describe('walChain after restores in place', () => {
  const at = (hour: number): number => Date.UTC(2026, 10, 21, hour);
  const restored = (timeline: number, fork: string, left: Abandonment): [number, string] => [
    timeline,
    formatHistory(withAbandonment(parseHistory(timeline, `1\t${fork}\tbefore noon\n`), left)),
  ];
  // Timeline 3 replaced timeline 1 at 10:00, and timeline 4 replaced it at 12:00.
  const histories = [
    restored(3, '0/400100', { timeline: 1, lsn: '0/600200', ms: at(10) }),
    restored(4, '0/500100', { timeline: 3, lsn: null, ms: at(12) }),
  ];
  const archived = [seg(1, 4), seg(1, 5), seg(1, 6), seg(3, 4), seg(4, 5)];

  it.each([
    [{}, 4, undefined],
    [{ ms: at(9) }, 1, 0x600200n],
    [{ ms: at(11) }, 3, undefined],
    [{ ms: at(13) }, 4, undefined],
    [{ timeline: 3 }, 3, undefined],
  ])('follows the timeline that the cluster was on at %o', (moment, timeline, closedAt) => {
    const found = chain(archived, histories, { moment });
    expect([found.history.timeline, found.closedAt, found.abandoned, found.missing]).toEqual([
      timeline,
      closedAt,
      undefined,
      [],
    ]);
  });

  it('marks a backup from after the fork as abandoned, except for a time before the restore', () => {
    const late = { backup: { ...backup, startLsn: '0/600028', stopLsn: '0/600100' }, own: [] };
    expect(chain(archived, histories, late).abandoned).toBe(true);
    expect(chain(archived, histories, { ...late, moment: { ms: at(11) } }).abandoned).toBe(true);
    expect(chain(archived, histories, { ...late, moment: { ms: at(9) } })).not.toHaveProperty(
      'abandoned',
    );
  });

  it('lacks the first segment of the new timeline until that is archived', () => {
    expect(chain(archived.slice(0, -1), histories).missing).toEqual([seg(4, 5)]);
  });
});

/** What walChain() means, found by visiting every segment. */
function visitEach(
  input: ChainInput,
  files: readonly string[],
  history: TimelineHistory,
): Pick<Chain, 'missing' | 'end' | 'pruned'> & { segments: Segment[] } {
  const size = input.backup.segmentSize;
  const archived = new Set(files);
  const inBackup = new Set(input.own);
  const isPruned = (start: Lsn): boolean =>
    start < (input.archive.horizon.get(segmentTimeline(history, start, size)) ?? 0n);
  const find = (start: Lsn): Segment | string => {
    const name = segmentName(segmentTimeline(history, start, size), start, size);
    if (archived.has(name) && !isPruned(start))
      return { name, start, archived: true, partial: false };
    if (inBackup.has(name)) return { name, start, archived: false, partial: false };
    return archived.has(`${name}.partial`) ? { name, start, archived: true, partial: true } : name;
  };
  const last = [...input.own, ...files.map((name) => name.replace(/\.partial$/, ''))].reduce<Lsn>(
    (most, name) => {
      const id = parseSegmentName(name, size);
      return id !== null &&
        id.start > most &&
        id.timeline === segmentTimeline(history, id.start, size)
        ? id.start
        : most;
    },
    0n,
  );
  const segments: Segment[] = [];
  const missing: string[] = [];
  let end: Lsn | null = null;
  const first = segmentStart(parseLsn(input.backup.startLsn), size);
  const least = segmentStart(parseLsn(input.backup.stopLsn) - 1n, size);
  const fork = history.parents.findLast((entry) => abandonmentIn(entry) !== null)?.switchpoint;
  const stop = [last, least, segmentStart(fork ?? 0n, size)].reduce((a, b) => (a > b ? a : b));
  const isCutOff = (start: Lsn): boolean =>
    start > least &&
    !inBackup.has(segmentName(segmentTimeline(history, start, size), start, size)) &&
    (isPruned(start) ||
      (isPruned(start - BigInt(size)) &&
        !history.parents.some(({ switchpoint }) => switchpoint === start)));
  for (let start = first; start <= stop; start += BigInt(size)) {
    if (isCutOff(start)) return { segments, missing, end: end ?? start, pruned: true };
    const found = find(start);
    if (typeof found === 'string') {
      missing.push(found);
      end ??= start;
    } else {
      segments.push(found);
      if (found.partial && start < stop) {
        missing.push(found.name);
        end ??= start;
      }
    }
  }
  const next = stop + BigInt(size);
  return {
    segments,
    missing,
    end: end ?? next,
    ...(isCutOff(next) && { pruned: true }),
  };
}

it('equals a visit of each segment, in archives with gaps, timelines and retention', () => {
  const seen = { whole: 0, missing: 0, pruned: 0, forked: 0, partial: 0 };
  for (let seed = SEED; seed < SEED + 300; seed++) {
    const random = seeded(seed);
    const upTo = (most: number): number => random(most + 1);
    const at = (number: number, offset = 0): string => formatLsn(BigInt(number * MB + offset));
    const anywhere = (number: number): string => at(number, upTo(1) * 0x100);
    const [second, third] = [3 + upTo(10), 14 + upTo(10)];
    const fork = `1\t${anywhere(second)}\tfailover\n`;
    const three = parseHistory(3, `${fork}2\t${anywhere(third)}\tfailover\n`);
    const left = { timeline: 2, lsn: at(30), ms: 1000 };
    const texts = [fork, formatHistory(upTo(1) ? three : withAbandonment(three, left))];
    const histories = new Map(texts.slice(0, upTo(2)).map((text, i) => [i + 2, text]));
    const lossOneIn = [5, 30, 1000][upTo(2)]!;
    const archived = [1, second, third]
      .slice(0, histories.size + 1)
      .flatMap((first, i) =>
        Array.from({ length: 10 + upTo(20) }, (_, n) => seg(i + 1, first + n)).flatMap((name) =>
          random(lossOneIn) > 0
            ? [name]
            : [[], [`${name}.partial`], [name, `${name}.partial`]][upTo(2)]!,
        ),
      );
    const horizon = new Map([1, 2].slice(0, upTo(2)).map((one) => [one, BigInt(upTo(15) * MB)]));
    // All backups share the index, as they do in a listing.
    const archive = new ArchiveIndex(archived, horizon);
    for (let first = 1; first < 30; first += 1 + upTo(3)) {
      const timeline = Math.min(histories.size + 1, first > third ? 3 : first > second ? 2 : 1);
      const last = first + 1 + upTo(2);
      const input: ChainInput = {
        backup: { timeline, startLsn: at(first, 0x28), stopLsn: anywhere(last), segmentSize: MB },
        own: Array.from({ length: last - first + upTo(1) }, (_, n) => seg(timeline, first + n)),
        archive,
        histories,
        moment: [{}, { ms: 500 }, { timeline: 1 }][upTo(2)],
      };
      const found = walChain(input);
      const { segments, ...wanted } = visitEach(input, archived, found.history);
      const { missing, end, pruned } = found;
      const [from, before, count] = [
        parseLsn(anywhere(upTo(30))),
        parseLsn(anywhere(upTo(40))),
        1 + upTo(5),
      ];
      const whole = segments.filter((one) => one.archived && !one.partial && one.start < before);
      const name = seg(1 + upTo(2), upTo(30));
      expect(
        [
          { missing, end, pruned },
          segmentsOf(found),
          segmentsOf(found, { from, before, last: count }),
          sampleSegments(found, before, count),
          segmentNamed(found, name),
        ],
        `seed ${seed}`,
      ).toEqual([
        wanted,
        segments,
        segments.filter(({ start }) => start + BigInt(MB) > from && start < before).slice(-count),
        whole.filter((_, i) => i % Math.ceil(whole.length / count) === 0),
        segments.find((one) => one.name === name),
      ]);
      seen[pruned ? 'pruned' : missing.length > 0 ? 'missing' : 'whole']++;
      if (found.history.timeline > timeline) seen.forked++;
      if (segments.some(({ partial }) => partial)) seen.partial++;
    }
  }
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(100);
});
