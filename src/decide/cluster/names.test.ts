import { describe, expect, it } from 'vitest';
import { clusterSpec, groupSpec } from './testing/specs.ts';
import { chooseGroup, chooseMember, nextHost, nextName, planScale } from './names.ts';
import { codeOf } from '../../system/testing/fixtures.ts';

const main = groupSpec('main', {
  n1: ['h1', 'primary'],
  n2: ['h2', 'replica'],
  n4: ['h3', 'replica'],
});
const spec = clusterSpec(['h1', 'h2', 'h3'], [main, groupSpec('other', { n3: ['h1', 'primary'] })]);

describe('a new member', () => {
  it('gets the first name that no group uses', () => {
    expect(nextName(spec)).toBe('n5');
    expect(nextName(spec, ['n5'])).toBe('n6');
    expect(nextName(clusterSpec(['h1'], [groupSpec('main', { n2: ['h1', 'primary'] })]))).toBe(
      'n1',
    );
  });

  it('goes to the host with the fewest members of its group, then with the fewest in total', () => {
    // Each host has one member of main; h1 also has one of the other group.
    expect(nextHost(spec, main)).toBe('h2');
    expect(nextHost(spec, main, ['h2'])).toBe('h3');
    expect(nextHost(spec, main, ['h2', 'h3'])).toBe('h1');
  });
});

describe('planScale', () => {
  const now = { primary: 'n1', failed: [] };

  it('spreads new replicas over the hosts', () => {
    expect(planScale(spec, main, 5, now)).toEqual({
      add: [
        { name: 'n5', host: 'h2' },
        { name: 'n6', host: 'h3' },
        { name: 'n7', host: 'h1' },
      ],
      remove: [],
    });
  });

  it('changes nothing if the number of replicas is right', () => {
    expect(planScale(spec, main, 2, now)).toEqual({ add: [], remove: [] });
  });

  it('removes the newest members first, but never the current primary', () => {
    expect(planScale(spec, main, 1, now).remove).toEqual(['n4']);
    expect(planScale(spec, main, 0, now).remove).toEqual(['n4', 'n2']);
    // After a failover to n4, the manifest's primary n1 is an ordinary replica.
    expect(planScale(spec, main, 0, { primary: 'n4', failed: [] }).remove).toEqual(['n2', 'n1']);
  });

  it('removes failed replicas first, then those on the host with the most members', () => {
    expect(planScale(spec, main, 1, { primary: 'n1', failed: ['n2'] }).remove).toEqual(['n2']);
    const full = groupSpec('main', {
      n1: ['h1', 'primary'],
      n2: ['h2', 'replica'],
      n3: ['h2', 'replica'],
      n4: ['h3', 'replica'],
    });
    expect(planScale(clusterSpec(['h1', 'h2', 'h3'], [full]), full, 2, now).remove).toEqual(['n3']);
  });

  /** @param places of n1, n2, …, each as HOST:MACHINE:ZONE */
  function removed(wanted: number, primary: string, ...places: string[]): string[] {
    const parts = places.map((place) => place.split(':') as [string, string, string?]);
    const group = groupSpec(
      'main',
      Object.fromEntries(parts.map(([host], at) => [`n${at + 1}`, [host, 'replica']])),
    );
    const hosts = Object.fromEntries(
      parts.map(([name, address, zone]) => [
        name,
        { name, address, port: null, ...(zone && { zone }) },
      ]),
    );
    return planScale({ ...spec, hosts }, group, wanted, { primary, failed: [] }).remove;
  }

  it('counts the primary for its machine', () => {
    expect(removed(1, 'n4', 'h1:m1', 'h2:m2', 'h3:m3', 'h1:m1')).toEqual(['n1', 'n3']);
    expect(removed(1, 'n1', 'h1:m1', 'h2:m1', 'h3:m2')).toEqual(['n2']);
  });

  it('keeps as many zones as it can, and then as many machines', () => {
    expect(removed(1, 'n1', 'h1:m1:a', 'h2:m2:a', 'h3:m3:b')).toEqual(['n2']);
    const places = ['h1:m1:a', 'h1:m1:a', 'h2:m2:b', 'h3:m3:b', 'h4:m4:b', 'h5:m5:c'];
    expect(removed(2, 'n1', ...places)).toEqual(['n2', 'n5', 'n4']);
  });
});

describe('choosing a member or group', () => {
  const groups = [
    { name: 'a', members: [{ name: 'n1' }, { name: 'n2' }] },
    { name: 'b', members: [{ name: 'n1' }] },
  ];

  it('finds a member by name, and needs the group if the name is ambiguous', () => {
    expect(chooseMember(groups, 'n2').group.name).toBe('a');
    expect(chooseMember(groups, 'b/n1').group.name).toBe('b');
    expect(codeOf(() => chooseMember(groups, 'n1'))).toBe('usage');
    expect(codeOf(() => chooseMember(groups, 'n9'))).toBe('no-such-member');
    expect(codeOf(() => chooseMember(groups, 'b/n2'))).toBe('no-such-member');
    expect(() => chooseMember(groups, 'co9', ['co1'])).toThrow(
      expect.objectContaining({ hint: expect.stringMatching(/; the coordinators: co1$/) }),
    );
  });

  it('takes the only group, and requires a name if there are several', () => {
    expect(chooseGroup(['main'], undefined)).toBe('main');
    expect(codeOf(() => chooseGroup(['a', 'b'], undefined))).toBe('usage');
    expect(codeOf(() => chooseGroup(['a'], 'b'))).toBe('no-such-group');
  });
});
