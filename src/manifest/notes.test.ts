import { describe, expect, it } from 'vitest';
import { loadManifest } from './load.ts';
import { notesOn } from './notes.ts';

function notes(group: string, hosts = '{ h1: 127.0.0.1, h2: 127.0.0.1, h3: 127.0.0.1 }'): string[] {
  const loaded = loadManifest(
    `cluster: shop\nhosts: ${hosts}\nvolumes: { main: ./volume, far: ./far }\ngroups:\n  g: ${group}\n`,
    { file: 'm', baseDir: '/srv' },
  );
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  return notesOn(loaded.spec);
}
const local = (members: string, commit = 'quorum'): string =>
  `{ storage: local, commit: ${commit}, members: { n1: { host: h1, role: primary }, ${members} } }`;

describe('the notes on a valid manifest', () => {
  it('say that replicas refuse serializable transactions', () => {
    const group = local(
      'n2: { host: h2 }',
      'async, settings: { default_transaction_isolation: SERIALIZABLE }',
    );
    expect(notes(group)).toContainEqual(expect.stringContaining('refuse every query'));
  });

  it('are empty for three voters on three hosts, and for an ordinary group with shared storage', () => {
    expect(
      notes(
        local('n2: { host: h2 }, n3: { host: h3, role: logger }, n4: { host: h3, role: standby }'),
      ),
    ).toEqual([]);
    expect(
      notes(
        '{ volume: main, members: { n1: { host: h1, role: primary }, n2: { host: h1 }, n3: { host: h1, role: standby, volume: far } } }',
      ),
    ).toEqual([]);
  });

  it('suggest a storage host if the members of a volume may be on several machines', () => {
    const group =
      '{ volume: main, members: { n1: { host: h1, role: primary }, n2: { host: h2 } } }';
    expect(notes(group, '{ h1: 10.0.0.1, h2: 10.0.0.2 }')).toEqual([
      expect.stringContaining('`main: { host: NAME, path: /srv/volume }`'),
    ]);
  });

  it('warn about a quorum of two', () => {
    expect(notes(local('n2: { host: h2 }'))).toEqual([
      expect.stringMatching(
        /^group g has only two voters, n1 and n2: if either fails, no commit is acknowledged/,
      ),
    ]);
  });

  it('warn about a host without which there is no majority', () => {
    expect(notes(local('n2: { host: h2 }, n3: { host: h1, role: logger }'))).toEqual([
      expect.stringMatching(/^group g has 2 of its 3 voters, n1 and n3, on host h1/),
    ]);
    // Two of five voters may be on the same host.
    expect(
      notes(local('n2: { host: h1 }, n3: { host: h2 }, n4: { host: h2 }, n5: { host: h3 }')),
    ).toEqual([]);
  });

  it('warn about a group without a replica that could take over', () => {
    expect(notes(local('n2: { host: h2, role: logger }, n3: { host: h3, role: logger }'))).toEqual([
      expect.stringContaining('has no replica'),
    ]);
  });

  it("warn about a logger that commits do not wait for, and about a standby on the group's volume", () => {
    expect(notes(local('n2: { host: h2, role: logger }', 'async'))).toEqual([
      expect.stringMatching(/^n2 is a logger in a group with `commit: async`/),
    ]);
    const standby = (own: string): string =>
      `{ volume: main, members: { n1: { host: h1, role: primary }, n2: { host: h1, role: standby${own} } } }`;
    expect(notes(standby(', volume: main'))).toEqual([
      expect.stringMatching(/^n2 is a standby on the volume main of its own group/),
    ]);
    expect(notes(standby(''))).toEqual([]);
    expect(notes(standby(', path: ./own'))).toEqual([]);
  });
});
