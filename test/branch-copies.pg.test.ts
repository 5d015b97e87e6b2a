/** Branches whose data are copied or restored, because no local volume can clone them. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { askMember } from './support/ask.ts';
import { sharedManifest } from './support/manifest.ts';
import { mustRun } from './support/program.ts';
import {
  ask,
  begin,
  cluster,
  create,
  noImages,
  openCluster,
  states,
  targetOf,
  uriOf,
  WAIT,
} from './support/branches.ts';

describe('a branch without a volume', () => {
  beforeAll(() =>
    begin(15, null, 'archive: FOLDER/backups\n    settings: { shared_buffers: 16MB }'),
  );
  afterAll(() => cluster?.destroy());

  test('is a base backup until there is a backup, and has the last commit', async () => {
    expect((await create('early')).data).toMatchObject({ how: 'copy', source: 'n1' });
    await cluster.must('backup');
    await askMember(cluster, 'insert into orders values (101)');
    expect((await create('late')).data?.how).toBe('backup');
    await askMember(cluster, 'drop table orders');
    // The commands of docs/guide/branches.md.
    await mustRun('sh', [
      '-c',
      'PATH=/usr/lib/postgresql/15/bin:$PATH; pg_dump -t orders "$0" | psql -1 -v ON_ERROR_STOP=1 "$1"',
      await uriOf('late'),
      await cluster.uri(),
    ]);
    expect(await askMember(cluster, 'select count(*) from orders')).toBe('101');
    for (const name of ['early', 'late']) await cluster.must('branch', 'rm', name);
  });

  test('has failed and has no data after its agent was killed while restoring it', async () => {
    const { branch } = await cluster.call('POST /v1/branch/create', { name: 'cut', at: 'latest' });
    const storage = join(
      cluster.home,
      'test',
      branch!.host,
      'members',
      'main',
      'cut.branch',
      'storage',
    );
    await expect.poll(() => existsSync(join(storage, 'data')), { ...WAIT, interval: 2 }).toBe(true);
    await cluster.killAgent(branch!.host);
    await cluster.must('up');
    await expect.poll(states, WAIT).toEqual(['failed']);
    expect((await readdir(join(storage, '..'))).filter((name) => !name.endsWith('.log'))).toEqual([
      'branch.json',
    ]);
    expect((await cluster.leftovers()).postmasters).toHaveLength(2);
    await cluster.must('branch', 'reset', 'cut');
    expect(await ask(await targetOf('cut'), 'select count(*) from orders')).toBe('101');
  });
});

describe.skipIf(noImages !== null)(
  'a branch of a network volume (needs root and disk images)',
  () => {
    afterAll(() => cluster?.destroy());

    test('is a base backup', async () => {
      await openCluster();
      const { volume, firstPort } = cluster;
      const settings = { shared_buffers: '16MB' };
      await cluster.up(
        sharedManifest({
          volume,
          firstPort,
          settings,
          version: 15,
          size: '1GB',
          storedOn: 'h2',
          hosts: 2,
          replicas: 0,
        }),
      );
      await askMember(cluster, 'create table t as select 7 as a');
      expect(await create('try')).toMatchObject({ host: 'h1', data: { how: 'copy' } });
      expect(await ask(await targetOf('try'), 'table t')).toBe(7);
    });
  },
);
