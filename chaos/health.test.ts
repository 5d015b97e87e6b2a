import { describe, expect, test } from 'vitest';
import { falseHealth, NOTICE_MS, type HealthClaim, type Probe } from './health.ts';

/** One probe each second from time 0: `+` commits, `x` fails, and a space is a second without one. */
const probes = (pattern: string, entrance = 'n1'): Probe[] =>
  pattern
    .split('')
    .flatMap((mark, i) =>
      mark === ' ' ? [] : [{ entrance, began: i * 1000, error: mark === '+' ? null : 'refused' }],
    );

const claim = (asked: number, more: Partial<HealthClaim> = {}): HealthClaim => ({
  host: 'h2',
  asked,
  answered: asked + 10,
  entrances: ['n1'],
  ...more,
});

describe('"healthy" while commits fail', () => {
  const outage = probes('+xxxxxxxxxx+');

  test('is found, once for each outage', () => {
    expect(falseHealth([claim(500), claim(8_000), claim(9_000)], outage.toReversed())).toEqual([
      'the agent of h2 said "healthy" at 8000, when new commits at n1 had failed for 7.0 s: refused',
    ]);
  });

  test('is allowed for exactly the time to notice', () => {
    expect(falseHealth([claim(1_000 + NOTICE_MS)], outage)).toEqual([]);
    expect(falseHealth([claim(1_001 + NOTICE_MS)], outage)).toHaveLength(1);
  });

  test('needs a failure after the answer', () => {
    expect(falseHealth([claim(9_000, { answered: 10_000 })], outage)).toHaveLength(1);
    expect(falseHealth([claim(9_000, { answered: 10_001 })], outage)).toEqual([]);
  });

  test('is not proved by failures with a commit or a long pause between them', () => {
    expect(falseHealth([claim(8_000)], probes('xxxx+xxxxx'))).toEqual([]);
    expect(falseHealth([claim(8_000)], probes('xx     xxx'))).toEqual([]);
    expect(falseHealth([claim(8_000)], probes('xx  xx xxx'))).toHaveLength(1);
  });

  test('is found for one router, although the primary commits', () => {
    const all = [...probes('++++++++++'), ...probes('xxxxxxxxxx', 'router')];
    expect(falseHealth([claim(8_000, { entrances: ['n1', 'router'] })], all)).toHaveLength(1);
  });

  test('does not concern a former primary', () => {
    expect(falseHealth([claim(8_000, { entrances: ['n2'] })], outage)).toEqual([]);
  });
});
