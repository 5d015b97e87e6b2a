import { describe, expect, it } from 'vitest';
import { PgorbitError } from '../system/errors.ts';
import { parseCount, parseSize, parseSpan } from './quantities.ts';

describe('quantities', () => {
  it.each([
    ['10GB', 10 * 1024 ** 3],
    ['512 mb', 512 * 1024 ** 2],
    ['1.5g', 1.5 * 1024 ** 3],
    ['4096', 4096],
  ])('reads the size %s', (text, bytes) => {
    expect(parseSize(text, '--size')).toBe(bytes);
  });

  it.each([
    ['90', 90_000],
    ['90s', 90_000],
    ['5min', 300_000],
    ['2h', 7_200_000],
    ['250ms', 250],
  ])('reads the duration %s', (text, ms) => {
    expect(parseSpan(text, '--timeout')).toBe(ms);
  });

  it.each([
    () => parseSize('0GB', '--size'),
    () => parseSize('ten', '--size'),
    () => parseSize('-1GB', '--size'),
    () => parseSpan('', '--timeout'),
    () => parseSpan('0', '--timeout'),
    () => parseSpan('5 weeks', '--timeout'),
    () => parseCount('-1', '--replicas', 0, 15),
    () => parseCount('2.5', '--replicas', 0, 15),
    () => parseCount('16', '--replicas', 0, 15),
    () => parseCount('', '--replicas', 0, 15),
  ])('refuses invalid values with a usage error', (parse) => {
    expect(parse).toThrow(PgorbitError);
    expect(parse).toThrow(/--(size|timeout|replicas) is/);
  });

  it('names the allowed range of numbers', () => {
    expect(() => parseCount('-1', '--replicas', 0, 15)).toThrow(
      '--replicas is -1; it may be 0 to 15',
    );
  });
});
