/** What a restore says about the mark that it has found. test/sharded-recovery finds real marks. */
import { expect, test, vi } from 'vitest';
import { parseTarget } from '../../backup/restore/target.ts';
import type { Control } from '../../common/control.ts';
import type { Mark } from '../../contract/backups.ts';
import { chooseSharded } from './choose-sharded.ts';
import { findMark, withLaterCommits } from './marked.ts';
import type { Parts } from './sharded.ts';

vi.mock('./marked.ts');
vi.mock('../../backup/marks.ts', () => ({ hasMarks: () => true, findBarrier: () => null }));
vi.mock('../../backup/restore/locate.ts');
vi.mock('../../backup/restore/restore.ts');

const TIME = '2026-01-01T12:00:00Z';
const before = (seconds: number): Mark => ({ at: Date.parse(TIME) - seconds * 1000, groups: {} });

async function choose(to: string, mark: Mark | null, skipped?: Mark, later: string[] = []) {
  vi.mocked(withLaterCommits).mockResolvedValue(later);
  vi.mocked(findMark).mockResolvedValue({
    found: mark && { mark, parts: [] },
    skipped: skipped === undefined ? null : { mark: skipped, why: 'dn1 is behind' },
    beyondGap: null,
  });
  const warnings: string[] = [];
  const progress = { step() {}, done() {}, note() {}, warn: (text: string) => warnings.push(text) };
  const info = { sharded: { point: 'p' }, stoppedAt: '2026-01-01T11:00:00Z' };
  const parts = [{ system: {}, info }] as unknown as Parts;
  const control = { progress } as unknown as Control;
  const choice = await chooseSharded(control, parts, { backup: 'latest', to }, parseTarget(to));
  return { ...choice, warnings };
}

test("the target is the mark's time, and other groups of a manifest get the time that was asked for", async () => {
  expect(await choose(TIME, before(4))).toMatchObject({
    target: { ms: before(4).at },
    asked: { ms: Date.parse(TIME) },
    warnings: [],
  });
});

test.each([
  [TIME, { ...before(4), unfinished: true as const }, undefined, 'CREATE INDEX CONCURRENTLY'],
  [TIME, null, undefined, 'this is the moment of backup'],
  [TIME, before(600), undefined, 'the commits of that time are missing'],
  [TIME, before(9), before(4), "can't be restored: dn1 is behind"],
  ['latest', before(60), before(4), "can't be restored: dn1 is behind"],
])('--at %s with the mark %j warns', async (to, mark, skipped, warning) => {
  expect((await choose(to, mark, skipped)).warnings).toEqual([expect.stringContaining(warning)]);
});

test('`--at latest` does not warn of WAL that is still on its way', async () => {
  expect((await choose('latest', before(9), before(4))).warnings).toEqual([]);
});

test('`latest` has doubts, which refuse the restore, if archived commits are left out', async () => {
  expect((await choose('latest', before(9), before(4))).doubts).toEqual([]);
  expect((await choose('latest', before(60), before(4))).doubts).toEqual([
    expect.stringContaining('dn1 is behind'),
  ]);
  for (const mark of [before(60), null])
    expect((await choose('latest', mark, undefined, ['dn2'])).doubts).toEqual([
      expect.stringContaining('dn2 has archived later commits'),
    ]);
});
