import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { normalise } from '../../manifest/normalise.ts';
import { withDefaultCommit, withoutEarlyQuorum } from './commit.ts';

const manifestOf = (keys: string, members = 'n2: replica, n3: logger', header = '') =>
  `${header}cluster: shop
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    ${keys}
    members: { n1: primary, ${members} }
`;
const specOf = (manifest: string) => normalise(parse(manifest), '/');

/** What was stored when the default was always `async`. */
function stored(manifest: string) {
  const spec = specOf(manifest);
  const { isCommitChosen: _, ...group } = spec.groups['main']!;
  return { manifest, spec: { ...spec, groups: { main: { ...group, commit: 'async' as const } } } };
}

const UPGRADED = [{ host: 'h1', release: '0.7.0' }];
const MIXED = [...UPGRADED, { host: 'h2', release: '0.6.0' }];

describe.each([
  ['', 'n2: replica, n3: logger', 'quorum', false],
  ['', 'n2: replica', 'async', false],
  ['', 'n2: replica, s1: standby', 'async', false],
  ['commit: async', 'n2: replica, n3: replica', 'async', true],
  ['settings: { synchronous_commit: off }', 'n2: replica, n3: replica', 'async', true],
  ['settings: { Synchronous_Commit: remote_write }', 'n2: replica, n3: replica', 'async', true],
  ['settings: { synchronous_commit: remote_apply }', 'n2: replica, n3: replica', 'quorum', false],
])('"%s" with %s', (keys, members, commit, isCommitChosen) => {
  const manifest = manifestOf(keys, members);

  it(`is ${commit}`, () => {
    expect(specOf(manifest).groups['main']).toMatchObject({ commit, isCommitChosen });
  });

  it('is the same in a stored cluster once all agents are upgraded', () => {
    const read = withDefaultCommit(stored(manifest), MIXED)!;
    expect(read.spec.groups['main']).toMatchObject({ commit: 'async', isCommitChosen });
    expect(withDefaultCommit(read, MIXED)).toBeNull();
    const last = withDefaultCommit(read, UPGRADED) ?? read;
    expect(last).toEqual({ manifest, spec: specOf(manifest) });
    expect(withDefaultCommit(last, UPGRADED)).toBeNull();
  });
});

it('removes the `commit: async` that pgorbit had written, but not one that is written later', () => {
  const manifest = manifestOf(
    'commit: async',
    undefined,
    '# Made by `pgorbit restore` of a backup\n',
  );
  const next = withDefaultCommit(stored(manifest), UPGRADED)!;
  expect(next.manifest).not.toContain('commit');
  expect(next.spec.groups['main']?.commit).toBe('quorum');
  expect(withDefaultCommit({ manifest, spec: specOf(manifest) }, UPGRADED)).toBeNull();
});

it('a change starts the default quorum only among upgraded agents, and never ends it', () => {
  const [two, three] = [specOf(manifestOf('', 'n2: replica')), specOf(manifestOf(''))];
  expect(withoutEarlyQuorum(two, three, MIXED).groups['main']?.commit).toBe('async');
  expect(withoutEarlyQuorum(two, three, UPGRADED)).toEqual(three);
  expect(withoutEarlyQuorum(three, three, MIXED)).toEqual(three);
  const planned = withoutEarlyQuorum(two, three, MIXED);
  expect(withoutEarlyQuorum(three, planned, UPGRADED)).toEqual(three);
});
