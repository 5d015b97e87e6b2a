import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { TestS3 } from '../testing/s3-server.ts';
import { fetchData } from './fetch.ts';
import { temporaryFolder, cleanUpIn } from '../../system/testing/fixtures.ts';
import { QUIET } from '../testing/server.ts';

const cleanup = cleanUpIn(afterEach);

it.each<[key: string, folders: string[]]>([
  ['%2E%2E%2Fplanted', []],
  ['PG_VERSION', ['base/../../planted']],
])('writes nothing if a name leads out of the data directory: %s, %j', async (key, folders) => {
  const store = (await TestS3.start(cleanup)).store();
  await store.put(`data/${key}`, Buffer.from('x'));
  const dir = temporaryFolder();
  const fetching = fetchData({ ...QUIET, store, from: 'data', folders, to: join(dir, 'data') });
  await expect(fetching).rejects.toMatchObject({ code: 'backup-damaged' });
  expect(readdirSync(dir)).toEqual([]);
});
