import { describe, expect, it } from 'vitest';
import { formatHistory, parseHistory } from '../wal/history.ts';
import { walChain } from './chain.ts';
import { withAbandonment, type Abandonment } from './restore/abandoned.ts';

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
  walChain({ backup, own, archived, histories: new Map(histories), ...more });
const names = (found: ReturnType<typeof walChain>): string[] =>
  found.segments.map(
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
    expect(() =>
      walChain({ backup: { ...backup, timeline: 2 }, own, archived: [], histories: new Map() }),
    ).toThrow(expect.objectContaining({ code: 'backup-damaged' }));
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
