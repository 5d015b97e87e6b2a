import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { TimeLimits, type Limit } from './time-limits.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** A session for which `limit` runs from each call of begin() until stop(). */
function sessionWith(limit: Limit) {
  let since: number | null = null;
  const errors: string[] = [];
  const keepAlives: number[] = [];
  const limits = new TimeLimits({
    since: (one) => (one === limit ? since : null),
    exceeded: (_, { code }) => errors.push(code),
    keepAlive: () => keepAlives.push(performance.now()),
  });
  const begin = (): void => {
    since = performance.now();
    limits.update();
  };
  return { limits, errors, keepAlives, begin, stop: () => (since = null) };
}

test.each<[Limit, string]>([
  ['statement_timeout', '57014'],
  ['transaction_timeout', '25P04'],
  ['idle_in_transaction_session_timeout', '25P03'],
  ['idle_session_timeout', '57P05'],
])('%s counts from its latest beginning, and only while it runs', (limit, code) => {
  const { limits, errors, begin, stop } = sessionWith(limit);
  limits.use({ [limit]: 1_000 });
  begin();
  stop();
  vi.advanceTimersByTime(5_000);
  for (let round = 0; round < 3; round += 1) {
    begin();
    vi.advanceTimersByTime(999);
  }
  expect(errors).toEqual([]);
  vi.advanceTimersByTime(1);
  expect(errors).toEqual([code]);
});

test('does not count the time before a limit was turned on', () => {
  const { limits, errors, begin } = sessionWith('transaction_timeout');
  begin();
  vi.advanceTimersByTime(5_000);
  limits.use({ transaction_timeout: 1_000 });
  vi.advanceTimersByTime(999);
  // Reading the same settings again must not restart the limit.
  limits.use({ transaction_timeout: 1_000 });
  expect(errors).toEqual([]);
  vi.advanceTimersByTime(1);
  expect(errors).toEqual(['25P04']);
});

test('keeps the gtm alive well within the shortest limit for idle sessions, while there is one', () => {
  const { limits, keepAlives } = sessionWith('idle_session_timeout');
  const began = performance.now();
  limits.use({ idle_session_timeout: 60_000, idle_in_transaction_session_timeout: 1_000 });
  vi.advanceTimersByTime(1_000);
  limits.use({ statement_timeout: 100 });
  vi.advanceTimersByTime(120_000);
  expect(keepAlives.map((at) => at - began)).toEqual([0, 250, 500, 750, 1_000]);
});
