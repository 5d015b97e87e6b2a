import { spawn } from 'node:child_process';
import { expect, onTestFinished, test, vi } from 'vitest';
import { activityOf } from '../system/activity.ts';
import { sleep } from '../system/lifecycle.ts';
import { identify, withDescendants, type ProcessId } from '../system/proc.ts';
import { killPostgres } from './postmaster.ts';
import { findWatchdogs, startWatchdog } from './watchdog.ts';

const LONG_MS = 600_000;

/** A process with a child and a grandchild, in place of a server. */
async function family(): Promise<{ id: ProcessId; states: () => unknown[] }> {
  const script = 'setsid sh -c "sleep 600; :" & wait';
  const id = identify(spawn('sh', ['-c', script], { stdio: 'ignore' }).pid!)!;
  onTestFinished(() => killPostgres({ id, exited: Promise.resolve(), release: () => undefined }));
  await expect.poll(() => withDescendants([id.pid])).toHaveLength(3);
  const pids = withDescendants([id.pid]);
  return { id, states: () => [...new Set(pids.map((pid) => activityOf(pid)?.state ?? 'gone'))] };
}

test('suspends all processes at the newest deadline, and again after SIGCONT', async () => {
  const { id, states } = await family();
  let leftMs = LONG_MS;
  const onSuspend = vi.fn<() => void>();
  const watchdog = startWatchdog(id, { leftMs: () => leftMs, killAfterMs: LONG_MS, onSuspend });
  await sleep(200);
  expect(states()).not.toContain('stopped');
  const began = performance.now();
  leftMs = 300;
  watchdog.renew();
  await expect.poll(states).toEqual(['stopped']);
  expect(performance.now() - began).toBeGreaterThan(300);
  await expect.poll(() => onSuspend).toHaveBeenCalledOnce();
  process.kill(id.pid, 'SIGCONT');
  await expect.poll(states).toEqual(['stopped']);
});

test('kills a server that stays suspended, and exits', async () => {
  const { id, states } = await family();
  startWatchdog(id, { leftMs: () => -Infinity, killAfterMs: 100 });
  await expect.poll(states).toEqual(['gone']);
  await expect.poll(() => findWatchdogs(id)).toEqual([]);
});

test('leaves another process with the same ID alone', async () => {
  const { id, states } = await family();
  const watchdog = startWatchdog({ ...id, startTime: '1' }, { leftMs: () => 0, killAfterMs: 0 });
  await expect.poll(() => watchdog.works()).toBe(false);
  await expect.poll(states).toEqual(['sleeping']);
});

test('is found by its server, and its loss is told', async () => {
  const { id } = await family();
  const onLoss = vi.fn<(why: string) => void>();
  startWatchdog(id, { leftMs: () => LONG_MS, killAfterMs: LONG_MS, onLoss });
  await expect.poll(() => findWatchdogs(id).map((one) => one.works())).toEqual([true]);
  findWatchdogs(id)[0]!.dismiss();
  await expect.poll(() => onLoss).toHaveBeenCalledWith('SIGKILL');
});
