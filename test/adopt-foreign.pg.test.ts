/** What `adopt` refuses, and that everything works with data that pgorbit has not created. */
import { readdir, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { listClusters } from '../src/common/client/admin.ts';
import { fullBuild, needingBuilds } from '../src/engine/testing/full-builds.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { OddServer } from './support/odd-server.ts';
import { describeOddAdoption, manifestFile } from './support/odd-adoption.ts';

const refusals = needingBuilds('the refusals of adopt', 15);
describe.skipIf(refusals.skip)(`${refusals.name}`, () => {
  let cluster: TestCluster;
  let odd: OddServer;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    odd = await OddServer.create(cluster, fullBuild(15)!, 16);
    await odd.query('postgres', "create role app login replication password 'app'");
  });
  afterAll(() => cluster?.destroy());

  /** Returns the error of a real attempt, which must leave no trace on either side. */
  async function refused(...args: string[]): Promise<{ code: number | null; said: string }> {
    const state = `select (select json_agg(slot_name) from pg_replication_slots) as slots,
      (select json_agg(a order by oid) from pg_authid a) as roles`;
    const before = await odd.query('postgres', state);
    const { code, stdout, stderr } = await cluster.cli('adopt', ...args);
    expect(await odd.query('postgres', state)).toEqual(before);
    expect(await listClusters(cluster.home)).toEqual([]);
    expect(await readdir(cluster.home)).not.toContain('test');
    expect(stdout + stderr).not.toMatch(/odd(\/|%2F)p|hunter2/);
    return { code, said: stderr };
  }

  test('a wrong password', async () => {
    expect(await refused(odd.uri({ ...odd.target, password: 'hunter2' }))).toEqual({
      code: 1,
      said: expect.stringContaining('refuses the password of The Boss'),
    });
  });

  test('a role that is no superuser', async () => {
    const { said } = await refused(odd.uri({ user: 'app', password: 'app' }));
    expect(said).toContain('app is not a superuser');
  });

  test('a volume that is too small', async () => {
    // Like a table of that size, a sparse file counts for pg_database_size().
    const file = join(odd.folder, 'data/base/1/999999');
    await writeFile(file, '');
    await truncate(file, 600 * 1024 ** 2);
    const small = sharedManifest({ volume: cluster.volume, size: '512MB' });
    const { said } = await refused(odd.uri(), await manifestFile(cluster, small));
    await rm(file);
    expect(said).toMatch(/n1, n2, n3 would need \d+ MB in .*, which has 512 MB free/);
  });

  test('all obstacles are listed at once', async () => {
    await odd.query(
      'postgres',
      'create role pgorbit_agent',
      "alter database postgres set default_transaction_isolation = 'serializable'",
      'create extension hstore',
      "update pg_extension set extname = 'absent' where extname = 'hstore'",
      "begin; create table t (); prepare transaction 'pending'",
      "select pg_create_physical_replication_slot('taken')",
    );
    await odd.rules(
      'host all all 127.0.0.1/32 md5',
      'host all all ::1/128 radius radiusservers=127.0.0.1 radiussecrets=hunter2',
    );
    await odd.control('stop');
    await odd.start('max_replication_slots=1');
    const { said } = await refused(odd.uri());
    for (const words of [
      'add `host replication "The Boss" 127.0.0.1/32 scram-sha-256`',
      'no free replication slot',
      'prepared transactions: pending',
      'pgorbit_agent',
      'radiussecrets',
      'serializable',
      'extension absent',
    ])
      expect(said).toContain(words);
  });
});

describeOddAdoption({ major: 18, segmentMb: 1 });
