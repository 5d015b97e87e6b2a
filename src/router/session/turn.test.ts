import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Turn } from './turn.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** The client has paused for so long before the request that gets a connection. */
function turnAfter(pauseMs: number) {
  const onPause = vi.fn<() => void>();
  const turn = new Turn(onPause);
  turn.answered();
  vi.advanceTimersByTime(pauseMs);
  turn.awaits();
  turn.begin();
  const keeps = (afterMs: number) => {
    vi.advanceTimersByTime(afterMs);
    turn.answered();
    return turn.goesOn();
  };
  return { keeps, onPause };
}

test('a client that pauses gives its connection up after each transaction', () => {
  expect(turnAfter(5).keeps(0)).toBe(false);
});

test('a busy client keeps its connection for 10 ms', () => {
  const { keeps, onPause } = turnAfter(0);
  expect(Array.from({ length: 10 }, () => keeps(1)).indexOf(false)).toBe(9);
  expect(onPause).not.toHaveBeenCalled();
});

test('a pause ends the turn', () => {
  const { keeps, onPause } = turnAfter(0);
  expect(keeps(1)).toBe(true);
  vi.advanceTimersByTime(2);
  expect(onPause).toHaveBeenCalledOnce();
  expect(keeps(0)).toBe(false);
});
