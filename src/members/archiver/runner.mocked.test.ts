import { expect, onTestFinished, test, vi } from 'vitest';
import { BEGINNING } from '../../backup/archive/continuous.ts';
import type { ArchiverFile, ArchiverStatus } from '../../contract/backups.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { ArchiverRunner, type ArchiverRunnerOptions } from './runner.ts';

const world = vi.hoisted(() => ({ status: null as ArchiverStatus | null }));
const config = vi.hoisted(() => ({ epoch: 1, to: '/b', overtakes: false }) as ArchiverFile);

vi.mock('../../backup/archive/files.ts', async (original) => ({
  ...(await original()),
  readStatus: async () => world.status,
  readConfig: async () => config,
}));
vi.mock('../../backup/archive/process.ts', () => ({
  adoptArchiver: () => ({ id: { pid: 7 }, exited: new Promise(() => {}), release: () => {} }),
}));

test('the error of an archiver outlasts its restart, until WAL is archived', async () => {
  const runner = new ArchiverRunner({
    group: 'main',
    host: 'h1',
    stopped: () => true,
    mayOvertake: () => false,
  } as ArchiverRunnerOptions);
  const life = new Lifecycle((error) => expect.unreachable(String(error)));
  onTestFinished(() => life.stop());
  runner.start(life);
  const after = async (state: ArchiverStatus['state'], error: ArchiverStatus['error']) => {
    world.status = { ...BEGINNING, state, error, pid: 7, epoch: 1, at: Date.now() };
    runner.obey(config);
    await expect.poll(() => runner.report()!.state).toBe(state);
    return runner.report()!.error;
  };
  const refusal = { code: 'operation-failed', message: 'the store answers 503' } as const;
  expect(await after('waiting', refusal)).toEqual(refusal);
  expect(await after('starting', null)).toEqual(refusal);
  expect(await after('streaming', null)).toBe(null);
});
