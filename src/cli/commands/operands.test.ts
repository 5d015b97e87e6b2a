import { describe, expect, it } from 'vitest';
import { PgorbitError } from '../../system/errors.ts';
import { sinceTime } from './events.ts';
import { parseAssignments } from './set.ts';

describe('parseAssignments', () => {
  it('reads an optional group and settings, in any case', () => {
    expect(parseAssignments(['main', 'Work_Mem=8MB', 'x.y=a=b', 'fsync='])).toEqual({
      group: 'main',
      settings: { work_mem: '8MB', 'x.y': 'a=b', fsync: null },
    });
    expect(parseAssignments(['a=1']).group).toBeUndefined();
  });

  it.each([[['main']], [['a=1', 'a=2']], [['a=1', 'b']], [['=1']], [['1a=2']]])(
    'refuses %j',
    (words) => {
      expect(() => parseAssignments(words)).toThrow(PgorbitError);
    },
  );
});

describe('sinceTime', () => {
  it('parses a duration before now, or a timestamp', () => {
    expect(sinceTime('10min', Date.parse('2026-01-31T12:00:00Z'))).toBe('2026-01-31T11:50:00.000Z');
    expect(sinceTime('2026-01-31T12:00:00Z', 0)).toBe('2026-01-31T12:00:00.000Z');
    expect(() => sinceTime('2026-99-99', 0)).toThrow('not a time');
    expect(() => sinceTime('yesterday', 0)).toThrow('not a time span');
  });
});
