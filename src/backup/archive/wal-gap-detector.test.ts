import { describe, expect, it } from 'vitest';
import { ArchiveLag } from './continuous.ts';
import { GONE_MS, WalGapDetector, UNHEARD_MS } from './wal-gap-detector.ts';

describe('the next WAL to archive', () => {
  let now = 0;
  const due = { timeline: 1, lsn: 100n };

  it('is skipped if all sources lack it for a while: up to a backup, or else up to the current position', () => {
    now = 0;
    const detector = new WalGapDetector(() => now);
    expect(detector.start(['n1'])).toBe('archive');
    detector.lacks('n1', due);
    expect(detector.start(['n1', 'n2'])).toBe('archive');
    detector.lacks('n2', due);
    expect(detector.start(['n1', 'n2'])).toBe('archive');
    now = GONE_MS;
    expect(detector.start(['n1', 'n2'])).toBe('backup');
    expect(detector.start(['n1', 'n2'])).toBe('now');
    expect(detector.found({ timeline: 1, lsn: 300n })).toEqual({
      from: due,
      to: { timeline: 1, lsn: 300n },
    });
    expect(detector.any).toBe(false);
    expect(detector.start(['n1', 'n2'])).toBe('archive');
  });

  it('is not skipped while a source that may have it does not answer', () => {
    now = 0;
    const detector = new WalGapDetector(() => now);
    detector.lacks('n1', due);
    now = UNHEARD_MS - 1;
    expect(detector.start(['n1', 'n2'])).toBe('archive');
    expect(detector.found({ timeline: 1, lsn: 100n })).toBe(null);
    expect(detector.any).toBe(false);
  });
});

describe('the lag of an archive', () => {
  it('counts from the latest moment up to which all WAL of the source is archived', () => {
    let now = 1000;
    const lag = new ArchiveLag(() => now);
    expect(lag.currentAt).toBe(null);
    lag.saw(10n, 10n);
    expect(lag.currentAt).toBe(1000);
    now = 2000;
    lag.saw(20n, 10n);
    now = 3000;
    lag.saw(30n, 15n);
    expect(lag.currentAt).toBe(1000);
    now = 4000;
    lag.saw(40n, 25n);
    expect(lag.currentAt).toBe(2000);
    lag.saw(40n, 40n);
    expect(lag.currentAt).toBe(4000);
  });

  it('does not wait for WAL that a restore has abandoned', () => {
    let now = 1000;
    const lag = new ArchiveLag(() => now);
    lag.saw(900n, 10n);
    now = 2000;
    lag.saw(20n, 10n);
    lag.saw(30n, 20n);
    expect(lag.currentAt).toBe(2000);
  });
});
