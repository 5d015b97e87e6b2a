import { expect, it } from 'vitest';
import type { Control } from '../../common/control.ts';
import { diffSpecs } from '../../manifest/diff.ts';
import type { Plan } from '../plan/change.ts';
import { parseManifest, type Manifest } from './manifest.ts';
import { type Preview, previewOf } from './preview.ts';

const manifestWith = (keys: string, n2 = ''): Manifest =>
  parseManifest({
    text: `cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3 }
groups:
  main:
    storage: local
    commit: quorum
    members: { n1: { host: h1, role: primary }, n2: { host: h2${n2} }, n3: { host: h3, role: logger } }
    ${keys}
`,
    shown: 'm.yaml',
    source: null,
    baseDir: '/srv',
  });

/** All hosts are on other machines. */
function preview(before: Manifest | null, manifest: Manifest): Promise<Preview> {
  const plan = {
    present: { document: before && { manifest: before.text }, status: null },
    manifest,
    before: before?.spec ?? null,
    changes: diffSpecs(before?.spec ?? null, manifest.spec),
    remote: ['h1', 'h2', 'h3'],
  };
  return previewOf({ home: '/nowhere' } as Control, plan as Plan);
}

it('a new cluster gets what can be derived without measuring its machines', async () => {
  const { values, derived, members } = await preview(null, manifestWith('memory: 1GB'));
  expect(values).toContainEqual({ key: 'groups.main.memory', value: '1GB' });
  expect(derived.filter(({ member }) => member === 'n2').map(({ value }) => value)).toEqual([
    '256MB',
    '768MB',
    '51MB',
    '4MB',
    '?',
    '?',
  ]);
  expect(members).toEqual([]);
});

it('a running cluster gets only what differs, and what no change says', async () => {
  const after = manifestWith('memory: 1GB\n    router: { rw: 6432 }\n    failover: manual');
  expect(await preview(manifestWith('memory: 1GB'), after)).toEqual({
    values: [{ key: 'groups.main.router.rw', value: '6432' }],
    derived: [],
    members: [],
  });
});

it.each([
  ['settings: { work_mem: 9MB }', '', 'n1 reload, n2 reload'],
  ['settings: { shared_buffers: 1GB }', '', 'n1 restart, n2 restart'],
  ['pg_hba: [host all app 10.0.0.0/8 reject]', ', port: 5440', 'n1 reload, n2 restart'],
])('%s%s: %s', async (keys, n2, expected) => {
  const { members } = await preview(manifestWith(''), manifestWith(keys, n2));
  expect(members.map(({ member, needs }) => `${member} ${needs}`).join(', ')).toBe(expected);
});
