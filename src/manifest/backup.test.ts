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

  it('is changed key by key', () => {
    const before = specOf('archive: /repo');
    const after = specOf('backup: { to: /repo, full: every 6h, keep: { weekly: 4, days: 7 } }');
    expect(diffSpecs(before, after).map((one) => `${one.field}: ${one.after}`)).toEqual([
      'backup.full: every 6h',
      'backup.keep: days 7, weekly 4',
    ]);
  });
});
