import { expect, it } from 'vitest';
import {
  fateOf,
  refuseUnleased,
  SUSPENDED_AT_MOST_MS,
  type Suspense,
  type Writer,
} from './may-write.ts';

const grant = (term: number, writes = true) => ({
  group: 'main',
  member: 'n1',
  term,
  writes,
  ms: 1,
});
const fate = (patch: Partial<Suspense>) =>
  fateOf({ forMs: 100, goal: 'primary', term: 5, grant: null, needsLease: true, ...patch }).is;

it('lets a suspended primary go on only if the answer names it and its term', () => {
  expect(fate({ grant: grant(5) })).toBe('go-on');
  expect(fate({ grant: grant(5), goal: 'stop' }), 'to shut down cleanly').toBe('go-on');
  expect(fate({})).toBe('wait');
  expect(fate({ grant: grant(4) })).toBe('wait');
  expect(fate({ grant: grant(6) }), 'its orders are outdated').toBe('wait');
  expect(fate({ grant: grant(5), goal: null }), 'its agent has just started').toBe('wait');
  expect(fate({ needsLease: false })).toBe('go-on');
});

it('ends a suspended primary that is being replaced, or has waited for long', () => {
  expect(fate({ grant: grant(6, false) })).toBe('end');
  expect(fate({ grant: grant(6, false), goal: null })).toBe('end');
  expect(fate({ grant: grant(4, false) }), 'from before its promotion').toBe('wait');
  for (const goal of ['promise', 'follow', 'restore', 'remove'] as const)
    expect(fate({ goal, grant: grant(5) })).toBe('end');
  expect(fate({ forMs: SUSPENDED_AT_MOST_MS })).toBe('end');
});

it('starts no primary on the rest of its lease once a later term is known', () => {
  const start = (newest: ReturnType<typeof grant>) => () => {
    const member = {
      place: { member: 'n1', storage: 'local' },
      orders: { term: 5, goal: { kind: 'primary' }, spec: {} },
      environment: { superseded: () => false, lease: { leftIn: () => 1_000, grant: () => newest } },
    } as unknown as Writer;
    refuseUnleased(member, 'primary', member.orders.goal);
  };
  expect(start(grant(5))).not.toThrow();
  expect(start(grant(6, false))).toThrow('n1 does not accept writes');
});
