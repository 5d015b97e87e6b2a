import { describe, expect, it } from 'vitest';
import type { MemberSpec } from '../model/spec.ts';
import { clusterSpec, groupSpec } from '../decide/cluster/testing/specs.ts';
import { ownFolders, placeIn } from './storage.ts';

const group = groupSpec('main', { n1: ['h1', 'primary'] });
const spec = clusterSpec(['h1'], [group]);
spec.volumes['far'] = { name: 'far', path: '/far', driver: 'auto', size: null };
const member = (patch: Partial<MemberSpec>): MemberSpec => ({ ...group.members['n1']!, ...patch });

const IN_HOME = { storage: 'local', dir: '/h/shop/h1/members/main/n1/storage' };

describe('the location of a member', () => {
  it.each<[string, Partial<MemberSpec>, object]>([
    ["on the group's volume", {}, { storage: 'shared', dir: '/v/shop/main/n1', isInImage: false }],
    [
      'in its own folder',
      { role: 'standby', path: '/srv/n1' },
      { storage: 'local', dir: '/srv/n1' },
    ],
    [
      'on its own volume',
      { role: 'standby', volume: 'far' },
      { storage: 'local', dir: '/far/shop/main/n1' },
    ],
    ['in the home, as every logger', { role: 'logger' }, IN_HOME],
  ])('%s', (_what, patch, storage) => {
    const one = member(patch);
    expect(placeIn('/h', 'id', spec, { ...group, members: { n1: one } }, one)).toMatchObject(
      storage,
    );
  });

  it('is below the path at which its volume was opened', () => {
    expect(placeIn('/h', 'id', spec, group, member({}), '/real').dir).toBe('/real/shop/main/n1');
  });

  it('is in an attached image on a network volume', () => {
    const volumes = { main: { ...spec.volumes['main']!, host: 'store' } };
    expect(placeIn('/h', 'id', { ...spec, volumes }, group, member({}))).toMatchObject({
      storage: 'network',
      dir: '/run/pgorbit/images/shop-id-h1/main_n1/mount/member',
      isInImage: true,
    });
  });

  it('is in PGORBIT_HOME with local storage', () => {
    const local = { ...group, storage: 'local', volume: null } as const;
    expect(placeIn('/h', 'id', spec, local, member({}))).toMatchObject(IN_HOME);
    expect(
      ownFolders({
        ...spec,
        groups: {
          main: { ...group, members: { n1: member({ path: '/srv/n1' }), n2: member({}) } },
        },
      }),
    ).toEqual(['/srv/n1']);
  });
});
