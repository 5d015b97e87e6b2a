import { expect, it, describe } from 'vitest';
import { mergeEvents } from './events.ts';

describe('events', () => {
  it('of several hosts are merged in order of time', () => {
    const event = (time: string, host: string, sequence: number) => ({
      time,
      host,
      sequence,
      group: null,
      member: null,
      level: 'info' as const,
      kind: 'k',
      message: '',
      operation: null,
    });
    const merged = mergeEvents([
      [event('2', 'h1', 1), event('3', 'h1', 2)],
      [event('2', 'h0', 9), event('1', 'h2', 5)],
    ]);
    expect(merged.map((one) => one.time + one.host)).toEqual(['1h2', '2h0', '2h1', '3h1']);
  });
});
