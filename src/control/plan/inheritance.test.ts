import { expect, it } from 'vitest';
import { parseManifest } from '../change/manifest.ts';
import { detachedManifest } from './first-manifest.ts';
import { inheritance, inheritedKeys } from './inheritance.ts';

function rescue(keys: string) {
  const manifest = `cluster: shop
hosts: { h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3 }
groups:
  main:
    storage: local
    commit: quorum
    preferred_primary: n1
    without_majority: run
    members: { n1: { host: h1, role: primary }, n2: { host: h2, promote: false }, n3: { host: h3, role: logger } }
${keys}`;
  const read = (text: string, baseDir: string) =>
    parseManifest({ text, shown: 'it', source: null, baseDir }).spec;
  const spec = read(manifest, '/etc/shop');
  const group = spec.groups['main']!;
  const member = group.members['n2']!;
  const inherited = inheritedKeys({ manifest, spec }, group, member, 7400);
  const text = detachedManifest({
    cluster: 'saved',
    from: spec,
    group,
    member,
    major: 18,
    path: null,
    inherited,
  });
  return {
    before: group,
    after: read(text, '/elsewhere').groups['main']!,
    named: inheritance(spec, group),
  };
}

it('keeps the meaning of what it takes over, and drops what refers to lost hosts', () => {
  const { before, after, named } = rescue(`
    require_tls: false
    router: { hosts: [h1], rw: 6432, workers: 2, wait: 9s }
    archive: { to: ./backups, hosts: [h3], source: logger, flush: 3s }
    backup: { full: daily 2am, source: replica, keep: { days: 3 }, compression: zstd, key_file: ./key }
    roles: { app: { password_file: ./app, settings: { work_mem: 8MB } }, reports: }
    databases: { app: { owner: app, read: [reports] } }
`);
  for (const key of ['backup', 'roles', 'databases', 'requireTls'] as const)
    expect(after[key]).toEqual(before[key]);
  expect(after.router).toEqual({ ...before.router, hosts: null });
  expect(after.archive).toEqual({ ...before.archive, hosts: null, source: null });
  expect(named.join()).toMatch(/6432.*roles.*backups to \/etc\/shop\/backups/);
});

it('adds nothing that the lost cluster did not have', () => {
  expect(rescue('')).toMatchObject({ after: { router: null, archive: null }, named: [] });
});
