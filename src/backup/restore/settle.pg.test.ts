import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { SqlSession } from '../../engine/sql.ts';
import { TestPostgres, installedVersions } from '../../wal/testing/postgres.ts';
import { settleCopy } from './settle.ts';
import { drawSecrets } from '../../engine/accounts.ts';

const SECRETS = drawSecrets();

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  beforeAll(async () => {
    server = await TestPostgres.create(version, {
      settings: { max_logical_replication_workers: 0 },
    });
  });
  afterAll(() => server.destroy());

  it('gives the accounts new passwords, and disables subscriptions in every database', async () => {
    await server.value("create role pgorbit_agent superuser login password 'old'");
    await server.value('create database "other db"');
    const connect = (database: string): SqlSession => server.session(database);
    const other = connect('other db');
    await other.query(
      `create subscription "s""1" connection 'host=127.0.0.1 port=1' publication p with (connect = false)`,
    );
    await other.query('alter subscription "s""1" enable');
    await other.close();
    const before = await server.value(
      "select rolpassword from pg_authid where rolname = 'pgorbit_agent'",
    );

    expect(await settleCopy(connect, SECRETS)).toEqual({ subscriptions: ['other db.s"1'] });
    expect(await server.value('select bool_or(subenabled) from pg_subscription')).toBe('false');
    expect(
      await server.value("select rolpassword from pg_authid where rolname = 'pgorbit_agent'"),
    ).not.toBe(before);
    expect(
      await server.value(
        "select count(*) from pg_authid where rolname in ('postgres', 'pgorbit_replication', 'pgorbit_monitor') and rolpassword is not null",
      ),
    ).toBe('3');
    expect(await settleCopy(connect, SECRETS)).toEqual({ subscriptions: [] });
  });
});

const hasPglogical = existsSync('/usr/share/postgresql/15/extension/pglogical.control');
describe.skipIf(!hasPglogical)(
  `pglogical${hasPglogical ? '' : " (skipped: needs Debian's pglogical)"}`,
  () => {
    it('has its subscriptions disabled, too', async () => {
      const server = await TestPostgres.create(15, {
        settings: { shared_preload_libraries: 'pglogical', max_worker_processes: 0 },
      });
      onTestFinished(() => server.destroy());
      await server.value("create role pgorbit_agent superuser login password 'old'");
      await server.value('create extension pglogical');
      await server.value("select pglogical.create_node('own', 'port=1')");
      await server.value(`insert into pglogical.subscription (sub_id, sub_name, sub_origin, sub_target, sub_origin_if, sub_target_if, sub_slot_name)
      select 1, 'feed', if_nodeid, if_nodeid, if_id, if_id, 'pgl_postgres_own_feed' from pglogical.node_interface`);
      await server.value('create database closed template template0');
      const settle = () => settleCopy((database) => server.session(database), SECRETS);
      await server.value('alter database closed allow_connections false');
      // Before its first synchronization, a subscription has no origin.
      expect(await settle()).toEqual({ subscriptions: ['postgres.feed (pglogical)'] });
      expect(await server.value('select sub_enabled from pglogical.subscription')).toBe('false');
      await server.value("select pg_replication_origin_create('pgl_closed_own_feed')");
      const closed = "where datname = 'closed'";
      await server.value(
        `update pg_database set datcollate = 'absent', datallowconn = true ${closed}`,
      );
      expect(await settle()).toEqual({ subscriptions: [], unopened: ['closed'] });
      expect(await server.value(`select datallowconn from pg_database ${closed}`)).toBe('false');
    });
  },
);
