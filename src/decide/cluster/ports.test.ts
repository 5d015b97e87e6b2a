import { expect, it, describe } from 'vitest';
import { keepPorts, newMembers, openPorts, usedPorts } from './ports.ts';
import { clusterSpec, groupSpec, twoMembers } from './testing/specs.ts';

const base = twoMembers();

describe('ports', () => {
  const wish = clusterSpec(
    ['h1', 'h2'],
    [
      groupSpec('main', {
        n1: ['h1', 'primary'],
        n2: ['h1', 'replica'],
        n3: ['h2', 'replica', 6000],
      }),
    ],
  );

  it('are kept for the same member on the same host', () => {
    const kept = keepPorts(base, wish, [{ host: 'h1', address: '127.0.0.1', port: 7400 }]);
    expect(Object.values(kept.groups['main']!.members).map((member) => member.port)).toEqual([
      5433,
      null,
      6000,
    ]);
    expect(kept.hosts['h1']!.port).toBe(7400);
    expect(openPorts(kept).map((open) => open.member)).toEqual(['n2']);
    expect(usedPorts(kept, '127.0.0.1').sort()).toEqual([5433, 6000, 7400]);
    expect(wish.hosts['h1']!.port).toBeNull();
  });

  it('must be checked for the members that newMembers() returns: new and moved ones', () => {
    expect(newMembers(base, keepPorts(base, wish)).map((member) => member.member)).toEqual([
      'n2',
      'n3',
    ]);
    expect(newMembers(null, base)).toHaveLength(2);
  });
});
