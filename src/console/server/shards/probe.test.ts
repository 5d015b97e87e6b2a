import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { SharedAnswers } from '../shared-answers.ts';
import { EVERY_MS, PATIENCE_MS, Probe } from './probe.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test('asks once for all callers, and has a rate from the second reading on', async () => {
  const probe = new Probe<number>((count) => count);
  const counts = [100, 600, 50];
  const read = vi.fn<() => Promise<number>>(async () => counts.shift()!);
  const first = await Promise.all([probe.hear(read), probe.hear(read)]);
  expect(first).toMatchObject([{ value: 100, rate: null }, { value: 100 }]);
  await vi.advanceTimersByTimeAsync(EVERY_MS - 1);
  expect(await probe.hear(read)).toMatchObject({ value: 100, ageMs: EVERY_MS - 1 });
  await vi.advanceTimersByTimeAsync(1);
  expect(await probe.hear(read)).toMatchObject({ value: 600, rate: 100 });
  await vi.advanceTimersByTimeAsync(EVERY_MS);
  expect(await probe.hear(read)).toMatchObject({ value: 50, rate: null });
  await vi.advanceTimersByTimeAsync(100 * EVERY_MS);
  expect(read).toHaveBeenCalledTimes(3);
  expect(probe.isIdle).toBe(true);
});

test('waits only once for a server that hangs, and drops its old figures', async () => {
  const probe = new Probe<number>();
  await probe.hear(async () => 1);
  await vi.advanceTimersByTimeAsync(4 * EVERY_MS);
  const hang = vi.fn<() => Promise<number>>(() => new Promise(() => {}));
  const waiting = probe.hear(hang);
  await vi.advanceTimersByTimeAsync(PATIENCE_MS);
  expect(await waiting).toMatchObject({ value: null, error: 'it has not answered yet' });
  await vi.advanceTimersByTimeAsync(EVERY_MS);
  expect(await probe.hear(hang)).toMatchObject({ value: null });
  expect(hang).toHaveBeenCalledTimes(1);
});

test('a failure replaces the last figures', async () => {
  const probe = new Probe<number>();
  await probe.hear(async () => 1);
  await vi.advanceTimersByTimeAsync(EVERY_MS);
  const heard = await probe.hear(() => Promise.reject(new Error('refused')));
  expect(heard).toMatchObject({ value: null, error: 'refused' });
});

test('a slow answer is shared for longer than a quick one', async () => {
  const answers = new SharedAnswers<string>();
  const slow = vi.fn<() => Promise<string>>(
    () => new Promise((resolve) => setTimeout(resolve, 10_000, 'slow')),
  );
  const both = Promise.all([answers.get('a', slow), answers.get('a', slow)]);
  await answers.get('b', async () => 'quick');
  await vi.advanceTimersByTimeAsync(30_000);
  await both;
  expect(await answers.get('a', slow)).toEqual({ value: 'slow', ageMs: 30_000 });
  expect(slow).toHaveBeenCalledTimes(1);
  expect(await answers.get('b', async () => 'again')).toEqual({ value: 'again', ageMs: 0 });
});
