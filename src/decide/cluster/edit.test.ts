import { expect, it, describe } from 'vitest';
import { PgorbitError } from '../../system/errors.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { alignRoles, refuseRemovedPrimary } from './compare.ts';
import { withShownConsistency } from './consistency.ts';
import { editCluster, settledSpec, withoutMembers } from './edit.ts';
import {
  clusterSpec,
  groupSpec,
  groupStatus,
  memberStatus,
  statusDocument,
  twoMembers,
} from './testing/specs.ts';

const base = twoMembers();

describe('roles after a failover', () => {
  const shrunk = clusterSpec(['h1', 'h2'], [groupSpec('main', { n2: ['h2', 'primary', 5434] })]);

  it('are not a change if the new manifest names the current primary', () => {
    expect(alignRoles(base, shrunk, { main: 'n2' }).groups['main']!.members['n1']!.role).toBe(
      'replica',
    );
    expect(alignRoles(base, shrunk, { main: 'n1' })).toEqual(base);
    expect(alignRoles(base, base, { main: 'n2' })).toEqual(base);
  });

  it('prevent the removal of the current primary', () => {
    expect(() => refuseRemovedPrimary(shrunk, { main: 'n1' })).toThrow(PgorbitError);
    expect(() => refuseRemovedPrimary(shrunk, { main: 'n2' })).not.toThrow();
  });

  it('are updated in the manifest when the old primary is removed', () => {
    const text =
      'cluster: shop\nhosts: { h1: 127.0.0.1, h2: 127.0.0.1 }\nvolumes: { main: /v }\ngroups:\n  main:\n    volume: main\n    members:\n      n1: { host: h1, role: primary } # first\n      n2: { host: h2, role: replica }\n';
    expect(withoutMembers(text, 'main', ['n1'], 'n2')).toMatch(
      /members:\n( *#.*\n)? *n2: \{ host: h2, role: primary \}\n/,
    );
    expect(withoutMembers(text, 'main', ['n2'], 'n1')).not.toContain('n2');
  });
});

describe('an edit', () => {
  const text = `cluster: shop
hosts: { h1: 127.0.0.1, h2: 127.0.0.1 }
volumes: { main: ./data }
groups:
  main:
    volume: main
    members:
      n1: { host: h1, role: primary } # first
      n2: { host: h2, role: replica }
`;
  const document: ClusterDocument = {
    id: 'id',
    manifest: text,
    stopped: false,
    spec: {
      ...base,
      volumes: { main: { name: 'main', path: '/home/me/data', driver: 'auto', size: null } },
    },
  };
  const status = statusDocument([
    groupStatus('main', [memberStatus('n1', { role: 'primary' }), memberStatus('n2')], {
      primary: 'n1',
    }),
  ]);
  const current = { text, spec: document.spec, status };

  it('adds a member with the next free name, and keeps the existing volumes and ports', () => {
    const edited = editCluster({ kind: 'add', role: 'replica' }, current);
    expect(edited).toMatchObject({ added: ['n3'], removed: [], restarts: [] });
    const { volumes, groups } = settledSpec(document, edited.text);
    expect(volumes).toEqual(document.spec.volumes);
    expect(Object.values(groups['main']!.members).map(({ name, port }) => [name, port])).toEqual([
      ['n1', 5433],
      ['n2', 5434],
      ['n3', null],
    ]);
  });

  it('names the settings that need a restart', () => {
    const settings = { shared_buffers: '64MB', work_mem: '8MB' };
    const edited = editCluster({ kind: 'set', settings }, current);
    expect(edited.restarts).toEqual(['shared_buffers']);
    expect(settledSpec(document, edited.text).groups['main']!.settings).toEqual(settings);
  });

  it("sets the router's consistency, and fails if the group has no router", () => {
    const wanted = { kind: 'set', settings: { consistency: 'eventual' } } as const;
    expect(() => editCluster(wanted, current)).toThrow('has no router');
    for (const router of ['true', '{ consistency: global }']) {
      const before = current.text.replace(/^( +)members:/m, `$1router: ${router}\n$&`);
      const edited = editCluster(wanted, {
        ...current,
        text: before,
        spec: settledSpec(document, before),
      });
      expect(settledSpec(document, edited.text).groups['main']).toMatchObject({
        router: { consistency: 'eventual' },
      });
    }
  });

  it.each([
    ['true', 'default'],
    ['{ workers: 2 }', 'default'],
    ['{ consistency: session }', 'session'],
    ['{ consistency: global }', 'global'],
  ])('tells from the text that `router: %s` has the consistency %s', (router, shown) => {
    const written = current.text.replace(/^( +)members:/m, `$1router: ${router}\n$&`);
    const { groups } = withShownConsistency(settledSpec(document, written), written);
    expect(groups['main']!.router!.consistency).toBe(shown);
  });

  it('never removes the primary', () => {
    expect(() => editCluster({ kind: 'remove', members: ['n1'] }, current)).toThrow(
      'n1 is the primary',
    );
    expect(editCluster({ kind: 'scale', replicas: 0 }, current).removed).toEqual(['n2']);
  });
});
