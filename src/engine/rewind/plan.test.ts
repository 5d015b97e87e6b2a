import { describe, expect, it } from 'vitest';
import { blockFile, isExcluded, isRelationFile } from './paths.ts';
import { type RewindPlan, planRewind } from './plan.ts';

const B = 8192;
const FILE = 'base/5/1';
const range = (first: number, count: number) => ({
  path: FILE,
  offset: first * B,
  length: count * B,
});
const plan = (
  target: Record<string, number | null>,
  source: Record<string, number | null>,
  changed: Record<string, number[]> = {},
  truncated: Record<string, number> = {},
): RewindPlan =>
  planRewind(new Map(Object.entries(target)), new Map(Object.entries(source)), {
    files: new Map(Object.entries(changed).map(([path, blocks]) => [path, new Set(blocks)])),
    truncated: new Map(Object.entries(truncated)),
  });

describe('the plan for relation files', () => {
  it('copies the changed blocks of files of equal size, and joins adjacent ones', () => {
    const found = plan({ [FILE]: 10 * B }, { [FILE]: 10 * B }, { [FILE]: [7, 2, 3, 9, 8] });
    expect(found.ranges).toEqual([range(2, 2), range(7, 3)]);
    expect([found.bytes, found.files, found.copies, found.truncations]).toEqual([5 * B, 1, [], []]);
  });

  it('copies a missing tail, and requests no block twice', () => {
    const found = plan({ [FILE]: 4 * B }, { [FILE]: 6 * B }, { [FILE]: [1, 3, 4, 5, 8] });
    expect(found.ranges).toEqual([range(1, 1), range(3, 1), range(4, 2)]);
  });

  it('starts the tail at a block boundary if a crash left an incomplete block', () => {
    const found = plan({ [FILE]: 4 * B + 100 }, { [FILE]: 6 * B }, { [FILE]: [4] });
    expect(found.ranges).toEqual([range(4, 2)]);
    expect(plan({ [FILE]: 4 * B + 100 }, { [FILE]: 4 * B }).truncations).toEqual([
      { path: FILE, size: 4 * B },
    ]);
  });

  it('truncates a longer file, and copies the changed blocks of the rest', () => {
    const found = plan({ [FILE]: 6 * B }, { [FILE]: 2 * B }, { [FILE]: [1, 2, 5] });
    expect(found.truncations).toEqual([{ path: FILE, size: 2 * B }]);
    expect(found.ranges).toEqual([range(1, 1)]);
    expect(found.files).toBe(1);
  });

  it('copies everything after the point at which a file was once truncated', () => {
    const found = plan({ [FILE]: 9 * B }, { [FILE]: 8 * B }, { [FILE]: [1, 4, 6] }, { [FILE]: 4 });
    expect(found.ranges).toEqual([range(1, 1), range(4, 4)]);
    expect(found.truncations).toEqual([{ path: FILE, size: 8 * B }]);
    const size = 131_072 * B;
    const segments = { [FILE]: size, 'base/5/1.1': 9 * B, 'base/5/1.2': B };
    const large = plan(segments, segments, {}, { [FILE]: 131_077 });
    expect(large.ranges).toEqual([
      { path: 'base/5/1.1', offset: 5 * B, length: 4 * B },
      { path: 'base/5/1.2', offset: 0, length: B },
    ]);
  });

  it('ignores files that neither side has any more', () => {
    expect(plan({}, {}, { [FILE]: [0] })).toMatchObject({ bytes: 0, files: 0, ranges: [] });
  });
});

describe('the plan for other files', () => {
  it('copies the files of the source completely', () => {
    const found = plan(
      { 'base/5/1_vm': B, 'pg_xact/0000': B },
      { 'base/5/1_vm': B, 'base/5/2': 3 * B, 'pg_xact/0000': B },
    );
    expect(found.copies).toEqual([
      { path: 'base/5/1_vm', size: B },
      { path: 'base/5/2', size: 3 * B },
      { path: 'pg_xact/0000', size: B },
    ]);
  });

  it('removes folders after their contents, and creates them before', () => {
    const found = plan(
      { 'base/7': null, 'base/7/1': B, 'base/7/PG_VERSION': 3 },
      { 'base/8': null, 'base/8/PG_VERSION': 3 },
    );
    expect(found.removals).toEqual([
      { path: 'base/7/PG_VERSION', folder: false },
      { path: 'base/7/1', folder: false },
      { path: 'base/7', folder: true },
    ]);
    expect(found.folders).toEqual(['base/8']);
    expect(found.copies).toEqual([{ path: 'base/8/PG_VERSION', size: 3 }]);
  });

  it("keeps the member's own files", () => {
    const own = {
      'pgorbit.conf': 1,
      'pg_hba.conf': 2,
      'standby.signal': 0,
      'global/pg_control': B,
      pg_wal: null,
      'pg_wal/000000010000000000000001': 9,
    };
    expect(plan(own, {})).toMatchObject({ removals: [], copies: [] });
    expect(plan({}, own)).toMatchObject({ folders: [], copies: [] });
    expect(
      plan({ 'postgresql.conf': 1, PG_VERSION: 3 }, { 'postgresql.conf': 1, PG_VERSION: 3 }).copies,
    ).toEqual([{ path: 'postgresql.conf', size: 1 }]);
  });

  it('removes temporary and runtime files, and does not copy them from the source', () => {
    const made = {
      'postmaster.pid': 1,
      backup_manifest: 1,
      'base/5/pg_internal.init': 1,
      'base/5/pg_internal.init.77': 1,
      'base/pgsql_tmp/x': 1,
      'pg_replslot/a': null,
      'pg_replslot/a/state': 1,
      'pg_subtrans/0000': B,
      'base/5/t3_16400': B,
      'base/5/t3_16400_fsm': B,
    };
    expect(
      plan(made, made)
        .removals.map((one) => one.path)
        .sort(),
    ).toEqual(Object.keys(made).sort());
    expect(plan({}, made)).toMatchObject({ folders: [], copies: [] });
    expect(plan({ pg_replslot: null }, { pg_replslot: null }).removals).toEqual([]);
  });

  it('refuses a file that is a folder on the other side', () => {
    expect(() => plan({ x: null }, { x: 4 })).toThrow(/x is a folder on one side/);
  });
});

describe('paths', () => {
  it.each([
    [1663, 5, 16384, 131_071, { path: 'base/5/16384', block: 131_071 }],
    [1663, 5, 16384, 262_145, { path: 'base/5/16384.2', block: 1 }],
    [1664, 0, 1262, 0, { path: 'global/1262', block: 0 }],
    [16500, 5, 1, 0, { path: 'pg_tblspc/16500/PG_15_1/5/1', block: 0 }],
  ])('are found for %i/%i/%i, block %i', (tablespace, database, relation, block, expected) => {
    expect(blockFile({ tablespace, database, relation, block }, 'PG_15_1')).toEqual(expected);
  });

  it('are recognized as relation files only for the main fork', () => {
    for (const path of [
      'base/5/16384',
      'base/5/16384.12',
      'global/1262',
      'pg_tblspc/16500/PG_15_1/5/16384.1',
    ])
      expect(isRelationFile(path)).toBe(true);
    for (const path of [
      'base/5/16384_vm',
      'base/5/16384_fsm.1',
      'base/5/t1_16384',
      'base/5/16384.0',
      'base/5/016',
      'pg_xact/0000',
      'global/pg_control',
      'base/5',
    ]) {
      expect(isRelationFile(path)).toBe(false);
    }
    expect(isExcluded('pg_hba.conf')).toBe(false);
  });
});
