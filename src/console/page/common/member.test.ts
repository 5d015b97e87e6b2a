import { expect, it } from 'vitest';
import { demoGroup, demoMember } from '../testing/demo.ts';
import { largestLag, replayersOf } from './member.ts';

it('takes the largest lag among the replicas, whatever a logger has', () => {
  const logger = demoMember(4, { role: 'logger', lagMs: null });
  const members = [demoMember(1), demoMember(2), demoMember(3), logger];
  expect(largestLag(replayersOf(demoGroup({ members })))).toBe(6);
  expect(largestLag([demoMember(2), demoMember(3, { state: 'stopped' })])).toBeNull();
});
