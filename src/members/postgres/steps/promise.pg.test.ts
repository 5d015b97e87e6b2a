/** How a standby is disconnected from its upstream, with real servers. */
import { afterEach, describe, expect, test } from 'vitest';
import { openDataDirectory } from '../../../engine/data-directory.ts';
import { postgresAccount } from '../../../system/account.ts';
import { sleep } from '../../../system/lifecycle.ts';
import { MIXED, startLoad } from '../../../wal/testing/load.ts';
import { TestPostgres, installedVersions } from '../../../wal/testing/postgres.ts';
import { SqlClient } from '../client.ts';
import type { Member } from '../member.ts';
import { cutUpstream } from './promise.ts';
import { cleanUpIn } from '../../../system/testing/fixtures.ts';

const cleanups = cleanUpIn(afterEach);

function connect({ port }: TestPostgres): SqlClient {
  const client = new SqlClient({ host: '127.0.0.1', port, user: 'postgres', password: '' });
  cleanups.push(() => client.close());
  return client;
}

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  test('a session sees the new settings as soon as its reload() returns', async () => {
    const server = await TestPostgres.create(version);
    cleanups.push(() => server.destroy());
    const client = connect(server);
    for (let kilobytes = 100; kilobytes < 150; kilobytes += 1) {
      server.configure({ work_mem: `${kilobytes}kB` });
      await client.reload();
      expect(await client.query("select current_setting('work_mem') as value")).toEqual([
        { value: `${kilobytes}kB` },
      ]);
    }
  });

  test('a standby that was disconnected receives no more WAL, even if it was about to connect', async () => {
    const primary = await TestPostgres.create(version);
    cleanups.push(() => primary.destroy());
    await primary.stop();
    const standby = await primary.copyAsStandby();
    cleanups.push(() => standby.destroy());
    await primary.start();
    const load = await startLoad(primary, 2, MIXED.slice(0, 1));
    cleanups.push(() => load.stop());
    const client = connect(standby);
    const data = openDataDirectory(await postgresAccount(), standby.data);
    const member = {
      place: { member: 'n2' },
      data,
      now: () => performance.now(),
      sleep,
      sql: () => client,
      configurator: { reload: () => client.reload() },
    } as unknown as Member;
    const { signal } = new AbortController();
    for (let round = 0; round < 12; round += 1) {
      standby.configure({ primary_conninfo: `host=127.0.0.1 port=${primary.port} user=postgres` });
      await client.reload();
      // Vary the delay, so that each round disconnects the WAL receiver in a different state.
      await sleep(round * 15);
      standby.configure({ primary_conninfo: '' });
      await cutUpstream(member, { kind: 'promise' }, signal);
      const { lsn } = await data.walEnd(null, signal);
      const { length } = load.numbers();
      await expect.poll(() => load.numbers().length).toBeGreaterThan(length + 20);
      expect((await data.walEnd(null, signal)).lsn).toBe(lsn);
    }
  });
});
