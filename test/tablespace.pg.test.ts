/**
 * Members on the same machine replay CREATE TABLESPACE with the same path. Each must still get its
 * own files; otherwise they would overwrite each other's data and lose rows.
 */
import { chownSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { postgresOsUser } from '../src/system/os-user.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { DEBIAN_15, EMBEDDED_18 } from './support/scenes.ts';

const MEMBERS = ['n1', 'n2', 'n3'];

describe.each([
  ['shared', DEBIAN_15],
  ['local', EMBEDDED_18],
] as const)('a tablespace, on %s storage with PostgreSQL %i', (storage, version) => {
  let cluster: TestCluster;
  let place: string;
  const ask = (sql: string, member?: string): Promise<string | null> =>
    askMember(cluster, sql, member);
  /** The result of a statement, or its error message. */
  const answer = (sql: string, member?: string): Promise<string> =>
    ask(sql, member).then(String, String);
  const rows = "select string_agg(id::text, ' ' order by id) from pay";
  const everywhere = async (expected: string, members = MEMBERS): Promise<void> => {
    for (const member of members) await expect.poll(() => answer(rows, member)).toBe(expected);
  };

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const shared = sharedManifest({
      volume: cluster.volume,
      driver: 'copy',
      version,
      firstPort: cluster.firstPort,
    });
    await cluster.up(
      storage === 'shared'
        ? shared
        : shared
            .replace(/^volumes:\n.*\n/m, '')
            .replace('storage: shared\n    volume: main', 'storage: local'),
    );
    place = join(cluster.folder, 'work', 'fast');
    mkdirSync(place);
    const user = await postgresOsUser();
    if (user !== null) chownSync(place, user.uid, user.gid);
  });
  afterAll(() => cluster?.destroy());

  test('keeps all rows while a replica is behind the others', async () => {
    const { name } = await cluster.primary();
    const [paused, other] = MEMBERS.filter((one) => one !== name);
    await ask(`create tablespace fast location '${place}'`);
    await ask('create table pay (id int) tablespace fast');
    await ask('insert into pay values (1)');
    await ask('checkpoint');
    await everywhere('1');
    await ask('select pg_wal_replay_pause()', paused);
    await ask('insert into pay values (2)');
    await ask('checkpoint');
    await ask('checkpoint', other);
    await ask('checkpoint', paused);
    await cluster.must('restart', name);
    expect(await ask(rows)).toBe('1 2');
    await ask('select pg_wal_replay_resume()', paused);
    await cluster.waitHealthy({ members: 3 });
    await everywhere('1 2');
    await cluster.must('add', 'replica');
    await everywhere('1 2', ['n4']);
    const locations = await Promise.all(
      ['n4', ...MEMBERS].map((member) =>
        ask("select pg_tablespace_location(oid) from pg_tablespace where spcname = 'fast'", member),
      ),
    );
    expect(locations.filter((one) => one === place)).toHaveLength(1);
  });
});
