import { expect, it } from 'vitest';
import { GROUP } from '../../manifest/defaults.ts';
import { Scene } from './testing/build.ts';
import { nextDecisionIn } from './next-decision.ts';

it('the next decision is due when the timeout for a silent member expires, or in one second at the latest', () => {
  const scene = new Scene();
  expect(GROUP.electionTimeoutMs).toBe(5_000);
  const rest = (silence: number): number => {
    const input = scene.input();
    const n1 = input.seen['n1']!;
    return nextDecisionIn({
      ...input,
      seen: { ...input.seen, n1: { ...n1, at: input.now - silence } },
    });
  };
  expect(rest(0)).toBe(1_000);
  expect(rest(4_350), 'its lease expires then').toBe(400);
  expect(rest(4_900)).toBe(100);
  expect(rest(4_999.5)).toBe(1);
  expect(rest(5_000)).toBe(1_000);
  scene.spec.electionDelayMs = 700;
  expect(rest(5_000)).toBe(700);
  expect(
    nextDecisionIn({ ...scene.input(), leaderFor: 4_650 }),
    'leases from an earlier leader expire then',
  ).toBe(100);
});

it('decisions are frequent during a promotion', () => {
  const scene = new Scene();
  scene.report('n1', { pid: null, ready: false, cleanStop: false }).decide();
  expect(scene.record?.promotion).not.toBeNull();
  expect(nextDecisionIn(scene.input())).toBe(100);
});
