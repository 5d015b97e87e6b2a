import { expect, it, describe } from 'vitest';
import {
  keepPorts,
  monitoringPorts,
  newMembers,
  newMonitoringPorts,
  openPorts,
  usedPorts,
} from './ports.ts';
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

  it('that a member has got are refused for a PgBouncer', () => {
    const clash = structuredClone(wish);
    Object.assign(clash.groups['main']!, { pgbouncer: { port: 5433, hosts: ['h1'] } });
    expect(() => keepPorts(base, clash)).toThrow('port 5433 of 127.0.0.1 would serve PgBouncer');
  });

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

describe('the ports of monitoring', () => {
  const wanted = () => ({ ...twoMembers(), monitoring: true as const });
  const chosen = wanted();
  monitoringPorts(chosen).forEach(({ from, assign }, i) => assign(from + i));
  const portsOf = (spec: typeof base) => monitoringPorts(spec).map(({ port }) => port);

  it('are kept, and need no check then', () => {
    const kept = keepPorts(chosen, wanted());
    expect(portsOf(kept)).toEqual([8008, 8009, 7502, 7503]);
    expect(usedPorts(kept, '127.0.0.1')).toEqual(expect.arrayContaining(portsOf(kept)));
    expect(newMonitoringPorts(chosen, kept)).toEqual([]);
    expect(portsOf(keepPorts(chosen, twoMembers()))).toEqual([]);
  });

  it.each([8008, 7502, 5433])('refuse %i, which the cluster has chosen for another use', (port) => {
    const clash = wanted();
    clash.groups['main']!.members['n2']!.healthPort = port;
    expect(() => keepPorts(chosen, clash)).toThrow(`port ${port} of 127.0.0.1 would serve`);
  });

  it('can be swapped, and are checked if they are new', () => {
    const swapped = wanted();
    swapped.groups['main']!.members['n1']!.healthPort = 8009;
    swapped.groups['main']!.members['n2']!.healthPort = 8008;
    swapped.hosts['h1']!.metricsPort = 9000;
    expect(newMonitoringPorts(chosen, keepPorts(chosen, swapped))).toMatchObject([{ port: 9000 }]);
  });
});
