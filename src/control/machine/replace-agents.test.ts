import { expect, it } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import { inSafeOrder } from './replace-agents.ts';

function order(leader: string, primaries: string[]): string {
  const hosts = ['h1', 'h2', 'h3'].map((host) => ({ host }));
  const status = {
    agents: hosts.map(({ host }) => ({ host, state: host === leader ? 'leader' : 'follower' })),
    groups: primaries.map((primary) => ({
      primary,
      members: hosts.map(({ host }) => ({ name: host, host })),
    })),
  } as StatusDocument;
  return inSafeOrder(hosts, status)
    .map(({ host }) => host)
    .join(' ');
}

it('takes the hosts of primaries first, and otherwise the leading agent last', () => {
  expect(order('h1', ['h3'])).toBe('h3 h2 h1');
  expect(order('h2', ['h2'])).toBe('h2 h1 h3');
  expect(order('h1', ['h1', 'h3'])).toBe('h3 h1 h2');
});
