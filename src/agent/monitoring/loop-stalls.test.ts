import { expect, it, onTestFinished, vi } from 'vitest';
import { LoopStalls } from './loop-stalls.ts';

it('reports the longest stall of the last five minutes', () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'Date'] });
  let stalled = 0;
  const now = vi.spyOn(performance, 'now').mockImplementation(() => Date.now() + stalled);
  const stalls = new LoopStalls();
  onTestFinished(() => {
    stalls.stop();
    now.mockRestore();
    vi.useRealTimers();
  });
  const after = (stallMs: number, calmMs: number): number => {
    stalled += stallMs;
    vi.advanceTimersByTime(calmMs);
    return stalls.longestMs;
  };
  expect(after(0, 1_000)).toBe(0);
  expect(after(700, 200_000)).toBe(700);
  expect(after(250, 90_000)).toBe(700);
  expect(after(0, 20_000)).toBe(250);
  expect(after(0, 200_000)).toBe(0);
});
