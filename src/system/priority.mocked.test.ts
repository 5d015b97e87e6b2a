/** The files are replaced, because lowering a score needs CAP_SYS_RESOURCE, which containers lack. */
import { once } from 'node:events';
import { expect, it, vi } from 'vitest';
import { cleanEnvironment } from './environment.ts';
import { readFileSync, writeFileSync } from './paths/fs.ts';
import { forkBehind } from './priority.ts';

vi.mock('./paths/fs.ts', () => ({
  readFileSync: vi.fn<() => unknown>(),
  writeFileSync: vi.fn<() => unknown>(),
}));

it.each([
  [-500, true, '0'],
  [200, false, '200'],
])('no child keeps or gains protection with the score %i', async (score, isReset, backends) => {
  vi.mocked(readFileSync).mockReturnValue(`${score}\n`);
  const { calls } = vi.mocked(writeFileSync).mockClear().mock;
  const child = forkBehind('/dev/null', [], { execArgv: [] });
  await once(child, 'exit');
  expect(calls).toEqual(isReset ? [[`/proc/${child.pid}/oom_score_adj`, '0']] : []);
  expect(cleanEnvironment()['PG_OOM_ADJUST_VALUE']).toBe(backends);
});
