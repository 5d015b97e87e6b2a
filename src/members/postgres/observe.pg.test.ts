import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TestPostgres, installedVersions } from '../../wal/testing/postgres.ts';
import { observe, settingsInForce } from './observe.ts';

test.each(installedVersions())(
  'PostgreSQL %i: removing max_wal_senders is reported as a pending restart, not as an error',
  async (version) => {
    const server = await TestPostgres.create(version, { settings: { max_wal_senders: 7 } });
    const sql = server.session();
    try {
      const file = join(server.data, 'postgresql.conf');
      writeFileSync(file, readFileSync(file, 'utf8').replace(/^max_wal_senders = .*$/m, ''));
      await sql.query('select pg_reload_conf()');
      await expect
        .poll(() => settingsInForce(sql, { user: 'postgres', password: '' }))
        .toMatchObject({ pendingRestart: ['max_wal_senders'], errors: [] });
    } finally {
      await sql.close();
      await server.destroy();
    }
  },
);

test.each(installedVersions())(
  'PostgreSQL %i: the counters show the writes of a client at once',
  async (version) => {
    const server = await TestPostgres.create(version, { settings: { autovacuum: 'off' } });
    const sql = server.session();
    const client = await server.connect();
    try {
      const before = (await observe(sql)).counters!;
      for (let i = 0; i < 5; i += 1) await client.query(`create table t${i} ()`);
      await client.query('begin');
      expect((await observe(sql)).counters).toMatchObject({ xid: before.xid! + 5, used: true });
      expect(Date.parse(before.since)).toBeLessThanOrEqual(Date.now());
    } finally {
      await client.end();
      await sql.close();
      await server.destroy();
    }
  },
);

test.each(installedVersions())(
  "PostgreSQL %i: the users' slots are read, and an idle one is found",
  async (version) => {
    const settings = version >= 18 ? { idle_replication_slot_timeout: '2s' } : {};
    const server = await TestPostgres.create(version, { settings });
    const sql = server.session();
    try {
      for (const name of ['feed', 'pgorbit_n2'])
        await sql.query('select pg_create_physical_replication_slot($1, true)', [name]);
      expect((await observe(sql)).userSlots).toMatchObject([
        { name: 'feed', type: 'physical', active: false, retainedBytes: expect.any(Number) },
      ]);
      await expect
        .poll(async () => (await observe(sql)).idleSlots?.includes('feed'))
        .toBe(version >= 18);
    } finally {
      await sql.close();
      await server.destroy();
    }
  },
);

test.each(installedVersions())(
  "PostgreSQL %i: a role's huge setting is not read",
  async (version) => {
    const server = await TestPostgres.create(version);
    const sql = server.session();
    try {
      for (const [role, length] of [
        ['huge', 5_000_000],
        ['long', 5_000],
      ])
        await sql.query(`create role ${role}; do $$ begin
        perform set_config('search_path', repeat('x', ${length}), true);
        alter role ${role} set search_path from current; end $$`);
      const { sessionSettings } = await settingsInForce(sql, { user: 'postgres', password: '' });
      expect(sessionSettings).toEqual([
        { role: 'long', database: null, settings: ['search_path='.padEnd(1_000, 'x')] },
      ]);
    } finally {
      await sql.close();
      await server.destroy();
    }
  },
);
