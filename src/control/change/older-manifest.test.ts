import { expect, test } from 'vitest';
import { parseManifest } from './manifest.ts';
import { withNeedsOf } from './older-manifest.ts';

const GB = 2 ** 30;
const parse = (text: string) => parseManifest({ text, shown: 'm', source: null, baseDir: '/' });
const manifest = parse(`cluster: shop
engine: { version: 17 }
hosts: { h1: 127.0.0.1 }
volumes:
  main: { ceph: { pool: p }, size: 2GB }
groups:
  main:
    volume: main
    members: { n1: { host: h1, role: primary } }
    settings: { shared_preload_libraries: pgaudit, max_prepared_transactions: 20, work_mem: 1MB }
`);
const image = (settings: Record<string, string>, more = {}) => [
  { group: 'main', size: 2 * GB, major: 17, settings: new Map(Object.entries(settings)), ...more },
];

test('a manifest that has all that the data need stays as it is', () => {
  const settings = { max_prepared_transactions: '5', max_replication_slots: '16', work_mem: '9MB' };
  expect(withNeedsOf(manifest, image(settings, { size: GB }))).toEqual({
    text: manifest.text,
    taken: [],
  });
});

test('an older one gets the version, the size and the settings of the image, once', () => {
  const images = image(
    {
      wal_level: 'logical',
      max_prepared_transactions: '50',
      max_replication_slots: '40',
      track_commit_timestamp: 'on',
      shared_preload_libraries: 'pg_cron,pgaudit',
    },
    { size: 3 * GB - 1, major: 18 },
  );
  const newer = parse(withNeedsOf(manifest, images).text);
  expect(newer.spec).toMatchObject({
    engine: { version: 18 },
    volumes: { main: { size: 3 * GB } },
    groups: {
      main: {
        settings: {
          wal_level: 'logical',
          max_prepared_transactions: '50',
          max_replication_slots: '40',
          track_commit_timestamp: 'on',
          shared_preload_libraries: 'pgaudit, pg_cron',
          work_mem: '1MB',
        },
      },
    },
  });
  expect(withNeedsOf(newer, images).taken).toEqual([]);
});
