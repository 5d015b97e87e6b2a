import { describe, expect, it } from 'vitest';
import { wantedBy } from '../../common/change.ts';
import { loadManifest } from '../../manifest/load.ts';
import type { ClusterEdit, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { ErrorCode } from '../../system/errors.ts';
import { errorWith } from '../../system/testing/fixtures.ts';
import { missing } from './health.ts';
import { departureOf, pendingAfterLoss, refuseLosing, withoutReferences } from './lost-hosts.ts';
import { groupStatus, memberStatus, statusDocument } from './testing/specs.ts';

const manifest = `cluster: shop
hosts:
  h1: 10.0.0.1
  h2: { address: 10.0.0.2, port: 7400 }
  h3: 10.0.0.3
groups:
  main:
    storage: local
    commit: quorum
    preferred_primary: n1
    router: { hosts: [h1, h2] }
    archive: { to: /archive, hosts: [h1] }
    members:
      n1: { host: h1, role: primary }
      n2: { host: h2, role: replica }
      n3: { host: h3, role: replica }
      s1: { host: h3, role: standby, source: n1 }
`;
const loaded = loadManifest(manifest, { file: 'shop.yaml', baseDir: '/' });
if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
const document = { id: 'id', manifest, spec: loaded.spec, stopped: false };

/** Each host hN has the voter nN. */
function statusWith(
  silent: string[],
  primary: string | null,
  patches: Record<string, Partial<MemberStatus>> = {},
): StatusDocument {
  const numbers = [1, 2, 3];
  const members = numbers.map((n) =>
    memberStatus(`n${n}`, {
      host: `h${n}`,
      voter: true,
      ...(primary === `n${n}` && { role: 'primary', state: 'running' }),
      ...(silent.includes(`h${n}`) && { state: 'unknown' }),
      ...patches[`n${n}`],
    }),
  );
  return statusDocument([groupStatus('main', members)], {
    agents: numbers.map((n) => ({
      ...statusDocument([]).agents[0]!,
      host: `h${n}`,
      address: `10.0.0.${n}`,
      state: silent.includes(`h${n}`) ? 'unreachable' : 'follower',
    })),
  });
}

const plan = (edit: ClusterEdit, status: StatusDocument) => wantedBy({ edit }, document, status);

describe('giving up the machine of h1', () => {
  it('waits for the failover, and until the other voters follow the new primary', () => {
    const pending = (...args: Parameters<typeof statusWith>) =>
      pendingAfterLoss(statusWith(...args), document.spec, 'h1');
    expect(pending(['h1'], 'n1')).toEqual(['group main has no primary on another host yet']);
    expect(pending(['h1'], 'n2', { n3: { state: 'starting' } })).toEqual(['n3 is starting']);
    expect(pending(['h1'], 'n2')).toEqual([]);
    expect(pending(['h1', 'h3'], 'n2')).toEqual([]);
    expect(pending(['h1'], 'n2', { n3: { state: 'stopped', stoppedSince: '' } })).toEqual([]);
  });

  it.each([
    ['it answers', statusWith([], 'n2'), 'unsafe', 'host h1 answers'],
    ['it has the primary', statusWith(['h1'], 'n1'), 'remove-primary', 'still the primary'],
    [
      'the cluster is paused',
      { ...statusWith(['h1'], 'n2'), paused: { since: '', unconfirmed: ['h1'] } },
      'paused',
      'is paused',
    ],
    ['an election is open', statusWith(['h1'], null), 'unsafe', 'has no primary'],
    ['another agent is silent', statusWith(['h1', 'h3'], 'n2'), 'unsafe', 'agents that answer'],
    [
      'another voter is down',
      statusWith(['h1'], 'n2', { n3: { state: 'failed' } }),
      'unsafe',
      'only n2',
    ],
    [
      'it has half of the votes',
      statusWith(['h1'], 'n2', { n3: { voter: false } }),
      'unsafe',
      'only n2',
    ],
    ['it has most votes', statusWith(['h1'], 'n2', { n3: { host: 'h1' } }), 'unsafe', 'only n2'],
  ] as [string, StatusDocument, ErrorCode, string][])(
    'is refused if %s',
    (_, status, code, message) => {
      expect(() => refuseLosing(status, 'h1')).toThrow(errorWith(code, message));
    },
  );

  it('removes its members, and everything that refers to them', () => {
    const edit = { kind: 'remove-host', name: 'h1', force: true } as const;
    const wanted = plan(edit, statusWith(['h1'], 'n2'));
    expect(wanted.manifest).not.toMatch(/h1|n1/);
    expect(wanted.spec.groups['main']).toMatchObject({
      router: { hosts: ['h2'] },
      members: { n2: { role: 'primary' } },
    });
    expect(wanted.changes.filter(({ needs }) => needs !== 'nothing')).toEqual([]);
  });

  it('is taken out of each repository of a list', () => {
    const list =
      'backup:\n      - { to: /a, archive: { hosts: [h1, h2] } }\n      - to: /b\n        archive:\n          hosts: [h1]';
    const text = manifest.replace(/archive: .*/, list);
    const load = (one: string) => {
      const result = loadManifest(one, { file: 'shop.yaml', baseDir: '/' });
      if (!result.ok) throw new Error(JSON.stringify(result.errors));
      return result.spec;
    };
    expect(
      load(withoutReferences(text, load(text), 'h1')).groups['main']!.repositories,
    ).toMatchObject([{ archive: { hosts: ['h2'] } }, { archive: { hosts: null } }]);
  });

  it('needs `force` and a silent host', () => {
    const [edit, status] = [{ kind: 'remove-host', name: 'h1' } as const, statusWith([], 'n2')];
    const lives = errorWith('unsafe', 'n1 lives on host h1');
    expect(() => plan(edit, statusWith(['h1'], 'n2'))).toThrow(lives);
    expect(() => plan({ ...edit, force: true }, status)).toThrow(lives);
    expect(departureOf({ ...edit, force: true }, status)).toMatchObject({ lost: false });
  });

  it('is suggested by a removal that waits for it', () => {
    const status = statusWith(['h1'], 'n2');
    const { spec } = plan({ kind: 'remove-host', name: 'h1', force: true }, status);
    expect(missing(status, spec).join()).toContain('`pgorbit host remove h1 --force`');
  });
});

describe('a new machine', () => {
  it.each([
    ['h1', {}, 'h1: 10.0.0.1\n', []],
    ['h1', { address: 'db9' }, 'h1: db9\n', ['address']],
    ['h1', { port: 7500 }, 'h1: { address: 10.0.0.1, port: 7500 }', ['port']],
    ['h2', { address: 'db9', port: 7500 }, 'h2: { address: db9, port: 7500 }', ['address', 'port']],
  ])('for %s can have %o', (name, wish, line, fields) => {
    const wanted = plan({ kind: 'replace-host', name, ...wish }, statusWith([name], 'n3'));
    expect(wanted.manifest).toContain(line);
    expect(wanted.changes).toMatchObject(fields.map((field) => ({ field, refused: null })));
  });

  it('needs a host of the manifest', () => {
    expect(() => plan({ kind: 'replace-host', name: 'h9' }, statusWith([], 'n1'))).toThrow(
      errorWith('no-such-host', 'no host h9'),
    );
  });
});
