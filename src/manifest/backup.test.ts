import { describe, expect, it } from 'vitest';
import type { ClusterSpec } from '../model/spec.ts';
import { diffSpecs } from './diff.ts';
import { loadManifest } from './load.ts';

function specOf(keys: string, more = ''): ClusterSpec {
  const text = `cluster: shop\nhosts: { h1: 127.0.0.1 }\ngroups:\n  main: { storage: local, members: { n1: primary }, ${keys} }\n${more}`;
  const loaded = loadManifest(text, { file: 'shop.yaml', baseDir: '/etc/shop' });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.errors));
  return loaded.spec;
}

describe('`backup`', () => {
  it('turns on the archive, its packing and WAL summaries', () => {
    const { main } = specOf(
      `backup: { to: repo, full: sunday 02:30, incremental: daily 02:30, keep: { days: 14 }, compression: zstd, key_file: key, verify: { schedule: sat 04:00, sql: select 1 } }`,
    ).groups;
    expect(main).toMatchObject({
      settings: { summarize_wal: 'on' },
      archive: {
        to: '/etc/shop/repo',
        packing: { zstd: 3, bundle: false, keyFile: '/etc/shop/key' },
      },
      backup: {
        full: 'sunday 02:30',
        timezone: 'UTC',
        source: 'replica',
        keep: { days: 14, daily: 0, weekly: 0, monthly: 0 },
        verify: { schedule: 'sat 04:00', sql: ['select 1'], database: null },
      },
    });
  });

  it('uses the repository of `archive`, and leaves it plain', () => {
    const { main } = specOf('archive: /repo, backup: { compression: none }').groups;
    expect(main!.backup).toMatchObject({ to: '/repo', full: null, keep: null });
    expect(main!.archive).not.toHaveProperty('packing');
  });

  it('of a gtm applies to its datanodes', () => {
    const { dn1 } = specOf(
      'sharding: { datanodes: [dn1] }, backup: { to: /repo, full: every 7d, incremental: every 1d, key_file: /key }',
      '  dn1: { storage: local, archive: /repo, members: { n2: primary } }',
    ).groups;
    expect(dn1).toMatchObject({
      settings: { summarize_wal: 'on' },
      archive: { packing: { keyFile: '/key' } },
    });
  });

  it('of a gtm has its datanodes archive on those of its hosts that they have', () => {
    const { groups } = specOf(
      'sharding: { datanodes: [dn1] }, backup: { to: /repo }, archive: { to: /repo, hosts: [h1], source: primary }',
      '  dn1: { storage: local, members: { n2: primary } }',
    );
    expect(groups['dn1']!.archive).toMatchObject({ to: '/repo', hosts: ['h1'], source: null });
    expect(groups['dn1']).not.toHaveProperty('backup');
  });

  it('of a gtm has its datanodes archive to each repository, with its key', () => {
    const { groups } = specOf(
      'sharding: { datanodes: [dn1] }, backup: [{ to: /a }, { to: /b, key_file: /key }]',
      '  dn1: { storage: local, members: { n2: primary } }',
    );
    expect(groups['dn1']!.repositories).toEqual([
      { archive: expect.objectContaining({ to: '/a' }) },
      {
        archive: expect.objectContaining({
          to: '/b',
          packing: expect.objectContaining({ keyFile: '/key' }),
        }),
      },
    ]);
  });

  it('tells the default schedule from a written one and from none', () => {
    const specs = ['', ', full: daily 02:30', ', full: never'].map((full) =>
      specOf(`backup: { to: /repo${full} }`),
    );
    const before = specOf('archive: /repo');
    expect(specs.flatMap((spec) => diffSpecs(before, spec).map(({ after }) => after))).toEqual([
      'daily 02:30 (default)',
      'daily 02:30',
      'never',
    ]);
  });

  it('is changed key by key', () => {
    const before = specOf('archive: /repo');
    const after = specOf('backup: { to: /repo, full: every 6h, keep: { weekly: 4, days: 7 } }');
    expect(diffSpecs(before, after).map((one) => `${one.field}: ${one.after}`)).toEqual([
      'backup.full: every 6h',
      'backup.keep: days 7, weekly 4',
    ]);
  });
});

describe('`backup` as a list', () => {
  const NEAR = '{ to: near, full: daily 02:30 }';
  const FAR =
    '{ to: "s3://bucket/far", full: every 7d, incremental: every 1d, key_file: key, archive: { hosts: [h1] } }';
  const changes = (before: string, after: string) =>
    diffSpecs(specOf(`backup: ${before}`), specOf(`backup: ${after}`)).filter(
      ({ kind }) => kind === 'group',
    );

  it('gives each repository its own settings', () => {
    const { main } = specOf(`backup: [${NEAR}, ${FAR}]`).groups;
    const near = specOf(`backup: ${NEAR}`).groups['main']!;
    expect(near).not.toHaveProperty('repositories');
    expect(main).toMatchObject({
      archive: near.archive,
      backup: near.backup,
      settings: { summarize_wal: 'on' },
      repositories: [
        { archive: near.archive, backup: near.backup },
        {
          archive: {
            to: 's3://bucket/far',
            flushMs: 10_000,
            hosts: ['h1'],
            packing: { keyFile: '/etc/shop/key' },
          },
          backup: { to: 's3://bucket/far', full: 'every 7d' },
        },
      ],
    });
  });

  it.each([
    ['backup: []', 'a list of 1 to 4 repositories'],
    ['backup: [{ to: /a }, { to: /b }, { to: /c }, { to: /d }, { to: /e }]', '1 to 4 repositories'],
    ['backup: [{ to: /a }, { full: daily 02:30 }]', 'names no repository'],
    ['backup: [{ to: /a }, { to: /b, ful: daily 02:30 }]', 'unknown key `ful`'],
    ['backup: [{ to: /a }, { to: /a/ }]', 'is listed twice'],
    ['backup: [{ to: "s3://bucket/a/x" }, { to: "s3://bucket/a" }]', 'inside the other'],
    ['backup: { to: "s3://bk/a" }', 'the name of the bucket is not valid'],
    ['backup: [{ to: /a }, { to: "ftp://b" }]', 'neither a folder nor'],
    [
      'backup: [{ to: /a }, { to: /b, full: never, incremental: every 1d }]',
      'without a schedule for full',
    ],
    ['backup: [{ to: /a }, { to: /b, archive: { hosts: [h2] } }]', 'no member on host `h2`'],
    ['archive: /a, backup: [{ to: /a }, { to: /b }]', 'WAL is archived to each'],
    ['backup: { to: /a, archive: { flush: 2s } }', 'only the entries of a list'],
  ])('refuses %s', (keys, message) => {
    expect(() => specOf(keys)).toThrow(message);
  });

  it('is compared by place', () => {
    expect(changes(NEAR, `[${NEAR}]`)).toEqual([]);
    expect(changes(`[${NEAR}, ${FAR}]`, `[${FAR}, ${NEAR}]`)).toMatchObject([
      { field: 'backup.to', refused: null },
    ]);
    expect(
      changes(`[${FAR}, ${NEAR}]`, `[${FAR}, { to: near, full: daily 02:30, key_file: key }]`),
    ).toMatchObject([{ field: 'backup.key_file of /etc/shop/near', refused: expect.any(Object) }]);
  });
});
