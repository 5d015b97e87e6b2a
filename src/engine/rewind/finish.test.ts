import { describe, expect, it } from 'vitest';
import { crc32c } from '../../wal/crc32c.ts';
import { parseControlFile } from '../control.ts';
import { backupLabel, rewoundControl } from './finish.ts';
import { keepsWalFile } from './wal-cut.ts';

const NOW = new Date('2026-02-03T04:05:06.700Z');

describe('backupLabel', () => {
  it("starts replay at the checkpoint's redo point, in the format of pg_rewind", () => {
    expect(
      backupLabel({ checkpoint: 0x1_0300_0100n, redo: 0x1_0300_0028n, timeline: 3 }, 1 << 24, NOW),
    ).toBe(
      'START WAL LOCATION: 1/3000028 (file 000000030000000100000003)\nCHECKPOINT LOCATION: 1/3000100\n' +
        'BACKUP METHOD: pg_rewind\nBACKUP FROM: standby\nSTART TIME: 2026-02-03 04:05:06 UTC\n',
    );
  });
});

describe('rewoundControl', () => {
  it.each([
    [1300, 288],
    [1800, 292],
    [1905, 308],
  ])(
    "marks the source's control file (format %i) as in recovery, and sets minRecoveryPoint",
    (version, crcAt) => {
      const source = Buffer.alloc(8192);
      source.writeUInt32LE(version, 8);
      source.writeUInt32LE(6, 16);
      source.writeBigUInt64LE(0x3000100n, 32);
      source.writeUInt32LE(crc32c(source.subarray(0, crcAt)), crcAt);
      const before = parseControlFile(source, 'source');
      const after = parseControlFile(
        rewoundControl(source, { timeline: 2, lsn: 0x5000028n }, NOW),
        'target',
      );
      expect(before.state).toBe('in production');
      expect(after).toEqual({
        ...before,
        state: 'in archive recovery',
        minRecoveryPoint: '0/5000028',
        minRecoveryTimeline: 2,
      });
    },
  );
});

describe('keepsWalFile', () => {
  // Timeline 1 ends at 0/2800000, and timeline 2 at 0/5800000. The member is rewound to 0/4800000
  // on timeline 2.
  const history = {
    timeline: 3,
    parents: [
      { timeline: 1, switchpoint: 0x2800000n, reason: '' },
      { timeline: 2, switchpoint: 0x5800000n, reason: '' },
    ],
  };
  const keeps = (name: string): boolean =>
    keepsWalFile(name, history, { timeline: 2, lsn: 0x4800000n }, 1 << 24);

  it('keeps segments of the common history', () => {
    for (const name of [
      '000000010000000000000001',
      '000000010000000000000002',
      '000000020000000000000002',
      '000000020000000000000004',
    ])
      expect(keeps(name)).toBe(true);
  });

  it('removes segments that are diverged, recycled, or on a timeline that the source does not have', () => {
    for (const name of [
      '000000010000000000000003',
      '000000020000000000000005',
      '000000030000000000000005',
      '000000040000000000000002',
      '00000002.history',
      'xlogtemp.1',
      '000000020000000000000004.partial',
    ]) {
      expect(keeps(name)).toBe(false);
    }
    expect(
      keepsWalFile('000000020000000000000004', history, { timeline: 2, lsn: 0x4000000n }, 1 << 24),
    ).toBe(false);
  });
});
